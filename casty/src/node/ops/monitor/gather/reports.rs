//! Lets callers share the report of the cluster.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::Surveyor;
use crate::base::label;
use crate::node::ops::mirror::Mirror;
use crate::node::ops::monitor::inspect::audit::AuditRecord;
use crate::node::ops::monitor::view::ClusterReport;
use crate::node::ops::report::{MonitorError, Status};

/// How long callers share one report.
const REPORT_LIFETIME: Duration = Duration::from_millis(500);

/// Makes one report at a time, and keeps the last one.
pub(crate) struct Reports {
    surveyor: Arc<Surveyor>,
    audit: Arc<AuditRecord>,
    /// Reports that have begun before this time are not shared.
    outdated: Mutex<Option<Instant>>,
    /// It is locked while the next report is made.
    last: tokio::sync::Mutex<Option<Made>>,
}

struct Made {
    report: Arc<ClusterReport>,
    begun: Instant,
    ended: Instant,
}

impl Reports {
    pub(crate) fn new(surveyor: Arc<Surveyor>, audit: Arc<AuditRecord>) -> Arc<Self> {
        Arc::new(Self { surveyor, audit, outdated: Mutex::default(), last: tokio::sync::Mutex::default() })
    }

    /// Ends the sharing of the last report. It may show a node as ready that has restarted since, or something that was
    /// removed.
    pub(crate) fn outdate(&self) {
        *self.outdated.lock() = Some(Instant::now());
    }

    /// Returns a report that has begun after `since`, or else a recent one.
    pub(crate) async fn get(&self, since: Option<Instant>) -> Arc<ClusterReport> {
        let mut last = self.last.lock().await;
        if let Some(Made { report, begun, ended }) = &*last
            && since.map_or_else(|| ended.elapsed() < REPORT_LIFETIME, |since| *begun > since)
            && self.outdated.lock().is_none_or(|outdated| *begun > outdated)
        {
            return report.clone();
        }

        let begun = Instant::now();
        let report = Arc::new(self.surveyor.report(&self.audit).await);
        *last = Some(Made { report: report.clone(), begun, ended: Instant::now() });
        report
    }

    /// Returns the mirror with this name, if the program of any node or any group has it.
    pub(crate) async fn find_mirror(&self, name: &str) -> Result<Mirror, MonitorError> {
        let mirroring = &self.surveyor.copies.mirroring;
        let mirror = Mirror::new(mirroring, name.to_owned());
        if mirroring.figures().contains_key(name) {
            return Ok(mirror);
        }

        let report = self.get(None).await;
        if report.mirrors.iter().any(|mirror| mirror.name == name) {
            return Ok(mirror);
        }
        if report.health.status >= Status::Unavailable {
            let why = format!("cannot look for the mirror `{}`: some groups do not answer", label(&name));
            return Err(MonitorError::Unavailable(why));
        }
        Err(MonitorError::NotFound(format!("the mirror `{}`", label(&name))))
    }
}

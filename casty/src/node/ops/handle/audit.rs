//! Collects one entry of the audit record.

use std::collections::BTreeSet;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use rand::RngExt;

use super::Monitor;
use crate::base::{ThreadRng, label, line};
use crate::node::cluster::meta::audit::{Act, AuditOutcome, Targets};
use crate::node::ops::report::MonitorError;

/// A change that is written to the [audit record](Monitor::audit). The admin service of casty-http does that for its
/// requests. The other methods of a [`Monitor`] know no author, and record nothing.
///
/// ```no_run
/// # async fn example(monitor: casty::monitor::Monitor) -> Result<(), casty::BoxError> {
/// use casty::monitor::{AuditOutcome, AuditedChange};
///
/// let mut change = AuditedChange::new(&monitor, "olga", "refund", "ticket=4711");
/// change.intend("account", Some("ann"));
/// change.begin().await?;
/// // Make the change here.
/// change.note("account", "ann", &["cents"]);
/// change.end(AuditOutcome::Done).await?;
/// # Ok(()) }
/// ```
#[derive(Debug)]
pub struct AuditedChange {
    monitor: Monitor,
    request: u64,
    act: Act,
    continues: bool,
    number: Option<u64>,
    intended: Targets,
    changed: Targets,
    in_doubt: Targets,
}

impl AuditedChange {
    /// Prepares an entry. The [events](crate::monitor::Event) show these three texts, so they must have no ids and no
    /// values.
    pub fn new(monitor: &Monitor, by: &str, action: &str, detail: &str) -> Self {
        Self {
            monitor: monitor.clone(),
            request: ThreadRng.random(),
            act: Act {
                by: Some(label(&by).to_string()),
                node: monitor.id.clone(),
                action: label(&action).to_string(),
                detail: line(&detail).to_string(),
            },
            continues: false,
            number: None,
            intended: Targets::default(),
            changed: Targets::default(),
            in_doubt: Targets::default(),
        }
    }

    /// Marks this as a further part of a large change. It joins the last entry with the same texts, if that was done
    /// within a minute.
    pub fn continue_last(&mut self) {
        self.continues = true;
    }

    /// Names an entity that the change may reach, or with `None` all of a type. They are in doubt from
    /// [`begin`](Self::begin) until [`end`](Self::end), and stay so if the change is dropped.
    pub fn intend(&mut self, entity_type: &str, id: Option<&str>) {
        self.intended.add(entity_type, id, BTreeSet::new());
    }

    /// Commits the entry, and returns its number. Returns `None` below [level](crate::cluster::Node::level) 3, which
    /// has no record.
    ///
    /// # Errors
    ///
    /// Fails with [`MonitorError::Unavailable`] if the meta group does not answer within five seconds. Do not make the
    /// change then.
    pub fn begin(&mut self) -> BoxFuture<'_, Result<Option<u64>, MonitorError>> {
        async move {
            let repairs = self.monitor.repairs()?;
            let begun = repairs.begin_entry(self.request, &self.act, self.continues, self.intended.clone()).await?;
            self.number = begun.or(self.number);
            Ok(self.number)
        }
        .boxed()
    }

    /// Notes that an entity has changed, with the names of the changed fields.
    pub fn note(&mut self, entity_type: &str, id: &str, fields: &[&str]) {
        self.changed.add(entity_type, Some(id), fields.iter().map(|field| label(field).to_string()).collect());
    }

    /// Notes that the change of an entity has got no answer.
    pub fn note_in_doubt(&mut self, entity_type: &str, id: &str) {
        self.in_doubt.add(entity_type, Some(id), BTreeSet::new());
    }

    /// Commits the outcome and the noted entities.
    ///
    /// # Errors
    ///
    /// Fails like [`begin`](Self::begin). The outcome of the entry may then stay unknown.
    pub fn end(self, outcome: AuditOutcome) -> BoxFuture<'static, Result<(), MonitorError>> {
        async move {
            // A change that has not begun has no entry.
            let Some(number) = self.number else { return Ok(()) };
            self.monitor.repairs()?.end_entry(self.request, number, outcome, self.changed, self.in_doubt).await
        }
        .boxed()
    }
}

//! The report and the findings of a node about the archive.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::Archiving;
use crate::base::{Level, line};
use crate::node::cluster::meta::archive::{Archived, GapCause};
use crate::node::ops::report::words::span;
use crate::node::ops::report::{Finding, FindingKind, Status};
use crate::storage::archive::{Point, PointId, TimelineId, shown_time};

/// The archive is late when its last point is this old, and as old as this many intervals.
const LATE_MS: u64 = 60_000;
const LATE_INTERVALS: u64 = 6;

/// A gap that points to a wrong setting degrades the status for this time.
const RECENT_MS: u64 = 3_600_000;

/// A base is late at this age. Without new ones, nothing expires.
const LATE_BASE_MS: u64 = 3 * 86_400_000;

/// The archive of a cluster, as its meta group knows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct ArchiveReport {
    /// The other fields in a few sentences.
    pub summary: String,
    /// The timeline of this cluster.
    pub timeline: TimelineId,
    /// The newest point that can be restored.
    pub last: Option<Point>,
    /// Its age. Without one, this is how long the archive has had none.
    pub age_ms: u64,
    /// The oldest point that can be restored.
    pub first: Option<Point>,
    /// The number of gaps between these two.
    pub gaps: u32,
    /// The first point of each time between gaps, for the oldest 16 of these times. One whose base is lost stays here until it is dropped.
    pub beginnings: Vec<PointId>,
    /// When the last verification has ended, if it has succeeded.
    pub verified_ms: Option<u64>,
    /// Whether the newest base is encrypted.
    pub is_encrypted: bool,
    /// The newest other timelines of clusters with this name. They stay until an operator drops them.
    pub other_timelines: Vec<TimelineId>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Job {
    Point,
    Base,
    Review,
}

/// The facts about the archive that only one node knows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ArchiverState {
    pub(crate) has_setting: bool,
    /// Why each [`Job`] fails, if the node is the archiver.
    failures: [Option<String>; 3],
}

impl ArchiverState {
    pub(crate) fn cause(&self) -> Option<&str> {
        self.failures.iter().find_map(Option::as_deref)
    }

    /// Returns why old objects stay in the store.
    fn undeleted(&self) -> Option<&str> {
        self.failures[Job::Review as usize].as_deref()
    }
}

impl fmt::Display for GapCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Purged(group) => write!(f, "no replica of group {group} had kept its entries"),
            Self::Lost(group) => write!(f, "group {group} has lost entries"),
            Self::Unreadable => write!(f, "objects were missing or unreadable"),
        }
    }
}

impl Archiving {
    pub(crate) fn troubles(&self) -> ArchiverState {
        ArchiverState { has_setting: self.settings.is_some(), ..self.troubles.lock().clone() }
    }

    pub(super) fn note_failure(&self, job: Job, error: &dyn fmt::Display) {
        if self.troubles.lock().failures[job as usize].replace(line(&error).to_string()).is_none() {
            tracing::warn!(
                target: "casty::node::ops::restore::archive::status",
                kind = ?job,
                error = %line(&error),
                "a job of the archive has failed; it is repeated"
            );
        }
    }

    pub(super) fn note_success(&self, job: Job) {
        if self.troubles.lock().failures[job as usize].take().is_some() {
            tracing::info!(
                target: "casty::node::ops::restore::archive::status",
                kind = ?job,
                "a job of the archive no longer fails"
            );
        }
    }

    fn age_ms(&self, state: Option<&Archived>) -> u64 {
        let since = state.map(|state| state.progress.restorable.map_or(state.progress.began_ms, |point| point.time_ms));
        let by_clock = since.map_or(0, |since| self.now_ms().saturating_sub(since));
        by_clock.max(self.progressed.lock().elapsed().as_millis() as u64)
    }

    /// Returns `None` if neither the cluster nor this node has an archive.
    pub(crate) fn report(&self) -> Option<ArchiveReport> {
        let state = self.state();
        if state.is_none() && self.settings.is_none() {
            return None;
        }
        let progress = state.as_ref().map(|state| &state.progress);
        let reach = progress.map(|progress| progress.reach.clone()).unwrap_or_default();
        let verified = state.as_ref().and_then(|state| state.verified.as_ref());
        let report = ArchiveReport {
            summary: String::new(),
            timeline: self.place().timeline,
            last: progress.and_then(|progress| progress.restorable),
            age_ms: self.age_ms(state.as_deref()),
            first: reach.first,
            gaps: reach.gaps,
            beginnings: reach.beginnings,
            verified_ms: verified.filter(|it| it.failure.is_none()).map(|it| it.time_ms),
            is_encrypted: progress.and_then(|progress| progress.base?.key).is_some(),
            other_timelines: reach.others,
        };
        Some(ArchiveReport { summary: report.summary_at(self.now_ms()), ..report })
    }

    /// Returns the findings. `troubles` are those that the archiver has reported.
    pub(crate) fn findings(&self, troubles: Option<&ArchiverState>) -> Vec<Finding> {
        let state = self.state();
        let own = self.settings.as_ref().map(|settings| settings.every.as_millis() as u64);
        let Some(every_ms) = state.as_ref().map(|state| state.progress.last.every_ms.into()).or(own) else {
            return Vec::new();
        };
        if self.core.level() < Level::ARCHIVE {
            let remedy = "Upgrade all nodes, and let the level rise. Keep making backups until then.";
            return vec![Finding::new(
                FindingKind::ArchiveAwaitsUpgrade,
                Status::Ok,
                "The archive waits for the level of casty 0.1.3.",
                remedy,
            )];
        }

        let mut findings = Vec::new();
        let age_ms = self.age_ms(state.as_deref());
        let cause = troubles.and_then(ArchiverState::cause);
        let undeleted = troubles.and_then(ArchiverState::undeleted);
        let said = cause.map(|cause| format!("Its last error: {}.", line(&cause)));
        if age_ms >= LATE_MS.max(every_ms.saturating_mul(LATE_INTERVALS)) {
            let text = format!("The archive cannot restore the last {}.", span(age_ms / 1_000));
            let otherwise =
                "It may be writing a base. Otherwise check its store, and the log of the node that leads group 0.";
            findings.push(Finding::new(
                FindingKind::ArchiveLate,
                Status::Degraded,
                text,
                said.as_deref().unwrap_or(otherwise),
            ));
        } else if let Some(said) = said
            && cause != undeleted
        {
            findings.push(Finding::new(
                FindingKind::ArchiveRetrying,
                Status::Ok,
                "A job of the archive has failed, and is repeated.",
                said,
            ));
        }

        if let Some(error) = undeleted {
            let remedy = format!(
                "Erased data may remain in it. Allow the nodes to list and delete. Its last error: {}.",
                line(&error)
            );
            findings.push(Finding::new(
                FindingKind::ArchiveCannotDelete,
                Status::Degraded,
                "The archive cannot delete its old objects.",
                remedy,
            ));
        }
        findings.extend(state.iter().flat_map(|state| findings_of(state, self.now_ms())));
        findings
    }
}

fn findings_of(Archived { progress, verified }: &Archived, now_ms: u64) -> Vec<Finding> {
    const START_OVER: &str = "If you have no copy of the object, run `casty archive point --base`, and then `casty \
                              archive drop --before` with that point.";
    let mut findings = Vec::new();
    if let Some(object) = &progress.reach.missing {
        let remedy = format!("Let no rule of the store delete objects. It lacks {}. {START_OVER}", line(object));
        findings.push(Finding::new(
            FindingKind::ArchiveObjectMissing,
            Status::Degraded,
            "An object of the archive is missing.",
            remedy,
        ));
    }
    if let Some(error) = &progress.reach.unreadable {
        let remedy = format!("Its error: {}. {START_OVER}", line(error));
        findings.push(Finding::new(
            FindingKind::ArchiveBaseUnreadable,
            Status::Degraded,
            "A base of the archive cannot be read.",
            remedy,
        ));
    }
    if let Some(failure) = verified.as_ref().and_then(|verified| verified.failure.as_ref()) {
        let remedy = format!("Its error: {}. {START_OVER} Then run `casty archive verify` again.", line(failure));
        findings.push(Finding::new(
            FindingKind::ArchiveVerificationFailed,
            Status::Degraded,
            "The archive has failed its verification.",
            remedy,
        ));
    }

    if progress.reach.has_clone {
        let remedy = "Stop the machines that were cloned from this cluster. Nothing expires meanwhile. Make copies \
                      with `casty recover --as`.";
        findings.push(Finding::new(
            FindingKind::ArchiveClone,
            Status::Degraded,
            "A clone of this cluster writes into its archive.",
            remedy,
        ));
    }
    if let Some(base) = progress.base.filter(|base| now_ms.saturating_sub(base.point.time_ms) >= LATE_BASE_MS) {
        let text = format!("The archive has got no base since {}.", shown_time(base.point.time_ms));
        findings.push(Finding::new(
            FindingKind::ArchiveBaseLate,
            Status::Degraded,
            text,
            "Run `casty archive point --base`. Nothing expires without new bases.",
        ));
    }

    if let Some((time_ms, cause)) = progress.gap {
        let is_alarming = cause == GapCause::Unreadable && now_ms.abs_diff(time_ms) < RECENT_MS;
        let remedy = match cause {
            GapCause::Purged(_) => "`casty archive list` shows the times that can be restored.",
            GapCause::Lost(_) => {
                "The points before it may be the only place with those writes. Export them before they expire."
            }
            GapCause::Unreadable => {
                "Check that all nodes share one archive and the same keys, and that nothing deletes its objects."
            }
        };
        if is_alarming || progress.reach.first.is_some_and(|first| first.time_ms < time_ms) {
            let text = format!("The archive has a gap before {}, because {cause}.", shown_time(time_ms));
            findings.push(Finding::new(
                FindingKind::ArchiveGap,
                if is_alarming { Status::Degraded } else { Status::Ok },
                text,
                remedy,
            ));
        }
    }
    findings
}

impl ArchiveReport {
    fn summary_at(&self, now_ms: u64) -> String {
        let Some(first) = self.last.and(self.first) else { return "No point can be restored yet.".to_owned() };
        let gaps = match self.gaps {
            0 => "without gaps".to_owned(),
            1 => "with 1 gap".to_owned(),
            gaps => format!("with {gaps} gaps"),
        };
        let verified = match self.verified_ms {
            Some(time_ms) => format!("Verified {} ago", span(now_ms.saturating_sub(time_ms) / 1_000)),
            None => "Not verified".to_owned(),
        };
        let encrypted = if self.is_encrypted { "Encrypted" } else { "Not encrypted" };
        let age = span(self.age_ms / 1_000);
        let mut text = format!(
            "The last point is {age} old. Restores from {}, {gaps}. {verified}. {encrypted}.",
            shown_time(first.time_ms)
        );
        if !self.other_timelines.is_empty() {
            text += &format!(" Other timelines: {}.", crate::base::list(&self.other_timelines, "and"));
        }
        text
    }
}

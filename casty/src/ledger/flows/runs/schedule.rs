//! Decides whether a periodic reminder starts a run. It skips its firing while its previous run is unfinished, because the
//! runs of a slow flow would otherwise pile up.
//!
//! While such a run is queued, a row in [`Space::Queued`] leads from the reminder to its key. So a reminder reads a long
//! queue once for each run that it starts, and not for each firing.

use serde::{Deserialize, Serialize};

use super::RunKey;
use crate::base::{Direction, Level, RangeScan, Span, stable_hash, stable_hash_parts};
use crate::ledger::flows::RunRow;
use crate::ledger::{InvocationId, Ledger, Operation, Refusal, Space, StoredMessage, pack};

/// How many queued runs are read at a time.
const PAGE_RUNS: usize = 256;

/// The cause of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Starter {
    /// The hash of a reminder's name.
    Reminder(u64),
    /// Anything else, with the hash of the run's first message.
    Message(u64),
}

impl Starter {
    fn reminder(name: &str) -> Self {
        Self::Reminder(stable_hash(name.as_bytes()))
    }

    fn message(message: &StoredMessage) -> Self {
        Self::Message(stable_hash_parts(&[&message.version.to_le_bytes(), &message.body]))
    }

    /// Returns the name of the row that has the key of a reminder's queued run. It follows the names of all runs.
    fn link_name(self, flow: u32) -> Option<String> {
        let Self::Reminder(name) = self else { return None };
        Some(format!("\u{1}{}", InvocationId::of(&[b"schedule", &flow.to_le_bytes(), &name.to_le_bytes()])))
    }
}

impl RunRow {
    pub(in crate::ledger) fn starter(&self) -> Option<Starter> {
        self.course()?.starter
    }

    fn link_name(&self) -> Option<String> {
        self.starter()?.link_name(self.course()?.key.flow())
    }
}

impl Ledger {
    /// Returns the starter of a run that the running handler begins, unless the cluster is below their level.
    pub(super) fn starter_of(&self, message: &StoredMessage) -> Option<Starter> {
        if self.group.level() < Level::STARTERS {
            return None;
        }
        Some(self.firing().map_or_else(|| Starter::message(message), |firing| Starter::reminder(&firing.name)))
    }

    /// Links a run that enters the queue to its periodic reminder, if it has one.
    pub(super) fn link_schedule(&mut self, key: RunKey, run: &RunRow) {
        if self.firing().is_some_and(|firing| firing.is_schedule_of(run.flow().0))
            && let Some(name) = run.link_name()
        {
            self.push(Operation::set(Space::Queued, name.into(), Some(pack(&key))));
        }
    }

    /// Removes the link of a run that leaves the queue. If that was the link of another run, the queue is read instead.
    pub(super) fn unlink_schedule(&mut self, run: &RunRow) {
        if let Some(name) = run.link_name() {
            self.push(Operation::set(Space::Queued, name.into(), None));
        }
    }

    /// Returns whether a periodic reminder has to skip the firing that would start a run of this flow.
    pub(in crate::ledger) fn skips(&self, reminder: &str, flow: u32, message: &StoredMessage) -> Result<bool, Refusal> {
        if !self.has_runs(flow)? {
            return Ok(false);
        }

        let own = Starter::reminder(reminder);
        if let Some(link) = own.link_name(flow)
            && self.row(Space::Queued, &link)?.is_some()
        {
            return Ok(true);
        }

        // A run without a starter may be this reminder's own. An equal message is the same job, started by hand.
        let equal = Starter::message(message);
        let is_same_job = |run: RunRow| run.starter().is_none_or(|starter| starter == own || starter == equal);
        for key in self.open_runs(flow)? {
            if self.run(&key.name())?.is_some_and(is_same_job) {
                return Ok(true);
            }
        }
        self.has_queued_run(flow, &is_same_job)
    }

    fn has_queued_run(&self, flow: u32, matches: &dyn Fn(RunRow) -> bool) -> Result<bool, Refusal> {
        let table = self.rows()?;
        let from = RunKey(flow, 1, 0).name().into_bytes();
        let until = RunKey(flow, u64::MAX, u32::MAX).name().into_bytes();
        let mut rest = Some(Span { from, until: Some(until) });

        while let Some(span) = rest {
            let mut scan = RangeScan::new(span, Direction::Up, PAGE_RUNS, usize::MAX);
            if let Some(overlay) = &self.overlay {
                let span = scan.next_layer();
                let overlay = overlay.lock();
                let changes = overlay.range(Space::Queued, &span);
                scan.offer_all(changes.map(|(name, change)| (name, change.content().map(|content| &**content))));
            }
            table.scan(self.group.entity_type(), self.id(), Space::Queued, &[], &mut scan)?;

            let page = scan.finish();
            for (_, content) in page.rows {
                if RunRow::of(&content).map_err(Refusal::other)?.is_some_and(matches) {
                    return Ok(true);
                }
            }
            rest = page.rest;
        }
        Ok(false)
    }
}

//! The [scans](crate::entity::scan) of a region, which need no cell.

use std::collections::VecDeque;

use super::Accepted;
use crate::base::RequestId;

/// The most scans that read a table at a time. Each takes a thread.
const RUNNING_MAX: usize = 4;

/// The most scans that wait for these.
const QUEUED_SCANS_MAX: usize = 65_536;

#[derive(Default)]
pub(super) struct Scans {
    running: Vec<RequestId>,
    waiting: VecDeque<Accepted>,
}

impl Scans {
    /// Queues a scan. Returns `false` if too many are waiting.
    pub(super) fn queue(&mut self, accepted: Accepted) -> bool {
        let has_room = self.waiting.len() < QUEUED_SCANS_MAX;
        self.waiting.extend(has_room.then_some(accepted));
        has_room
    }

    /// Returns the next scan that may begin. It counts as running until it [ends](Self::end).
    pub(super) fn next(&mut self) -> Option<Accepted> {
        let next = (self.running.len() < RUNNING_MAX).then(|| self.waiting.pop_front())??;
        self.running.push(next.id());
        Some(next)
    }

    pub(super) fn end(&mut self, id: RequestId) {
        self.running.retain(|running| *running != id);
    }

    #[cfg(any(test, feature = "sim-core"))]
    pub(super) fn requests(&self) -> impl Iterator<Item = RequestId> {
        self.running.iter().copied().chain(self.waiting.iter().map(Accepted::id))
    }
}

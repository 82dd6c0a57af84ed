//! Holds back writes while many large replies wait for their commit.
//!
//! The size of a reply is unknown until its handler has run, and a write cannot run again. So handlers must not get far ahead of the
//! log. A commit depends on no handler and no caller, so this wait cannot deadlock.

use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::sync::Notify;

use crate::cell::{Handled, Reply, Report};
use crate::entity::protocol::LARGE_REPLY_BYTES;

/// The backlog of a group may take this part of the memory limit.
const BACKLOG_SHARE: u64 = 64;

/// The bytes that a region has to commit. They are only counted from a large reply on, until all is committed.
#[derive(Default)]
pub(super) struct CommitBacklog {
    bytes: AtomicUsize,
    has_shrunk: Notify,
}

/// Returns the size of the reply in a report, if it is large and belongs to a write.
#[inline]
pub(super) fn large_record_bytes(report: &Report) -> Option<usize> {
    match report {
        Report::Handled(Handled { write: Some(_), reply: Reply::Value(reply), .. }) => {
            Some(reply.len()).filter(|bytes| *bytes >= LARGE_REPLY_BYTES)
        }
        _ => None,
    }
}

impl CommitBacklog {
    #[inline]
    pub(super) fn is_empty(&self) -> bool {
        self.bytes.load(Ordering::Relaxed) == 0
    }

    pub(super) fn add(&self, bytes: usize) {
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Replaces the count. No cell may [add](Self::add) to it meanwhile.
    pub(super) fn set(&self, bytes: usize) {
        if self.bytes.swap(bytes, Ordering::Relaxed) > bytes {
            self.has_shrunk.notify_waiters();
        }
    }

    /// Waits until the backlog fits into a process with this memory limit.
    pub(super) async fn room(&self, memory_limit: u64) {
        loop {
            let has_shrunk = self.has_shrunk.notified();
            if (self.bytes.load(Ordering::Relaxed) as u64) < memory_limit / BACKLOG_SHARE {
                return;
            }
            has_shrunk.await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn a_write_waits_until_enough_is_committed() {
        let backlog = CommitBacklog::default();
        backlog.add(5 << 20);
        assert!(backlog.room(u64::MAX).now_or_never().is_some());

        let mut room = pin!(backlog.room(256 << 20));
        let fits = [5, 4, 3].map(|mebibytes| {
            backlog.set(mebibytes << 20);
            room.as_mut().now_or_never().is_some()
        });
        assert_eq!(fits, [false, false, true]);
    }
}

//! The methods of a node for operators. Its services do the work.

use futures_util::FutureExt;
use futures_util::future::BoxFuture;

use super::CompactError;
use super::Node;

impl Node {
    /// Takes a snapshot of every group on every node, and removes all log entries that were committed before this call. This is one
    /// step of [erasing deleted entities](crate::guide::entities#deleting-and-listing). Calls continue meanwhile.
    ///
    /// # Errors
    ///
    /// Fails if a node of the cluster is unreachable, runs casty 0.1.0, or takes longer than five minutes, and if a group has no leader.
    pub fn compact_logs(&self) -> BoxFuture<'_, Result<(), CompactError>> {
        self.inner.compaction.compact().boxed()
    }
}

//! The methods with which a program waits for its cluster, and leaves it.

use futures_util::FutureExt;
use futures_util::future::BoxFuture;

use super::{Node, NotReady};

impl Node {
    /// Waits until the node can take its full part in the cluster: the cluster has admitted it, no group lacks a replica
    /// that a reachable node could hold, the replicas of this node are in use and have caught up, and every group has a leader. In
    /// a rolling restart, wait for this before you restart the next node.
    ///
    /// A node without a `data_dir` also waits until all replicas of the cluster are on reachable nodes. So the state survives if
    /// you then stop another node. A state machine counts only after this node has [started](Self::replicate) it.
    ///
    /// For a readiness probe, use [`is_serving`](Self::is_serving).
    pub fn ready(&self) -> BoxFuture<'_, Result<(), NotReady>> {
        self.inner.ready.wait().boxed()
    }

    /// Returns whether this node takes part in the cluster, for a readiness probe. Answers at once.
    ///
    /// The answer is `true` from the moment at which [`ready`](Self::ready) would first return until the node begins to shut
    /// down or [ends](Self::ended) by itself. It does not depend on other nodes in between, so the failure of one node does not
    /// take the others out of service.
    pub fn is_serving(&self) -> bool {
        self.inner.ready.is_serving()
    }

    /// Returns what [`ready`](Self::ready) still waits for.
    pub(crate) fn missing(&self) -> Option<String> {
        self.inner.ready.missing()
    }
}

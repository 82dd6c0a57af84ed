//! Lets the former replicas of a group wait for the archive.
//!
//! A new replica can start with a snapshot. It then lacks the entries since the last restore point, which only the former ones have.

use std::time::Duration;

use tokio::time::timeout;

use crate::base::{GroupId, Level};
use crate::node::core::Core;

/// How often a node checks whether the archive has the point.
pub(super) const POINT_CHECK_PERIOD: Duration = Duration::from_millis(50);

/// A restore point that is cut after a given moment.
#[derive(Clone, Copy)]
pub(super) struct AwaitedPoint {
    /// The end of the meta group's log at that moment.
    decided: u64,
}

impl AwaitedPoint {
    pub(super) fn from_now(core: &Core) -> Self {
        let meta = core.host().group(GroupId::META);
        Self { decided: meta.and_then(|meta| meta.status().last_index).unwrap_or(0) }
    }

    /// Returns whether the point is still worth waiting for, and asks for it if so. That is never the case without an archive.
    pub(super) fn is_pending(self, core: &Core) -> bool {
        core.level() >= Level::ARCHIVE && core.host().retention().should_wait_for(GroupId::META, self.decided)
    }

    /// Waits for the point, or until the cluster has removed this leaving node.
    pub(super) async fn wait_before_leaving(self, core: &Core) {
        while self.is_pending(core) && core.topology().is_some_and(|it| it.nodes().contains_key(&core.me())) {
            if timeout(POINT_CHECK_PERIOD, core.readiness().has_left.notified()).await.is_ok() {
                return;
            }
        }
    }
}

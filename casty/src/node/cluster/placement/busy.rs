//! Splits the only group of a small cluster when its leader is busy.
//!
//! With one group, few callers share log entries and syncs. But its leader runs all entities, so a busy one gives a third of them to each
//! other node. The result is a cluster like one that was founded with three groups.

use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::time::{Instant, sleep};

use super::Reconciler;
use crate::base::{BUCKETS, GroupId, ThreadRng, label};
use crate::net::Role;
use crate::node::cluster::meta::{Stay, Topology};
use crate::node::config::ONE_GROUP_NODES_MAX;

/// How often the leader looks whether it is busy.
const LOOK_PERIOD: Duration = Duration::from_secs(1);

/// The group splits when its leader has been busy for this long. Groups never merge, so a short burst does not count.
const BUSY_AFTER: Duration = Duration::from_secs(10);

/// A node is busy if its worker threads work for this part of the time.
const BUSY_SHARE: f64 = 0.75;

/// At most this many threads count, because the one task of a group becomes the limit before all cores of a large machine are used.
const COUNTED_WORKERS: usize = 2;

const ONLY_GROUP: GroupId = GroupId(1);

/// The first buckets of the second and the last third.
const THIRDS: [u8; 2] = [43, 86];

impl Reconciler {
    /// Returns whether the cluster keeps its one group although its nodes do not have equal shares.
    pub(super) fn keeps_one_group(&self, topology: &Topology) -> bool {
        self.splits_when_busy
            && topology.families() == 1
            && !topology.placements().keys().any(|group| group.is_child())
            && staying(topology) <= ONE_GROUP_NODES_MAX
    }

    /// Splits the only group of the cluster into three if this node leads it and is busy. Ends when that can no longer be needed.
    pub(crate) async fn split_when_busy(self: Arc<Self>) {
        let mut work = Work::now();
        let mut calm_at = Instant::now();
        while self.splits_when_busy && self.core.topology().is_none_or(|topology| topology.families() == 1) {
            sleep(self.core.env().idle_period(LOOK_PERIOD)).await;
            let before = std::mem::replace(&mut work, Work::now());
            let leads = self.replicas.regions().get(ONLY_GROUP).is_some_and(|region| region.is_open());
            let shortage = self.shortage(before, work).filter(|_| leads);
            if shortage.is_none() {
                calm_at = work.at;
            }
            match self.replicas.table(ONLY_GROUP).filter(|_| leads).map(|table| table.end()) {
                Some(BUCKETS) if work.at >= calm_at + BUSY_AFTER => {
                    let is_new = self.want_split(ONLY_GROUP, THIRDS[1]);
                    if is_new {
                        tracing::info!(
                            target: "casty::node::cluster::placement::busy",
                            short_of = %label(&shortage.unwrap_or_default()),
                            "the leader of the only group is busy, so the group splits"
                        );
                    }
                }
                // No other cause splits a group here, so a later leader can complete the work too.
                Some(end) if end == THIRDS[1] => _ = self.want_split(ONLY_GROUP, THIRDS[0]),
                _ => {}
            }
        }
    }

    /// Returns what this node has been short of between two moments.
    fn shortage(&self, before: Work, now: Work) -> Option<&'static str> {
        // Only another node has more room.
        if self.replicas.live().is_crowded() && self.core.topology().is_some_and(|topology| staying(&topology) > 1) {
            return Some("room for live entities");
        }
        // A simulation must not depend on the speed of the machine.
        if ThreadRng::is_seeded() {
            return None;
        }
        if self.core.env().handler_threads().is_some_and(|threads| threads.are_awaited()) {
            return Some("threads for handlers");
        }
        let workers = Handle::current().metrics().num_workers().min(COUNTED_WORKERS);
        let limit = (now.at - before.at).mul_f64(BUSY_SHARE * workers as f64);
        (now.busy.saturating_sub(before.busy) >= limit).then_some("processor time")
    }
}

/// Returns the number of nodes that can lead groups.
fn staying(topology: &Topology) -> usize {
    topology.nodes().values().filter(|node| node.role == Role::Replica && node.stay == Stay::Stays).count()
}

/// How long the worker threads of the runtime have been busy until a moment.
#[derive(Clone, Copy)]
struct Work {
    at: Instant,
    busy: Duration,
}

impl Work {
    fn now() -> Self {
        let metrics = Handle::current().metrics();
        let busy = (0..metrics.num_workers()).map(|worker| metrics.worker_total_busy_duration(worker)).sum();
        Self { at: Instant::now(), busy }
    }
}

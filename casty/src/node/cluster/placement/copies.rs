//! Reports that the state of a group is being copied, so that a node that leaves knows whether the others make progress.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::base::{GroupId, NodeKey, StableMap};
use crate::entity::allocation::Placement;
use crate::node::control::ControlMessage;
use crate::node::links::NodeLinks;
use crate::node::peers::Capability;
use crate::raft::Host;

/// How often the leader of a group reports that a copy has grown.
const REPORT_PERIOD: Duration = Duration::from_millis(250);

/// The copies of groups whose replicas move to other nodes.
#[derive(Default)]
pub(crate) struct Copies {
    /// The number of reports so far.
    reports: AtomicU64,
    /// For each group that this node leads and that moves: how many chunks were copied, and when this was reported.
    reported: Mutex<StableMap<GroupId, (u64, Instant)>>,
}

impl Copies {
    /// Returns the number of reports so far.
    pub(crate) fn reports(&self) -> u64 {
        self.reports.load(Ordering::Relaxed)
    }

    /// Records a report.
    pub(crate) fn grow(&self) {
        self.reports.fetch_add(1, Ordering::Relaxed);
    }

    /// Returns whether to report a copy of `chunks` chunks.
    fn is_due(&self, group: GroupId, chunks: u64) -> bool {
        let (mut reported, now) = (self.reported.lock(), Instant::now());
        let (before, last) = reported.entry(group).or_insert((chunks, now));
        let due = chunks != *before && now.duration_since(*last) >= REPORT_PERIOD;
        if due {
            (*before, *last) = (chunks, now);
        }
        due
    }

    /// At the leader of a group, tells the nodes of the group that its state is being copied to new replicas.
    pub(super) fn report(&self, links: &NodeLinks, host: &Host, group: GroupId, placement: &Placement) {
        if placement.is_settled() {
            self.reported.lock().remove(&group);
            return;
        }
        if !self.is_due(group, host.chunks_sent(group)) {
            return;
        }
        self.grow();
        let nodes = placement.replicas.iter().chain(&placement.before).copied();
        let informed = |node: &NodeKey| *node != links.me && links.supports(*node, Capability::Copies);
        for node in nodes.filter(informed) {
            links.control(node, &ControlMessage::Copying { group });
        }
    }
}

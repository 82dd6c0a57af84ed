//! Changes of the cluster, published as a topic.

mod changes;

use std::sync::Arc;

use tokio::sync::watch;

use self::changes::{Current, Published};
use crate::actor::{Message, Topic};
use crate::base::NodeId;
use crate::net::Member;
use crate::node::core::Core;
use crate::raft::Leadership;

/// The name of the topic in printed output. Programs do not look it up.
const NAME: &str = "cluster events";

/// A change of the cluster, as one of its nodes sees it.
///
/// For one incarnation of a node, the events come in this order: up, then any number of times unreachable and up again, then
/// left. A later incarnation with the same name is another member, with another key.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ClusterEvent {
    /// The cluster has admitted the node and it is reachable, or the node is reachable again. A node also publishes this event
    /// for itself.
    MemberUp(Member),
    /// A node that was up is unreachable. It may come back. Otherwise the cluster removes it after
    /// [`remove_after`](crate::cluster::NodeConfig::remove_after). There is no such event for a node that is leaving.
    MemberUnreachable(Member),
    /// A node that was up has left the cluster, was removed, or was replaced by its newer incarnation.
    MemberLeft(Member),
    /// Another node leads the meta group. `None` if this node knows no leader.
    LeaderChanged {
        /// The new leader.
        leader: Option<NodeId>,
    },
}

impl Message for ClusterEvent {}

/// Publishes the changes of the cluster to the actors of this node.
pub(crate) struct Events {
    core: Arc<Core>,
    topic: Topic<ClusterEvent>,
}

impl Events {
    pub(crate) fn new(core: Arc<Core>) -> Arc<Self> {
        Arc::new(Self { core, topic: Topic::new(NAME.into()) })
    }

    pub(crate) fn topic(&self) -> &Topic<ClusterEvent> {
        &self.topic
    }

    /// Publishes changes of the cluster, from when this node follows the meta group until it leaves the cluster.
    pub(crate) async fn run(self: Arc<Self>, mut leadership: watch::Receiver<Leadership>) {
        let Some(cluster) = self.core.links().cluster() else { return };
        let mut agreed = self.core.watch_topology();
        let mut nodes = cluster.watch();
        // This task must not keep the links open.
        drop(cluster);
        let mut published = Published::default();
        loop {
            let topology = agreed.borrow_and_update().clone();
            let members = nodes.borrow_and_update().clone();
            let leader = *leadership.borrow_and_update();
            if let Some(topology) = topology {
                let now = Current { me: self.core.me(), topology: &topology, reachable: &members, leadership: leader };
                for event in published.advance(&now) {
                    self.topic.publish(event);
                }
            }
            let changed = tokio::select! {
                changed = agreed.changed() => changed,
                changed = nodes.changed() => changed,
                changed = leadership.changed() => changed,
                _ = self.core.readiness().ended() => return,
            };
            if changed.is_err() {
                return;
            }
        }
    }
}

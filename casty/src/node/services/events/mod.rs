//! Changes of the cluster, published as a topic.

mod changes;

use std::sync::Arc;

use tokio::sync::watch;

use self::changes::{Current, Published};
use crate::actor::{Message, Topic};
use crate::base::NodeId;
use crate::net::Member;
use crate::node::Node;
use crate::node::inner::Inner;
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

impl Node {
    /// Returns the topic on which this node publishes changes of the cluster: nodes that are up, unreachable or gone, and the
    /// leader of the meta group.
    ///
    /// Each node publishes the changes that it sees to its own actors, each change once and in order. All nodes agree on which
    /// nodes belong to the cluster, so their events lead to the same members in the end. Nodes may see the reachability of
    /// another node differently for a while. A short change may not be published at all. A node that the cluster has removed
    /// publishes nothing more.
    ///
    /// A new subscriber does not get earlier events. Subscribe first, and then read [`members`](Self::members). They include
    /// reachable nodes that the cluster has not admitted yet.
    ///
    /// ```no_run
    /// use casty::cluster::ClusterEvent;
    /// use casty::prelude::*;
    ///
    /// struct Pager;
    ///
    /// #[actor(local)]
    /// impl Pager {
    ///     #[handler]
    ///     fn page(&mut self, event: ClusterEvent) {
    ///         if let ClusterEvent::MemberUnreachable(member) = event {
    ///             println!("{} at {} is unreachable", member.id, member.addr);
    ///         }
    ///     }
    /// }
    ///
    /// # async fn example(node: casty::cluster::Node) -> Result<(), BoxError> {
    /// let pager = node.spawn(Pager).await?;
    /// node.events().subscribe(&pager);
    /// # Ok(()) }
    /// ```
    pub fn events(&self) -> &Topic<ClusterEvent> {
        &self.inner.events
    }
}

/// Creates the topic of a node.
pub(crate) fn topic() -> Topic<ClusterEvent> {
    Topic::new(NAME.into())
}

impl Inner {
    /// Publishes changes of the cluster, from when this node follows the meta group until it leaves the cluster.
    pub(crate) async fn publish_events(self: Arc<Self>, mut leadership: watch::Receiver<Leadership>) {
        let Some(cluster) = self.core.links().cluster() else { return };
        let (mut agreed, mut nodes) = (self.core.watch_topology(), cluster.watch());
        drop(cluster);
        let mut published = Published::default();
        loop {
            let topology = agreed.borrow_and_update().clone();
            let (members, leader) = (nodes.borrow_and_update().clone(), *leadership.borrow_and_update());
            if let Some(topology) = topology {
                let now = Current { me: self.core.me(), topology: &topology, reachable: &members, leadership: leader };
                for event in published.advance(&now) {
                    self.events.publish(event);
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

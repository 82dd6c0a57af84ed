//! The links of the node, for consensus groups and entities.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU16, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use futures_util::future::BoxFuture;
use parking_lot::RwLock;

use super::config::Levels;
use super::control::ControlMessage;
use super::peers::Capability;
use crate::base::{GroupId, NodeKey, label, line};
use crate::entity::FrameTransport;
use crate::net::wire::Kind;
use crate::net::{Cluster, Lane, Member, RoundTrip};
use crate::raft::{DataSent, Host, LeaderId, Links};

/// Sends frames over the links of the cluster.
///
/// It is created before the other parts of the node, which use it to reach the cluster. It holds the cluster weakly, because
/// the cluster holds the node.
pub(crate) struct NodeLinks {
    pub(crate) me: NodeKey,
    levels: Levels,
    /// The level of the cluster, as far as this node has applied it.
    level: Arc<AtomicU16>,
    cluster: Weak<Cluster>,
    cluster_id: OnceLock<u64>,
    /// It is held weakly, because it holds these links.
    host: OnceLock<Weak<Host>>,
    /// The nodes of the cluster that have returned without their state, with the keys that they had before.
    lost: RwLock<BTreeSet<NodeKey>>,
}

impl NodeLinks {
    /// Creates the links of a node that belongs to no cluster yet.
    pub(crate) fn new(cluster: &Arc<Cluster>, levels: Levels, level: Arc<AtomicU16>) -> Arc<Self> {
        Arc::new(Self {
            me: cluster.me().key,
            levels,
            level,
            cluster: Arc::downgrade(cluster),
            cluster_id: Default::default(),
            host: Default::default(),
            lost: Default::default(),
        })
    }

    /// Sets the host of this node's groups.
    pub(crate) fn set_host(&self, host: &Arc<Host>) {
        let _ = self.host.set(Arc::downgrade(host));
    }

    /// Sets the id of the cluster, which all consensus messages carry.
    pub(crate) fn set_cluster_id(&self, cluster_id: u64) {
        let _ = self.cluster_id.set(cluster_id);
    }

    /// Refuses the nodes of other clusters from now on, because this one has a leader.
    pub(crate) fn close_to_other_clusters(&self) {
        if let Some((cluster, id)) = self.cluster().zip(self.cluster_id()) {
            cluster.set_cluster_id(id);
        }
    }

    /// Sets the nodes that have lost their state and never return under these keys.
    pub(crate) fn set_lost(&self, lost: BTreeSet<NodeKey>) {
        *self.lost.write() = lost;
    }

    /// Returns whether this is the id of the node's own cluster.
    pub(crate) fn is_ours(&self, cluster_id: u64) -> bool {
        self.cluster_id() == Some(cluster_id)
    }

    /// Returns the id of the cluster to which the node belongs.
    pub(crate) fn cluster_id(&self) -> Option<u64> {
        self.cluster_id.get().copied()
    }

    /// Queues a frame. Returns `false` if it was not queued.
    pub(crate) fn send(&self, to: NodeKey, lane: Lane, kind: Kind, encode: &mut dyn FnMut(&mut Vec<u8>)) -> bool {
        let Some(cluster) = self.cluster() else { return false };
        match cluster.send(to, lane, kind, |out| encode(out)) {
            Ok(()) => true,
            Err(error) => {
                tracing::trace!(
                    target: "casty::node::links",
                    to = %label(&to),
                    error = %line(&error),
                    "a frame was not queued"
                );
                false
            }
        }
    }

    /// Sends a control frame. Returns whether it was queued.
    pub(crate) fn control(&self, to: NodeKey, control: &ControlMessage) -> bool {
        let encoded = crate::codec::own::encode(control).unwrap_or_default();
        self.send(to, Lane::Control, Kind::NODE, &mut |out| out.extend_from_slice(&encoded))
    }

    /// Sends a control frame to every other member.
    pub(crate) fn control_all(&self, control: &ControlMessage) {
        for member in self.members().into_iter().filter(|member| member.key != self.me) {
            self.control(member.key, control);
        }
    }

    /// Returns the reachable nodes, including this one.
    pub(crate) fn members(&self) -> Vec<Member> {
        self.cluster().map(|cluster| cluster.members()).unwrap_or_default()
    }

    /// Returns the levels that this node can read and allows.
    pub(crate) fn levels(&self) -> Levels {
        self.levels
    }

    /// Returns whether this is the key of a client, not of a node.
    pub(crate) fn is_client(&self, key: NodeKey) -> bool {
        self.cluster().is_some_and(|cluster| cluster.is_client(key))
    }

    /// Returns whether a client that is connected to this node may also manage the cluster.
    pub(crate) fn may_manage(&self, client: NodeKey) -> bool {
        self.cluster().is_some_and(|cluster| cluster.may_manage(client))
    }

    /// Closes the connection of a client to this node.
    pub(crate) fn disconnect(&self, client: NodeKey) {
        if let Some(cluster) = self.cluster() {
            cluster.disconnect_client(client);
        }
    }

    /// Returns whether a node is a member and its link is open. While a node stops, its link is open a little longer than it is a
    /// member.
    pub(crate) fn reaches(&self, node: NodeKey) -> bool {
        self.cluster().is_some_and(|cluster| cluster.is_member(node) && cluster.is_linked(node))
    }

    /// Returns the measured round trip to a node.
    pub(crate) fn round_trip(&self, node: NodeKey) -> RoundTrip {
        self.cluster().map(|cluster| cluster.round_trips().to(node)).unwrap_or_default()
    }

    /// Returns the cluster while it runs.
    pub(crate) fn cluster(&self) -> Option<Arc<Cluster>> {
        self.cluster.upgrade()
    }
}

impl Links for NodeLinks {
    fn send(&self, to: NodeKey, encode: &mut dyn FnMut(&mut Vec<u8>)) -> bool {
        let Some(cluster_id) = self.cluster_id.get() else { return false };
        NodeLinks::send(self, to, Lane::Control, Kind::RAFT, &mut |out| {
            out.extend_from_slice(&cluster_id.to_le_bytes());
            encode(out);
        })
    }

    fn send_data(&self, to: NodeKey, group: GroupId, encode: &mut dyn FnMut(&mut Vec<u8>)) -> DataSent {
        let Some((cluster, cluster_id)) = self.cluster().zip(self.cluster_id.get()) else { return DataSent::No };
        let sent = cluster.send_of_group(to, group, |out| {
            out.extend_from_slice(&cluster_id.to_le_bytes());
            encode(out);
        });
        match sent {
            Ok(false) => DataSent::Yes,
            Ok(true) => DataSent::Crowded,
            Err(_) => DataSent::No,
        }
    }

    fn data_sent(&self, to: NodeKey, group: GroupId) -> Option<BoxFuture<'static, ()>> {
        self.cluster()?.group_sent(to, group)
    }

    fn is_up(&self, to: NodeKey) -> bool {
        self.cluster().is_some_and(|cluster| cluster.is_linked(to))
    }

    fn is_lost(&self, peer: NodeKey) -> bool {
        self.lost.read().contains(&peer)
    }

    fn knows_log_ends(&self, peer: NodeKey) -> bool {
        self.supports(peer, Capability::LogEnds)
    }

    fn knows_catching_up(&self, peer: NodeKey) -> bool {
        self.supports(peer, Capability::CatchingUp)
    }

    fn knows_following(&self, peer: NodeKey) -> bool {
        self.supports(peer, Capability::Following)
    }

    fn knows_chunk_windows(&self, peer: NodeKey) -> bool {
        self.supports(peer, Capability::ChunkWindows)
    }

    fn knows_heartbeat_bundles(&self, peer: NodeKey) -> bool {
        self.supports(peer, Capability::HeartbeatBundles)
    }
}

impl FrameTransport for NodeLinks {
    fn post(&self, to: NodeKey, kind: Kind, encode: &mut dyn FnMut(&mut Vec<u8>)) -> bool {
        NodeLinks::send(self, to, Lane::Bulk, kind, encode)
    }

    fn is_linked(&self, to: NodeKey) -> bool {
        self.cluster().is_some_and(|cluster| cluster.is_linked(to))
    }

    fn is_later(&self, to: NodeKey) -> bool {
        self.supports(to, Capability::NestedCalls)
    }

    fn reads_traces(&self, to: NodeKey) -> bool {
        self.supports(to, Capability::Traces)
    }

    fn reads_caller_names(&self, to: NodeKey) -> bool {
        self.supports(to, Capability::CallerNames)
    }

    fn reads_sends(&self, to: NodeKey) -> bool {
        self.supports(to, Capability::Sends)
    }

    fn ends_sessions(&self, to: NodeKey) -> bool {
        self.supports(to, Capability::SessionEnds)
    }

    fn can_witness(&self, group: GroupId, leader: LeaderId) -> bool {
        let host = || self.host.get().and_then(Weak::upgrade);
        leader.node != self.me
            && host().is_some_and(|host| host.follows(group, leader))
            && self.supports(leader.node, Capability::WitnessedReads)
    }

    fn level(&self) -> u16 {
        self.level.load(Ordering::Relaxed)
    }

    fn room(&self, to: NodeKey) -> BoxFuture<'static, ()> {
        match self.cluster() {
            Some(cluster) => Box::pin(cluster.room(to)),
            None => Box::pin(std::future::ready(())),
        }
    }

    fn broadcast(&self, kind: Kind, encode: &mut dyn FnMut(&mut Vec<u8>)) {
        let Some(cluster) = self.cluster() else { return };
        let me = cluster.me().key;
        for member in cluster.members() {
            if member.key != me {
                self.post(member.key, kind, encode);
            }
        }
    }
}

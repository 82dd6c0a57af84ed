//! Links between nodes, and the membership of the cluster.
//!
//! A [`Cluster`] [listens](Listening) on an address, asks the seeds for the other nodes, and keeps a link with every member. A
//! link is two connections, one for each [`Lane`], so that votes and heartbeats never wait for bulk data. Two protocols
//! use these links: the membership protocol of this module (SWIM), and the frames that the layers above
//! [send](Cluster::send).
//!
//! Most programs only need [`Member`], which [`Node::members`](crate::cluster::Node::members) returns. The other items
//! are for programs that use the links directly or supply their own [`Net`]. To start a node, use
//! [`NodeConfig`](crate::cluster::NodeConfig).
//!
//! Membership is only a *belief* about which nodes are alive, and nodes may disagree for a while. Anything that nodes
//! must agree on is decided elsewhere, by consensus.

mod discovery;
mod error;
mod gateway;
mod inbound;
mod limits;
mod listening;
mod membership;
#[cfg(any(test, feature = "testkit"))]
mod memory;
mod mesh;
mod meters;
mod names;
mod open_files;
mod round_trips;
mod settings;
mod sockets;
mod transport;
mod trust;
pub(crate) mod wire;
mod wrong_secrets;

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::sync::{oneshot, watch};
use tokio::time::timeout;

pub use self::discovery::{Discovery, DnsDiscovery};
#[cfg(feature = "dns-srv")]
pub use self::discovery::{SrvDiscovery, SrvError};
pub use self::error::ClusterError;
pub(crate) use self::error::SendFailure;
pub(crate) use self::inbound::{Inbound, PeerEvent};
#[cfg(any(test, feature = "testkit"))]
pub use self::memory::MemoryNet;
pub(crate) use self::settings::Settings;
pub use self::settings::{Compression, Timings};
pub use self::sockets::{Halves, Listener, Net, Stream, TcpNet};
pub(crate) use self::transport::Lane;
pub(crate) use self::trust::tls::CertificateState;
#[cfg(feature = "config")]
pub(crate) use self::trust::tls::pem;
pub use self::trust::{Tls, TlsError};
pub(crate) use self::wire::Secret;
pub use self::wire::{Kind, Member, NAME_BYTES_MAX, Role};
pub(crate) use self::wrong_secrets::WrongSecrets;

pub(crate) use self::gateway::GatewayLink;
#[cfg(feature = "sim")]
pub(crate) use self::gateway::{Departed, Envelope, News, Relayed};
pub(crate) use self::limits::{KNOWN_NODES_MAX, OVERTAKEN_BYTES_MIN};
pub(crate) use self::listening::Listening;
#[cfg(feature = "sim")]
pub(crate) use self::membership::{accepts_gossip, samples};
pub(crate) use self::round_trips::{RoundTrip, RoundTrips};
pub(crate) use self::transport::LinkLoad;
pub(crate) use self::trust::check as check_trust;
pub(crate) use self::wire::Labels;

use self::membership::Input;
use self::mesh::Mesh;
use self::transport::Order;
use crate::base::{GroupId, NodeKey};

/// The longest time that a leaving node waits for its last frames to be sent.
const LEAVE_MAX: Duration = Duration::from_secs(1);

/// A node's membership in a cluster. Dropping it ends the membership without notifying the other nodes, as a crash
/// does.
///
/// It keeps its [`Inbound`] until then. To avoid a cycle, that must hold the `Cluster` weakly.
pub(crate) struct Cluster {
    mesh: Arc<Mesh>,
}

impl Cluster {
    /// Returns this node, as it started. Other nodes may know it with a higher `bump`.
    pub(crate) fn me(&self) -> &Member {
        &self.mesh.me
    }

    /// Sets the id of the cluster to which this node belongs. Nodes of other clusters are refused from then on. The cluster must have
    /// had a leader: a node whose cluster was never founded, or was replaced, has to hear that from the nodes of another one.
    pub(crate) fn set_cluster_id(&self, id: u64) {
        self.mesh.set_cluster_id(id);
    }

    /// Returns the address of a node of another cluster with the same name, if this node has met one lately.
    pub(crate) fn other_cluster(&self) -> Option<String> {
        self.mesh.other_cluster()
    }

    /// Returns the addresses whose names this node has lately failed to look up.
    pub(crate) fn unresolved(&self) -> Vec<String> {
        self.mesh.unresolved.lock().addresses()
    }

    /// Returns the addresses whose hosts have lately neither accepted nor refused a connection.
    pub(crate) fn unanswered(&self) -> Vec<String> {
        self.mesh.unanswered.lock().addresses()
    }

    /// Returns how long a recent name lookup took, if it was slow.
    pub(crate) fn slow_lookup(&self) -> Option<Duration> {
        self.mesh.net.slow_lookup()
    }

    /// Returns the load of the bulk lane to a node, or `None` without a link.
    pub(crate) fn load_of_link(&self, to: NodeKey) -> Option<LinkLoad> {
        Some(self.mesh.links.get(to)?.get(Lane::Bulk).load())
    }

    /// Returns how long a link may be silent.
    pub(crate) fn link_timeout(&self) -> Duration {
        self.mesh.timings.silence_max
    }

    /// Returns a recent error of a discovery.
    pub(crate) fn discovery_error(&self) -> Option<String> {
        self.mesh.undiscovered.lock().addresses().pop()
    }

    /// Returns with whom handshakes have lately failed because of the secret.
    pub(crate) fn wrong_secrets(&self) -> WrongSecrets {
        let dialled = self.mesh.refused_by.lock().addresses();
        WrongSecrets { dialled, accepted: self.mesh.refused.lock().addresses() }
    }

    /// Returns the addresses of the seeds that are no members with a link to this node.
    pub(crate) fn silent_seeds(&self) -> Vec<String> {
        let mut linked = self.members();
        linked.retain(|member| member.key == self.me().key || self.is_linked(member.key));
        self.mesh.seeds.other_than(&linked)
    }

    /// Returns the members that are believed to be alive, including this node, ordered by id.
    pub(crate) fn members(&self) -> Vec<Member> {
        self.mesh.view.borrow().to_vec()
    }

    /// Returns a receiver that follows the list of members.
    pub(crate) fn watch(&self) -> watch::Receiver<Arc<[Member]>> {
        self.mesh.view.subscribe()
    }

    /// Returns the member with this key if it is believed to be alive.
    pub(crate) fn member(&self, key: NodeKey) -> Option<Member> {
        self.mesh.view.borrow().iter().find(|member| member.key == key).cloned()
    }

    /// Returns whether the node with this key is believed to be alive.
    pub(crate) fn is_member(&self, key: NodeKey) -> bool {
        self.mesh.view.borrow().iter().any(|member| member.key == key)
    }

    /// Queues a frame for another node. `encode` appends the body. It runs under a lock that blocks other senders to
    /// the same node.
    ///
    /// `Ok` means that the frame is queued, not that it was received. If the link breaks, queued frames are lost.
    /// Frames of one lane arrive in the order in which they were queued, with the exception that [`Lane`] names.
    ///
    /// # Errors
    ///
    /// If this fails, nothing was queued.
    pub(crate) fn send(
        &self,
        to: NodeKey,
        lane: Lane,
        kind: Kind,
        encode: impl FnOnce(&mut Vec<u8>),
    ) -> Result<(), SendFailure> {
        let Mesh { me, links, clients, inbound, .. } = &*self.mesh;
        match links.get(to) {
            Some(lanes) => lanes.push(lane, kind, encode),
            None => clients.send((me.key, links, &**inbound), to, kind, encode),
        }
    }

    /// Queues entries or a chunk of a snapshot on the bulk lane, behind the earlier ones of their group. Returns whether the group should
    /// [wait](Self::group_sent) before it sends more.
    pub(crate) fn send_of_group(
        &self,
        to: NodeKey,
        group: GroupId,
        encode: impl FnOnce(&mut Vec<u8>),
    ) -> Result<bool, SendFailure> {
        let lanes = self.mesh.links.get(to).ok_or(SendFailure::NotConnected)?;
        lanes.get(Lane::Bulk).push_in(Order::Group(group), Kind::RAFT, encode)
    }

    /// Returns a future that waits until the frames of a group have left or their link has ended, or `None` if no frame waits.
    pub(crate) fn group_sent(&self, to: NodeKey, group: GroupId) -> Option<BoxFuture<'static, ()>> {
        let lanes = self.mesh.links.get(to).filter(|lanes| lanes.get(Lane::Bulk).has_frames_of(group))?;
        Some(async move { lanes.get(Lane::Bulk).group_sent(group).await }.boxed())
    }

    /// Returns whether this key belongs to a known client. A client is known once it has connected to this node or has
    /// sent a frame through another node, until it counts as [gone](PeerEvent::ClientGone).
    pub(crate) fn is_client(&self, key: NodeKey) -> bool {
        self.mesh.clients.is_known(key)
    }

    /// Returns how many clients are connected to this node.
    pub(crate) fn clients(&self) -> usize {
        self.mesh.clients.connected()
    }

    /// Limits the bytes that wait for all clients to their share of the memory of the process.
    pub(crate) fn set_memory_limit(&self, limit: u64) {
        self.mesh.clients.set_memory_limit(limit);
    }

    /// Returns whether a client that is connected to this node may also manage the cluster.
    pub(crate) fn may_manage(&self, client: NodeKey) -> bool {
        self.mesh.clients.may_manage(client)
    }

    /// Returns the newest level that both this node and a client that is connected to it can read, or else 0.
    pub(crate) fn level_of_client(&self, client: NodeKey) -> u16 {
        self.mesh.clients.level_of(client)
    }

    /// Closes the connection of a client to this node. The client then connects again, to any node.
    pub(crate) fn disconnect_client(&self, client: NodeKey) {
        self.mesh.clients.disconnect_client(client);
    }

    /// Waits until the bulk lane to the node has room again after [`SendFailure::Full`], or until the link is closed.
    pub(crate) fn room(&self, to: NodeKey) -> impl Future<Output = ()> + Send + 'static {
        let mesh = self.mesh.clone();
        async move {
            match mesh.links.is_open(to) {
                true => mesh.links.room(to).await,
                false => mesh.clients.room(&mesh.links, to).await,
            }
        }
    }

    /// Returns whether there is a link with the node, so that it can receive a frame and answer. If the link breaks
    /// later, a [`PeerEvent::LinkDown`] follows.
    pub(crate) fn is_linked(&self, to: NodeKey) -> bool {
        self.mesh.links.is_open(to) || self.mesh.clients.is_linked(to, |peer| self.mesh.links.is_open(peer))
    }

    /// Returns the round trips to the peers, which the node measures.
    pub(crate) fn round_trips(&self) -> &RoundTrips {
        &self.mesh.round_trips
    }

    /// Returns the newest [level](crate::base::Level) that both this node and the peer can read. Returns `None` if
    /// there is no link to the peer, or if the peer's release has no levels.
    pub(crate) fn common_level(&self, peer: NodeKey) -> Option<u16> {
        self.mesh.links.get(peer)?.level()
    }

    /// Returns the highest level to which both this node and the peer let their cluster rise, or `None` like
    /// [`common_level`](Self::common_level).
    pub(crate) fn allowed_level(&self, peer: NodeKey) -> Option<u16> {
        self.mesh.links.get(peer)?.allowed_level()
    }

    /// Leaves the cluster: notifies the other nodes, writes the queued frames, closes all links, and ends every task.
    /// This takes about a second at most. `Inbound` is not called afterwards.
    pub(crate) fn shutdown(&self) -> BoxFuture<'_, ()> {
        async move {
            let (done, notified) = oneshot::channel();
            let leave = async {
                if self.mesh.gossip.send(Input::Leave(done)).await.is_ok() {
                    // This fails if the membership task has ended. Then nobody is left to notify the others.
                    let _ = notified.await;
                }
                self.mesh.leaving.cancel();
                self.mesh.links.seal();
                self.mesh.clients.seal();
                self.mesh.links.wait_until_empty().await;
                self.mesh.clients.wait_until_empty().await;
            };
            if timeout(LEAVE_MAX, leave).await.is_err() {
                tracing::warn!(
                    target: "casty::net",
                    after = ?LEAVE_MAX,
                    "left the cluster before all queued frames were sent"
                );
            }
            self.mesh.leaving.cancel();
            self.mesh.stop.cancel();
            self.mesh.tasks.close();
            self.mesh.tasks.wait().await;
        }
        .boxed()
    }

    /// Ends the membership as a crash does: accepts no more frames and closes the links.
    pub(crate) fn cut(&self) {
        // `leaving` comes first. A link that opens too late to be sealed here finds it cancelled and seals itself.
        self.mesh.leaving.cancel();
        self.mesh.links.seal();
        self.mesh.clients.seal();
        self.mesh.stop.cancel();
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.cut();
    }
}

#[cfg(test)]
pub(crate) mod tests;

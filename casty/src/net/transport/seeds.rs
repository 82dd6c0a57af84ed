//! Looks for nodes of the cluster: asks each discovery for addresses, and each address for the node that listens there.
//! This continues until the node leaves, because a seed may start later than the nodes that ask it, and because after a
//! partition a seed may be the only node that both sides know.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::handshake::DialledConnection;
use super::keep::handle_dial_error;
use super::peers::INTRODUCED_FOR;
use crate::base::{BoxError, CollectTree, SmallMap, label};
use crate::net::Discovery;
use crate::net::discovery::PatientDiscovery;
use crate::net::limits::DISCOVERED_MAX;
use crate::net::mesh::Mesh;
use crate::net::wire::{HandshakeError, Member, Purpose};

/// How often a node that has a link asks for addresses.
const DISCOVER_EVERY: Duration = Duration::from_secs(5);

/// How long a node without a cluster waits for the answers of all seeds, to see whether they belong to different clusters.
const CHOICE_MAX: Duration = Duration::from_millis(200);

/// The nodes at the addresses of seeds.
#[derive(Default)]
pub(crate) struct Seeds {
    /// The node that was last found at each address.
    members: Mutex<SmallMap<String, Member>>,
    /// The cluster of each seed that has answered or failed. `None`: there was no answer yet.
    clusters: watch::Sender<SmallMap<String, Option<Option<u64>>>>,
    /// Notified when the seeds must be asked again, although there are links with them.
    ask_again: Notify,
}

impl Seeds {
    /// Returns the nodes that were found at the addresses of seeds.
    pub(crate) fn members(&self) -> Vec<Member> {
        self.members.lock().values().cloned().collect()
    }

    /// Returns the addresses of the seeds that are neither this node nor one of these.
    pub(crate) fn other_than(&self, nodes: &[Member]) -> Vec<String> {
        let mut addresses: Vec<_> = self.clusters.borrow().keys().cloned().collect();
        addresses.retain(|addr| {
            let found = self.members.lock().get(addr).map(|member| member.key);
            !nodes.iter().any(|node| Some(node.key) == found || node.addr == *addr)
        });
        addresses
    }

    /// Asks all seeds again, although there are links with them. They refuse this node if they know a later incarnation.
    pub(crate) fn ask_again(&self) {
        self.ask_again.notify_waiters();
    }

    /// Waits until all seeds have answered or failed, but not for long. Returns the cluster to which most of them belong, and the number
    /// of different clusters.
    async fn most(&self) -> Option<(u64, usize)> {
        let mut clusters = self.clusters.subscribe();
        let all = clusters.wait_for(|clusters| clusters.values().all(Option::is_some));
        let _ = timeout(CHOICE_MAX, all).await;
        let ids: Vec<u64> = self.clusters.borrow().values().copied().flatten().flatten().collect();
        let different = ids.iter().collect_tree::<BTreeSet<u64>>().len();
        most_common(ids.into_iter()).map(|id| (id, different))
    }
}

/// Returns the cluster to which most seeds belong.
pub(in crate::net) fn most_common(clusters: impl Iterator<Item = u64>) -> Option<u64> {
    let mut seeds = SmallMap::<u64, usize>::new();
    clusters.for_each(|id| *seeds.entry(id).or_default() += 1);
    seeds.into_iter().max_by_key(|(_, count)| *count).map(|(id, _)| id)
}

/// Follows each discovered address for as long as the discovery returns it.
pub(crate) async fn discover(mesh: Arc<Mesh>, discovery: Arc<dyn Discovery>) {
    let mut rng = mesh.rng(b"discovery");
    let mut backoff = mesh.timings.backoff();
    let mut followed = SmallMap::new();
    let mut discovery = PatientDiscovery::new(discovery);
    while !mesh.leaving.is_cancelled() {
        match find(&mesh, &mut discovery).await {
            Ok(found) => {
                follow(&mesh, &mut followed, found);
                if mesh.links.any() {
                    backoff.reset();
                }
            }
            Err(error) => {
                mesh.undiscovered.lock().add(&error.to_string());
                mesh.failures.log("discovery", "cannot discover the addresses of the cluster", &error);
            }
        }
        let delay = if mesh.links.any() { DISCOVER_EVERY } else { backoff.next_delay(&mut rng) };
        tokio::select! {
            () = sleep(delay) => {}
            () = mesh.leaving.cancelled() => return,
        }
    }
}

async fn find(mesh: &Mesh, discovery: &mut PatientDiscovery) -> Result<BTreeSet<String>, BoxError> {
    let found = discovery.addresses(mesh.timings.handshake_max).await?;
    if found.len() > DISCOVERED_MAX {
        let why = format!("found {} addresses, and the node uses only the first {DISCOVERED_MAX}", found.len());
        mesh.failures.log("seeds", "ignoring some of the seeds or discovered addresses", &why);
    }
    Ok(found.into_iter().take(DISCOVERED_MAX).collect_tree())
}

/// Starts to follow new addresses, and stops following those that were not returned again.
fn follow(mesh: &Arc<Mesh>, followed: &mut SmallMap<String, DropGuard>, found: BTreeSet<String>) {
    followed.retain(|addr, _| found.contains(addr));
    for addr in found {
        if followed.contains_key(&addr) {
            continue;
        }
        let over = CancellationToken::new();
        followed.insert(addr.clone(), over.clone().drop_guard());
        mesh.seeds.clusters.send_modify(|clusters| {
            clusters.insert(addr.clone(), None);
        });
        let following = mesh.clone();
        mesh.spawn(async move {
            tokio::select! {
                () = follow_seed(&following, &addr) => {}
                () = over.cancelled() => {}
            }
            following.seeds.members.lock().remove(&addr);
            following.seeds.clusters.send_modify(|clusters| {
                clusters.remove(&addr);
            });
        });
    }
}

/// Asks for the node at the address of a seed whenever there is no link with the node that was last found there.
async fn follow_seed(mesh: &Arc<Mesh>, addr: &str) {
    let mut rng = mesh.rng(addr.as_bytes());
    let mut backoff = mesh.timings.backoff();
    while !mesh.leaving.is_cancelled() {
        match ask(mesh, addr).await {
            Ok(None) => {
                return tracing::debug!(
                    target: "casty::net::transport::seeds",
                    addr = %label(&addr),
                    "this node is its own seed"
                );
            }
            Ok(Some(member)) => {
                let key = member.key;
                mesh.seeds.members.lock().insert(addr.to_owned(), member.clone());
                mesh.with_peers(|peers| peers.introduce(member, Instant::now()));
                if timeout(INTRODUCED_FOR, mesh.links.wait_for(key, true)).await.is_ok() {
                    backoff.reset();
                    mesh.failures.forget(addr);
                    tokio::select! {
                        () = mesh.links.wait_for(key, false) => {}
                        () = mesh.seeds.ask_again.notified() => {}
                    }
                }
            }
            Err(error) => handle_dial_error(mesh, addr, &error).await,
        }
        tokio::select! {
            () = sleep(backoff.next_delay(&mut rng)) => {}
            () = mesh.leaving.cancelled() => return,
        }
    }
}

/// Returns the node at the address, or `None` if it is this node itself. Introduces this node, unless the other one belongs to another
/// cluster.
async fn ask(mesh: &Mesh, addr: &str) -> Result<Option<Member>, HandshakeError> {
    let found = mesh.connector().connect(addr, Purpose::Check).await;
    let cluster_id = match &found {
        Ok(found) => found.cluster_id,
        Err(HandshakeError::OtherCluster { theirs, .. }) => *theirs,
        Err(_) => None,
    };
    mesh.seeds.clusters.send_modify(|clusters| {
        clusters.insert(addr.to_owned(), Some(cluster_id));
    });
    if cluster_id.is_some() {
        choose_cluster(mesh).await;
    }
    let DialledConnection { member, .. } = found?;
    if member.key == mesh.me.key {
        return match member.addr == mesh.me.addr {
            true => Ok(None),
            false => Err(HandshakeError::SameIncarnation { other: Box::new(member) }),
        };
    }
    if cluster_id.is_some() && mesh.cluster_id() != cluster_id {
        return Err(HandshakeError::OtherCluster { ours: mesh.cluster_id(), theirs: cluster_id });
    }
    mesh.connector().connect(addr, Purpose::Ask).await.map(|asked| Some(asked.member))
}

/// Chooses the cluster of most seeds, if this node has no cluster yet. The choice changes if these seeds disappear.
async fn choose_cluster(mesh: &Mesh) {
    if mesh.has_joined() {
        return;
    }
    let Some((id, clusters)) = mesh.seeds.most().await else { return };
    if mesh.cluster_id() != Some(id) {
        if clusters > 1 {
            tracing::warn!(
                target: "casty::net::transport::seeds",
                known = clusters,
                cluster = format!("{id:016x}"),
                "the seeds belong to different clusters of the same name; this node joins the one to which most of them belong"
            );
        }
        mesh.choose_cluster_id(id);
    }
}

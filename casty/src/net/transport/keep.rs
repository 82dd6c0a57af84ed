//! Maintains the link with a peer. Whenever there is no link, this node dials the peer or asks the peer to dial.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};

use super::handshake::{DialledConnection, dialler_handshake, within};
use super::link::Link;
use super::peers::Target;
use crate::base::{NodeKey, label, line};
use crate::net::mesh::Mesh;
use crate::net::trust::{self, Trust};
use crate::net::wire::{ASKING, HandshakeError, Hello, Member, Purpose, Reason};
use crate::net::{Net, meters};

/// After a link that lasted this long, the next attempt starts without a long delay.
const GOOD_AFTER: Duration = Duration::from_secs(1);

/// If a peer that has to dial this node has not done so after this time, it may not know this node.
const ASK_AFTER: Duration = Duration::from_millis(100);

/// Maintains the link with a peer for as long as the peer table wants it.
pub(crate) async fn keep(mesh: Arc<Mesh>, key: NodeKey) {
    let mut rng = mesh.rng(&key.0.to_le_bytes());
    let mut backoff = mesh.timings.backoff();
    while !mesh.leaving.is_cancelled() {
        let Some(target) = mesh.peers().target(key, Instant::now()) else { return };
        let started = Instant::now();
        let linked = match target.dials {
            true => dial(&mesh, &target).await,
            false => await_dialler(&mesh, &target).await,
        };
        match linked {
            Ok(()) if started.elapsed() >= GOOD_AFTER => backoff.reset(),
            Ok(()) => {}
            // The address may have been given to a node that is about to join another cluster. Only a restarted node is expected here.
            Err(HandshakeError::OtherNode { found, .. }) if found.id != target.member.id => {
                tracing::debug!(
                    target: "casty::net::transport::keep",
                    addr = %label(&target.member.addr),
                    found = %label(&found),
                    "another node answered"
                );
            }
            Err(error) => handle_dial_error(&mesh, &target.member.addr, &error).await,
        }
        tokio::select! {
            () = sleep(backoff.next_delay(&mut rng)) => {}
            () = target.wake.notified() => {}
            () = mesh.leaving.cancelled() => return,
        }
    }
}

/// Opens a link with a member that is down, if the same incarnation answers at its address.
///
/// Any other process there is left alone. It may be about to found another cluster, and the nodes of that one would replace ours if
/// they have the same ids.
pub(crate) async fn look_for(mesh: Arc<Mesh>, member: Member) {
    // With the id of this cluster, a node of another one would report a clash.
    let connector = Connector { cluster_id: None, ..mesh.connector() };
    if connector.connect(&member.addr, Purpose::Check).await.is_ok_and(|found| found.member.key == member.key) {
        mesh.with_peers(|peers| peers.introduce(member, Instant::now()));
    }
}

/// Connects to other nodes and runs the handshake.
pub(in crate::net) struct Connector<'a> {
    pub(in crate::net) me: &'a Member,
    pub(in crate::net) cluster_name: &'a str,
    /// The cluster of this node, if it has one.
    pub(in crate::net) cluster_id: Option<u64>,
    pub(in crate::net) trust: &'a Trust,
    pub(in crate::net) net: &'a dyn Net,
    pub(in crate::net) handshake_max: Duration,
}

impl Connector<'_> {
    /// Connects to an address and runs the handshake. Returns the connection with the identity of the node that
    /// answered.
    pub(in crate::net) async fn connect(
        &self,
        addr: &str,
        purpose: Purpose,
    ) -> Result<DialledConnection, HandshakeError> {
        let Self { me, cluster_name, cluster_id, trust, net, handshake_max: max } = *self;
        let hello = Hello { cluster_name: cluster_name.to_owned(), member: me.clone(), purpose };
        let stream = timeout(max, net.connect(addr)).await.map_err(|_| HandshakeError::NoAnswer { after: max })??;
        let handshake =
            async { dialler_handshake(trust.dialled(stream, addr).await?, trust, &hello, cluster_id).await };
        within(max, handshake).await.map_err(trust::tls_cause).inspect_err(|error| {
            if me.incarnation != ASKING {
                meters::handshake_failed(cluster_name, "dialler", error.label());
            }
        })
    }
}

/// Handles a failed attempt to reach an address. If nobody has answered, it first finds out whether this node can look up the name.
pub(super) async fn handle_dial_error(mesh: &Arc<Mesh>, addr: &str, error: &HandshakeError) {
    if error.is_broken() || matches!(error, HandshakeError::NoAnswer { .. }) {
        // The error of the connection cannot tell a silent name server from a silent peer.
        let looked_up = timeout(mesh.timings.handshake_max, mesh.net.look_up(addr)).await;
        if let Err(error) = looked_up.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
            mesh.unresolved.lock().add(addr);
            mesh.failures.log_broken(addr, "cannot look up the name of a peer; check the DNS of this node", &error);
            return;
        }
    }
    mesh.unresolved.lock().remove(addr);
    match error {
        HandshakeError::NoAnswer { .. } => mesh.unanswered.lock().add(addr),
        _ => mesh.unanswered.lock().remove(addr),
    }
    handle_link_error(mesh, addr, error);
}

/// Logs why there is no link, and acts on the information that a refusal contains.
fn handle_link_error(mesh: &Arc<Mesh>, addr: &str, error: &HandshakeError) {
    if let HandshakeError::OtherCluster { ours: Some(_), theirs: Some(_) } = error {
        mesh.meet_other_cluster(addr);
    }
    if let HandshakeError::Unproven = error {
        mesh.refused_by.lock().add(addr);
    }
    match error {
        HandshakeError::OtherNode { found, .. } => {
            tracing::debug!(
                target: "casty::net::transport::keep",
                addr = %label(&addr),
                error = %line(&error),
                "another node or incarnation answered"
            );
            mesh.with_peers(|peers| peers.introduce((**found).clone(), Instant::now()));
        }
        HandshakeError::Superseded { newest, .. } if newest.id == mesh.me.id => mesh.supersede(newest),
        HandshakeError::StaleLink | HandshakeError::Busy | HandshakeError::Leaving => {
            tracing::debug!(
                target: "casty::net::transport::keep",
                addr = %label(&addr),
                error = %line(&error),
                "the peer refused the connection for now"
            );
        }
        error if error.is_broken() => mesh.failures.log_broken(addr, "cannot link to a peer", error),
        error => mesh.failures.log(addr, "cannot link to a peer", error),
    }
}

/// Dials a peer, first for the control lane and then for the bulk lane, and carries frames until the link ends. Returns
/// an error if the link did not open.
async fn dial(mesh: &Arc<Mesh>, target: &Target) -> Result<(), HandshakeError> {
    let (to, nonce) = (target.member.key, mesh.next_nonce());
    let control = connect(mesh, target, Purpose::Link { to, nonce }).await?;
    let bulk = connect(mesh, target, Purpose::Bulk { to, nonce }).await?;
    mesh.failures.forget(&target.member.addr);
    let (peer, over) = (control.member.clone(), target.cut.clone());
    Link { mesh: mesh.clone(), peer, control: control.into(), bulk: bulk.into(), over }.carry().await;
    Ok(())
}

/// Waits for the peer to dial this node. If that takes long, introduces this node to the peer, which may not know it
/// yet.
async fn await_dialler(mesh: &Arc<Mesh>, target: &Target) -> Result<(), HandshakeError> {
    let key = target.member.key;
    if timeout(ASK_AFTER, mesh.links.wait_for(key, true)).await.is_err() {
        // This node must not introduce itself to a node of another cluster that was given the address.
        connect(mesh, target, Purpose::Check).await?;
        // The address may pass to such a node between the two calls. Then its check of this node fails.
        mesh.peers().set_introducing(key, true);
        let introduced = connect(mesh, target, Purpose::Ask).await;
        mesh.peers().set_introducing(key, false);
        introduced?;
    } else {
        mesh.links.wait_for(key, false).await;
    }
    Ok(())
}

/// Connects to the target. Returns an error if another node answers.
async fn connect(mesh: &Mesh, target: &Target, purpose: Purpose) -> Result<DialledConnection, HandshakeError> {
    let dialled = mesh.connector().connect(&target.member.addr, purpose).await?;
    if dialled.member.key != target.member.key {
        return Err(HandshakeError::OtherNode { wanted: target.member.key, found: Box::new(dialled.member) });
    }
    Ok(dialled)
}

/// Checks whether a node that dials this one can be dialled itself. A node that cannot be dialled would have links only
/// with nodes of larger keys, and would stay half a member.
pub(super) async fn check(mesh: &Arc<Mesh>, dialler: &Member) -> Result<(), Reason> {
    let Ok(_permit) = mesh.checks.try_acquire() else { return Err(Reason::Busy) };
    let connector = mesh.connector();
    // The dialler waits at most `handshake_max` for the answer, so the check must be faster.
    let why = match timeout(connector.handshake_max / 2, connector.connect(&dialler.addr, Purpose::Check)).await {
        Ok(Ok(dialled)) if dialled.member.key == dialler.key => return Ok(()),
        Ok(Ok(dialled)) => format!("{} answers at that address", dialled.member),
        Ok(Err(HandshakeError::Leaving)) => return Err(Reason::Leaving),
        // Otherwise the log of the dialler would send its operator to the wrong node.
        Ok(Err(HandshakeError::Frame(_))) | Err(_) if mesh.unresolved.lock().addresses().contains(&dialler.addr) => {
            format!("the DNS of {} does not resolve that name", mesh.me.id)
        }
        Ok(Err(error)) => {
            // The refusal may mean that this node itself was replaced by a newer incarnation.
            if let HandshakeError::Superseded { .. } = error {
                handle_link_error(mesh, &dialler.addr, &error);
            }
            error.to_string()
        }
        Err(_) => "no answer".to_owned(),
    };
    Err(Reason::Unreachable { yours: Box::new(dialler.clone()), why })
}

//! A client's direct connections to the leaders that it calls often. They save the way through its gateway.
//!
//! They carry only requests to entities and their replies. A node sees such a connection as a client with another key, so replies
//! take the way of their session, and calls to actors keep their order and their links.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::AbortOnDropHandle;

use super::envelope::Envelope;
use super::news::News;
use super::pulse::Pulse;
use super::{outbox, write};
use crate::base::{NodeKey, StableMap, label, line, spawn_boxed};
use crate::codec::decode;
use crate::net::limits::BULK_BYTES_MAX;
use crate::net::transport::{Connector, DialledConnection, FrameAssembler, Outbox};
use crate::net::trust::Trust;
use crate::net::wire::{FRAME_BYTES_MAX, FrameError, Kind, Member, Purpose};
use crate::net::{Inbound, Net, SendFailure, Timings};

/// The most direct connections of a client. Its requests to further nodes are relayed.
const DIRECT_MAX: usize = 16;

/// A client dials a node after this many relayed frames with replies. So a command that makes a few calls dials none.
const RELAYED_REPLIES_MIN: u32 = 8;

/// A direct connection without replies is closed after this time, which frees its place.
const UNUSED_AFTER: Duration = Duration::from_secs(60);

/// How long requests to a node are relayed after its direct connection has failed or ended.
const DIRECT_AGAIN_AFTER: Duration = Duration::from_secs(30);

/// Everything that a client needs to dial nodes and to read their frames.
pub(super) struct Dialler {
    pub(super) cluster_name: String,
    pub(super) trust: Trust,
    pub(super) net: Arc<dyn Net>,
    pub(super) inbound: Arc<dyn Inbound>,
    pub(super) timings: Timings,
}

impl Dialler {
    pub(super) fn connector<'a>(&'a self, me: &'a Member) -> Connector<'a> {
        Connector {
            me,
            cluster_name: &self.cluster_name,
            cluster_id: None,
            trust: &self.trust,
            net: &*self.net,
            handshake_max: self.timings.handshake_max,
        }
    }
}

/// The direct connections of a client.
pub(super) struct DirectConnections {
    dialler: Arc<Dialler>,
    /// The identity of the client on these connections.
    me: Member,
    nonce: AtomicU64,
    ways: Mutex<StableMap<NodeKey, Way>>,
}

/// How requests reach one node.
enum Way {
    /// Through the gateway. This many frames with replies have arrived.
    Relayed(u32),
    /// A task dials the node, or serves the connection. It ends when this is dropped.
    Direct { outbox: Option<Arc<Outbox>>, _task: DropGuard },
    /// Through the gateway, and the node is not dialled before this time.
    Resting(Instant),
}

impl DirectConnections {
    pub(super) fn new(dialler: Arc<Dialler>, client: &Member) -> Arc<Self> {
        let id = format!("{}-direct", client.id);
        let me = Member::new(id.as_str().into(), client.incarnation, client.addr.clone(), client.role);
        Arc::new(Self { dialler, me, nonce: AtomicU64::new(0), ways: Mutex::default() })
    }

    /// Counts a frame with replies of a node, and dials the node if that is due.
    ///
    /// A relayed reply shows that the node knows the way through the gateway. It needs that way for the client's own actors.
    pub(super) fn count_reply(self: &Arc<Self>, from: NodeKey, address: impl FnOnce() -> Option<String>) {
        let mut ways = self.ways.lock();
        let way = ways.entry(from).or_insert(Way::Relayed(0));
        match way {
            Way::Relayed(replies) if *replies + 1 < RELAYED_REPLIES_MIN => return *replies += 1,
            Way::Resting(until) if Instant::now() < *until => return,
            Way::Direct { .. } => return,
            Way::Relayed(_) | Way::Resting(_) => *way = Way::Relayed(0),
        }
        if ways.values().filter(|way| matches!(way, Way::Direct { .. })).count() >= DIRECT_MAX {
            return;
        }
        let Some(address) = address() else { return };
        let closed = CancellationToken::new();
        ways.insert(from, Way::Direct { outbox: None, _task: closed.clone().drop_guard() });
        spawn_boxed(self.clone().run(from, address, closed));
    }

    /// Returns whether the direct connection to a node is open.
    pub(super) fn is_open(&self, node: NodeKey) -> bool {
        self.outbox(node).is_some()
    }

    /// Queues a request on the direct connection to a node.
    pub(super) fn send(&self, to: NodeKey, encode: impl FnOnce(&mut Vec<u8>)) -> Result<(), SendFailure> {
        let outbox = self.outbox(to).ok_or(SendFailure::NotConnected)?;
        outbox.push(Kind::RELAY, |out| Envelope::write(to, Kind::ENTITY, out, encode))
    }

    /// Closes the connection to a node that the gateway no longer reaches. The caller reports that its link is down.
    pub(super) fn close(&self, node: NodeKey) {
        self.ways.lock().remove(&node);
    }

    /// Closes all connections, because the client has lost its gateway.
    pub(super) fn close_all(&self) {
        self.ways.lock().clear();
    }

    fn outbox(&self, node: NodeKey) -> Option<Arc<Outbox>> {
        match self.ways.lock().get(&node)? {
            Way::Direct { outbox, .. } => outbox.clone(),
            Way::Relayed(_) | Way::Resting(_) => None,
        }
    }

    /// Dials a node and serves the connection, until it ends or is `closed`.
    async fn run(self: Arc<Self>, node: NodeKey, address: String, closed: CancellationToken) {
        let why = tokio::select! {
            biased;
            () = closed.cancelled() => return,
            why = self.connect(node, &address, &closed) => why,
        };
        tracing::debug!(
            target: "casty::net::gateway::direct",
            addr = %label(&address),
            why = %line(&why),
            "requests to a node go through the gateway"
        );
        let mut ways = self.ways.lock();
        // After a close, the place may belong to a later connection.
        if closed.is_cancelled() {
            return;
        }
        let before = ways.insert(node, Way::Resting(Instant::now() + DIRECT_AGAIN_AFTER));
        drop(ways);
        if matches!(before, Some(Way::Direct { outbox: Some(_), .. })) {
            self.dialler.inbound.direct_connection_lost(node);
        }
    }

    /// Returns why the connection has failed or ended.
    async fn connect(&self, node: NodeKey, address: &str, closed: &CancellationToken) -> String {
        let purpose = Purpose::Direct { nonce: self.nonce.fetch_add(1, Ordering::Relaxed) + 1 };
        let DialledConnection { terms, mut reader, writer, .. } =
            match self.dialler.connector(&self.me).connect(address, purpose).await {
                Ok(dialled) if dialled.member.key == node => dialled,
                // A load balancer may have the address of all nodes.
                Ok(dialled) => return format!("{} answers at its address", dialled.member.id),
                Err(error) => return error.to_string(),
            };
        let queue = Arc::new(outbox(BULK_BYTES_MAX));
        if terms.has_window() {
            queue.open_window();
        }
        let outgoing = queue.clone();
        let timings = self.dialler.timings.clone();
        let mut writing = AbortOnDropHandle::new(tokio::spawn(async move { write(writer, &outgoing, &timings).await }));
        reader.set_bytes_max(FRAME_BYTES_MAX);
        let mut replied_at = Instant::now();
        let pulse = Pulse::default();
        let reading = async {
            let mut assembler = FrameAssembler::default();
            while let Some((kind, body)) = assembler.next(&mut reader, &queue, pulse.idle_silence_max()).await? {
                match kind {
                    // The node has admitted the connection. Its further news are those of the gateway.
                    Kind::NEWS => {
                        if let Ok(News::LinkTimeout(millis)) = decode(&body) {
                            pulse.set_link_timeout(millis);
                        }
                        self.open(node, &queue, closed);
                    }
                    Kind::RELAY => {
                        replied_at = Instant::now();
                        if let Some(Envelope { kind: Kind::REPLY, body, .. }) = Envelope::read(body) {
                            self.dialler.inbound.frame(node, Kind::REPLY, body);
                        }
                    }
                    // The node sends pings on an idle connection.
                    _ if replied_at.elapsed() >= UNUSED_AFTER => return Ok("the connection was not used"),
                    _ => {}
                }
            }
            Ok::<_, FrameError>("the node closed the connection")
        };
        tokio::select! {
            read = reading => read.map_or_else(|error| error.to_string(), str::to_owned),
            silent = pulse.stops(&queue) => silent.to_string(),
            error = &mut writing => error.map_or_else(|panic| panic.to_string(), |error| error.to_string()),
        }
    }

    fn open(&self, node: NodeKey, queue: &Arc<Outbox>, closed: &CancellationToken) {
        if let Some(Way::Direct { outbox, .. }) = self.ways.lock().get_mut(&node)
            && !closed.is_cancelled()
        {
            *outbox = Some(queue.clone());
        }
    }
}

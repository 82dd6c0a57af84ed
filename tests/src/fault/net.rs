//! The network of a cluster, and each node's view of it.

use std::collections::HashMap;
use std::future::poll_fn;
use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use casty::cluster::{Kind, Listener, Net, Stream, TcpNet};
use casty::testkit::MemoryNet;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;

use super::gate::Gate;
use super::pace::Pace;
use super::stream::{Direction, FaultStream};

/// The port of all nodes that have a host name of their own.
pub const PORT: u16 = 7000;

/// Returns the network of this thread's test, if its clock is paused. That clock would pass all timeouts while a socket is awaited.
pub(crate) fn net_of_paused_test() -> Option<Arc<MemoryNet>> {
    thread_local!(static NET: Arc<MemoryNet> = Arc::default());
    let before = tokio::time::Instant::now();
    let real = std::time::Instant::now();
    while real.elapsed().is_zero() {}
    (tokio::time::Instant::now() == before).then(|| NET.with(Arc::clone))
}

/// The gates of a cluster, by the sending node and the address that it sends to.
type Gates = HashMap<(usize, String), Arc<Gate>>;

/// The network of a cluster. Faults are injected at the dialing end of each connection, for both directions.
///
/// While the clock of the test is paused, it has no sockets.
#[derive(Clone)]
pub struct Network {
    gates: Arc<Mutex<Gates>>,
    /// The node that listens at an address.
    listening: Arc<Mutex<HashMap<String, usize>>>,
    /// The number of bytes that each connection may send per tick. 0 means no limit.
    pace: Arc<AtomicUsize>,
    /// Carries the connections instead of TCP.
    memory: Option<Arc<MemoryNet>>,
}

/// The network as one node sees it.
pub struct FaultNet {
    node: usize,
    network: Network,
}

impl Default for Network {
    fn default() -> Self {
        Self { gates: Arc::default(), listening: Arc::default(), pace: Arc::default(), memory: net_of_paused_test() }
    }
}

impl Network {
    /// Returns the network as node number `node` sees it.
    pub fn of(&self, node: usize) -> Arc<FaultNet> {
        Arc::new(FaultNet { node, network: self.clone() })
    }

    /// Holds back everything that `node` sends to `to`. No data is lost unless the nodes close their connections.
    pub fn cut(&self, node: usize, to: &str) {
        self.gate(node, to).cut();
    }

    /// Breaks the connections between `node` and `to`.
    pub fn sever(&self, node: usize, to: &str) {
        self.gate(node, to).sever();
    }

    /// Holds back the frames of this kind that `node` sends to `to`. All other frames pass.
    pub fn hold(&self, node: usize, to: &str, kind: Kind) {
        self.gate(node, to).hold(kind);
    }

    /// Returns whether a frame of this kind from `node` to `to` was ever [held back](Self::hold).
    pub fn has_held(&self, node: usize, to: &str, kind: Kind) -> bool {
        self.gate(node, to).has_stopped(kind)
    }

    /// Limits the rate at which each connection sends.
    pub fn slow_down(&self, bytes_a_second: usize) {
        self.pace.store(Pace::a_tick(bytes_a_second), Ordering::Relaxed);
    }

    /// Lets everything pass again. Held frames are sent first.
    pub fn heal(&self) {
        for gate in self.gates.lock().unwrap_or_else(PoisonError::into_inner).values() {
            gate.open();
        }
    }

    /// Returns the gate for the frames that `node` receives on a connection that it dials. This gate cannot be cut if either
    /// node does not listen.
    fn gate_back(&self, node: usize, from: &str) -> Arc<Gate> {
        let listening = self.listening.lock().unwrap_or_else(PoisonError::into_inner);
        let here = listening.iter().find(|(_, listener)| **listener == node).map(|(addr, _)| addr.clone());
        let incoming = listening.get(from).copied().zip(here);
        drop(listening);
        incoming.map(|(sender, here)| self.gate(sender, &here)).unwrap_or_default()
    }

    fn carrier(&self) -> &dyn Net {
        match &self.memory {
            Some(memory) => &**memory,
            None => &TcpNet,
        }
    }

    fn gate(&self, node: usize, to: &str) -> Arc<Gate> {
        let mut gates = self.gates.lock().unwrap_or_else(PoisonError::into_inner);
        gates.entry((node, to.to_owned())).or_default().clone()
    }
}

impl Net for FaultNet {
    fn bind<'a>(&'a self, addr: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        async move {
            let listener = self.network.carrier().bind(addr).await?;
            let host = addr.rsplit_once(':').map_or(addr, |(host, _)| host);
            let mut listening = self.network.listening.lock().unwrap_or_else(PoisonError::into_inner);
            listening.retain(|_, node| *node != self.node);
            listening.insert(format!("{host}:{}", listener.port()?), self.node);
            Ok(listener)
        }
        .boxed()
    }

    /// Connects once neither direction is cut.
    fn connect<'a>(&'a self, addr: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Stream>>> {
        let (outgoing, incoming) = (self.network.gate(self.node, addr), self.network.gate_back(self.node, addr));
        let direction = |gate| Direction::new(gate, Pace::new(self.network.pace.clone()));
        async move {
            for gate in [&outgoing, &incoming] {
                poll_fn(|cx| gate.poll_open(cx)).await;
            }
            let stream = self.network.carrier().connect(addr).await?;
            Ok(Box::new(FaultStream::new(stream, direction(outgoing), direction(incoming))) as Box<dyn Stream>)
        }
        .boxed()
    }
}

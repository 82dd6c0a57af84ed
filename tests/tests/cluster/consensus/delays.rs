//! A network in memory with an adjustable round trip between any two nodes, and an adjustable bandwidth.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use casty::cluster::{Listener, Net, Stream};
use casty::testkit::MemoryNet;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, split};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep, sleep_until};

/// Returns the round trip between two nodes, in milliseconds.
type RoundTrips = Box<dyn Fn(usize, usize) -> u64 + Send + Sync>;

#[derive(Clone)]
pub(super) struct Delays {
    memory: Arc<MemoryNet>,
    round_trips: watch::Sender<RoundTrips>,
    /// The bandwidth of each connection, in megabits a second.
    megabits: watch::Sender<f64>,
    frames: Arc<AtomicU64>,
}

/// The network as one node sees it.
struct DelayedNet {
    delays: Delays,
    node: usize,
}

pub(super) fn address(node: usize) -> String {
    format!("node-{node}:7000")
}

impl Delays {
    pub(super) fn new(round_trip: u64) -> Self {
        Self {
            memory: Arc::default(),
            round_trips: watch::Sender::new(Box::new(move |_, _| round_trip)),
            megabits: watch::Sender::new(f64::INFINITY),
            frames: Arc::default(),
        }
    }

    pub(super) fn of(&self, node: usize) -> Arc<dyn Net> {
        Arc::new(DelayedNet { delays: self.clone(), node })
    }

    /// Gives the chosen links this round trip in milliseconds, and makes all others fast.
    pub(super) fn set(&self, round_trip: u64, is_chosen: impl Fn(usize, usize) -> bool + Send + Sync + 'static) {
        let between = move |a, b| if is_chosen(a, b) || is_chosen(b, a) { round_trip } else { 2 };
        drop(self.round_trips.send_replace(Box::new(between)));
    }

    pub(super) fn set_megabits(&self, megabits: f64) {
        self.megabits.send_replace(megabits);
    }

    /// Returns how many frames all nodes have sent.
    pub(super) fn frames(&self) -> u64 {
        self.frames.load(Ordering::Relaxed)
    }

    /// Counts the whole frames at the start of these bytes, and removes them.
    fn count_frames(&self, bytes: &mut Vec<u8>) {
        let mut rest = &bytes[..];
        while let Some((length, body)) = rest.split_first_chunk()
            && let Some(next) = body.get(u32::from_le_bytes(*length) as usize..)
        {
            self.frames.fetch_add(1, Ordering::Relaxed);
            rest = next;
        }
        bytes.drain(..bytes.len() - rest.len());
    }

    fn round_trip(&self, (a, b): (usize, usize)) -> Duration {
        Duration::from_millis(self.round_trips.borrow()(a, b))
    }

    /// Forwards one direction of a connection.
    async fn forward(self, link: (usize, usize), mut from: impl AsyncRead + Unpin, mut to: impl AsyncWrite + Unpin) {
        let (sent, mut in_flight) = mpsc::unbounded_channel();
        let send = async move {
            let mut bytes = Vec::with_capacity(64 << 10);
            let mut uncounted = Vec::new();
            let mut free_at = Instant::now();
            while from.read_buf(&mut bytes).await.is_ok_and(|count| count > 0) {
                let seconds = 8.0 * bytes.len() as f64 / (*self.megabits.borrow() * 1e6);
                free_at = free_at.max(Instant::now()) + Duration::from_secs_f64(seconds);
                // Timers round up to a millisecond, which would lengthen every round trip.
                let queued = Duration::from_millis((free_at - Instant::now()).as_millis() as u64);
                _ = sent.send((Instant::now() + queued + self.round_trip(link) / 2, bytes.clone()));
                uncounted.append(&mut bytes);
                self.count_frames(&mut uncounted);
            }
        };
        let deliver = async {
            while let Some((due, bytes)) = in_flight.recv().await {
                sleep_until(due).await;
                to.write_all(&bytes).await?;
            }
            to.shutdown().await
        };
        _ = tokio::join!(send, deliver);
    }
}

impl Net for DelayedNet {
    fn bind<'a>(&'a self, addr: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        self.delays.memory.bind(addr)
    }

    fn connect<'a>(&'a self, addr: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Stream>>> {
        async move {
            let link = (self.node, (0..10).find(|node| address(*node) == addr).unwrap());
            // TCP needs a round trip to connect.
            sleep(self.delays.round_trip(link)).await;
            let (from_peer, to_peer) = split(self.delays.memory.connect(addr).await?);

            let relay = MemoryNet::default();
            let mut listener = relay.bind(addr).await?;
            let stream = relay.connect(addr).await?;
            let (from_node, to_node) = split(listener.accept().await?.0);
            tokio::spawn(self.delays.clone().forward(link, from_node, to_peer));
            tokio::spawn(self.delays.clone().forward(link, from_peer, to_node));
            Ok(stream)
        }
        .boxed()
    }
}

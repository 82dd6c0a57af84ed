//! In-memory connections that tests can break.

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::{mpsc, watch};
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep_until};

use crate::base::NodeKey;
use crate::raft::{Host, Links};

/// All connections of a cluster.
#[derive(Default)]
pub(super) struct Net {
    inner: Mutex<Inner>,
}

#[derive(Default)]
struct Inner {
    hosts: HashMap<NodeKey, Weak<Host>>,
    cut: HashSet<(NodeKey, NodeKey)>,
    /// The nodes that have lost their state for good.
    lost: HashSet<NodeKey>,
    /// The nodes that cannot say which leader they follow, and take one chunk and one heartbeat at a time.
    older: HashSet<NodeKey>,
    /// How many frames were sent.
    frames: u64,
    lanes: HashMap<(NodeKey, NodeKey), (mpsc::Sender<SentFrame>, AbortHandle)>,
    /// How long frames take to reach a node.
    delays: HashMap<NodeKey, Duration>,
    /// How many of the next frames on a lane are lost without a notification.
    lose: HashMap<(NodeKey, NodeKey), u32>,
    /// How many of the next snapshot chunks on a lane are damaged.
    damage: HashMap<(NodeKey, NodeKey), u32>,
    /// How many snapshot chunks were sent.
    chunks: watch::Sender<u32>,
    /// The connection breaks when this chunk is sent over it.
    break_at: Option<u32>,
    /// This chunk is damaged.
    damage_at: Option<u32>,
}

struct SentFrame {
    bytes: Bytes,
    arrival: Option<Instant>,
}

/// Frames of at least this size are snapshot chunks.
const CHUNK_BYTES_MIN: usize = 128 << 10;

/// The connections of one node.
pub(super) struct NodeLinks {
    pub(super) me: NodeKey,
    pub(super) net: Arc<Net>,
}

impl Net {
    pub(super) fn add(&self, host: &Arc<Host>) {
        self.inner.lock().hosts.insert(host.me(), Arc::downgrade(host));
    }

    /// Breaks the connection between two nodes. Frames on the way are lost, and both nodes are notified.
    pub(super) fn cut(&self, a: NodeKey, b: NodeKey) {
        let mut inner = self.inner.lock();
        let mut notified = Vec::new();
        for (from, to) in [(a, b), (b, a)] {
            inner.cut.insert((from, to));
            if let Some((_, lane)) = inner.lanes.remove(&(from, to)) {
                lane.abort();
            }
            notified.extend(inner.hosts.get(&from).and_then(Weak::upgrade).map(|host| (host, to)));
        }
        drop(inner);
        for (host, peer) in notified {
            host.link_down(peer);
        }
    }

    /// Connects two nodes again.
    pub(super) fn join(&self, a: NodeKey, b: NodeKey) {
        let mut inner = self.inner.lock();
        inner.cut.remove(&(a, b));
        inner.cut.remove(&(b, a));
    }

    /// Tells all nodes that this one has lost its state for good.
    pub(super) fn lose_for_good(&self, node: NodeKey) {
        self.inner.lock().lost.insert(node);
    }

    /// Lets a node appear as one of release 0.1.1.
    pub(super) fn make_older(&self, node: NodeKey) {
        self.inner.lock().older.insert(node);
    }

    /// Delays all further frames to a node.
    pub(super) fn delay_frames_to(&self, node: NodeKey, delay: Duration) {
        self.inner.lock().delays.insert(node, delay);
    }

    /// Returns how many frames were sent.
    pub(super) fn frames(&self) -> u64 {
        self.inner.lock().frames
    }

    /// Loses the next frames from one node to another, without notifying either node.
    pub(super) fn lose(&self, from: NodeKey, to: NodeKey, frames: u32) {
        self.inner.lock().lose.insert((from, to), frames);
    }

    /// Changes a byte in each of the next snapshot chunks from one node to another.
    pub(super) fn damage(&self, from: NodeKey, to: NodeKey, chunks: u32) {
        self.inner.lock().damage.insert((from, to), chunks);
    }

    /// Changes a byte in this snapshot chunk.
    pub(super) fn damage_at(&self, chunk: u32) {
        self.inner.lock().damage_at = Some(chunk);
    }

    /// Breaks the connection when this snapshot chunk is sent.
    pub(super) fn break_at(&self, chunk: u32) {
        self.inner.lock().break_at = Some(chunk);
    }

    /// Returns a receiver with the number of snapshot chunks that were sent.
    pub(super) fn chunks(&self) -> watch::Receiver<u32> {
        self.inner.lock().chunks.subscribe()
    }
}

impl Links for NodeLinks {
    fn send(&self, to: NodeKey, encode: &mut dyn FnMut(&mut Vec<u8>)) -> bool {
        let mut inner = self.net.inner.lock();
        let lane_key = (self.me, to);
        let Some(host) = inner.hosts.get(&to).cloned().filter(|host| host.strong_count() > 0) else { return false };
        if inner.cut.contains(&lane_key) {
            return false;
        }
        let mut frame = Vec::new();
        encode(&mut frame);
        inner.frames += 1;
        if frame.len() >= CHUNK_BYTES_MIN {
            inner.chunks.send_modify(|chunks| *chunks += 1);
            if inner.break_at == Some(*inner.chunks.borrow()) {
                inner.break_at = None;
                inner.cut.insert(lane_key);
                let (net, me) = (self.net.clone(), self.me);
                tokio::spawn(async move { net.cut(me, to) });
                return true;
            }
            if inner.damage_at == Some(*inner.chunks.borrow()) {
                inner.damage.insert(lane_key, 1);
            }
            if let Some(left) = inner.damage.get_mut(&lane_key).filter(|left| **left > 0) {
                *left -= 1;
                let middle = frame.len() / 2;
                frame[middle] ^= 1;
            }
        }
        if let Some(left) = inner.lose.get_mut(&lane_key).filter(|left| **left > 0) {
            *left -= 1;
            return true;
        }
        let from = self.me;
        let arrival = inner.delays.get(&to).map(|delay| Instant::now() + *delay);
        let (lane, _) = inner.lanes.entry(lane_key).or_insert_with(|| {
            let (lane, mut frames) = mpsc::channel::<SentFrame>(4_096);
            let deliver = tokio::spawn(async move {
                while let Some(frame) = frames.recv().await {
                    if let Some(arrival) = frame.arrival {
                        sleep_until(arrival).await;
                    }
                    let Some(host) = host.upgrade() else { return };
                    host.receive(from, frame.bytes);
                }
            });
            (lane, deliver.abort_handle())
        });
        lane.try_send(SentFrame { bytes: frame.into(), arrival }).is_ok()
    }

    fn is_up(&self, to: NodeKey) -> bool {
        let inner = self.net.inner.lock();
        let exists = inner.hosts.get(&to).is_some_and(|host| host.strong_count() > 0);
        exists && !inner.cut.contains(&(self.me, to))
    }

    fn knows_following(&self, peer: NodeKey) -> bool {
        !self.net.inner.lock().older.contains(&peer)
    }

    fn knows_chunk_windows(&self, peer: NodeKey) -> bool {
        !self.net.inner.lock().older.contains(&peer)
    }

    fn knows_heartbeat_bundles(&self, peer: NodeKey) -> bool {
        self.is_up(peer) && !self.net.inner.lock().older.contains(&peer)
    }

    fn is_lost(&self, peer: NodeKey) -> bool {
        self.net.inner.lock().lost.contains(&peer)
    }
}

//! The reads that the followers of one entity share within a process.
//!
//! One task subscribes to the changes of the entity. After each change, it sends each distinct message of the waiting
//! followers once. Followers with different cursors thereby reach the same end of the map, and share a read from then
//! on. A follower with a caller shares only with those of the same caller.
//!
//! Followers that catch up get only a few reads in each round, so that they don't delay those at the end of the map.
//!
//! A follower only joins a read that has not been sent yet, so its pages never go back in time.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use parking_lot::Mutex;
use tokio::sync::{Notify, SetOnce};
use tokio::task::JoinHandle;

use super::handle::EntityPath;
use super::subscribe::{Answer, Question, RepeatedRead, answers};
use crate::base::{EntityId, StableMap, spawn_boxed};

/// The most reads that the followers of one entity have under way, so that they cannot fill its mailbox.
const SHARED_READS_MAX: usize = 16;

/// The entities that a node or a client follows, by their types and ids.
#[derive(Default)]
pub(super) struct FollowedEntities(Mutex<StableMap<(u32, EntityId), Weak<SharedReads>>>);

/// The handle of the followers. The task ends with the last one.
pub(super) struct SharedReads {
    reader: Arc<Reader>,
    task: JoinHandle<()>,
}

/// The answer to a read, and how many changes were known when it was sent.
#[derive(Clone)]
pub(super) struct Reading {
    pub(super) changes: u64,
    pub(super) answer: Answer,
}

/// The result of a read, which is `None` if the router has closed.
type Awaited = Arc<SetOnce<Option<Reading>>>;

struct Reader {
    path: EntityPath,
    queue: Mutex<Queue>,
    has_due: Notify,
}

#[derive(Default)]
struct Queue {
    changes: u64,
    /// The reads at the end of the map that are sent next.
    due: StableMap<RepeatedRead, Awaited>,
    /// The reads that wait for a change.
    parked: StableMap<RepeatedRead, Awaited>,
    /// The reads of followers that catch up, which join the backlog when that is empty.
    behind: StableMap<RepeatedRead, Awaited>,
    backlog: VecDeque<(RepeatedRead, Awaited)>,
    is_closed: bool,
}

impl SharedReads {
    pub(super) fn join(path: &EntityPath) -> Arc<Self> {
        let mut followed = path.router.feeds.followed.0.lock();
        let known = followed.entry((path.entity_type, path.id.clone())).or_default();
        if let Some(shared) = known.upgrade() {
            return shared;
        }
        let reader = Arc::new(Reader { path: path.clone(), queue: Mutex::default(), has_due: Notify::new() });
        let shared = Arc::new(Self { task: spawn_boxed(reader.clone().run()), reader });
        *known = Arc::downgrade(&shared);
        shared
    }

    /// Sends a message as soon as more than `seen` changes are known. A follower that catches up passes 0. Returns
    /// `None` if the node or client has stopped.
    pub(super) async fn read(&self, read: RepeatedRead, seen: u64) -> Option<Reading> {
        let result = {
            let mut queue = self.reader.queue.lock();
            if queue.is_closed {
                return None;
            }
            if seen > 0 && seen == queue.changes {
                queue.parked.entry(read).or_default().clone()
            } else {
                self.reader.has_due.notify_one();
                let reads = if seen == 0 { &mut queue.behind } else { &mut queue.due };
                reads.entry(read).or_default().clone()
            }
        };
        result.wait().await.clone()
    }
}

impl Drop for SharedReads {
    fn drop(&mut self) {
        self.task.abort();
        let path = &self.reader.path;
        let key = (path.entity_type, path.id.clone());
        let mut followed = path.router.feeds.followed.0.lock();
        // A new follower may have replaced the entry already.
        if followed.get(&key).is_some_and(|known| known.strong_count() == 0) {
            followed.remove(&key);
        }
    }
}

impl Queue {
    /// Takes the reads that are sent together.
    fn next_round(&mut self, has_changed: bool) -> Vec<(RepeatedRead, Awaited)> {
        // Followers come and go while an entity is idle.
        self.parked.retain(|_, result| Arc::strong_count(result) > 1);
        let mut reads = Vec::new();
        if has_changed {
            self.changes += 1;
            reads.extend(self.parked.drain());
        }
        reads.extend(self.due.drain());

        if self.backlog.is_empty() {
            self.backlog.extend(self.behind.drain());
        }
        reads.extend(self.backlog.drain(..self.backlog.len().min(SHARED_READS_MAX)));
        reads
    }
}

impl Reader {
    async fn run(self: Arc<Self>) {
        let mut changes = answers(self.path.clone(), Ok(Question::Change));
        // The first item says that the region reports changes from now on. An earlier read could miss one.
        let mut event = changes.next().await.map(|_| true);
        while let Some(has_changed) = event {
            self.send_reads(has_changed).await;
            event = tokio::select! {
                biased;
                change = changes.next() => change.map(|_| true),
                () = self.has_due.notified() => Some(false),
            };
        }

        let mut queue = self.queue.lock();
        queue.is_closed = true;
        let backlog = queue.backlog.iter().map(|(_, result)| result);
        for result in backlog.chain(queue.behind.values()).chain(queue.due.values()).chain(queue.parked.values()) {
            _ = result.set(None);
        }
    }

    async fn send_reads(&self, has_changed: bool) {
        let (changes, reads) = {
            let mut queue = self.queue.lock();
            let reads = queue.next_round(has_changed);
            if !queue.backlog.is_empty() || !queue.behind.is_empty() {
                self.has_due.notify_one();
            }
            (queue.changes, reads)
        };

        let _under_way = self.path.router.feeds.activity.begin_round();
        let sending = stream::iter(reads).for_each_concurrent(SHARED_READS_MAX, |(read, result)| async move {
            // Its followers may have left during the earlier reads.
            if Arc::strong_count(&result) > 1 {
                let answer = read.send(&self.path).await.map(Bytes::from);
                _ = result.set(Some(Reading { changes, answer }));
            }
        });
        sending.await;
    }
}

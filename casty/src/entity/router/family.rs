//! The queues of the groups that descend from one group of the founding.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU8, Ordering};

use parking_lot::{Mutex, MutexGuard};

use super::group_queue::GroupQueue;
use crate::base::{BUCKETS, Buckets, GroupId};

/// The queues of one family. A request takes no lock besides that of its queue.
pub(super) struct Family {
    /// For each bucket, the first bucket of its group. An entry changes only while the queue that it names is locked.
    owners: [AtomicU8; BUCKETS as usize],
    /// By the first bucket.
    queues: Vec<OnceLock<Box<Mutex<GroupQueue>>>>,
}

impl Family {
    pub(super) fn new(first: GroupQueue) -> Self {
        let later = (1..BUCKETS).map(|_| OnceLock::new());
        let queues = [Box::new(Mutex::new(first)).into()].into_iter().chain(later).collect();
        Self { owners: [const { AtomicU8::new(0) }; _], queues }
    }

    /// Returns the queue that has a bucket.
    pub(super) fn owner(&self, bucket: u8) -> MutexGuard<'_, GroupQueue> {
        loop {
            let first = self.owners[usize::from(bucket)].load(Ordering::Acquire);
            // The queue may split while this waits for it.
            if let Some(queue) = self.queues[usize::from(first)].get().map(|queue| queue.lock())
                && queue.buckets().has(bucket)
            {
                return queue;
            }
        }
    }

    /// Gives a group a queue, with the requests of its buckets. Returns `false` if it has one.
    pub(super) fn add(&self, group: GroupId) -> bool {
        let mut parent = self.owner(group.first());
        if parent.group() == group {
            return false;
        }
        let empty = || Box::new(Mutex::new(parent.sibling(group)));
        let mut child = self.queues[usize::from(group.first())].get_or_init(empty).lock();
        *child = parent.split_off(group);
        self.assign(child.buckets(), group.first());
        true
    }

    /// Forgets all splits. `end` gets the queue of each child first.
    pub(super) fn merge(&self, mut end: impl FnMut(&mut GroupQueue)) {
        let mut first = self.owner(0);
        while first.buckets().end < BUCKETS {
            let mut child = self.owner(first.buckets().end);
            end(&mut child);
            self.assign(child.buckets(), 0);
            first.take_buckets_of(&mut child);
        }
    }

    /// Visits the queues in the order of their buckets.
    pub(super) fn each(&self, visit: &mut dyn FnMut(&mut GroupQueue)) {
        let mut bucket = 0;
        while bucket < BUCKETS {
            let mut queue = self.owner(bucket);
            bucket = queue.buckets().end;
            visit(&mut queue);
        }
    }

    fn assign(&self, Buckets { first, end }: Buckets, owner: u8) {
        self.owners[first.into()..end.into()].iter().for_each(|it| it.store(owner, Ordering::Release));
    }
}

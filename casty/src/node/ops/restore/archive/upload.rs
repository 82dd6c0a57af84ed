//! Writes the objects of one point or base.

use std::sync::Arc;

use rand::RngExt;
use tokio::time::{Instant, sleep};

use super::Archiving;
use super::status::Job;
use crate::base::{Backoff, ThreadRng};
use crate::storage::archive::content::Item;
use crate::storage::archive::name::{Head, Kind, Name, Place};
use crate::storage::archive::objects::Objects;
use crate::storage::archive::{Archive, ArchiveError, PointId};

/// The parts that the tasks of an archiver share.
pub(super) struct Writer {
    pub(super) node: Arc<Archiving>,
    pub(super) settings: Archive,
    pub(super) objects: Objects,
    pub(super) place: Place,
}

pub(super) struct Upload {
    writer: Arc<Writer>,
    job: Job,
    id: PointId,
    parts: u32,
    pending: Vec<Item>,
    pending_bytes: u64,
    bytes: u64,
}

impl Upload {
    pub(super) fn new(writer: &Arc<Writer>, job: Job, number: u64) -> Self {
        let id = PointId { number, token: ThreadRng.random() };
        Self { writer: writer.clone(), job, id, parts: 0, pending: Vec::new(), pending_bytes: 0, bytes: 0 }
    }

    pub(super) fn id(&self) -> PointId {
        self.id
    }

    /// Returns the size of all items so far.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) async fn add(&mut self, item: Item) -> Result<(), ArchiveError> {
        if self.pending_bytes >= self.writer.settings.pace.part_bytes {
            self.put(Name::Part(self.id, self.parts)).await?;
            self.parts += 1;
        }
        self.pending_bytes += item.bytes();
        self.bytes += item.bytes();
        self.pending.push(item);
        Ok(())
    }

    /// Writes the last object, which makes the others count.
    pub(super) async fn finish(mut self, kind: Kind, time_ms: u64, link: u64) -> Result<Head, ArchiveError> {
        let every_ms = self.writer.settings.every.as_millis() as u32;
        let head = Head { id: self.id, time_ms, parts: self.parts, kind, link, every_ms };
        self.put(Name::Head(head)).await.map(|()| head)
    }

    /// Writes the pending items. A point waits for the store as long as it takes, and so no gate closes in vain. A base gives up,
    /// because its frozen rows take space.
    async fn put(&mut self, name: Name) -> Result<(), ArchiveError> {
        let Writer { node, settings, objects, place } = &*self.writer;
        let items = std::mem::take(&mut self.pending);
        self.pending_bytes = 0;
        let writer = self.writer.clone();
        let sealed = node.core.on_disk(move || Ok(writer.objects.seal(&writer.place.path(name), &items))).await;
        let object = sealed.map_err(ArchiveError::unavailable)??;
        let begun = Instant::now();
        let mut backoff = Backoff::new(settings.pace.retry, 10 * settings.pace.retry);
        while let Err(error) = objects.put(&place.path(name), object.clone()).await {
            if self.job == Job::Base && begun.elapsed() >= settings.pace.patience {
                return Err(error);
            }
            node.note_failure(self.job, &error);
            sleep(backoff.next_delay(&mut ThreadRng)).await;
        }
        Ok(())
    }
}

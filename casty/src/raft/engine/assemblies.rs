//! Receives snapshots on a follower. The rows are written to the machine's table as they arrive.

use std::io;
use std::sync::{Arc, Weak};

use openraft::raft::SnapshotResponse;
use openraft::storage::Snapshot;
use parking_lot::Mutex;
use tokio::sync::{Mutex as AsyncMutex, oneshot};
use tokio::time::{Instant, sleep};

use super::machine::SnapshotData;
use super::mesh::{Mesh, OpenGroup};
use super::quiet::quiet;
use super::replica::{Received, Saving};
use super::saved;
use super::transfers::RESUME_MAX;
use super::types::{EngineVote, TypeConfig};
use super::wire::{Chunk, Part, Response};
use crate::base::{GroupId, NodeKey, StableMap, label, line, spawn_boxed};
use crate::storage::{RowBatch, StagedRows};

/// The snapshots that are being received, at most one for each open group.
#[derive(Default)]
pub(super) struct Assemblies {
    slots: Mutex<StableMap<GroupId, Arc<Slot>>>,
    /// The end of the last turn of each group.
    turns: Mutex<StableMap<GroupId, oneshot::Receiver<()>>>,
}

/// The place of a chunk in the order of arrival. Each chunk has its own task, and tasks may overtake each other.
pub(super) struct Turn {
    previous: Option<oneshot::Receiver<()>>,
    /// Dropping it lets the next chunk continue.
    _end: oneshot::Sender<()>,
}

impl Turn {
    /// Waits until the chunk before this one is processed or refused.
    pub(super) async fn wait(&mut self) {
        if let Some(previous) = self.previous.take() {
            let _ = previous.await;
        }
    }
}

/// The snapshot that is being received for a group. Its chunks are processed one at a time.
struct Slot {
    assembly: AsyncMutex<Option<Assembly>>,
    /// When the last chunk arrived.
    progress: Mutex<Instant>,
}

/// A snapshot that has arrived in part.
struct Assembly {
    from: NodeKey,
    transfer: u64,
    vote: EngineVote,
    /// The number of the next chunk.
    next: u64,
    head: Vec<u8>,
    staged: Option<Box<dyn StagedRows>>,
    rows: u64,
    /// The size of the parts that are held in memory, in bytes.
    bytes: u64,
    /// The write of the last chunk's rows to the store.
    writing: Option<Saving>,
    installed: Option<SnapshotResponse<TypeConfig>>,
}

impl Assemblies {
    /// Discards the partly received snapshot of a group.
    pub(super) fn remove(&self, group: GroupId) {
        self.slots.lock().remove(&group);
        self.turns.lock().remove(&group);
    }

    /// Returns the turn of a chunk that has just arrived.
    pub(super) fn next_turn(&self, group: GroupId) -> Turn {
        let (end, ended) = oneshot::channel();
        Turn { previous: self.turns.lock().insert(group, ended), _end: end }
    }

    fn slot(self: &Arc<Self>, group: GroupId) -> Arc<Slot> {
        let mut slots = self.slots.lock();
        if let Some(slot) = slots.get(&group) {
            *slot.progress.lock() = Instant::now();
            return slot.clone();
        }
        let slot = Arc::new(Slot { assembly: AsyncMutex::default(), progress: Mutex::new(Instant::now()) });
        slots.insert(group, slot.clone());
        spawn_boxed(expire(Arc::downgrade(self), group, Arc::downgrade(&slot)));
        slot
    }
}

/// Discards a partly received snapshot if its transfer is not resumed in time.
async fn expire(assemblies: Weak<Assemblies>, group: GroupId, slot: Weak<Slot>) {
    loop {
        sleep(RESUME_MAX).await;
        let Some((assemblies, slot)) = assemblies.upgrade().zip(slot.upgrade()) else { return };
        if slot.progress.lock().elapsed() >= RESUME_MAX {
            let mut slots = assemblies.slots.lock();
            if slots.get(&group).is_some_and(|open| Arc::ptr_eq(open, &slot)) {
                slots.remove(&group);
            }
            return;
        }
    }
}

impl Mesh {
    /// Processes a chunk, and installs the snapshot after the last one. Returns `None` if the snapshot cannot be
    /// received.
    pub(super) async fn assemble(
        &self,
        from: NodeKey,
        group: GroupId,
        open_group: &OpenGroup,
        chunk: Chunk,
    ) -> Option<Response> {
        if !chunk.is_intact() {
            tracing::warn!(
                target: "casty::raft::engine::assemblies",
                %group,
                from = %label(&from),
                number = chunk.number,
                "received a damaged snapshot chunk"
            );
            return Some(Response::Damaged);
        }
        let slot = self.assemblies.slot(group);
        let mut open = slot.assembly.lock().await;
        let newer = |open: &Assembly| open.transfer != chunk.transfer && chunk.vote >= open.vote;
        if chunk.number == 0 && open.as_ref().is_none_or(newer) {
            // A new transfer replaces an older one.
            let staged = open_group.replica.stage().await;
            let staged = staged
                .map_err(|why| {
                    tracing::error!(
                        target: "casty::raft::engine::assemblies",
                        %group,
                        why = %line(&why),
                        "cannot receive a snapshot"
                    )
                })
                .ok()?;
            *open = Some(Assembly::new(from, &chunk, staged));
        }
        let fits = |open: &&mut Assembly| open.from == from && open.transfer == chunk.transfer;
        let Some(assembly) = open.as_mut().filter(fits) else { return Some(Response::MustRestart) };
        if chunk.number < assembly.next {
            // The leader sends this chunk again because our response was lost.
            return Some(match (&chunk.part, &assembly.installed) {
                (Part::End { .. }, Some(installed)) => Response::Installed(installed.clone()),
                _ => Response::Taken,
            });
        }
        if chunk.number != assembly.next {
            return Some(Response::MustRestart);
        }
        match assembly.take(chunk, open_group, self.settings.snapshot_bytes_max).await {
            Ok(response) => Some(response),
            Err(why) => {
                tracing::error!(
                    target: "casty::raft::engine::assemblies",
                    %group,
                    from = %label(&from),
                    why = %line(&why),
                    "cannot receive a snapshot"
                );
                *open = None;
                None
            }
        }
    }
}

impl Assembly {
    fn new(from: NodeKey, first: &Chunk, staged: Option<Box<dyn StagedRows>>) -> Self {
        Self {
            from,
            transfer: first.transfer,
            vote: first.vote,
            next: 0,
            head: Vec::new(),
            staged,
            rows: 0,
            bytes: 0,
            writing: None,
            installed: None,
        }
    }

    /// Processes the next chunk.
    async fn take(&mut self, chunk: Chunk, open_group: &OpenGroup, bytes_max: u64) -> io::Result<Response> {
        // At most one chunk is being written to the store.
        if let Some(writing) = self.writing.take() {
            saved::done(writing).await?;
        }
        let response = match chunk.part {
            Part::Head(bytes) => {
                self.hold(bytes.len(), bytes_max)?;
                self.head.extend_from_slice(&bytes);
                Response::Taken
            }
            Part::Rows(bytes) => {
                let rows = RowBatch::parse(bytes).map_err(io::Error::other)?;
                self.put(rows, bytes_max)?;
                Response::Taken
            }
            Part::End { head_bytes, rows } => {
                if (head_bytes, rows) != (self.head.len() as u64, self.rows) {
                    return Err(io::Error::other("parts of the snapshot are missing"));
                }
                let received = Received { head: std::mem::take(&mut self.head).into(), rows: self.staged.take() };
                let snapshot = Snapshot { meta: chunk.meta, snapshot: SnapshotData::Received(received) };
                let installed = quiet(open_group.core.raft.install_full_snapshot(chunk.vote, snapshot)).await;
                let installed = installed.map_err(io::Error::other)?;
                self.installed = Some(installed.clone());
                Response::Installed(installed)
            }
        };
        self.next += 1;
        Ok(response)
    }

    fn put(&mut self, rows: RowBatch, bytes_max: u64) -> io::Result<()> {
        self.rows += rows.rows();
        let Some(staged) = &mut self.staged else {
            return Err(io::Error::other("the snapshot has rows, but the machine of the group has no table"));
        };
        let (sender, writing) = oneshot::channel();
        if staged.in_memory() {
            self.bytes += rows.bytes().len() as u64;
        }
        staged.put(rows, Box::new(move |result| drop(sender.send(result))))?;
        self.writing = Some(writing);
        self.hold(0, bytes_max)
    }

    /// Adds bytes that are held in memory. Fails if there are more than `bytes_max` now.
    fn hold(&mut self, bytes: usize, bytes_max: u64) -> io::Result<()> {
        self.bytes += bytes as u64;
        if self.bytes <= bytes_max {
            return Ok(());
        }
        Err(io::Error::other(format!("the snapshot needs more memory than the limit of {bytes_max} bytes")))
    }
}

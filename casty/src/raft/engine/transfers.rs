//! Sends snapshots from a leader to its followers. A snapshot is sent in chunks, of which [several](super::chunk_room) are
//! under way at a time.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::FuturesOrdered;
use futures_util::{FutureExt, StreamExt};
use openraft::raft::SnapshotResponse;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::chunk_room::ChunkRoom;
use super::mesh::Mesh;
use super::replica::{Replica, StateSnapshot};
use super::types::{EngineVote, LogId, SnapshotMeta, TypeConfig};
use super::wire::{Chunk, Part, Request, Response};
use crate::base::{GroupId, NodeKey, StableMap, line, spawn_boxed};
use crate::storage::RowReader;

/// How long the leader waits for the confirmation of a chunk that has left.
const CHUNK_WAIT: Duration = Duration::from_secs(5);
/// How long the follower may take to install a snapshot after the last chunk.
pub(super) const INSTALL_WAIT: Duration = Duration::from_secs(60);
/// How many times a chunk that arrives damaged is sent again before the transfer fails.
const DAMAGED_MAX: u32 = 3;
/// How long an interrupted transfer can be resumed. Until then, it holds the state that it was sending.
pub(super) const RESUME_MAX: Duration = Duration::from_secs(30);
/// How long compaction still waits after a transfer has ended, because the follower needs the entries after the snapshot
/// next. By then the library has started to send these entries, and it does not purge entries that it is sending.
const FOLLOWED_MAX: Duration = Duration::from_secs(1);

/// The snapshots that the leader of a group is sending to its followers.
#[derive(Default)]
pub(super) struct Transfers {
    /// The running transfers, and the interrupted ones that can be resumed. There is at most one for each member of the
    /// group.
    open: watch::Sender<StableMap<NodeKey, Arc<Transfer>>>,
    /// When the last transfer ended.
    ended: Mutex<Option<Instant>>,
    /// The number of chunks that followers have confirmed.
    confirmed: AtomicU64,
}

/// A snapshot that is being sent to one follower.
pub(super) struct Transfer {
    /// Distinguishes this transfer from later ones.
    id: u64,
    meta: SnapshotMeta,
    source: Mutex<Source>,
    /// When the follower last confirmed a chunk, or the transfer last waited for its link.
    progress: Mutex<Instant>,
}

/// The part of a snapshot that the follower has not confirmed yet.
struct Source {
    chunk_bytes: usize,
    head: Bytes,
    rows: Option<Box<dyn RowReader>>,
    /// The number of the first part in `parts`.
    number: u64,
    /// The parts that were read and are not confirmed yet.
    parts: VecDeque<Part>,
    head_bytes: u64,
    rows_read: u64,
    ended: bool,
}

/// The answer to a chunk.
struct Answered {
    number: u64,
    is_last: bool,
    answer: Result<Response, &'static str>,
}

/// Why a transfer failed.
pub(super) enum TransferError {
    /// The connection failed. The transfer can be resumed.
    Interrupted(&'static str),
    /// The transfer has to start again, because the follower lacks earlier chunks or the leader cannot read the rest of
    /// the state.
    MustRestart,
}

impl Transfers {
    /// Waits until no snapshot is being sent, and until the library has had time to start sending the entries after the
    /// last one.
    pub(super) async fn ended(&self) {
        loop {
            // This cannot fail, because `self` holds the sender.
            drop(self.open.subscribe().wait_for(|open| open.is_empty()).await);
            let ended = *self.ended.lock();
            match ended.map(|ended| ended + FOLLOWED_MAX).filter(|followed| *followed > Instant::now()) {
                Some(followed) => sleep_until(followed).await,
                None => return,
            }
        }
    }

    /// Returns the number of snapshots that are being sent.
    pub(super) fn running(&self) -> usize {
        self.open.borrow().len()
    }

    /// Returns the number of chunks that followers have confirmed so far.
    pub(super) fn confirmed(&self) -> u64 {
        self.confirmed.load(Ordering::Relaxed)
    }

    /// Ends all transfers.
    pub(super) fn clear(&self) {
        self.open.send_modify(StableMap::clear);
    }

    /// Ends the transfers of snapshots that end before `purged`. The log no longer has the entries that their followers need next,
    /// so these followers need a newer snapshot.
    ///
    /// The library takes every follower to have the oldest snapshot that is being sent. If that one were kept, the followers that
    /// receive a newer one would be sent another one again and again.
    pub(super) fn drop_before(&self, purged: LogId) {
        self.open.send_if_modified(|open| {
            let before = open.len();
            open.retain(|_, transfer| transfer.meta.last_log_id >= Some(purged));
            open.len() < before
        });
    }

    fn begin(self: &Arc<Self>, to: NodeKey, id: u64, snapshot: StateSnapshot, chunk_bytes: usize) -> Arc<Transfer> {
        let source = Mutex::new(Source::new(snapshot.head, snapshot.rows, chunk_bytes));
        let transfer = Arc::new(Transfer { id, meta: snapshot.meta, source, progress: Mutex::new(Instant::now()) });
        self.open.send_modify(|open| drop(open.insert(to, transfer.clone())));
        spawn_boxed(expire(Arc::downgrade(self), to, Arc::downgrade(&transfer)));
        transfer
    }

    /// Returns the metadata of the oldest snapshot that is being sent. Every follower has at least this state when its
    /// transfer has ended.
    pub(super) fn oldest(&self) -> Option<SnapshotMeta> {
        let open = self.open.borrow();
        open.values().map(|transfer| &transfer.meta).min_by_key(|meta| meta.last_log_id).cloned()
    }

    /// Returns the running transfer to a follower, if its snapshot contains at least the entries up to `least`.
    fn find(&self, to: NodeKey, least: Option<LogId>) -> Option<Arc<Transfer>> {
        self.open.borrow().get(&to).filter(|transfer| transfer.meta.last_log_id >= least).cloned()
    }

    fn end(&self, to: NodeKey, transfer: &Arc<Transfer>) {
        self.open.send_if_modified(|open| {
            let found = open.get(&to).is_some_and(|open| Arc::ptr_eq(open, transfer));
            if found {
                *self.ended.lock() = Some(Instant::now());
            }
            found && open.remove(&to).is_some()
        });
    }
}

/// Ends a transfer that is not resumed in time.
async fn expire(transfers: std::sync::Weak<Transfers>, to: NodeKey, transfer: std::sync::Weak<Transfer>) {
    loop {
        sleep(RESUME_MAX).await;
        let Some((transfers, transfer)) = transfers.upgrade().zip(transfer.upgrade()) else { return };
        if transfer.progress.lock().elapsed() >= RESUME_MAX {
            return transfers.end(to, &transfer);
        }
    }
}

impl Source {
    fn new(head: Bytes, rows: Option<Box<dyn RowReader>>, chunk_bytes: usize) -> Self {
        let head_bytes = head.len() as u64;
        Self { chunk_bytes, head, rows, number: 0, parts: VecDeque::new(), head_bytes, rows_read: 0, ended: false }
    }

    /// Reads until there are this many unconfirmed parts.
    fn fill(&mut self, parts: usize) -> io::Result<()> {
        while self.parts.len() < parts && !self.ended {
            let part = self.read_part()?;
            self.parts.push_back(part);
        }
        Ok(())
    }

    /// Returns the next part after the `sent` unconfirmed ones and its number, if it is read and has room.
    fn next_part(&self, sent: usize, room: &mut ChunkRoom) -> Option<(u64, Part)> {
        let part = self.parts.get(sent)?;
        let bytes = self.parts.iter().take(sent).map(Part::bytes).sum();
        room.reserve_behind(sent, bytes).then(|| (self.number + sent as u64, part.clone()))
    }

    fn read_part(&mut self) -> io::Result<Part> {
        if !self.head.is_empty() {
            return Ok(Part::Head(self.head.split_to(self.chunk_bytes.min(self.head.len()))));
        }
        let rows = self.rows.as_mut().map(|rows| rows.read(self.chunk_bytes)).transpose()?;
        if let Some(rows) = rows.filter(|rows| !rows.is_empty()) {
            self.rows_read += rows.rows();
            return Ok(Part::Rows(rows.bytes().clone()));
        }
        self.ended = true;
        Ok(Part::End { head_bytes: self.head_bytes, rows: self.rows_read })
    }

    fn confirm(&mut self, number: u64) {
        if number == self.number {
            self.number += 1;
            self.parts.pop_front();
        }
    }
}

impl Transfer {
    /// Reads until there are this many unconfirmed parts.
    async fn read_ahead(self: &Arc<Self>, replica: &Replica, parts: usize) -> Result<(), TransferError> {
        let transfer = self.clone();
        replica.run(move || Ok(transfer.source.lock().fill(parts)?)).await.map_err(|why| {
            tracing::error!(
                target: "casty::raft::engine::transfers",
                why = %line(&why),
                "cannot read the state of a group; a follower does not catch up"
            );
            TransferError::MustRestart
        })
    }
}

impl Mesh {
    /// Sends the state to a follower and waits until the follower has installed it. Resumes an interrupted transfer,
    /// unless its snapshot ends before `least`: the library assumes that the follower has these entries afterwards.
    pub(super) async fn send_snapshot(
        &self,
        to: NodeKey,
        group: GroupId,
        vote: EngineVote,
        least: Option<LogId>,
        replica: &Replica,
    ) -> Result<SnapshotResponse<TypeConfig>, &'static str> {
        let transfer = match replica.transfers.find(to, least) {
            Some(transfer) => transfer,
            None => {
                let snapshot = replica.create_snapshot().await.map_err(|why| {
                    tracing::error!(
                        target: "casty::raft::engine::transfers",
                        %group,
                        why = %line(&why),
                        "cannot take a snapshot of the machine; a follower does not catch up"
                    );
                    "the machine returned no snapshot"
                })?;
                replica.transfers.begin(to, self.next_id(), snapshot, self.settings.snapshot_chunk_bytes)
            }
        };
        let sent = self.send_parts(to, group, vote, &transfer, replica).await;
        if !matches!(sent, Err(TransferError::Interrupted(_))) {
            replica.transfers.end(to, &transfer);
        }
        sent.map_err(|error| match error {
            TransferError::Interrupted(why) => why,
            TransferError::MustRestart => "the transfer of the snapshot has to start again",
        })
    }

    async fn send_parts(
        &self,
        to: NodeKey,
        group: GroupId,
        vote: EngineVote,
        transfer: &Arc<Transfer>,
        replica: &Replica,
    ) -> Result<SnapshotResponse<TypeConfig>, TransferError> {
        let send = |number, part: Part| {
            let is_last = matches!(part, Part::End { .. });
            let chunk = Chunk::new(transfer.id, vote, transfer.meta.clone(), number, part);
            let ask = self.begin_ask(to, group, Request::Chunk(chunk));
            // The time begins with the first poll, which follows when the chunk has left.
            let timeout = if is_last { INSTALL_WAIT } else { CHUNK_WAIT };
            async move { Answered { number, is_last, answer: async { ask?.response(timeout).await }.await } }
        };
        let shared = self.links().knows_chunk_windows(to).then(|| self.extra_chunks.clone());
        let mut room = ChunkRoom::new(shared, &self.settings);
        let mut under_way = FuturesOrdered::new();
        let mut damaged = 0;
        // A follower that refuses the transfer must not be sent many chunks in each attempt.
        let mut is_accepted = false;

        loop {
            // An earlier attempt may have left a chunk in the queue too.
            let read = transfer.read_ahead(replica, under_way.len() + 1);
            let ((), read) = tokio::join!(self.wait_for_link(to, group, transfer), read);
            read?;

            let answered = match under_way.next().now_or_never().flatten() {
                Some(answered) => answered,
                None => {
                    let next = transfer.source.lock().next_part(under_way.len(), &mut room);
                    if let Some((number, part)) = next
                        && (is_accepted || under_way.is_empty())
                    {
                        under_way.push_back(send(number, part));
                        continue;
                    }
                    under_way.next().await.ok_or(TransferError::MustRestart)?
                }
            };

            let Answered { number, is_last, answer } = answered;
            match answer.map_err(TransferError::Interrupted)? {
                Response::Taken if !is_last => {
                    transfer.source.lock().confirm(number);
                    *transfer.progress.lock() = Instant::now();
                    replica.transfers.confirmed.fetch_add(1, Ordering::Relaxed);
                    damaged = 0;
                    is_accepted = true;
                }
                Response::Installed(response) => return Ok(response),
                Response::Damaged if damaged < DAMAGED_MAX => {
                    // The follower refuses the chunks behind a damaged one, so they are sent again too.
                    under_way = FuturesOrdered::new();
                    damaged += 1;
                }
                Response::Damaged => return Err(TransferError::Interrupted("chunks of a snapshot arrive damaged")),
                _ => return Err(TransferError::MustRestart),
            }
        }
    }

    /// Waits until the queued chunks of a transfer have left. That counts as progress, however narrow the link is.
    async fn wait_for_link(&self, to: NodeKey, group: GroupId, transfer: &Transfer) {
        let Some(mut sent) = self.links().data_sent(to, group) else { return };
        while timeout(CHUNK_WAIT, &mut sent).await.is_err() {
            *transfer.progress.lock() = Instant::now();
        }
    }
}

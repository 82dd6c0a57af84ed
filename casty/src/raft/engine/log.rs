//! A [`LogStore`] as the consensus library's log.

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::io;
use std::ops::{Bound, Range, RangeBounds};
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use openraft::entry::RaftEntry;
use openraft::storage::{IOFlushed, LogState, RaftLogReader, RaftLogStorage};
use openraft::{EntryPayload, Membership, OptionalSend};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;

use super::core::Core;
use super::layout;
use super::take_over::{NOBODY, term_after};
use super::transfers::Transfers;
use super::types::{
    Command, EngineVote, Entry, LogId, SnapshotMeta, TypeConfig, engine_vote, log_id, position, stored_vote,
};
use super::votes::VoteSaves;
use crate::base::{CollectTree, GroupId, NodeKey, spawn_blocking_boxed};
use crate::storage::{LogEntry, LogPosition, LogStore, Payload, StoredSnapshot, Vote, durably};

/// The largest size of the entries in one message, in bytes. A single entry may be larger.
const APPEND_BYTES_MAX: u64 = 1 << 20;

/// How long the core waits for the store although its group is closed.
const CLOSE_PATIENCE: Duration = Duration::from_secs(1);

/// How often a group that waits for memory checks whether the disk has filled.
pub(super) const SPACE_PERIOD: Duration = Duration::from_millis(100);

/// The room for the entries of all groups that wait for a slow store. Without room, the core of a group waits.
#[derive(Clone)]
pub(super) struct Unflushed {
    room: Arc<Semaphore>,
    bytes_max: u32,
}

impl Unflushed {
    pub(super) fn new(bytes_max: u64) -> Self {
        let bytes_max = u32::try_from(bytes_max.min(Semaphore::MAX_PERMITS as u64)).unwrap_or(u32::MAX);
        Self { room: Arc::new(Semaphore::new(bytes_max as usize)), bytes_max }
    }
}

#[derive(Clone)]
pub(super) struct LogAdapter {
    me: NodeKey,
    group: GroupId,
    store: Arc<dyn LogStore>,
    pub(super) votes: VoteSaves,
    unflushed: Unflushed,
    transfers: Arc<Transfers>,
    /// The core that uses this log, once it runs.
    core: Arc<OnceLock<Core>>,
}

impl LogAdapter {
    /// Creates the log of the replica that sends its state through `transfers`.
    pub(super) fn new(
        me: NodeKey,
        group: GroupId,
        store: Arc<dyn LogStore>,
        unflushed: Unflushed,
        transfers: Arc<Transfers>,
    ) -> Self {
        Self { me, group, store, votes: VoteSaves::default(), unflushed, transfers, core: Arc::default() }
    }

    /// Returns the place for the handle to the core that uses this log.
    pub(super) fn core(&self) -> Arc<OnceLock<Core>> {
        self.core.clone()
    }

    /// Waits for room for some entries. On a full disk they need none: it takes no further commands, and reads need the core.
    async fn room_for(&self, bytes: u32) -> io::Result<Option<OwnedSemaphorePermit>> {
        let mut room = pin!(self.unflushed.room.clone().acquire_many_owned(bytes));
        while !self.store.has_no_space() {
            if let Ok(permit) = timeout(SPACE_PERIOD, &mut room).await {
                return permit.map(Some).map_err(io::Error::other);
            }
        }
        Ok(None)
    }

    /// Reads entries that the store has only on its disk.
    async fn read_disk(&self, range: Range<u64>, bytes_max: u64) -> io::Result<Vec<Entry>> {
        let store = self.store.clone();
        let reading = spawn_blocking_boxed(move || store.read(range, bytes_max));
        self.wait(async { reading.await? }).await?.into_iter().map(library_entry).collect()
    }

    /// Waits for the store, on behalf of the core. If the group is closed, this ends with an error, because a full disk can take forever.
    async fn wait<T>(&self, work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
        let mut work = pin!(work);
        if let Ok(done) = timeout(CLOSE_PATIENCE, &mut work).await {
            return done;
        }
        let Some(core) = self.core.get() else { return work.await };
        let done = core.unless_closed(work).await;
        done.unwrap_or_else(|| Err(io::Error::other("the group was closed before its log was written")))
    }
}

/// Writes the first entry of a group into an empty log. The entry is the same on every voter, so the group
/// can elect a leader as soon as any majority of the voters has started.
pub(crate) async fn begin(store: &dyn LogStore, voters: &[NodeKey]) -> io::Result<()> {
    if store.bounds()?.last.is_some() || store.vote()?.is_some() {
        return Ok(());
    }
    let entry = LogEntry { at: LogPosition::default(), payload: membership_payload(voters)? };
    durably(|done| store.append(vec![entry], done)).await
}

/// Makes a node the only voter of a group whose log was copied from elsewhere, or is empty. Everything in the log
/// counts as committed, and `commands` are appended in a term above `seen`.
pub(crate) async fn take_over(store: &dyn LogStore, voter: NodeKey, seen: u64, commands: Vec<Bytes>) -> io::Result<()> {
    let bounds = store.bounds()?;
    let last = bounds.last.or(bounds.purged);
    let first = last.map_or(0, |last| last.index + 1);
    let terms = [last, store.forgotten()?].into_iter().flatten().map(|at| at.term).chain([seen]);
    let term = term_after(terms.fold(store.vote()?.map_or(0, |vote| vote.term), u64::max));
    durably(|done| store.save_vote(Vote { term, node: NOBODY, committed: false }, done)).await?;
    let payloads = [membership_payload(&[voter])?].into_iter().chain(commands.into_iter().map(Payload::Command));
    let entries = (first..).zip(payloads).map(|(index, payload)| LogEntry { at: LogPosition { term, index }, payload });
    durably(|done| store.append(entries.collect(), done)).await
}

fn membership_payload(voters: &[NodeKey]) -> io::Result<Payload> {
    let voters: BTreeSet<u64> = voters.iter().map(|voter| voter.0).collect_tree();
    let membership = Membership::<u64, ()>::new_with_defaults(vec![voters], []);
    Ok(Payload::Membership(layout::encode(&membership)?))
}

/// Returns the last voters in a log, or in the snapshot before it. There are two sets of voters during a change, and
/// decisions need a majority of each set.
pub(crate) fn stored_voters(
    entries: &[LogEntry],
    snapshot: Option<&StoredSnapshot>,
) -> io::Result<Vec<BTreeSet<NodeKey>>> {
    let of_entry = |entry: &LogEntry| match &entry.payload {
        Payload::Membership(bytes) => Some(layout::decode::<Membership<u64, ()>>(bytes)),
        Payload::Blank | Payload::Command(_) => None,
    };
    let membership = match (entries.iter().rev().find_map(of_entry), snapshot) {
        (Some(membership), _) => membership?,
        (None, Some(snapshot)) => {
            let meta: SnapshotMeta = layout::decode(&snapshot.meta)?;
            meta.last_membership.membership().clone()
        }
        (None, None) => return Ok(Vec::new()),
    };
    let keys = |voters: &BTreeSet<u64>| voters.iter().copied().map(NodeKey).collect();
    Ok(membership.get_joint_config().iter().map(keys).collect())
}

impl RaftLogReader<TypeConfig> for LogAdapter {
    async fn try_get_log_entries<RB>(&mut self, range: RB) -> io::Result<Vec<Entry>>
    where
        RB: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let start = match range.start_bound() {
            Bound::Included(index) => *index,
            Bound::Excluded(index) => index + 1,
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(index) => index + 1,
            Bound::Excluded(index) => *index,
            Bound::Unbounded => u64::MAX,
        };
        if !self.store.is_in_memory(start) {
            return Box::pin(self.read_disk(start..end, u64::MAX)).await;
        }
        self.store.read(start..end, u64::MAX)?.into_iter().map(library_entry).collect()
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        if !self.store.is_in_memory(start) {
            return Box::pin(self.read_disk(start..end, APPEND_BYTES_MAX)).await;
        }
        self.store.read(start..end, APPEND_BYTES_MAX)?.into_iter().map(library_entry).collect()
    }

    async fn read_vote(&mut self) -> io::Result<Option<EngineVote>> {
        Ok(self.store.vote()?.map(engine_vote))
    }
}

impl RaftLogStorage<TypeConfig> for LogAdapter {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        let bounds = self.store.bounds()?;
        Ok(LogState { last_purged_log_id: bounds.purged.map(log_id), last_log_id: bounds.last.map(log_id) })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &EngineVote) -> io::Result<()> {
        let vote = stored_vote(vote);
        self.wait(self.votes.finished()).await?;
        self.votes.begin(&*self.store, vote)?;

        // A candidate asks the voters while its own vote is saved. `Client::vote` counts no answer before that.
        if vote.node == self.me.0 && !vote.committed {
            return Ok(());
        }
        self.wait(self.votes.finished()).await
    }

    async fn append<I>(&mut self, entries: I, done: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let entries = entries.into_iter().map(stored_entry).collect::<io::Result<Vec<_>>>()?;
        let bytes = entries.iter().map(LogEntry::bytes).sum::<u64>().min(u64::from(self.unflushed.bytes_max)) as u32;
        let permit = match self.unflushed.room.clone().try_acquire_many_owned(bytes) {
            Ok(permit) => Some(permit),
            Err(_) => Box::pin(self.wait(self.room_for(bytes))).await?,
        };
        self.store.append(
            entries,
            Box::new(move |result| {
                drop(permit);
                done.io_completed(result);
            }),
        )
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        let last = last.map(|last| last.index);
        // The commit index is not stored, so after a restart a replica cannot tell whether these entries were committed.
        if let Some(end) = self.store.bounds()?.last.filter(|end| Some(end.index) > last) {
            let index = last.map_or(0, |last| last + 1);
            tracing::info!(
                target: "casty::raft::engine::log",
                group = %self.group,
                term = end.term,
                index,
                number = end.index + 1 - index,
                "dropped log entries that the new leader lacks; they were never committed, unless another replica has lost data"
            );
        }
        self.store.truncate_after(last)
    }

    async fn purge(&mut self, through: LogId) -> io::Result<()> {
        self.transfers.drop_before(through);
        self.store.purge(position(&through))
    }
}

fn stored_entry(entry: Entry) -> io::Result<LogEntry> {
    let at = position(&entry.log_id);
    let payload = match entry.payload {
        EntryPayload::Blank => Payload::Blank,
        EntryPayload::Normal(Command(bytes)) => Payload::Command(bytes),
        EntryPayload::Membership(membership) => Payload::Membership(layout::encode(&membership)?),
    };
    Ok(LogEntry { at, payload })
}

pub(super) fn library_entry(entry: LogEntry) -> io::Result<Entry> {
    let payload = match entry.payload {
        Payload::Blank => EntryPayload::Blank,
        Payload::Command(bytes) => EntryPayload::Normal(Command(bytes)),
        Payload::Membership(bytes) => EntryPayload::Membership(layout::decode(&bytes)?),
    };
    Ok(Entry::new(log_id(entry.at), payload))
}

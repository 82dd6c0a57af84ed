//! The table of a data group: the rows of entities, and the recorded answers.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;

use super::handled::HandledPosts;
use super::indexes::{CompleteIndexes, UnmarkedIndexes};
use super::mirrors::Mirrors;
use super::record::{Command, Record, Step, decode_command, is_known};
use super::row::{MergeError, Row, row_key};
use super::writer::RowWriter;
use super::{Child, Recorded, SessionTable, snapshot};
use crate::base::meters::Counter;
use crate::base::{BUCKETS, BoxError, GroupId, LaterEntry, LogThrottle, bucket_of, label, line};
use crate::codec::fields::DELETE;
use crate::entity::meters::rejected_counter;
use crate::ledger::{Number, Source};
use crate::raft::{Machine, MachineSnapshot, Read};
#[cfg(any(test, feature = "sim-core"))]
use crate::storage::RowBatch;
use crate::storage::{StagedRows, StateStore};

/// The replicated state of one data group.
pub(crate) struct GroupState {
    pub(super) rows: Arc<dyn StateStore>,
    pub(super) sessions: SessionTable,
    pub(super) handled: HandledPosts,
    pub(super) complete: CompleteIndexes,
    pub(super) unmarked: UnmarkedIndexes,
    pub(super) mirrors: Mirrors,
    pub(super) mirror_news: watch::Sender<()>,
    /// The index of the last command that was applied.
    pub(super) applied: u64,
    /// The bucket after the last one of the table.
    pub(super) end: u8,
    /// The term in which the group has last recorded a loss of committed entries, or 0. The cursors of followers depend on it.
    pub(super) loss_term: u64,
    /// The child of the last split, until the owner of the table takes it.
    pub(super) child: Option<Child>,
    /// `None` for a table that is no replica of a running node.
    rejections: Option<RejectionReport>,
}

/// Tells operators about committed records that a replica rejects.
///
/// It raises no alarm, because sound replicas reject records too, such as a request that an earlier leader has already committed.
struct RejectionReport {
    group: GroupId,
    counter: Counter,
    log: LogThrottle,
}

impl RejectionReport {
    fn add(&mut self, records: &[Record<'_>], rejected: &[u32]) {
        let Some(first) = rejected.first().and_then(|position| records.get(*position as usize)) else { return };
        self.counter.increment(rejected.len() as u64);
        if let Some(not_logged) = self.log.admit(rejected.len() as u64) {
            tracing::info!(
                target: "casty::entity::table::state",
                group = %self.group,
                entity = %label(&first.entity),
                version = first.version,
                not_logged,
                "this replica has rejected a committed change"
            );
        }
    }
}

/// The result of applying a log entry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Applied {
    /// The positions of the refused records within the batch. Normally empty.
    pub(crate) rejected: Vec<u32>,
    /// The revision of a mirror after its step.
    revision: Option<u64>,
}

impl GroupState {
    /// Creates an empty table that stores its rows in `rows`.
    pub(crate) fn new(rows: Box<dyn StateStore>) -> Self {
        let (sessions, handled) = Default::default();
        Self {
            rows: rows.into(),
            sessions,
            handled,
            complete: CompleteIndexes::default(),
            unmarked: UnmarkedIndexes::default(),
            mirrors: Mirrors::default(),
            mirror_news: watch::Sender::default(),
            applied: 0,
            end: BUCKETS,
            loss_term: 0,
            child: None,
            rejections: None,
        }
    }

    /// From now on, logs and counts the records that this table rejects.
    pub(crate) fn report_rejections(&mut self, system: &str, group: GroupId) {
        self.rejections =
            Some(RejectionReport { group, counter: rejected_counter(system), log: LogThrottle::default() });
    }

    /// Returns the row of an entity, or `None` if the entity has never changed.
    pub(crate) fn row(&self, entity_type: u32, entity: &str) -> io::Result<Option<Row>> {
        Row::read(&*self.rows, &row_key(entity_type, entity))
    }

    /// Returns the index of the last applied command, or 0 before the first one.
    #[cfg(feature = "sim-core")]
    pub(crate) fn applied(&self) -> u64 {
        self.applied
    }

    /// Returns the encoded head and all rows, to compare tables.
    #[cfg(any(test, feature = "sim-core"))]
    pub(crate) fn whole(&self) -> Result<(Bytes, RowBatch), BoxError> {
        Ok((snapshot::encode_head(self, self.applied)?, self.rows.all_rows()?))
    }

    /// Returns the recorded answers.
    pub(crate) fn sessions(&self) -> &SessionTable {
        &self.sessions
    }

    /// Returns whether an entity of the group has handled a post.
    pub(crate) fn has_handled(&self, source: Source, number: Number) -> bool {
        self.handled.has(source, number)
    }

    /// Returns the highest term in the numbers of the handled posts.
    pub(crate) fn highest_handled_term(&self) -> u64 {
        self.handled.highest_term()
    }

    /// Applies a log entry. If the store fails, a part of it may be applied, and the replica has to stop.
    fn apply_command(&mut self, command: &Command<'_>) -> io::Result<Applied> {
        match command {
            Command::Batch(records, steps) => {
                let applied = self.apply_batch(records)?;
                for step in steps {
                    match step {
                        Step::Of(position, _) if applied.rejected.binary_search(position).is_ok() => {}
                        Step::Of(position, operation) => {
                            let record = records.get(*position as usize);
                            record.map(|it| self.operate(it.entity_type, it.entity, operation)).transpose()?;
                        }
                        Step::Move(step) => self.shift(step)?,
                        Step::Complete { entity_type, indexes } => self.complete.add(*entity_type, indexes),
                    }
                }
                if self.mirrors.has_heads() {
                    self.mark(records, steps, &applied.rejected)?;
                }
                if !self.complete.is_empty() {
                    self.complete.note(records, steps, &applied.rejected);
                }
                Ok(applied)
            }
            Command::Expire(origin) => {
                self.sessions.expire(*origin);
                Ok(Applied::default())
            }
            Command::EndSessions(last) => {
                self.sessions.end(last);
                Ok(Applied::default())
            }
            Command::DropReplies(requests) => {
                self.sessions.drop_replies(requests);
                Ok(Applied::default())
            }
            Command::Loss(term) => {
                self.loss_term = self.loss_term.max(*term);
                Ok(Applied::default())
            }
            Command::Mirror(step) => Ok(Applied { revision: self.apply_mirror_step(step)?, ..Applied::default() }),
            Command::Split { first, creates } => self.split(*first, *creates).map(|()| Applied::default()),
        }
    }

    /// Applies the records that have the next version of their entity, an unanswered request, and a valid change.
    /// Other records are refused, and change nothing. After a refused delete, so are all records of its entity: their versions begin
    /// again, and could fit the state that has remained.
    fn apply_batch(&mut self, records: &[Record<'_>]) -> io::Result<Applied> {
        let mut applied = Applied::default();
        let (mut rows, mut undeleted) = (RowWriter::new(&*self.rows), BTreeSet::new());
        for (position, record) in (0..).zip(records) {
            let entity = (record.entity_type, record.entity);
            debug_assert!(self.end == BUCKETS || bucket_of(entity.0, entity.1) < self.end, "a record of another group");
            let is_fresh = record.request.is_none_or(|id| self.sessions.admits(id)) && !undeleted.contains(&entity);
            match is_fresh.then(|| rows.apply(record)) {
                Some(Ok(())) => record.request.into_iter().for_each(|id| {
                    self.sessions.record(id, record.floor, Recorded::from(record.reply));
                }),
                Some(Err(MergeError::Rows(error))) => return Err(error),
                None | Some(Err(MergeError::NotNext)) => {
                    undeleted.extend((record.change == Some(DELETE)).then_some(entity));
                    applied.rejected.push(position);
                }
                Some(Err(error)) => {
                    tracing::error!(
                        target: "casty::entity::table::state",
                        entity = %label(&record.entity),
                        version = record.version,
                        error = %line(&error),
                        "cannot apply the change of a record; the record is skipped"
                    );
                    applied.rejected.push(position);
                }
            }
        }

        if let Some(rejections) = &mut self.rejections {
            rejections.add(records, &applied.rejected);
        }
        Ok(applied)
    }
}

/// A group's table, shared by the Raft engine, which changes it, and the region, which reads it.
#[derive(Clone)]
pub(crate) struct SharedState(Arc<Mutex<GroupState>>);

impl SharedState {
    /// Creates a shared table.
    pub(crate) fn new(state: GroupState) -> Self {
        Self(Arc::new(Mutex::new(state)))
    }

    /// Returns the term in which the group has last recorded a loss of committed entries, or 0.
    pub(crate) fn loss_term(&self) -> u64 {
        self.lock().loss_term
    }

    /// Locks the table. Hold the lock only briefly, and never across an await.
    pub(crate) fn lock(&self) -> MutexGuard<'_, GroupState> {
        self.0.lock()
    }
}

impl Machine for SharedState {
    /// Returns the positions of the refused records. The output is empty if all records were applied. The step of a mirror returns the
    /// new revision, unless it is outdated.
    ///
    /// Every replica reads the same bytes, so all of them skip a damaged entry.
    fn apply(&mut self, index: u64, command: &Bytes) -> Result<Bytes, BoxError> {
        let (decoded, mut state) = (decode_command(command), self.lock());
        state.applied = index;
        let applied = match decoded {
            Ok(command) => state.apply_command(&command)?,
            Err(_) if !is_known(command) => return Err(LaterEntry.into()),
            Err(error) => {
                tracing::error!(
                    target: "casty::entity::table::state",
                    index,
                    error = %line(&error),
                    "cannot read a log entry; it is skipped"
                );
                return Ok(UNREADABLE.into());
            }
        };
        if let Some(revision) = applied.revision {
            return Ok(Bytes::copy_from_slice(&revision.to_le_bytes()));
        }
        Ok(applied.rejected.iter().flat_map(|position| position.to_le_bytes()).collect())
    }

    fn wants_read_ahead(&self) -> bool {
        self.reads_slowly()
    }

    fn read_ahead(&self, commands: &[Bytes]) -> Vec<Read> {
        self.reads_for(commands)
    }

    fn snapshot(&self) -> Result<MachineSnapshot, BoxError> {
        let state = self.lock();
        Ok(MachineSnapshot { head: snapshot::encode_head(&state, state.applied)?, rows: Some(state.rows.freeze()?) })
    }

    fn stage(&self) -> Result<Option<Box<dyn StagedRows>>, BoxError> {
        Ok(Some(self.lock().rows.stage()?))
    }

    fn restore(&mut self, head: &[u8], rows: Option<Box<dyn StagedRows>>) -> Result<(), BoxError> {
        snapshot::restore(&mut self.lock(), head, rows)
    }

    fn unsaved_bytes(&self) -> u64 {
        self.lock().rows.unsaved_bytes()
    }
}

/// The output of a log entry with a batch.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum BatchOutcome {
    Applied,
    /// All records were applied, except for those at these positions.
    Refused(Vec<u32>),
    Unreadable,
}

impl BatchOutcome {
    pub(crate) fn decode(output: &[u8]) -> Self {
        match output.as_chunks::<4>() {
            ([], []) => Self::Applied,
            (positions, []) => Self::Refused(positions.iter().copied().map(u32::from_le_bytes).collect()),
            _ => Self::Unreadable,
        }
    }

    /// Returns whether the record at this position was applied.
    pub(crate) fn has_applied(&self, position: u32) -> bool {
        match self {
            Self::Applied => true,
            Self::Refused(positions) => !positions.contains(&position),
            Self::Unreadable => false,
        }
    }
}

/// The output of an entry that cannot be read. None of its records are applied.
const UNREADABLE: &[u8] = b"unreadable";

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::{NodeKey, RequestId, SessionId};
    use crate::codec::edits::whole_values;
    use crate::codec::fields::{ChangeBytes, Fields, StateBytes};
    use crate::entity::table::{Reply, encode_batch_header};
    use crate::ledger::{Operation, PostRange, Space};
    use crate::storage::{Change, MemoryState};

    fn state() -> GroupState {
        GroupState::new(Box::new(MemoryState::default()))
    }

    /// Returns an encoded change of one field.
    fn change(value: &[u8]) -> Vec<u8> {
        ChangeBytes::Whole(StateBytes { version: 1, fields: Fields::from([("field", value)]) }).encode().unwrap()
    }

    /// Returns the encoded state after [`change`].
    fn stored(value: &[u8]) -> Option<Bytes> {
        let fields = Fields::from([("field", value)]);
        Some(StateBytes { version: 1, fields }.encode().unwrap().into())
    }

    fn write(version: u64, sequence: u64, value: &'static [u8]) -> Record<'static> {
        let session = SessionId { origin: NodeKey(1), entity_type: 7, shard: 0 };
        Record {
            entity_type: 7,
            entity: "a",
            version,
            request: Some(RequestId { session, sequence }),
            floor: 0,
            change: Some(change(value).leak()),
            reply: Reply::Value(value),
        }
    }

    fn apply(state: &mut GroupState, records: &[Record<'_>]) -> Vec<u32> {
        let mut bytes = Vec::new();
        encode_batch_header(&mut bytes);
        records.iter().for_each(|record| record.add_to(&mut bytes));
        state.apply_command(&decode_command(&bytes.into()).unwrap()).unwrap().rejected
    }

    #[test]
    fn each_record_must_have_the_next_version() {
        let mut state = state();
        assert_eq!(apply(&mut state, &[write(1, 0, b"x"), write(2, 1, b"y")]), [0_u32; 0]);
        assert_eq!(apply(&mut state, &[write(1, 2, b"z"), write(4, 3, b"z")]), [0, 1]);
        assert_eq!(state.row(7, "a").unwrap(), Some(Row { version: 2, state: stored(b"y"), events: Vec::new() }));
        assert_eq!(apply(&mut state, &[write(3, 4, b"w")]), [0_u32; 0]);
    }

    #[cfg(feature = "metrics")]
    #[test]
    fn rejected_records_are_counted() {
        struct Counted(Arc<metrics::atomics::AtomicU64>);

        impl metrics::Recorder for Counted {
            fn describe_counter(&self, _: metrics::KeyName, _: Option<metrics::Unit>, _: metrics::SharedString) {}
            fn describe_gauge(&self, _: metrics::KeyName, _: Option<metrics::Unit>, _: metrics::SharedString) {}
            fn describe_histogram(&self, _: metrics::KeyName, _: Option<metrics::Unit>, _: metrics::SharedString) {}
            fn register_counter(&self, _: &metrics::Key, _: &metrics::Metadata<'_>) -> metrics::Counter {
                metrics::Counter::from_arc(self.0.clone())
            }
            fn register_gauge(&self, _: &metrics::Key, _: &metrics::Metadata<'_>) -> metrics::Gauge {
                metrics::Gauge::noop()
            }
            fn register_histogram(&self, _: &metrics::Key, _: &metrics::Metadata<'_>) -> metrics::Histogram {
                metrics::Histogram::noop()
            }
        }

        let mut state = state();
        let counted = Counted(Arc::default());
        metrics::with_local_recorder(&counted, || state.report_rejections("shop", GroupId(1)));
        apply(&mut state, &[write(1, 0, b"x"), write(3, 1, b"y")]);
        apply(&mut state, &[write(1, 2, b"z"), write(2, 3, b"z")]);
        assert_eq!(counted.0.load(std::sync::atomic::Ordering::Relaxed), 2);
    }

    #[test]
    fn the_records_after_a_refused_delete_do_not_reach_the_old_state() {
        let mut state = state();
        apply(&mut state, &[write(1, 0, b"old")]);
        let repeated = Record { change: Some(DELETE), ..write(2, 0, b"") };
        let other = Record { entity: "b", ..write(1, 3, b"x") };
        assert_eq!(apply(&mut state, &[repeated, write(1, 1, b"new"), write(2, 2, b"newer"), other]), [0, 1, 2]);
        assert_eq!(state.row(7, "a").unwrap().unwrap().state, stored(b"old"));
    }

    #[test]
    fn operations_are_applied_or_refused_with_their_record_and_reach_snapshots() {
        let (mut state, source, number) = (state(), Source { family: 1, bucket: 2 }, |count| Number { term: 1, count });
        let handled = |it: u64| Operation::Handled(PostRange { source, after: number(it - 1), number: number(it) });
        let put = |name| Operation::put(Space::Keys, name, 5, Bytes::new());
        let steps =
            vec![Step::Of(0, handled(1)), Step::Of(0, put("a")), Step::Of(1, handled(2)), Step::Of(1, put("b"))];
        let batch = Command::Batch(vec![write(1, 0, b"x"), write(7, 1, b"y")], steps);
        assert_eq!(state.apply_command(&batch).unwrap().rejected, [1]);
        let (head, rows) = state.whole().unwrap();
        assert_eq!(rows.rows(), 3, "the entity, one key and its order");
        let mut copy = SharedState::new(self::state());
        copy.restore(&head, None).unwrap();
        assert_eq!([1, 2].map(|it| copy.lock().has_handled(source, number(it))), [true, false]);
        assert!(copy.restore(&[&head[..], &[9, 0, 0, 0, 0]].concat(), None).is_err(), "an unknown section");
    }

    #[test]
    fn a_child_has_the_rows_of_its_buckets_and_all_answers_and_handled_posts() {
        let (mut state, source, number) = (state(), Source { family: 1, bucket: 2 }, Number { term: 1, count: 1 });
        let (record, first) = (write(1, 0, b"x"), crate::base::bucket_of(7, "a"));
        let handled = Step::Of(0, Operation::Handled(PostRange { source, after: Number::default(), number }));
        state.apply_command(&Command::Batch(vec![record], vec![handled])).unwrap();
        state.apply_command(&Command::Split { first, creates: true }).unwrap();
        let child = state.child.take().unwrap();
        let mut table = SharedState::new(GroupState::new(child.rows.unwrap()));
        table.restore(&child.head, None).unwrap();
        let mut table = table.lock();
        assert_eq!((state.end, state.row(7, "a").unwrap()), (first, None));
        assert_eq!(apply(&mut table, &[write(2, 0, b"again")]), [0]);
        assert_eq!(table.row(7, "a").unwrap().unwrap().state, stored(b"x"));
        assert!(table.has_handled(source, number));
    }

    #[test]
    fn a_row_with_the_highest_version_accepts_no_records() {
        let mut state = state();
        let last = [&u64::MAX.to_le_bytes()[..], &[0]].concat();
        state.rows.write(&[Change::Put(&row_key(7, "a"), &last)]).unwrap();
        assert_eq!(apply(&mut state, &[write(0, 0, b"x"), write(u64::MAX, 1, b"y")]), [0, 1]);
    }

    #[test]
    fn a_replica_stops_at_an_entry_of_a_later_release_and_skips_a_damaged_one() {
        let mut state = SharedState::new(state());
        assert_eq!(state.apply(1, &Bytes::from_static(&[0, 255])).unwrap(), UNREADABLE);
        assert!(state.apply(2, &Bytes::from_static(&[99])).is_err());
    }

    #[test]
    fn a_refused_record_leaves_no_session_entry() {
        let mut state = state();
        let refused = write(5, 0, b"x");
        assert_eq!(apply(&mut state, &[refused]), [0]);
        assert_eq!(state.sessions().recorded(refused.request.unwrap()), None);
        assert_eq!(state.row(7, "a").unwrap(), None);
    }

    #[test]
    fn a_request_is_applied_only_once() {
        let mut state = state();
        assert_eq!(apply(&mut state, &[write(1, 0, b"x")]), [0_u32; 0]);
        assert_eq!(apply(&mut state, &[write(2, 0, b"again")]), [0]);
        assert_eq!(state.row(7, "a").unwrap().unwrap().version, 1);
    }

    #[test]
    fn an_invalid_change_is_refused_and_its_request_stays_unanswered() {
        let mut state = state();
        let rubbish = Record { change: Some(b"rubbish"), ..write(1, 0, b"x") };
        assert_eq!(apply(&mut state, &[rubbish, write(1, 1, b"x")]), [0]);
        assert_eq!(state.sessions().recorded(rubbish.request.unwrap()), None);
        let some = whole_values(&Fields::from([("other", &b"y"[..])]));
        assert_eq!(apply(&mut state, &[Record { change: Some(&some), ..write(2, 2, b"") }]), [0_u32; 0]);
        let fields = Fields::from([("field", &b"x"[..]), ("other", &b"y"[..])]);
        let both = StateBytes { version: 1, fields }.encode().unwrap();
        assert_eq!(state.row(7, "a").unwrap(), Some(Row { version: 2, state: Some(both.into()), events: Vec::new() }));
    }

    #[test]
    fn a_record_without_a_change_keeps_the_state() {
        let mut state = state();
        apply(&mut state, &[write(1, 0, b"x")]);
        apply(&mut state, &[Record { change: None, reply: Reply::Failed, ..write(2, 1, b"") }]);
        assert_eq!(state.row(7, "a").unwrap(), Some(Row { version: 2, state: stored(b"x"), events: Vec::new() }));
    }

    #[test]
    fn a_snapshot_has_rows_answers_and_expired_origins() {
        let mut source = state();
        apply(&mut source, &[write(1, 0, b"x"), write(2, 1, b"y")]);
        source.apply_command(&Command::Expire(NodeKey(2))).unwrap();
        let source = SharedState::new(source);
        let mut copy = SharedState::new(state());
        apply(&mut copy.lock(), &[Record { entity: "old", ..write(1, 9, b"x") }]);
        let (head, rows) = source.lock().whole().unwrap();
        copy.restore(&head, Some(staged(&copy, &rows))).unwrap();
        assert_eq!(copy.lock().whole().unwrap(), (head, rows));
        let copy = copy.lock();
        assert_eq!(copy.row(7, "old").unwrap(), None);
        assert_eq!(copy.row(7, "a").unwrap(), Some(Row { version: 2, state: stored(b"y"), events: Vec::new() }));
        assert!(copy.sessions().recorded(write(1, 1, b"").request.unwrap()).is_some());
        assert!(copy.sessions().is_expired(NodeKey(2)));
    }

    #[test]
    fn a_damaged_snapshot_changes_nothing() {
        let mut copy = SharedState::new(state());
        apply(&mut copy.lock(), &[write(1, 0, b"x")]);
        let (head, rows) = copy.lock().whole().unwrap();
        let empty = staged(&copy, &RowBatch::default());
        assert!(copy.restore(&head[..head.len() - 1], Some(empty)).is_err());
        assert_eq!(copy.lock().whole().unwrap(), (head, rows));
    }

    fn staged(state: &SharedState, rows: &RowBatch) -> Box<dyn StagedRows> {
        let mut staged = state.stage().unwrap().unwrap();
        staged.put(rows.clone(), Box::new(|_| {})).unwrap();
        staged
    }
}

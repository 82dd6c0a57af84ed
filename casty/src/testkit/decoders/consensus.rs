//! The decoders of the replicas of a group.

use bytes::Bytes;

use super::whole::check_body;
use crate::base::{BUCKETS, NodeKey, RequestId, SessionId, stable_hash};
use crate::codec::edits::{Edit, encode_edits, whole_values};
use crate::codec::fields::{ChangeBytes, Fields, StateBytes};
use crate::entity::table::mirrors::{Action, Cursor, MapsOfType, Mark, Marked, MirrorStep, RowRefusal, Settled, Shape};
use crate::entity::table::{
    Command, GroupState, Move, Record, Reply, RowName, SharedState, Step, Timing, add_steps, decode_command, due_of,
    encode_batch_header, encode_drop_replies, encode_end_sessions, encode_expire, encode_loss, encode_mirror_step,
    encode_split, is_known,
};
use crate::ledger::{Indexed, Number, Operation, PostRange, Source, Space, entry_name, map_name, pack, page_name};
use crate::raft::{Envelope, Machine};
use crate::storage::mirror::Position;
use crate::storage::{MemoryState, RowBatch};

/// Decodes a frame of a consensus group, without the id of the cluster that precedes it.
pub fn consensus(bytes: &[u8]) -> bool {
    let encode = |envelope: &Envelope| {
        let mut out = Vec::new();
        envelope.encode(&mut out);
        out
    };
    check_body(bytes, |bytes| Envelope::decode(bytes).ok(), encode)
}

/// Decodes and applies a log entry of a data group. Replicas apply a damaged entry like any other, and their states stay equal.
/// An entry of an unknown kind stops them.
pub fn log_entry(bytes: &[u8]) -> bool {
    let read = check_body(
        bytes,
        |bytes| decode_command(&Bytes::copy_from_slice(bytes)).ok().map(|command| command_bytes(&command)),
        |bytes| bytes.clone(),
    );
    let mut table = table();
    for index in 1..3 {
        let applied = table.apply(index, &Bytes::copy_from_slice(bytes));
        assert!(applied.is_ok() == is_known(bytes), "the result is {applied:?}");
    }
    let (head, rows) = encoded_table(&table);
    assert!(snapshot(&head), "cannot restore the table after the entry: {head:?}");
    assert!(self::rows(&rows), "cannot restore the rows after the entry: {rows:?}");
    read
}

/// Decodes the rows of a table, as a leader sends them, and the keys and values of reminders, keys and posts among them.
pub fn rows(bytes: &[u8]) -> bool {
    let parse = |bytes: &[u8]| RowBatch::parse(Bytes::copy_from_slice(bytes)).ok();
    if let Some(batch) = parse(bytes) {
        for (key, _) in batch.iter() {
            let order = RowName::of_order_key(Space::Reminders, key);
            assert!(order.is_none_or(|(_, timing)| timing.due == due_of(key)), "{key:?} has two times");
        }
        // Damaged rows need not fit their order.
        drop(GroupState::check_order(&batch));
    }
    check_body(bytes, parse, |batch| {
        let mut again = RowBatch::builder();
        assert!(batch.iter().all(|(key, value)| again.push(key, value).is_ok()));
        let again = again.build();
        assert!(again.rows() == batch.rows(), "some rows are missing");
        again.bytes().to_vec()
    })
}

/// Decodes the part of a data group's snapshot that is not rows, as a leader sends it.
pub fn snapshot(bytes: &[u8]) -> bool {
    let restore = |bytes: &[u8]| {
        let mut table = table();
        table.restore(bytes, None).ok().map(|()| table)
    };
    let restored = check_body(bytes, restore, |table| encoded_table(table).0);
    if let Some(mut table) = restore(bytes) {
        // A group that has split gets no records for the buckets that it has given away.
        let entries = if table.end() == BUCKETS { log_entries() } else { splits() };
        for (index, entry) in (1..).zip(entries) {
            let applied = table.apply(index, &entry.into());
            assert!(applied.is_ok(), "a restored group cannot apply an entry: {applied:?}");
        }
    }
    restored
}

fn table() -> SharedState {
    SharedState::new(GroupState::new(Box::new(MemoryState::default())))
}

/// Returns the head of a table and its rows.
fn encoded_table(table: &SharedState) -> (Vec<u8>, Vec<u8>) {
    let encoded = table.lock().whole();
    assert!(encoded.is_ok(), "cannot encode a table: {:?}", encoded.as_ref().err());
    encoded.map(|(head, rows)| (head.to_vec(), rows.bytes().to_vec())).unwrap_or_default()
}

fn command_bytes(command: &Command<'_>) -> Vec<u8> {
    match command {
        Command::Batch(records, steps) => with_steps(records, steps),
        Command::Expire(origin) => expire(*origin),
        Command::Mirror(step) => encode_mirror_step(step).into(),
        Command::Loss(term) => encode_loss(*term).into(),
        Command::DropReplies(requests) => encode_drop_replies(requests).into(),
        Command::EndSessions(last) => encode_end_sessions(last).into(),
        Command::Split { first, creates } => encode_split(*first, *creates).into(),
    }
}

fn batch(records: &[Record<'_>]) -> Vec<u8> {
    let mut out = Vec::new();
    encode_batch_header(&mut out);
    records.iter().for_each(|record| record.add_to(&mut out));
    out
}

fn with_steps(records: &[Record<'_>], steps: &[Step]) -> Vec<u8> {
    let (mut out, mut encoded) = (batch(records), Vec::new());
    steps.iter().for_each(|step| step.add_to(&mut encoded));
    add_steps(&mut out, &encoded);
    out
}

fn change(change: &ChangeBytes<'_>) -> Vec<u8> {
    let encoded = change.encode();
    assert!(encoded.is_ok());
    encoded.unwrap_or_default()
}

fn expire(origin: NodeKey) -> Vec<u8> {
    let expire = encode_expire(origin);
    assert!(expire.is_ok());
    expire.unwrap_or_default()
}

const REQUEST: RequestId =
    RequestId { session: SessionId { origin: NodeKey(9), entity_type: 1, shard: 7 }, sequence: 12 };

pub(super) fn all_log_entries() -> Vec<Vec<u8>> {
    let dropped = encode_drop_replies(&[REQUEST]).into();
    [log_entries(), vec![entry_of_data(), encode_loss(300).into(), dropped], entries_of_mirror()].concat()
}

/// Returns entries that one table can apply in this order.
fn log_entries() -> Vec<Vec<u8>> {
    [entries(), splits(), vec![encode_end_sessions(&[REQUEST]).into()]].concat()
}

fn splits() -> Vec<Vec<u8>> {
    vec![encode_split(96, true).into(), encode_split(1, false).into()]
}

fn entries() -> Vec<Vec<u8>> {
    fn fields(value: &[u8]) -> Fields<'_> {
        Fields::from([("balance", value), ("limit", value)])
    }
    let whole = change(&ChangeBytes::Whole(StateBytes { version: 300, fields: fields(b"state") }));
    let some = whole_values(&fields(b""));
    let session = SessionId { origin: NodeKey(9), entity_type: 1, shard: 7 };
    let first = Record {
        entity_type: 1,
        entity: "alice",
        version: 1,
        request: Some(RequestId { session, sequence: 12 }),
        floor: 10,
        change: Some(&whole),
        reply: Reply::Value(b"reply"),
    };
    let second = Record { version: 2, request: None, change: None, reply: Reply::Failed, ..first };
    let third = Record { version: 3, change: Some(&some), ..second };
    let snapshot = change(&ChangeBytes::Snapshot(StateBytes { version: 1, fields: fields(b"") }));
    let events = change(&ChangeBytes::Events(b"\x02on\x00"));
    let fourth = Record { entity: "bob", change: Some(&snapshot), request: None, ..first };
    let fifth = Record { version: 2, change: Some(&events), ..fourth };
    let sixth = Record { version: 3, change: Some(&snapshot), ..fourth };
    let (old, new) = ([7; 130], [[7; 100].as_slice(), &[8], &[7; 30]].concat());
    let long = whole_values(&fields(&old));
    let patch = encode_edits([Edit { name: "limit", value: &new, stored: Some(&old) }].into_iter(), |_, _| {});
    let patched = [(4, &long), (5, &patch)].map(|(version, change)| Record { version, change: Some(change), ..second });
    let delete = change(&ChangeBytes::Delete);
    let deleted = [Record { version: 6, change: Some(&delete), ..second }];
    let batches = [&[first, second, third][..], &[fourth, fifth], &[sixth], &[]];
    let later = [
        expire(NodeKey(300)),
        batch(&patched),
        batch(&deleted),
        with_steps(&[Record { request: None, ..first }], &steps()),
    ];
    batches.into_iter().map(batch).chain(later).collect()
}

fn steps() -> Vec<Step> {
    let (number, name) = (Number { term: 4, count: 300 }, Bytes::from_static(b"name"));
    let put = |space| Operation::Put {
        space,
        name: name.clone(),
        number,
        due: 1 << 40,
        content: Bytes::from_static(b"content"),
    };
    let handled =
        Operation::Handled(PostRange { source: Source { family: 3, bucket: 7 }, after: Number::default(), number });
    let operations = [put(Space::Reminders), put(Space::Keys), put(Space::Posts), Operation::forget("other"), handled];
    let row = |space| RowName { space, entity_type: 1, entity: "alice".into(), name: name.clone() };
    let later = (Timing { due: 1 << 41, failed: 1, lost: 2 }, "why".to_owned());
    let moves = [
        Move { row: row(Space::Reminders), number, to: Some(later) },
        Move { row: row(Space::Posts), number, to: None },
    ];
    operations.into_iter().map(|operation| Step::Of(0, operation)).chain(moves.map(Step::Move)).collect()
}

/// Returns an entry for an empty table, with the steps of maps, indexes and flows.
fn entry_of_data() -> Vec<u8> {
    let whole = change(&ChangeBytes::Whole(StateBytes { version: 1, fields: Fields::from([("balance", &b"7"[..])]) }));
    let record = Record {
        entity_type: 1,
        entity: "alice",
        version: 1,
        request: None,
        floor: 0,
        change: Some(&whole),
        reply: Reply::Value(b""),
    };
    let content = Bytes::from_static(b"content");
    let indexed = |values: Indexed| Operation::set(Space::Indexed, Vec::new(), Some(pack(&values)));
    let operations = [
        Operation::set(Space::Entries, entry_name(300, b"key"), Some(content.clone())),
        Operation::set(Space::Entries, entry_name(300, b"old"), None),
        Operation::set(Space::Dropped, map_name(7), Some(Bytes::new())),
        indexed(vec![(1 << 60, vec![b"a".to_vec(), b"b".to_vec()])]),
        indexed(vec![(1 << 60, vec![b"b".to_vec()]), (7, Vec::new())]),
        Operation::put(Space::Reminders, "name", 1 << 40, content.clone()),
        Operation::amend("name", super::nodes::run_row().pack()),
        Operation::set(Space::Steps, page_name(b"name", 0), Some(content)),
    ];
    let complete = Step::Complete { entity_type: 1, indexes: vec![1 << 60] };
    let steps: Vec<_> = operations.into_iter().map(|operation| Step::Of(0, operation)).chain([complete]).collect();
    with_steps(&[record], &steps)
}

/// Returns entries for an empty table, with each step of a mirror.
fn entries_of_mirror() -> Vec<Vec<u8>> {
    let step = |revision, action| {
        encode_mirror_step(&MirrorStep { mirror: "reports".to_owned(), revision, since_ms: 300, action }).to_vec()
    };
    let shape = |fingerprint| Shape { fingerprint, types: [(1, MapsOfType::Some)].into(), bytes_max: 1 << 20 };
    let position = Position { cluster: 9, number: 300, token: 7 };
    let mark = |row| Mark { entity_type: 1, entity: "alice".into(), row };
    let refusal = Some(RowRefusal { entry: Some("lines[1]".to_owned()), why: "why".to_owned() });
    let settled = vec![Settled { mark: mark(Marked::Entry(entry_name(300, b"key").into())), seen: 3, refusal }];
    let record = Record {
        entity_type: 1,
        entity: "alice",
        version: 2,
        request: None,
        floor: 0,
        change: None,
        reply: Reply::Failed,
    };
    vec![
        step(0, Action::Begin { cluster: 9, shape: shape(1), copy: 300, is_ordered: false }),
        entry_of_data(),
        with_steps(&[record], &[Step::Of(0, Operation::MapMoved)]),
        step(1, Action::Announce { seen: None, position }),
        step(4, Action::Confirm { position, settled, cursor: Some(Cursor::Entries(1, b"key".to_vec())), copied: 1 }),
        step(5, Action::Adopt(shape(2))),
        step(6, Action::Wait),
        step(0, Action::Retire),
        step(8, Action::Purge(vec![mark(Marked::Drop(map_name(8).into()))])),
    ]
}

pub(super) fn snapshots() -> Vec<Vec<u8>> {
    tables().iter().map(|table| encoded_table(table).0).collect()
}

pub(super) fn batches() -> Vec<Vec<u8>> {
    tables().iter().filter_map(|table| table.lock().whole().ok()).map(|(_, rows)| in_pinned_order(&rows)).collect()
}

/// A batch may have its rows in any order. The pinned samples have that of a table of 0.1.0, followed by the ordered rows.
fn in_pinned_order(batch: &RowBatch) -> Vec<u8> {
    let (mut rows, mut sorted) = (batch.iter().collect::<Vec<_>>(), RowBatch::builder());
    rows.sort_by_key(|(key, _)| (if key.starts_with(&[0xff; 4]) { u64::MAX } else { stable_hash(key) >> 58 }, *key));
    assert!(rows.into_iter().all(|(key, value)| sorted.push(key, value).is_ok()));
    sorted.build().bytes().to_vec()
}

/// Returns one table for each number of applied entries, from none to all, one with maps, indexes and flows, one with a mirror, and
/// one after a loss.
fn tables() -> Vec<SharedState> {
    let made = |entries: &[Vec<u8>]| {
        let mut table = table();
        for (index, entry) in (1..).zip(entries) {
            let applied = table.apply(index, &entry.clone().into());
            assert!(applied.is_ok());
        }
        table
    };
    let entries = log_entries();
    (0..=entries.len())
        .map(|count| made(&entries[..count]))
        .chain([made(&[entry_of_data()]), made(&entries_of_mirror()), made(&[encode_loss(300).into()])])
        .collect()
}

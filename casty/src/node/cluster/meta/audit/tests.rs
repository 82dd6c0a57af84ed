use std::ops::Range;

use super::AuditOutcome::{Done, Failed, Unknown};
use super::*;
use crate::codec::{decode, encode};

fn accounts(ids: Range<u64>) -> Targets {
    let mut targets = Targets::default();
    for id in ids {
        targets.add("account", Some(&format!("customer-{id}")), ["cents".to_owned()].into());
    }
    targets
}

fn begin(request: u64, continues: bool) -> Change {
    let act = Act { by: Some("olga".into()), node: "a".into(), action: "import".into(), detail: String::new() };
    Change::Begin { request, time_ms: request, act: act.into(), continues, intended: accounts(0..1) }
}

fn end(request: u64, outcome: AuditOutcome, changed: Targets) -> Change {
    Change::End { request, time_ms: request, outcome, changed, in_doubt: Targets::default() }
}

/// Returns a record with an entry for each range of ids.
fn record_of<const N: usize>(changes: [(AuditOutcome, Range<u64>); N]) -> Record {
    let mut record = Record::default();
    for (request, (outcome, ids)) in (1..).zip(changes) {
        record.apply(begin(request, false));
        record.apply(end(request, outcome, accounts(ids)));
    }
    record
}

fn numbers(record: &Record) -> Vec<u64> {
    record.entries.iter().map(|entry| entry.number).collect()
}

#[test]
fn repeated_proposals_change_nothing() {
    let mut record = record_of([(Done, 0..2)]);
    let before = record.clone();
    assert_eq!(record.apply(begin(1, false)), Verdict::Recorded(1));
    record.apply(end(1, Failed, accounts(0..3)));
    assert_eq!(record, before);
}

#[test]
fn only_an_unknown_outcome_keeps_the_intended_entities() {
    let record = record_of([(Unknown, 0..0), (Failed, 0..0)]);
    assert_eq!(record.entries[0].in_doubt, accounts(0..1));
    assert!(record.entries[1].is_refusal() && record.entries[1].intended.0.is_empty());
}

#[test]
fn an_import_of_a_million_entities_is_one_small_entry() {
    let mut record = record_of([(Done, 0..1)]);
    for part in 0..500 {
        let hashed = (part * 2_000..(part + 1) * 2_000).collect();
        let changed = Targets([("account".to_owned(), OfType { count: 2_000, hashed, ..OfType::default() })].into());
        assert_eq!(record.apply(begin(10 + part, part > 0)), Verdict::Recorded(2));
        record.apply(end(10 + part, Done, changed));
    }
    let all = OfType { count: 1_000_000, has_others: true, ..OfType::default() };
    assert_eq!(record.entries[1].changed.0["account"], all);
    assert_eq!(record.entries[0].changed, accounts(0..1));
    assert_eq!(record.apply(begin(2 * CONTINUES_WITHIN_MS, true)), Verdict::Recorded(3), "this is another import");
}

#[test]
fn refusals_and_hashes_make_room_before_any_change_does() {
    let mut record = record_of([(Done, 0..1), (Done, 0..300), (Failed, 0..0)]);
    for (left, has_hashes, dropped) in [(vec![1, 2], true, None), (vec![1, 2], false, None), (vec![2], false, Some(1))]
    {
        let bytes: usize = record.entries.iter().map(|entry| entry.bytes()).sum();
        assert!(encode(&record.entries).unwrap().len() <= bytes);
        record.shrink_to(bytes - 1);
        assert_eq!(numbers(&record), left);
        assert_eq!(record.entries.back().unwrap().changed.0["account"].has_others, !has_hashes);
        assert_eq!(record.dropped_until_ms, dropped);
    }
}

#[test]
fn a_forgotten_entity_leaves_neither_its_id_nor_its_hash() {
    let mut record = record_of([(Done, 0..2), (Done, 0..300), (Unknown, 0..0)]);
    record.apply(begin(9, false));
    let hash = hash_of("account", "customer-0");
    let traces = |record: &Record| {
        let bytes = encode(record).unwrap();
        [&b"customer-0"[..], &encode(&hash).unwrap(), b"customer-1"]
            .map(|it| bytes.windows(it.len()).any(|at| at == it))
    };
    assert_eq!(traces(&record), [true; 3]);
    record.apply(Change::Forget { hash });
    assert_eq!(traces(&record), [false, false, true]);
    assert_eq!(numbers(&record), [1, 2, 3, 4]);
}

#[test]
fn the_stored_format_is_fixed() {
    let mut record = Record::default();
    for change in Change::samples() {
        record.apply(change);
    }
    let stored = b"\x01\x01\x01\x01o\x01a\x01i\x01d\x03\x04\x01\x00\x00\
                   \x01\x01t\x01\x01\x01f\x01\x01e\x01\x01f\x00\x00\x01\x01t\x01\x00\x00\x01\x09\x00\
                   \x02\x00\x02\x08\x02\x07\x01";
    assert_eq!(encode(&record).unwrap(), stored);
    assert_eq!(decode(stored), Ok(record));
}

//! Tests when a note is renewed, and when it ends.

use super::*;
use crate::ledger::{History, RunState, pack};

#[test]
fn only_the_note_of_the_last_round_is_renewed_and_it_ends_with_a_change_or_its_time() {
    let (mut notes, mut out, now, id, node) =
        (Notes::default(), Outbox::default(), Instant::now(), "a".into(), NodeKey(1));
    let watch = |notes: &mut Notes, last| {
        notes.watch(now, (7, &id), Awaited::Change, node, node, Watch { feed: 3, last, next: last + 1 })
    };
    // The second one is a repetition whose first answer was lost, so its feed has not read yet.
    assert_eq!([0, 0, 1, 1].map(|last| watch(&mut notes, last)), [false, false, true, true].map(Some));
    [8, 7, 7].into_iter().for_each(|entity_type| notes.changed(entity_type, &id, &mut out));
    assert_eq!((&out[&node][..], watch(&mut notes, 1)), (&[RouterMessage::Changed { feed: 3 }][..], Some(false)));
    notes.expire(now + NOTE_LIFETIME);
    assert_eq!((notes.count, notes.notes.len()), (0, 0));
}

fn run(number: u64) -> Run {
    Run { entity_type: 7, entity: "a".into(), key: RunKey(1, number, 0) }
}

/// Returns the row of a run that has returned a value of this size.
fn ended(bytes: usize) -> Bytes {
    pack(&History {
        ended: Some(2),
        began: 1,
        flow: "flow".to_owned(),
        version: 1,
        state: RunState::Succeeded,
        cancel: None,
        bound_by: None,
        deadline: None,
        skippable: None,
        has_children: false,
        parent: None,
        round: 0,
        has_left_round: false,
        left: 0,
        steps: Vec::new(),
        result: Some((String::new(), vec![0; bytes].into())),
    })
}

/// Returns what a feed hears when run 1 ends with this row.
fn news(awaited: Awaited, content: Bytes) -> Vec<RouterMessage> {
    let mut notes = Notes::default();
    let mut out = Outbox::default();
    let id = "a".into();
    notes.ends_in(1, run(2), ended(1));
    notes.ends_in(2, run(1), content);
    notes.watch(Instant::now(), (7, &id), awaited, NodeKey(1), NodeKey(1), Watch { feed: 3, last: 0, next: 1 });

    notes.changed(7, &id, &mut out);
    notes.committed(1, &mut out);
    assert!(out.is_empty(), "only the commit that ends the run notifies its feed");
    notes.committed(2, &mut out);
    out.remove(&NodeKey(1)).unwrap()
}

#[test]
fn the_news_of_an_end_has_the_outcome_if_that_is_small_and_the_router_reads_it() {
    let answer = answer_of_ended(&ended(10)).unwrap();
    assert_eq!(news(Awaited::Outcome(run(1).key), ended(10)), [RouterMessage::Ended { feed: 3, answer }]);
    assert_eq!(news(Awaited::Outcome(run(1).key), ended(NEWS_BYTES_MAX)), [RouterMessage::Changed { feed: 3 }]);
    assert_eq!(news(Awaited::End(run(1).key), ended(10)), [RouterMessage::Changed { feed: 3 }]);
}

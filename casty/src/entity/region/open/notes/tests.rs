//! Tests when a note is renewed, and when it ends.

use super::*;

#[test]
fn only_the_note_of_the_last_round_is_renewed_and_it_ends_with_a_change_or_its_time() {
    let (mut notes, mut out, now, id, node) =
        (Notes::default(), Outbox::default(), Instant::now(), "a".into(), NodeKey(1));
    let watch = |notes: &mut Notes, last| {
        notes.watch(now, Subject::of_entity(7, &id), node, node, Watch { feed: 3, last, next: last + 1 })
    };
    // The second one is a repetition whose first answer was lost, so its feed has not read yet.
    assert_eq!([0, 0, 1, 1].map(|last| watch(&mut notes, last)), [false, false, true, true].map(Some));
    [8, 7, 7].into_iter().for_each(|entity_type| notes.changed(entity_type, &id, &mut out));
    assert_eq!((&out[&node][..], watch(&mut notes, 1)), (&[RouterMessage::Changed { feed: 3 }][..], Some(false)));
    notes.expire(now + NOTE_LIFETIME);
    assert_eq!((notes.count, notes.notes.len()), (0, 0));
}

#[test]
fn only_the_commit_that_ends_a_run_notifies_its_feed() {
    let mut notes = Notes::default();
    let mut out = Outbox::default();
    let id = "a".into();
    let run = Subject::of_run(7, &id, b"run");
    notes.ends_in(1, Subject::of_run(7, &id, b"other"));
    notes.ends_in(2, run);
    notes.watch(Instant::now(), run, NodeKey(1), NodeKey(1), Watch { feed: 3, last: 0, next: 1 });
    notes.changed(7, &id, &mut out);
    notes.committed(1, &mut out);
    assert!(out.is_empty());
    notes.committed(2, &mut out);
    assert_eq!(out[&NodeKey(1)], [RouterMessage::Changed { feed: 3 }]);
}

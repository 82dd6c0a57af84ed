use super::*;
use crate::ledger::testing::Input::*;
use crate::ledger::testing::{Stage, message, play, post_guard};

#[test]
fn a_post_is_handled_once_and_in_its_order() {
    play(&[
        (Deliver(2), "PostOutOfOrder"),
        (Deliver(1), "Pay for Runner"),
        (Record, "handled 1"),
        (Deliver(1), "Done"),
        (Deliver(2), "Pay for Runner"),
        (Record, "handled 2"),
        (CommitOne, ""),
        (Deliver(2), "Done"),
        (Fail, ""),
        (Deliver(1), "Done"),
        (Deliver(2), "Pay for Runner"),
    ]);
}

#[test]
fn an_undone_handler_consumes_its_post_and_one_that_panics_or_finds_no_room_does_not() {
    play(&[
        (FillOutbox, ""),
        (Deliver(1), "Pay for Runner"),
        (Discard, ""),
        (Deliver(1), "Pay for Runner"),
        (Post(2), ""),
        (Record, "OutboxFull"),
        (Deliver(1), "Pay for Runner"),
        (Post(2), ""),
        (RecordUndone, "handled 1"),
    ]);
}

#[test]
fn a_post_without_a_handler_stays() {
    let verdict = Stage::new().judge(post_guard(1, message("Gone", 0)));
    assert!(verdict.starts_with("NoHandler"), "{verdict}");
}

#[test]
fn the_room_for_posts_depends_on_what_their_handler_consumes() {
    for (inputs, maker) in [
        (vec![Post(1)], Maker::Entry),
        (vec![Start, Post(1)], Maker::Reserved),
        (vec![Deliver(1), Post(1)], Maker::Relay),
        (vec![Deliver(1), Post(2)], Maker::FanOut),
        (vec![Level(1), Deliver(1), Post(2)], Maker::Reserved),
    ] {
        let mut stage = Stage::new();
        for input in inputs.iter().cloned().chain([Record]) {
            stage.take(input);
        }
        assert_eq!(stage.group.table.0.lock().last_maker, Some(maker), "{inputs:?}");
    }
}

#[test]
fn one_post_too_many_refuses_all_of_them_for_good() {
    play(&[
        (Post(6_145), ""),
        (Record, "Refused(Invalid(Posts { max: 6144 }))"),
        (Post(1), ""),
        (Record, "post Pay to bob"),
    ]);
}

#[test]
#[should_panic(expected = "a post would be handled again")]
fn the_check_finds_a_record_that_leaves_its_post_open() {
    let mut stage = Stage::new();
    stage.take(Deliver(1));
    check(stage.ledger.trigger(), &Own::default(), &[]);
}

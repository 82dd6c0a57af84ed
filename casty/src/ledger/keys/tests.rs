use super::*;
use crate::ledger::Guard;
use crate::ledger::testing::Input::{self, *};
use crate::ledger::testing::{PAY, RING, Stage, key_guard, play};

const FIRST_REPLY: &str = r#"Reply(b"\x01")"#;

fn with(change: impl FnOnce(&mut KeyGuard)) -> Input {
    let mut guard = key_guard("k", PAY, 1);
    change(&mut guard);
    Input::Guard(Guard::Key(guard))
}

#[test]
fn a_repetition_gets_the_first_reply_before_and_after_the_commit() {
    play(&[
        (Key("k", PAY, 1), "Pay for Keyed"),
        (Record, "put k@61"),
        (Repeat, FIRST_REPLY),
        (Commit, ""),
        (Repeat, FIRST_REPLY),
        (Fail, ""),
        (Repeat, FIRST_REPLY),
    ]);
}

#[test]
fn a_key_is_lost_with_its_record_and_stays_free_after_a_panic() {
    play(&[
        (Key("k", PAY, 1), "Pay for Keyed"),
        (Record, "put k@61"),
        (Fail, ""),
        (Repeat, "Pay for Keyed"),
        (Discard, ""),
        (Repeat, "Pay for Keyed"),
    ]);
}

#[test]
fn an_undone_handler_keeps_its_key_and_a_refused_one_does_not() {
    play(&[
        (Key("k", PAY, 1), "Pay for Keyed"),
        (Post(1), ""),
        (RecordUndone, "put k@61"),
        (FillOutbox, ""),
        (Key("other", PAY, 1), "Pay for Keyed"),
        (Post(1), ""),
        (Record, "OutboxFull"),
        (Repeat, "Pay for Keyed"),
    ]);
}

#[test]
fn a_key_belongs_to_one_message_fingerprint_and_scope() {
    play(&[
        (with(|guard| guard.scope = Some(5)), "Pay for Keyed"),
        (Record, "put k@61"),
        (Key("k", RING, 1), "KeyReused"),
        (Key("k", PAY, 2), "KeyReused"),
        (with(|guard| guard.scope = Some(6)), "KeyReused"),
        (with(|guard| guard.scope = None), FIRST_REPLY),
    ]);
}

#[test]
fn a_key_beyond_a_limit_is_refused() {
    play(&[
        (with(|guard| guard.key = "k".repeat(257)), "TooLarge { what: Key, bytes: 257, max: 256 }"),
        (with(|guard| guard.keep = 30 * 86_400_000 + 1), "Invalid(Keep { max_days: 30 })"),
        (Level(0), ""),
        (Key("k", PAY, 1), "RowsBelowLevel"),
    ]);
}

#[test]
#[should_panic(expected = "a key stays open")]
fn the_check_finds_a_record_without_its_key() {
    let mut stage = Stage::new();
    stage.take(Key("k", PAY, 1));
    check(stage.ledger.trigger(), &[]);
}

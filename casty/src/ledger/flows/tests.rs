use futures_util::FutureExt;

use self::Event::*;
use super::*;
use crate::codec::{decode, tag};
use crate::ledger::testing::{Input, ORDER, PAY, RING, Stage, address, format, message, post_guard, seconds};
use crate::ledger::{Chain, Fate, FollowUp, Guard, When};

/// A step of the flow's function.
#[derive(Clone, Copy, Debug)]
enum Step {
    With,
    /// Calls `Pay` of this entity, with `Ring` as the undo.
    Call(&'static str),
    /// Makes such a call, whose undo cannot be stored.
    CallWithoutRoom,
    Run,
    /// Waits for a condition that never holds, for up to 100 s.
    Until,
    /// Returns `Err`.
    Fail,
}

/// An event in the life of the flow's entity. Each record is committed at once.
#[derive(Clone, Debug)]
enum Event {
    Begin,
    /// Fires the run. The result is its record.
    Fire,
    /// The oldest call is handled by its target, and its answer is delivered to be only stored.
    Reply,
    /// The same, but the answer also continues the run.
    ReplyAndReplay,
    /// The future of the open step ends, and its value continues the run.
    Complete,
    /// The runner withdraws the oldest call, and a late copy of it arrives. The answer is delivered.
    Withdraw,
    /// An operator discards the run.
    DiscardRun,
    Deploy(&'static [Step]),
    Other(Input),
}

struct Play {
    stage: Stage,
    function: &'static [Step],
    delivered: u64,
}

#[track_caller]
fn play(function: &'static [Step], script: &[(Event, &str)]) -> Play {
    let mut play = Play { stage: Stage::new(), function, delivered: 0 };
    for (position, (event, expected)) in script.iter().enumerate() {
        let result = play.take(event.clone());
        // The result of a refusal continues with its fields.
        let fits = expected.strip_suffix("..").map_or(result == *expected, |start| result.starts_with(start));
        assert!(fits, "event {position}: {event:?} has given `{result}`, not `{expected}`");
        play.stage.take(Input::Commit);
    }
    play
}

impl Play {
    fn take(&mut self, event: Event) -> String {
        let stage = &mut self.stage;
        match event {
            Begin => {
                stage.ledger.begin_flow(message(ORDER, 0), stage.now).unwrap();
                stage.take(Input::Record)
            }
            Fire | Complete => {
                let verdict =
                    stage.take(if matches!(event, Fire) { Input::Fire("order") } else { Input::Complete("order") });
                self.replay(verdict)
            }
            Reply | ReplyAndReplay => {
                let call = stage.group.table.0.lock().posts.pop_front().unwrap();
                let mut target = Stage::new();
                assert_eq!(target.judge(post_guard(1, call.message)), "Pay for FlowCall");
                target.ledger.answer_call(Ok(&[1]), None, target.now).unwrap();
                target.play(&[(Input::RecordUndone, "handled 1, post answer to ann"), (Input::Commit, "")]);
                let answer = target.group.table.0.lock().posts.pop_front().unwrap();
                self.delivered += 1;
                let follow_up =
                    FollowUp { chain: Chain::begun_by(0, &answer.message), is_forced: matches!(event, Reply) };
                let Guard::Post(guard, _) = post_guard(self.delivered, answer.message) else { unreachable!() };
                let verdict = stage.judge(Guard::Post(guard, Some(follow_up)));
                self.replay(verdict)
            }
            Withdraw => {
                let call = stage.group.table.0.lock().posts.pop_front().unwrap().message;
                let withdrawal = StoredMessage::withdrawing(&call.caller().unwrap().0.unwrap(), "");
                let mut target = Stage::new();
                assert_eq!(target.judge(post_guard(1, withdrawal)), "handled 1, post unmade to ann");
                assert_eq!(target.judge(post_guard(1, call)), "Done");
                target.take(Input::Commit);
                let answer = target.group.table.0.lock().posts.pop_front().unwrap();
                self.delivered += 1;
                stage.judge(post_guard(self.delivered, answer.message))
            }
            DiscardRun => {
                stage.group.table.0.lock().rows.clear();
                String::new()
            }
            Deploy(function) => {
                self.function = function;
                String::new()
            }
            Other(input) => stage.take(input),
        }
    }

    /// Makes the steps of the function as `Flow` does, and records the firing, if the verdict has a handler.
    fn replay(&mut self, verdict: String) -> String {
        if verdict != "Order for Runner" {
            return verdict;
        }
        let ledger = &mut self.stage.ledger;
        let mut replay = ledger.take_replay(tag(ORDER), self.stage.now).unwrap();
        let mut polled = if replay.has_halted() { Polled::Suspended } else { Polled::Returned };
        for step in self.function {
            if polled == Polled::Returned {
                polled = make(*step, &mut replay, ledger);
            }
        }
        replay.finish(ledger, polled);
        self.stage.record(Fate::Stays, false)
    }
}

/// Returns `Polled::Returned` if the function gets past the step.
fn make(step: Step, replay: &mut Replay, ledger: &mut Ledger) -> Polled {
    let id;
    let name = match step {
        Step::With => StepName::new(Kind::With, "with"),
        Step::Run => StepName::new(Kind::Run, "run"),
        Step::Until => StepName::new(Kind::Until, "until"),
        Step::Call(entity) => {
            id = entity.into();
            StepName::of_call(PAY, "shops", &id)
        }
        Step::CallWithoutRoom => {
            id = "cy".into();
            StepName::of_call(PAY, "shops", &id)
        }
        Step::Fail => return Polled::Failed,
    };
    if replay.turn(name) == Turn::Due {
        match step {
            Step::With => replay.changed(ledger, name, format(), Ok(vec![1]), Fate::Stays, Undo::Needless),
            Step::Until => replay.wait(name, &When::after(seconds(100)), false),
            Step::Call(entity) => {
                replay.call(ledger, name, Ok((address(entity), message(PAY, 0))));
                replay.keep_undo(Ok(message(RING, 0)));
            }
            Step::CallWithoutRoom => {
                replay.call(ledger, name, Ok((address("cy"), message(PAY, 0))));
                replay.keep_undo(Err(Refusal::TooDeep { what: Payload::StoredMessage }));
            }
            Step::Run if replay.attempt(name).is_some() => {
                replay.leave_open(format(), std::future::ready(Ok(Ok(vec![1]))).boxed());
            }
            Step::Run | Step::Fail => {}
        }
    }
    let has_ended = match step {
        Step::Until => replay.waited().is_some(),
        _ => replay.value(format(), decode::<u8>).is_some(),
    };
    if has_ended { Polled::Returned } else { Polled::Suspended }
}

const CALLS_BOB: &str = "run order@60, post call Pay to bob";

#[test]
fn a_run_that_fires_during_its_call_does_not_post_it_again() {
    play(
        &[Step::Call("bob")],
        &[
            (Begin, "put order@0"),
            (Fire, CALLS_BOB),
            (Other(Input::Wait(60)), ""),
            (Fire, "Flow(AwaitsAnswer.."),
            (Reply, "handled 1, run order@60"),
            (Other(Input::Repeat), "Done"),
            (Fire, "remove order"),
        ],
    );
}

#[test]
fn the_answer_for_a_discarded_run_does_not_end_the_call_of_the_next_one() {
    play(
        &[Step::Call("bob")],
        &[
            (Begin, "put order@0"),
            (Fire, CALLS_BOB),
            (DiscardRun, ""),
            (Begin, "put order@0"),
            (Fire, CALLS_BOB),
            (Reply, "handled 1"),
            (Reply, "handled 2, run order@0"),
        ],
    );
}

#[test]
fn a_delete_during_a_call_succeeds_and_the_run_undoes_that_call_after_its_answer() {
    play(
        &[Step::Call("bob"), Step::With],
        &[
            (Begin, "put order@0"),
            (Fire, CALLS_BOB),
            (Other(Input::RecordDelete), "amend order"),
            (Other(Input::List), ""),
            (Reply, "handled 1, run order@0"),
            (Fire, "remove order, post Ring to bob"),
        ],
    );
}

#[test]
fn an_err_undoes_the_calls_in_their_reverse_order() {
    play(
        &[Step::Call("bob"), Step::With, Step::Call("cy"), Step::Fail],
        &[
            (Begin, "put order@0"),
            (Begin, ""),
            (Fire, CALLS_BOB),
            (Reply, "handled 1, run order@0"),
            (Fire, "run order@60, post call Pay to cy"),
            (Reply, "handled 2, run order@0"),
            (Fire, "remove order, post Ring to cy, post Ring to bob"),
        ],
    );
}

#[test]
fn the_record_of_an_answer_opens_the_next_step() {
    play(
        &[Step::With, Step::Run, Step::Run, Step::Call("bob"), Step::Call("cy")],
        &[
            (Begin, "put order@0"),
            (Fire, "run order@0"),
            (Complete, "run order@0"),
            (Other(Input::Repeat), "Done"),
            (Complete, CALLS_BOB),
            (ReplyAndReplay, "handled 1, run order@60, post call Pay to cy"),
            (Other(Input::Repeat), "Done"),
            (ReplyAndReplay, "handled 2, remove order"),
        ],
    );
}

#[test]
fn a_firing_of_an_open_run_step_makes_its_future_again_and_changes_no_row() {
    play(&[Step::Run], &[(Begin, "put order@0"), (Fire, "run order@0"), (Fire, ""), (Complete, "remove order")]);
}

#[test]
fn only_a_change_of_the_state_wakes_a_waiting_run_and_forget_stops_it() {
    play(
        &[Step::Until, Step::With],
        &[
            (Begin, "put order@0"),
            (Fire, "run order@100"),
            (Other(Input::RecordUndone), ""),
            (Other(Input::Record), "run order@0"),
            (Other(Input::Record), ""),
            (Fire, "run order@100"),
            (Other(Input::Forget("order")), "true"),
            (Other(Input::Record), "run order@0"),
            (Fire, "remove order"),
        ],
    );
}

#[test]
fn a_changed_function_leaves_its_run_as_it_is() {
    play(
        &[Step::With, Step::Until],
        &[
            (Begin, "put order@0"),
            (Fire, "run order@100"),
            (Deploy(&[Step::Call("bob")]), ""),
            (Fire, "Refused(Flow(StepDiffers.."),
            (Deploy(&[Step::With]), ""),
            (Fire, "Refused(Flow(StepDiffers.."),
            (Deploy(&[Step::With, Step::Until]), ""),
            (Other(Input::Wait(100)), ""),
            (Fire, "remove order"),
        ],
    );
}

#[test]
fn a_withdrawn_call_is_not_undone_and_its_run_ends_with_the_earlier_undos() {
    play(
        &[Step::Call("bob"), Step::Call("cy")],
        &[
            (Begin, "put order@0"),
            (Fire, CALLS_BOB),
            (Reply, "handled 1, run order@0"),
            (Fire, "run order@60, post call Pay to cy"),
            (Other(Input::Forget("order")), "true"),
            (Other(Input::Record), "amend order"),
            (Withdraw, "handled 2, run order@0"),
            (Fire, "remove order, post Ring to bob"),
        ],
    );
}

#[test]
fn a_stop_ends_a_run_whose_undo_cannot_be_stored_and_that_call_is_not_posted() {
    play(
        &[Step::Call("bob"), Step::CallWithoutRoom],
        &[
            (Begin, "put order@0"),
            (Fire, CALLS_BOB),
            (Reply, "handled 1, run order@0"),
            (Fire, "Refused(Flow(NoStep.."),
            // This is the name of the method.
            (Other(Input::Forget("order_2")), "true"),
            (Other(Input::Record), "run order@0"),
            (Fire, "remove order, post Ring to bob"),
        ],
    );
}

#[test]
fn the_name_of_a_method_removes_no_reminder_with_another_message() {
    let script = [
        (Other(Input::Remind("order", When::now())), ""),
        (Other(Input::Record), "put order@0"),
        (Other(Input::Forget("order_2")), "false"),
    ];
    play(&[], &script);
}

#[test]
fn only_a_run_that_begins_at_level_3_has_the_names_of_its_steps_in_their_keys() {
    let keys = |level| {
        let script = [
            (Other(Input::Level(level)), ""),
            (Begin, "put order@0"),
            (Fire, "run order@0"),
            (Other(Input::Level(3)), ""),
            (Other(Input::Fire("order")), "Order for Runner"),
        ];
        let mut stage = play(&[Step::Run], &script).stage;
        let released = stage.ledger.run("order").unwrap().unwrap().id.of_step(0);
        let mut replay = stage.ledger.take_replay(tag(ORDER), stage.now).unwrap();
        (["capture", "release"].map(|name| replay.attempt(StepName::new(Kind::Run, name)).unwrap().key), released)
    };
    let (earlier, released) = keys(2);
    assert_eq!(earlier, [released; 2]);
    let ([capture, release], _) = keys(3);
    assert_ne!(capture, release);
}

#[test]
fn a_flow_that_a_clock_which_was_ahead_has_begun_fires_at_once() {
    let mut play = play(&[Step::With], &[(Other(Input::Wait(86_400)), ""), (Begin, "put order@86400")]);
    play.stage.now -= seconds(86_400);
    assert_eq!(play.take(Fire), "remove order");
}

#[test]
#[should_panic(expected = "an answer ends another step")]
fn the_check_finds_an_answer_that_another_run_has_taken() {
    let play = play(&[Step::With, Step::Run], &[(Begin, "put order@0"), (Fire, "run order@0")]);
    let run = RunRow { open: None, ..play.stage.ledger.run("order").unwrap().unwrap() };
    let step = StepAddress { name: "order".to_owned(), run: InvocationId::of(&[]), place: 0 };
    check(Some(&Trigger::Answer(step)), &run.store("order", 0).collect::<Vec<_>>());
}

#[test]
fn a_run_has_the_name_of_its_method() {
    let names = ["shop.order::Checkout", "shop::customer::TopUp", "shop.TopUp", "pay_out", "a::SendA"];
    assert_eq!(names.map(reminder_name), ["checkout", "top_up", "top_up", "pay_out", "send_a"]);
}

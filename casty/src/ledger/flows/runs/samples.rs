//! Stored values of runs, for the tests that pin their formats and feed their decoders.

use super::course::Ending;
use super::fan::Fan;
use super::queue::Queue;
use super::rate::Pause;
use super::schedule::Starter;
use super::story::{FinishedItem, Input, Origin, StartedBy, Story};
use super::{Cancel, CancelCause, Course, History, RunKey, StepEnd, Undo};
use crate::base::{CallContext, TraceContext};
use crate::codec::decode;
use crate::codec::own::encode;
use crate::ledger::flows::{Caller, Entry, Failure, Form, Kind, RunRow, StepAddress, StepName};
use crate::ledger::{InvocationId, StoredMessage};

pub(crate) const KEY: RunKey = RunKey(300, 1 << 56, 7);

/// Turns a run into one of a `#[flow]`, which is cancelled, has made one undo, and has failed at the next one.
pub(crate) fn undoing(released: RunRow) -> RunRow {
    let course = Course { key: KEY, has_turn: true, keep: 60_000, deadline: Some(1 << 41), ..Course::default() };
    let mut run = RunRow { form: Form::Run(Box::new(course)), open: None, ..released };
    let step = StepName::new(Kind::Attempt, "hold");
    for end in [StepEnd::Succeeded, StepEnd::InDoubt] {
        run.open = Some(step.opened(1 << 40, 1 << 40));
        run.set_undo(Undo::Function);
        run.end_step(&Entry { step, is_err: false, schema: b"u8", value: &[7] }, end, 1 << 40);
    }
    run.take_cancel(&Cancel { cause: CancelCause::Refused("why".to_owned()), is_forced: true });
    run.begin_undoing(Ending::Cancelled);
    run.end_undo(StepEnd::Succeeded, 1 << 40);
    run.open = Some(step.opened(1 << 40, 1 << 40));
    // This answer is well formed.
    let _ = run.take_result(&failed(), 1 << 40);
    run
}

/// Turns a run into a child that has a fan-out of children. One of these has refused, and one is open.
pub(crate) fn fanning(released: RunRow) -> RunRow {
    let step = StepAddress { name: KEY.name(), run: InvocationId::of(&[]), place: 300 }.of_item(7);
    let course = Course {
        key: KEY,
        has_turn: true,
        parent: Some(Caller { entity_type: "shows".to_owned(), entity: "alice".into(), step }),
        pause: Some(Pause { until: 1 << 40, interval: 100 }),
        round: 300,
        fan: Some(Fan::new(failed(), 1, 300, 2)),
        ..Course::default()
    };
    let open = Some(StepName::new(Kind::Children, "refund").opened(1 << 40, 1 << 41));
    let mut run = RunRow { form: Form::Run(Box::new(course)), open, ..released };
    if let Some(fan) = run.fan_mut() {
        fan.begin(0);
        fan.begin(1);
    }
    // This answer is well formed.
    let _ = run.take_item(1, &failed(), 1 << 40);
    run
}

/// Turns a run into one that a reminder has started.
pub(crate) fn scheduled(released: RunRow) -> RunRow {
    let course = Course { key: KEY, starter: Some(Starter::Reminder(300)), ..Course::default() };
    RunRow { form: Form::Run(Box::new(course)), ..released }
}

pub(crate) fn interrupted(released: RunRow) -> RunRow {
    let mut run = scheduled(released);
    run.interrupt();
    run
}

pub(crate) fn context() -> CallContext {
    CallContext::NONE.called_by("ann").traced(TraceContext::new("00-trace-span-01", "a=b"), 1 << 40)
}

pub(crate) fn story() -> Story {
    let by = StartedBy::Run("order".to_owned(), "bob".into(), KEY.to_string());
    Story {
        origin: Some(Origin { by, handler: Some("shop::Pay".to_owned()), context: context() }),
        input: Input::Kept(StoredMessage::new("name", 2, "u8", vec![7].into())),
        timed_out: vec![300],
        items: vec![FinishedItem { place: 2, target: ("account".to_owned(), "bob".into()), has_succeeded: true }],
    }
}

pub(crate) fn with_origin(released: RunRow) -> RunRow {
    let mut run = interrupted(released);
    if let Some(course) = run.course_mut() {
        course.origin = story().origin;
    }
    run
}

pub(crate) fn failed() -> StoredMessage {
    let step = StepAddress { name: KEY.name(), run: InvocationId::of(&[]), place: 300 };
    StoredMessage::failing(step, &Failure::new("why", Some(1_000)), "u8", &[7])
}

pub(crate) fn history(released: RunRow) -> History {
    let run = undoing(released);
    History { result: Some(("u8".to_owned(), vec![7].into())), ..History::of_ended(&run, &run.tail, 1 << 41) }
}

pub(crate) fn queue() -> Vec<u8> {
    encode(&Queue::new(300)).unwrap_or_default()
}

/// Decodes the row of a queue, and encodes it again.
pub(crate) fn queue_again(bytes: &[u8]) -> Option<Vec<u8>> {
    encode(&decode::<Queue>(bytes).ok()?).ok()
}

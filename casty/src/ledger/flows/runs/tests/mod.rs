//! Runs of a `#[flow]` on a real ledger. The function of the flow is a list of steps, and the entity calls itself.

mod lists;
mod model;

use std::time::Duration;

use futures_util::FutureExt;

use super::*;
use crate::codec::{decode, tag};
use crate::ledger::flows::{Attempted, Kind, Replay, Returned, StepName, Turn};
use crate::ledger::testing::{Input, PAY, RING, Stage, TRIP, address, format, message, post_guard, seconds};
use crate::ledger::{END_RUN_NAME, Fate, Guard, Ledger, Refusal, StoredMessage, When};

/// Each attempt is made twice, and the second one after a second.
const RETRY: Retry = Retry::times(2).delays(Duration::from_secs(1), Duration::from_secs(1));

/// A step of the function. A call sends `Pay` with its place, and its undo is `Ring` with that place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    With,
    Bind,
    /// Waits for 100 s.
    Sleep,
    /// Waits for up to 100 s, for a condition that never holds.
    Until,
    Call(Undo),
    /// A call that is too large to be posted.
    LargeCall,
    /// The function returns an `Err` if this step gives up.
    Attempt(Undo),
    /// The function goes on if this step gives up.
    Optional(Undo),
    /// Returns an `Err`.
    Fail,
}

/// How the next future ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Ends {
    Well,
    Failing,
    /// Its value is too large to be stored.
    Large,
}

/// What the function has done in a firing.
#[derive(Debug, Default)]
struct Firing {
    /// The operations of its record.
    record: String,
    changes_state: bool,
    /// The places of the `bind` steps whose closures it has run.
    binds: Vec<usize>,
    returns_err: bool,
    calls_then: bool,
    /// The place of the step whose future it has made, and whether that is the future of the undo.
    future: Option<(usize, bool)>,
}

struct Play {
    stage: Stage,
    function: Vec<Step>,
    /// The number of posts that are handled.
    delivered: u64,
}

impl Play {
    fn new(function: &[Step]) -> Self {
        Self { stage: Stage::new(), function: function.to_vec(), delivered: 0 }
    }

    fn begin(&mut self) -> RunKey {
        self.stage.ledger.begin_run(&message(TRIP, 0), self.stage.now).unwrap()
    }

    /// Returns the row of an open run.
    fn run(&self, key: RunKey) -> Option<RunRow> {
        self.stage.ledger.run(&key.name()).unwrap()
    }

    fn history(&self, key: RunKey) -> Option<History> {
        self.stage.ledger.row(Space::Ended, &key.name()).unwrap().map(|row| unpack(&row.content).unwrap())
    }

    /// Judges a guard, calls the function or `then` if the verdict says so, and commits the record.
    fn judge(&mut self, guard: Guard, ends: Ends) -> Firing {
        let mut firing = Firing { record: self.stage.judge(guard), ..Firing::default() };
        let handler = firing.record.strip_suffix(" for Runner").map(str::to_owned);
        if let Some(handler) = handler {
            let ledger = &mut self.stage.ledger;
            let mut replay = ledger.take_replay(tag(TRIP), self.stage.now).unwrap();
            let mut returned = None;
            if handler != END_RUN_NAME && !replay.has_halted() {
                let mut steps = self.function.iter().enumerate();
                let left = steps.find_map(|(place, step)| make(place, *step, ends, &mut replay, ledger, &mut firing));
                let is_err = left == Some(Left::WithErr);
                firing.returns_err = is_err;
                returned =
                    (left != Some(Left::Waiting)).then(|| Returned { is_err, format: format(), value: Ok(vec![1]) });
            }
            firing.calls_then = replay.finish_run(ledger, returned).is_some();
            firing.record = self.stage.record(Fate::Stays, false);
        }
        self.stage.take(Input::Commit);
        firing
    }

    /// Returns the oldest post, which is a call, an undo or an answer.
    fn post(&self) -> Option<StoredMessage> {
        self.stage.group.table.0.lock().posts.front().map(|post| post.message.clone())
    }

    /// Returns the guard with which this message takes the place of the oldest post.
    fn guard_of_post(&mut self, message: StoredMessage) -> Guard {
        self.stage.group.table.0.lock().posts.pop_front().unwrap();
        self.delivered += 1;
        post_guard(self.delivered, message)
    }

    /// Has the oldest post handled by its handler, which returns this error or succeeds.
    fn handle(&mut self, error: Option<&str>) -> String {
        let guard = self.guard_of_post(self.post().unwrap());
        assert!(self.stage.judge(guard).ends_with(" for FlowCall"));
        self.stage.ledger.answer_call(Ok(&[error.is_none().into()]), error, self.stage.now).unwrap();
        self.commit(Fate::Stays)
    }

    /// Withdraws the oldest post, as the runner does. A late copy of that post then arrives.
    fn withdraw(&mut self) -> String {
        let call = self.post().unwrap();
        let guard = self.guard_of_post(StoredMessage::withdrawing(&call.caller().unwrap().0.unwrap(), ""));
        let record = self.judge(guard, Ends::Well).record;
        assert_eq!(self.stage.judge(post_guard(self.delivered, call)), "Done", "a withdrawn call is handled");
        record
    }

    /// Returns the answer with which the future of the last firing ends. An unstorable value gives none.
    fn take_future(&mut self) -> Option<StoredMessage> {
        let future = self.stage.group.table.0.lock().left_open.take()?;
        future.now_or_never().unwrap().inspect_err(|why| assert!(why.is_unstorable_value(), "{why}")).ok()
    }

    fn cancel(&mut self, key: RunKey, is_forced: bool) -> String {
        self.stage.ledger.cancel_run(key, &Cancel { cause: CancelCause::Operator, is_forced }, self.stage.now).unwrap();
        self.commit(Fate::Stays)
    }

    /// Passes the present undo.
    fn skip(&mut self, key: RunKey) -> String {
        let number = self.run(key).unwrap().skippable().unwrap();
        self.stage.ledger.steer(Steer::Skip { name: key.name(), number }, self.stage.now).unwrap();
        self.commit(Fate::Stays)
    }

    fn commit(&mut self, fate: Fate) -> String {
        let record = self.stage.record(fate, fate == Fate::Deleted);
        self.stage.take(Input::Commit);
        record
    }
}

/// Why the function does not get past a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Left {
    Waiting,
    WithErr,
}

/// Makes a step as `Run` does.
fn make(
    place: usize,
    step: Step,
    ends: Ends,
    replay: &mut Replay,
    ledger: &mut Ledger,
    firing: &mut Firing,
) -> Option<Left> {
    let future = || {
        let attempted: Attempted = match ends {
            Ends::Well => Ok(Ok(vec![1])),
            Ends::Failing => Err(Refusal::other("down")),
            Ends::Large => Ok(Ok(vec![0; 2 << 20])),
        };
        std::future::ready(attempted).boxed()
    };
    let has_ended = match step {
        Step::Fail => return Some(Left::WithErr),
        Step::With | Step::Bind => {
            let name = StepName::new(Kind::With, "with");
            if replay.turn(name) == Turn::Due {
                firing.changes_state = true;
                let undo = if step == Step::Bind { Undo::None } else { Undo::Needless };
                firing.binds.extend((step == Step::Bind).then_some(place));
                replay.changed(ledger, name, format(), Ok(vec![1]), Fate::Stays, undo);
            }
            replay.value(format(), decode::<u8>).is_some()
        }
        Step::Sleep | Step::Until => {
            let name = StepName::new(if step == Step::Sleep { Kind::Sleep } else { Kind::Until }, "wait");
            if replay.turn(name) == Turn::Due {
                replay.wait(name, &When::after(seconds(100)), false);
            }
            replay.waited().is_some()
        }
        Step::Call(_) | Step::LargeCall => return call(place, step, replay, ledger),
        Step::Attempt(undo) | Step::Optional(undo) => {
            let name = StepName::new(Kind::Attempt, "attempt");
            if replay.turn(name) == Turn::Due && replay.attempt(name).is_some() {
                firing.future = Some((place, false));
                replay.try_once(format(), RETRY, future());
            }
            let gave_up = replay.gave_up().is_some();
            let has_ended = gave_up || replay.value(format(), decode::<u8>).is_some();
            replay.declare_undo(undo);
            if undo == Undo::Function && replay.attempt_undo().is_some() {
                firing.future = Some((place, true));
                replay.try_once(format(), RETRY.of_undo(), future());
                return Some(Left::Waiting);
            }
            if gave_up && matches!(step, Step::Attempt(_)) {
                return Some(Left::WithErr);
            }
            has_ended
        }
    };
    (!has_ended).then_some(Left::Waiting)
}

/// Makes a call. The function returns an `Err` if the handler has, which then replies with 0.
fn call(place: usize, step: Step, replay: &mut Replay, ledger: &mut Ledger) -> Option<Left> {
    let id = "ann".into();
    let name = StepName::of_call(PAY, "shops", &id);
    if replay.turn(name) == Turn::Due {
        let mut call = message(PAY, place as u8);
        if step == Step::LargeCall {
            call.body = vec![0; 2 << 20].into();
        }
        replay.call(ledger, name, Ok((address("ann"), call)));
    }
    let reply = replay.value(format(), decode::<u8>);
    match step {
        Step::Call(Undo::Message) if replay.is_opening() => replay.keep_undo(Ok(message(RING, place as u8))),
        Step::Call(Undo::Message) | Step::LargeCall => {}
        Step::Call(undo) => replay.declare_undo(undo),
        _ => unreachable!(),
    }
    if step == Step::Call(Undo::Function) && replay.wants_undo() {
        replay.post_undo(Ok(message(RING, place as u8)));
        return Some(Left::Waiting);
    }
    match reply {
        None => Some(Left::Waiting),
        Some(0) => Some(Left::WithErr),
        Some(_) => None,
    }
}

//! Flows: `async` functions of an entity that continue after any failure.
//!
//! The run of a flow has a row that fires like a reminder until its function returns. Each firing calls the function again, and polls it once. Steps that
//! have ended return their stored values, and the first other step [opens](Replay). So no future lives between two firings.

mod dispatch;
mod fan;
mod id;
mod run;
mod steps;
mod types;

use std::any::type_name;
use std::fmt;
use std::future::Future;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use serde::Serialize;
use serde::de::DeserializeOwned;

pub(crate) use self::dispatch::outcome_of;
pub use self::dispatch::{
    EndRun, FlowOutput, HandlesFlow, Then, end_run, handle_flow, handle_run, poll_flow, show_result,
};
pub use self::fan::{ChildStep, FanOutStep};
pub(crate) use self::fan::{Children, Targets};
pub use self::id::{ParseRunIdError, RunId};
pub use self::run::{AttemptStep, AttemptUndo, CallStep, Run};
pub use self::steps::{Call, IntoStep, Step, await_step, in_order};
pub use self::types::{FlowInput, OtherSlot, Slot, StoredSlot, describe_flow};
use crate::actor::reminders::Addressee;
use crate::actor::{Actor, Ctx, Failure, ReplyCodec, WireMessage, WireReply};
use crate::base::{EntityId, label, line};
use crate::codec::{EncodeError, Format, Shape, Use, buffer, decode};
use crate::ledger::{Attempt, Attempted, Kind, Refusal, Replay, StepName, StoredMessage, Turn, Undo, When};

/// The first argument of a `#[message(flow)]` function. Its methods are the steps of the flow. Write new flows with `#[flow]` and [`Run`].
///
/// The result of each step is stored. The function runs again from its start whenever the flow continues, and the steps that have ended
/// return their stored values at once. So the code between the steps must depend only on the arguments and on these values. Read the
/// state, the time and random numbers inside a step.
///
/// The name of a step tells it from the others, and may repeat in a loop. `docs/reference/older.md` in the repository has the rules of this form.
pub struct Flow<'a, A: Actor> {
    actor: &'a mut A,
    ctx: &'a mut Ctx<A>,
    replay: &'a mut Replay,
}

impl<A: Actor> Flow<'_, A> {
    /// Returns the id of the entity. This is no step.
    pub fn id(&self) -> EntityId {
        self.ctx.id()
    }

    /// Returns a value that the program gives to its actors, as [`Ctx::provided`] does. This is no step, so use the value inside
    /// [`run`](Self::run).
    pub fn provided<T: Send + Sync + 'static>(&self) -> Option<Arc<T>> {
        self.ctx.provided()
    }

    /// Reads or changes the entity, like a handler. The change counts once, and the step returns the value of `change`.
    ///
    /// It needs no commit of its own: it is stored together with the next step that waits, or with the end of the flow. If the entity has been
    /// deleted, the flow ends here instead, and posts its undos.
    pub fn with<T>(&mut self, name: &str, change: impl FnOnce(&mut A, &mut Ctx<A>) -> T) -> Step<'_, T>
    where
        T: Serialize + DeserializeOwned,
    {
        self.change(name, Undo::Needless, change)
    }

    /// Makes the step of a `with`, or with [`Undo::None`] that of a `bind`.
    fn change<T>(&mut self, name: &str, undo: Undo, change: impl FnOnce(&mut A, &mut Ctx<A>) -> T) -> Step<'_, T>
    where
        T: Serialize + DeserializeOwned,
    {
        let step = StepName::new(Kind::With, name);
        let format = Format::of(Shape::of_written::<T>);
        let is_due = self.replay.turn(step) == Turn::Due;
        if is_due {
            self.replay.enter(self.ctx.flow_ledger(), step);
            let value = encode_value(format, &change(self.actor, self.ctx));
            let fate = self.ctx.fate();
            self.replay.changed(self.ctx.flow_ledger(), step, format, value, fate, undo);
        }
        // The first run gets a decoded value too, so it cannot differ from a later one.
        let value = self.replay.value(format, decode);
        Step::of_with(value, is_due.then_some(self.replay.unmarked_withs()))
    }

    /// Calls another system, at least once. The step returns the `Ok` value of the future that `call` creates.
    ///
    /// `call` should only create the future. That starts after all earlier steps are committed, and the entity handles other messages meanwhile.
    /// After an `Err`, a panic
    /// or a crash, `call` runs again with the same [`key`](Attempt::key): after a second at first, and at last every ten minutes.
    /// [`stuck`](crate::cluster::Entities::stuck) lists the flow when the step has failed for a minute. To give up, return an `Ok` value that says so.
    ///
    /// Give the future a timeout, because the flow waits for it. If the entity has been deleted, the future is cancelled, and the flow
    /// ends with its undos.
    pub fn run<T, E, F>(&mut self, name: &str, call: impl FnOnce(&A, Attempt) -> F) -> Step<'_, T>
    where
        T: Serialize + DeserializeOwned,
        E: fmt::Display,
        F: Future<Output = Result<T, E>> + Send + 'static,
    {
        let step = StepName::new(Kind::Run, name);
        let format = Format::of(Shape::of_written::<T>);
        if self.replay.turn(step) == Turn::Due
            && let Some(attempt) = self.replay.attempt(step)
        {
            self.replay.leave_open(format, encoded(format, call(self.actor, attempt)));
        }
        Step::new(self.replay.value(format, decode))
    }

    /// Waits until `condition` holds, or until the first time of `deadline`. The step returns whether the condition holds.
    ///
    /// The condition is checked now, and shortly after each change of the persistent fields, except in `on_stop`. It may miss a state that
    /// lasts only for a moment. The flow takes no memory while it waits. If it has been stopped, it ends here, and posts its undos.
    pub fn until(&mut self, name: &str, deadline: When, condition: impl FnOnce(&A) -> bool) -> Step<'_, bool> {
        let step = StepName::new(Kind::Until, name);
        if self.replay.turn(step) == Turn::Due {
            self.replay.wait(step, &deadline, condition(self.actor));
        }
        Step::new(self.replay.waited())
    }

    /// Waits until the first time of `when`. The flow takes no memory meanwhile. If it has been stopped, it ends here, and posts its
    /// undos.
    pub fn sleep(&mut self, name: &str, when: When) -> Step<'_, ()> {
        let step = StepName::new(Kind::Sleep, name);
        if self.replay.turn(step) == Turn::Due {
            self.replay.wait(step, &when, false);
        }
        Step::new(self.replay.waited().map(drop))
    }

    /// Makes the step of `Flow::call`, which is in `entity/api/flow.rs`. `addressee` returns the entity with this type and id.
    pub(crate) fn call_entity<B, M: WireMessage, R: WireReply>(
        &mut self,
        (entity_type, id): (&str, &EntityId),
        addressee: &dyn Fn() -> Addressee,
        msg: M,
    ) -> Call<'_, B, R> {
        let step = StepName::of_call(M::NAME, entity_type, id);
        if self.replay.turn(step) == Turn::Due {
            let post = StoredMessage::of(msg).and_then(|message| addressee().with(message));
            self.replay.call(self.ctx.flow_ledger(), step, post);
        }
        let codec = const { ReplyCodec::<R>::to::<M>() };
        let reply = self.replay.value(Format::of(codec.shape), codec.decode);
        Call::new(self.replay, reply)
    }

    pub(crate) fn ctx(&self) -> &Ctx<A> {
        self.ctx
    }
}

impl<A: Actor> fmt::Debug for Flow<'_, A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Flow").field("id", &format_args!("{}", label(&self.id()))).finish_non_exhaustive()
    }
}

/// Returns a future that encodes the value or the error of this one.
fn encoded<T: Serialize, E: fmt::Display>(
    format: &'static Format,
    future: impl Future<Output = Result<T, E>> + Send + 'static,
) -> BoxFuture<'static, Attempted> {
    let encode = move |result| match result {
        Ok(value) => Ok(without_panic(type_name::<T>(), &|| encode_value(format, &value))),
        Err(error) => Err(Refusal::other(line(&error))),
    };
    future.map(encode).boxed()
}

/// Turns a panic in a value's `Serialize` or `Deserialize` into an error. It must not count as a failed attempt.
fn without_panic(of: &'static str, encode: &dyn Fn() -> Result<Vec<u8>, EncodeError>) -> Result<Vec<u8>, EncodeError> {
    catch_unwind(AssertUnwindSafe(encode)).unwrap_or_else(|panic| {
        Err(EncodeError::new(of, format!("it panicked: {}", line(&Failure::from_panic(panic).reason))))
    })
}

fn encode_value<T: Serialize>(format: &Format, value: &T) -> Result<Vec<u8>, EncodeError> {
    let mut bytes = buffer();
    format.encode(value, Use::Stored, &mut bytes).map(|()| bytes)
}

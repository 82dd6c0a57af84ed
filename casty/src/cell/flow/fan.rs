//! The steps of a `#[flow]` that have items: a child, and a fan-out of calls or of children.

use std::fmt;
use std::future::{IntoFuture, Pending};
use std::marker::PhantomData;

use super::run::{awaited_elsewhere, undo_of};
use super::{FlowOutput, HandlesFlow, IntoStep, Run, Step};
use crate::actor::reminders::Addressee;
use crate::actor::{Access, Actor, Handles, ReplyCodec, SentTo, WireMessage, WireReply};
use crate::base::stable_hash_parts;
use crate::codec::{DecodeError, Format, Shape, decode};
use crate::ledger::{Batch, Kind, Ledger, Outcome, Refusal, Replay, StepName, StoredMessage, Turn, Undo};

/// The step of [`Run::calls`] or [`Run::children`], which sends messages `M` to entities `B`. Await it at once, with or without an undo.
///
/// It returns an `R` for each item, and a `T` is the part of that which a successful item has. The undo of each successful item goes to
/// the target of that item. The undos use the window of the step, and begin with the last item. Those that fail are repeated until they
/// succeed or an operator skips them, and the undos of earlier steps wait for that.
#[must_use = "a flow must await each of its steps"]
pub struct FanOutStep<'f, B, M, R, T> {
    replay: &'f mut Replay,
    replies: Option<Vec<R>>,
    format: &'static Format,
    /// Decodes a stored value, and returns it if it is a success.
    success: fn(&[u8]) -> Result<Option<T>, DecodeError>,
    types: PhantomData<fn(B, M)>,
}

/// The step of [`Run::child`]. Await it at once, with or without an undo.
///
/// The undo is made only if the child has succeeded. A child that has returned an `Err` or was cancelled has made its own undos.
#[must_use = "a flow must await each of its steps"]
pub struct ChildStep<'f, B: HandlesFlow<M, Output: FlowOutput>, M>(Children<'f, B, M>);

/// The step of [`Run::children`].
pub(crate) type Children<'f, B, M> =
    FanOutStep<'f, B, M, Outcome<<B as HandlesFlow<M>>::Output>, <<B as HandlesFlow<M>>::Output as FlowOutput>::Ok>;

/// The targets of a step, and the name and the window of that step.
pub(crate) struct Targets<'a> {
    pub(crate) name: &'a str,
    pub(crate) window: usize,
    pub(crate) all: Vec<Addressee>,
}

impl Targets<'_> {
    /// Takes the turn of a step with these targets, and opens the step if it is due. This is not generic, so it is compiled once.
    fn take_turn(
        &self,
        kind: Kind,
        replay: &mut Replay,
        ledger: &Ledger,
        messages: &mut dyn Iterator<Item = Result<StoredMessage, Refusal>>,
    ) {
        let summary = self.summary();
        let step = match (kind, &self.all[..]) {
            (Kind::Child, [to]) => StepName { kind, ..StepName::of_call(self.name, &to.entity_type, &to.id) },
            _ => StepName { target: (&[], summary.as_bytes()), ..StepName::new(kind, self.name) },
        };
        if replay.turn(step) == Turn::Due {
            let marked = |message: StoredMessage| if kind == Kind::Calls { message } else { message.into_child() };
            let posts: Result<_, _> = self.all.iter().zip(messages).map(|(to, it)| to.with(marked(it?))).collect();
            replay.fan_out(ledger, step, posts.map(|posts| Batch::new(posts, self.window)));
        }
    }

    /// Returns a text by which a replay notices other targets, or another order of them.
    fn summary(&self) -> String {
        let hash = self.all.iter().fold(0, |hash: u64, to| {
            stable_hash_parts(&[&hash.to_le_bytes(), to.entity_type.as_bytes(), to.id.as_str().as_bytes()])
        });
        format!("{} entities with the hash {hash:016x}", self.all.len())
    }
}

impl<A: Actor> Run<'_, A> {
    /// Makes the step of `Run::calls`, which is in `entity/api/flow.rs`.
    pub(crate) fn call_all<B, M>(&mut self, to: Targets<'_>, messages: Vec<M>) -> FanOutStep<'_, B, M, B::Reply, B::Ok>
    where
        B: Handles<M, Reply: WireReply>,
        M: WireMessage,
    {
        let replay = &mut *self.0.replay;
        to.take_turn(Kind::Calls, replay, self.0.ctx.flow_ledger(), &mut messages.into_iter().map(StoredMessage::of));
        if B::ACCESS == Access::Read {
            replay.declare_undo(Undo::Needless);
        }
        let codec = const { ReplyCodec::<B::Reply>::to::<M>() };
        let format = Format::of(codec.shape);
        let mut replies = Vec::new();
        // Only a child can be cancelled.
        let has_ended =
            replay.replies(format, &mut |reply| (codec.decode)(reply.unwrap_or(&[])).map(|it| replies.push(it)));
        let success =
            |bytes: &[u8]| (const { ReplyCodec::<B::Reply>::to::<M>() }.decode)(bytes).map(|it| B::outcome(it).ok());
        FanOutStep { replay, replies: has_ended.then_some(replies), format, success, types: PhantomData }
    }

    /// Makes the step of `Run::child` or `Run::children`.
    pub(crate) fn begin_all<B, M>(&mut self, kind: Kind, to: Targets<'_>, messages: Vec<M>) -> Children<'_, B, M>
    where
        B: HandlesFlow<M, Output: FlowOutput>,
        M: WireMessage,
    {
        let replay = &mut *self.0.replay;
        to.take_turn(kind, replay, self.0.ctx.flow_ledger(), &mut messages.into_iter().map(StoredMessage::of));
        let format = Format::of(Shape::of_written::<B::Output>);
        let mut outcomes = Vec::new();
        let has_ended = replay.replies(format, &mut |outcome| {
            outcomes.push(match outcome {
                Ok(value) => Ok(decode(value)?),
                Err(cancelled) => Err(cancelled),
            });
            Ok(())
        });
        let success = |bytes: &[u8]| decode::<B::Output>(bytes).map(FlowOutput::into_ok);
        FanOutStep { replay, replies: has_ended.then_some(outcomes), format, success, types: PhantomData }
    }
}

impl<'f, B: Actor, M: WireMessage, R, T> FanOutStep<'f, B, M, R, T> {
    /// Names the message that takes each item back. It is stored with the step, so the undo needs no function later.
    ///
    /// If it is the message of a `#[flow]`, the undo waits for the outcome of that run, and fails unless the run succeeds.
    pub fn undo<U: WireMessage>(self, msg: impl SentTo<B, Message = U>) -> Step<'f, Vec<R>>
    where
        B: Handles<U>,
    {
        let undo = || undo_of::<B, U>(msg.into());
        if self.replay.is_opening() {
            self.replay.keep_undo(undo());
        } else if self.replay.wants_undo() {
            // An earlier program has made the step with `undo_with`.
            let undo = undo();
            self.replay.undo_items(Format::of(M::shape), self.format, &|_, _| undo.clone().map(Some));
            return Step::new(None);
        }
        Step::new(self.replies)
    }

    /// Names a function that makes the undo of an item from the message that was sent, and from its reply or the `Ok` value of that.
    /// A replay finds it when the undo is due, so the program has to keep this version of the flow until its runs have ended.
    pub fn undo_with<U: WireMessage, S>(self, undo: impl Fn(M, T) -> S) -> Step<'f, Vec<R>>
    where
        B: Handles<U>,
        S: SentTo<B, Message = U>,
    {
        self.replay.declare_undo(Undo::Function);
        if !self.replay.wants_undo() {
            return Step::new(self.replies);
        }
        self.replay.undo_items(Format::of(M::shape), self.format, &|message, value| {
            let message = M::decode(message).map_err(Refusal::other)?;
            let value = (self.success)(value).map_err(Refusal::other)?;
            value.map(|value| undo_of::<B, U>(undo(message, value).into())).transpose()
        });
        Step::new(None)
    }

    /// Marks the items as harmless, so the run can still be cancelled in this step and after it. Calls of a `&self` handler need no mark.
    pub fn undo_nothing(self) -> Step<'f, Vec<R>> {
        self.replay.declare_undo(Undo::Needless);
        Step::new(self.replies)
    }
}

impl<'f, B: HandlesFlow<M, Output: FlowOutput>, M: WireMessage> ChildStep<'f, B, M> {
    pub(crate) fn new(step: Children<'f, B, M>) -> Self {
        Self(step)
    }

    /// Names the message that takes the child back, as [`FanOutStep::undo`] does.
    pub fn undo<U: WireMessage>(self, msg: impl SentTo<B, Message = U>) -> Step<'f, Outcome<B::Output>>
    where
        B: Handles<U>,
    {
        only(self.0.undo(msg))
    }

    /// Names a function that makes the undo from the `Ok` value of the child. A replay finds it when the undo is due, so the program has
    /// to keep this version of the flow until its runs have ended.
    pub fn undo_with<U: WireMessage, S>(
        self,
        undo: impl Fn(<B::Output as FlowOutput>::Ok) -> S,
    ) -> Step<'f, Outcome<B::Output>>
    where
        B: Handles<U>,
        S: SentTo<B, Message = U>,
    {
        only(self.0.undo_with(|_, value| undo(value)))
    }

    /// Marks the child as harmless, so the run can still be cancelled after it.
    pub fn undo_nothing(self) -> Step<'f, Outcome<B::Output>> {
        only(self.0.undo_nothing())
    }
}

fn only<R>(step: Step<'_, Vec<R>>) -> Step<'_, R> {
    Step::new(step.into_value().and_then(|mut one| one.pop()))
}

#[diagnostic::do_not_recommend]
impl<B, M, R, T> IntoStep for FanOutStep<'_, B, M, R, T> {
    type Value = Vec<R>;

    fn into_value(self) -> Option<Vec<R>> {
        self.replies
    }
}

#[diagnostic::do_not_recommend]
impl<B: HandlesFlow<M, Output: FlowOutput>, M> IntoStep for ChildStep<'_, B, M> {
    type Value = Outcome<B::Output>;

    fn into_value(self) -> Option<Self::Value> {
        self.0.replies?.pop()
    }
}

impl<B, M, R, T> IntoFuture for FanOutStep<'_, B, M, R, T> {
    type Output = Vec<R>;
    type IntoFuture = Pending<Vec<R>>;

    fn into_future(self) -> Self::IntoFuture {
        awaited_elsewhere()
    }
}

impl<B: HandlesFlow<M, Output: FlowOutput>, M> IntoFuture for ChildStep<'_, B, M> {
    type Output = Outcome<B::Output>;
    type IntoFuture = Pending<Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        awaited_elsewhere()
    }
}

impl<B, M, R, T> fmt::Debug for FanOutStep<'_, B, M, R, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FanOutStep").field("has_ended", &self.replies.is_some()).finish_non_exhaustive()
    }
}

impl<B: HandlesFlow<M, Output: FlowOutput>, M> fmt::Debug for ChildStep<'_, B, M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ChildStep").field("has_ended", &self.0.replies.is_some()).finish_non_exhaustive()
    }
}

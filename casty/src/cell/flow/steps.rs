//! The values that a flow awaits.

use std::fmt;
use std::future::Future;
use std::marker::PhantomData;
use std::pin::Pin;
use std::task::{Context, Poll};

use crate::actor::{Handles, SentTo, WireMessage};
use crate::ledger::{FlowOf, Replay, StoredMessage, UnmarkedWiths};

/// A step of a [`Run`](super::Run) or a [`Flow`](super::Flow). Await it at once.
///
/// It is no `Future`, because only the body of a flow may await it. It borrows its flow, so a flow makes one step at a time.
#[must_use = "a flow must await each of its steps"]
pub struct Step<'f, T> {
    /// `None` if the flow does not get past this step in the present firing.
    value: Option<T>,
    /// Only a `with` whose closure has just run has these.
    unmarked: Option<&'f mut UnmarkedWiths>,
}

/// The step of a flow that calls an entity `B`, whose handler returns an `R`. Await it at once, with or without an [undo](Self::undo).
#[must_use = "a flow must await each of its steps"]
pub struct Call<'f, B, R> {
    pub(super) replay: &'f mut Replay,
    pub(super) reply: Option<R>,
    target: PhantomData<fn() -> B>,
}

impl<'f, T> Step<'f, T> {
    pub(super) fn new(value: Option<T>) -> Self {
        Self { value, unmarked: None }
    }

    pub(super) fn of_with(value: Option<T>, unmarked: Option<&'f mut UnmarkedWiths>) -> Self {
        Self { value, unmarked }
    }

    /// Says that the change of a [`with`](super::Run::with) may stay if the run is cancelled, so casty does not
    /// [warn](crate::guide::flows#changing-the-flows-own-entity) of it. The run behaves as without this mark.
    ///
    /// After any other step, this has no effect.
    pub fn undo_nothing(self) -> Self {
        if let Some(unmarked) = self.unmarked {
            unmarked.mark_latest();
        }
        Self::new(self.value)
    }
}

impl<'f, B, R> Call<'f, B, R> {
    pub(super) fn new(replay: &'f mut Replay, reply: Option<R>) -> Self {
        Self { replay, reply, target: PhantomData }
    }

    /// Names the message that takes this call back. It is [posted](crate::Ctx::post) to the same entity if the flow later returns an `Err`
    /// or is stopped. A call whose handler has returned an `Err` is not undone.
    ///
    /// The undo is stored with its call, so a later program does not change it. The undos of a flow are posted in the reverse order of their
    /// calls. Each is handled once, and its reply is dropped. It cannot be the message of a flow.
    pub fn undo<M: WireMessage>(self, msg: impl SentTo<B, Message = M>) -> Step<'f, R>
    where
        B: Handles<M>,
    {
        const {
            assert!(
                !FlowOf::has_released(B::__FLOWS, M::TAG),
                "an undo cannot be the message of a flow, which is dropped while that flow runs: send a message whose handler begins the \
                 flow with `ctx.remind`, under a name of its own"
            );
        }
        if self.replay.is_opening() {
            self.replay.keep_undo(StoredMessage::of::<M>(msg.into()));
        }
        Step::new(self.reply)
    }
}

impl<T> fmt::Debug for Step<'_, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Step").field("has_ended", &self.value.is_some()).finish_non_exhaustive()
    }
}

impl<B, R> fmt::Debug for Call<'_, B, R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Call").field("has_ended", &self.reply.is_some()).finish_non_exhaustive()
    }
}

/// A value that a flow may await.
#[diagnostic::on_unimplemented(
    message = "a flow can await only its own steps, because it runs again from its start whenever it continues",
    label = "this is no step of the flow",
    note = "use `flow.call(&entity, message)` for an entity, `flow.sleep(\"name\", when)` for a pause, and `flow.attempt(\"name\", retry, |attempt| future)` for any other future (`flow.run` in a `#[message(flow)]`)",
    note = "a helper is a plain `fn` that returns one step: `fn hold<'f>(flow: &'f mut Run<'_, Trip>) -> Step<'f, u64>`, awaited as `hold(flow).await`"
)]
pub trait IntoStep {
    /// The value of the step.
    type Value;

    /// Returns the value, if the step has ended.
    fn into_value(self) -> Option<Self::Value>;
}

#[diagnostic::do_not_recommend]
impl<T> IntoStep for Step<'_, T> {
    type Value = T;

    fn into_value(self) -> Option<T> {
        self.value
    }
}

#[diagnostic::do_not_recommend]
impl<B, R> IntoStep for Call<'_, B, R> {
    type Value = R;

    fn into_value(self) -> Option<R> {
        self.reply
    }
}

/// Returns the future of a step. The macro turns each `step.await` of a flow into `await_step(step).await`.
///
/// The future does not depend on the type of the step, so the compiler reports any other type only once.
#[inline]
pub fn await_step<T>(step: impl IntoStep<Value = T>) -> Stepped<T> {
    Stepped(step.into_value())
}

/// Returns the iterator of a `for` loop that has steps. The macro wraps each such loop.
///
/// # Panics
///
/// If the items come from a hash table. The steps of such a loop often differ only in their arguments, which a replay does not compare, so
/// some items would be handled twice and others never.
#[inline]
#[track_caller]
pub fn in_order<I: IntoIterator>(items: I) -> I::IntoIter {
    check_order(std::any::type_name::<I::IntoIter>());
    items.into_iter()
}

#[track_caller]
fn check_order(iterator: &str) {
    // Each replay comes here, and this search is much faster than the ones below.
    if !iterator.contains("::hash::") {
        return;
    }
    // A list of hash tables has an order, so only the other types of their modules count.
    let is_unordered = |module| iterator.split(module).skip(1).any(|name| !name.starts_with("Hash"));
    assert!(
        !["collections::hash::map::", "collections::hash::set::"].into_iter().any(is_unordered),
        "a flow loops over a `HashMap` or a `HashSet`, whose order differs in each replay; use a `BTreeMap`, a `BTreeSet` or a `Vec`"
    );
}

/// The future of a step. It never wakes its task, because a flow is polled once in each firing.
#[derive(Debug)]
pub struct Stepped<T>(Option<T>);

impl<T> Unpin for Stepped<T> {}

impl<T> Future for Stepped<T> {
    type Output = T;

    #[inline]
    fn poll(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<T> {
        self.0.take().map_or(Poll::Pending, Poll::Ready)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, HashMap, HashSet};
    use std::panic::catch_unwind;

    use super::*;

    #[test]
    fn only_the_iterators_of_hash_tables_are_refused() {
        let map = HashMap::from([(1, 2)]);
        assert!(catch_unwind(|| in_order(&map).count()).is_err());
        assert!(catch_unwind(|| in_order(map.values().enumerate().skip(1)).count()).is_err());
        assert!(catch_unwind(|| in_order(HashSet::from([1])).count()).is_err());
        assert_eq!(in_order(vec![map.clone()]).count() + in_order(BTreeMap::from([(1, map)])).count(), 2);
    }
}

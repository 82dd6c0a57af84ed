//! Calls to other nodes: questions that wait for their answers.

use std::any::{Any, TypeId};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use crate::base::NodeKey;

/// Why a call has no answer. Except after `NotSent`, the other node may have acted on the question.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CallError {
    NotSent,
    /// The link broke, or this node has closed it.
    LinkLost,
    /// Gossip has declared the node down. Its process may still run.
    NodeDown,
    TimedOut,
}

/// The open calls of one process, of all kinds.
pub(crate) struct Calls {
    open: Mutex<BTreeMap<u64, OpenCall>>,
    next: AtomicU64,
}

struct OpenCall {
    node: NodeKey,
    /// The type of its answer.
    expects: TypeId,
    caller: oneshot::Sender<Result<AnyAnswer, CallError>>,
}

type AnyAnswer = Box<dyn Any + Send>;

impl Calls {
    /// Creates a table whose ids begin at `first`. It must be above the ids of earlier processes with the same key, because answers to
    /// those can still arrive.
    pub(crate) fn counting_from(first: u64) -> Self {
        Self { open: Mutex::default(), next: AtomicU64::new(first) }
    }

    /// Asks a node, and waits for its answer. `send` queues the question with this id, and returns whether it has done so.
    pub(crate) async fn ask<A: Any>(
        &self,
        node: NodeKey,
        deadline: Instant,
        send: impl FnOnce(u64) -> bool,
    ) -> Result<A, CallError> {
        let id = self.next.fetch_add(1, Ordering::Relaxed);
        let (caller, answer) = oneshot::channel();
        // The answer, or the end of the link, can arrive before `send` returns.
        self.open.lock().insert(id, OpenCall { node, expects: TypeId::of::<A>(), caller });
        let _forget = Forget { calls: self, id };
        if !send(id) {
            return Err(CallError::NotSent);
        }
        let Ok(Ok(answer)) = timeout_at(deadline, answer).await else { return Err(CallError::TimedOut) };
        // `answered` has compared the types.
        answer?.downcast().map(|answer| *answer).map_err(|_| CallError::TimedOut)
    }

    /// Passes an answer to its call. It is dropped unless a call with this id has asked this node for this type.
    pub(crate) fn answered<A: Any + Send>(&self, from: NodeKey, id: u64, answer: A) {
        let mut open = self.open.lock();
        let fits = open.get(&id).is_some_and(|call| call.node == from && call.expects == TypeId::of::<A>());
        if fits && let Some(call) = open.remove(&id) {
            // The caller may have stopped waiting.
            let _ = call.caller.send(Ok(Box::new(answer)));
        }
    }

    /// Ends the calls to a node whose link broke.
    pub(crate) fn link_lost(&self, node: NodeKey) {
        self.fail(Some(node), CallError::LinkLost);
    }

    /// Ends the calls to a node that is no member any more. Its link can stay open for a while.
    pub(crate) fn node_down(&self, node: NodeKey) {
        self.fail(Some(node), CallError::NodeDown);
    }

    /// Ends all calls, because this node has closed its links. No event announces that.
    pub(crate) fn links_closed(&self) {
        self.fail(None, CallError::LinkLost);
    }

    fn fail(&self, node: Option<NodeKey>, error: CallError) {
        let mut open = self.open.lock();
        for (_, call) in open.extract_if(.., |_, call| node.is_none_or(|node| call.node == node)) {
            // The caller may have stopped waiting.
            let _ = call.caller.send(Err(error));
        }
    }
}

/// Removes a call when its caller stops waiting.
struct Forget<'a> {
    calls: &'a Calls,
    id: u64,
}

impl Drop for Forget<'_> {
    fn drop(&mut self) {
        self.calls.open.lock().remove(&self.id);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const ASKED: NodeKey = NodeKey(1);
    const OTHER: NodeKey = NodeKey(2);

    /// Asks for a text, and runs `meanwhile` with the id of the call.
    async fn ask(calls: &Calls, meanwhile: impl FnOnce(u64)) -> Result<&'static str, CallError> {
        let send = |id| {
            meanwhile(id);
            true
        };
        let answer = calls.ask(ASKED, Instant::now() + Duration::from_secs(1), send).await;
        assert!(calls.open.lock().is_empty());
        answer
    }

    #[tokio::test(start_paused = true)]
    async fn a_late_answer_does_not_end_a_later_call() {
        let calls = Calls::counting_from(0);
        let mut earlier = 0;
        assert_eq!(ask(&calls, |id| earlier = id).await, Err(CallError::TimedOut));
        assert_eq!(ask(&calls, |_| calls.answered(ASKED, earlier, "late")).await, Err(CallError::TimedOut));

        let restarted = Calls::counting_from(1 << 44);
        assert_eq!(ask(&restarted, |_| restarted.answered(ASKED, earlier, "late")).await, Err(CallError::TimedOut));
    }

    #[tokio::test(start_paused = true)]
    async fn only_the_asked_node_answers_and_only_with_the_expected_type() {
        let calls = Calls::counting_from(0);
        let answers = |id| {
            calls.answered(OTHER, id, "of another node");
            calls.answered(ASKED, id, 7_u64);
            calls.answered(ASKED, id, "right");
            calls.answered(ASKED, id, "repeated");
        };
        assert_eq!(ask(&calls, answers).await, Ok("right"));
    }

    #[tokio::test(start_paused = true)]
    async fn a_lost_link_ends_the_calls_to_its_node_at_once() {
        let calls = Calls::counting_from(0);
        let begun = Instant::now();
        assert_eq!(ask(&calls, |_| calls.link_lost(ASKED)).await, Err(CallError::LinkLost));
        assert_eq!(ask(&calls, |_| calls.node_down(ASKED)).await, Err(CallError::NodeDown));
        assert_eq!(ask(&calls, |_| calls.links_closed()).await, Err(CallError::LinkLost));
        assert_eq!(calls.ask::<()>(ASKED, begun + Duration::from_secs(1), |_| false).await, Err(CallError::NotSent));
        assert_eq!(begun.elapsed(), Duration::ZERO);
        assert_eq!(ask(&calls, |_| calls.link_lost(OTHER)).await, Err(CallError::TimedOut));
    }
}

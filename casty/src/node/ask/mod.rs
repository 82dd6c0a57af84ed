//! Asks one node, all nodes, or the [leaders] of groups.
//!
//! A question goes to this node like to any other. It must be harmless to repeat, because its answer can get lost.

mod leaders;

use std::any::Any;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::time::Instant;

pub(crate) use self::leaders::{Answered, Groups, LeaderQuestion, Recipients, Unanswered, ask_leaders};
use super::calls::CallError;
use super::control::ControlMessage;
use super::core::Core;
use super::links::NodeLinks;
use super::peers::Capability;
use crate::base::{NodeKey, join_all, line};

/// A question to a node.
pub(crate) trait Question: Send + Sync {
    /// The value that `inbound.rs` passes to [`Calls::answered`](super::calls::Calls::answered).
    type Answer: Any + Send;

    /// Returns the capability of the releases that understand the question.
    fn needs(&self) -> Capability;

    /// Returns how long to wait for the answer of another node.
    fn patience(&self) -> Duration;

    /// Queues the frame of the question. Returns whether it was queued.
    fn send(&self, links: &NodeLinks, to: NodeKey, id: u64) -> bool;

    /// Returns the answer of this node.
    fn answer_here(&self) -> BoxFuture<'_, Self::Answer>;
}

/// Why a node has not answered. After `Lost` and `TimedOut`, it may still have acted on the question.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum NoAnswer {
    #[error("it is unreachable")]
    Unreachable,
    #[error("it runs an earlier release of casty")]
    EarlierRelease,
    #[error("it is unreachable, and has not answered")]
    Lost,
    #[error("it has not answered within {0:?}")]
    TimedOut(Duration),
}

impl NoAnswer {
    /// Returns the cause, followed by what an operator can do about it.
    pub(crate) fn with_remedy(self) -> String {
        let remedy = match self {
            Self::Unreachable | Self::Lost => {
                "start it or check the network; if it is gone for good, run `casty remove`"
            }
            Self::EarlierRelease => "upgrade it",
            Self::TimedOut(_) => "try again",
        };
        format!("{self}; {remedy}")
    }
}

/// A failure as a node has put it into its answer. Released frames have only the sentence, which nobody may parse.
#[derive(Debug, thiserror::Error)]
#[error("{}", line(.0))]
pub(crate) struct ReportedError(pub(crate) String);

/// Fails if a question that needs this capability cannot be sent to a node now.
pub(crate) fn check_node(core: &Core, node: NodeKey, needs: Capability) -> Result<(), NoAnswer> {
    let was_reached = core.reaches(node);
    if node == core.me() || core.links().supports(node, needs) {
        return Ok(());
    }

    // A link that opens or closes at this moment says nothing about the release.
    Err(if was_reached && core.reaches(node) { NoAnswer::EarlierRelease } else { NoAnswer::Unreachable })
}

/// Asks a node, which may be this one.
pub(crate) fn ask_node<'a, A: Any + Send>(
    core: &'a Core,
    node: NodeKey,
    question: &'a dyn Question<Answer = A>,
) -> BoxFuture<'a, Result<A, NoAnswer>> {
    async move {
        if node == core.me() {
            return Ok(question.answer_here().await);
        }
        check_node(core, node, question.needs())?;
        send_and_wait(core, node, question).await
    }
    .boxed()
}

/// Sends the frame of a question, and waits for the frame with its answer.
pub(crate) async fn send_and_wait<A: Any + Send>(
    core: &Core,
    node: NodeKey,
    question: &dyn Question<Answer = A>,
) -> Result<A, NoAnswer> {
    let patience = question.patience();
    let send = |id| question.send(core.links(), node, id);
    core.calls().ask(node, Instant::now() + patience, send).await.map_err(|error| match error {
        CallError::NotSent => NoAnswer::Unreachable,
        CallError::LinkLost | CallError::NodeDown => NoAnswer::Lost,
        CallError::TimedOut => NoAnswer::TimedOut(patience),
    })
}

/// Asks these nodes at the same time.
pub(crate) async fn ask_nodes<A: Any + Send>(
    core: &Core,
    nodes: Vec<NodeKey>,
    question: &dyn Question<Answer = A>,
) -> Vec<(NodeKey, Result<A, NoAnswer>)> {
    let asks: Vec<_> = nodes.iter().map(|node| ask_node(core, *node, question)).collect();
    let answers = join_all(asks).await;
    nodes.into_iter().zip(answers).collect()
}

/// Asks all nodes of the cluster at the same time.
pub(crate) async fn ask_all_nodes<A: Any + Send>(
    core: &Core,
    question: &dyn Question<Answer = A>,
) -> Vec<(NodeKey, Result<A, NoAnswer>)> {
    ask_nodes(core, core.nodes(), question).await
}

/// Works out an answer in the background, and sends it to the node that has asked.
pub(crate) fn answer_later(core: &Arc<Core>, to: NodeKey, answer: BoxFuture<'static, ControlMessage>) {
    let links = core.links().clone();
    core.tasks().spawn(async move {
        links.control(to, &answer.await);
    });
}

//! The runs of a `#[flow]`, as a program sees them from outside: their outcomes, their cancels and their lists.

use std::fmt;
use std::marker::PhantomData;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::SystemTime;

use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use futures_util::{FutureExt, Stream, StreamExt, TryStreamExt, future};

use super::handle::{Entities, EntityPath};
use super::listing::{ScanError, Scanner};
use super::subscribe::{Question, answers};
use crate::actor::{AskError, AskFailure, Registered};
use crate::base::{Direction, EntityId, Span, label, line};
use crate::cell::{HandlesFlow, RunId, outcome_of};
use crate::codec::own::encode;
use crate::codec::{decode, tag};
use crate::entity::scan::{Found, Query, Wanted};
use crate::entity::table::{END_OF_ID, RunFilter, RunLine, RunProgress};
use crate::ledger::{CANCEL, History, Outcome, RunKey, RunState, time_of};

/// Why [`Entities::outcome`] has no outcome.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum OutcomeError {
    /// The entity has no such run, or no longer keeps it.
    #[error("cannot find the run {run} of the entity `{}`: {}", label(.entity), why_unknown(*.was_dropped))]
    #[non_exhaustive]
    Unknown {
        /// The id of the entity.
        entity: EntityId,
        /// The id of the run.
        run: String,
        /// Whether outcomes of this age are known to have been dropped before their `keep`, for lack of space. Only the
        /// node that dropped them knows, so this can be `false` after a restart or a change of leader.
        was_dropped: bool,
    },
    /// The run has ended with a value that this program cannot read, because the return type of the flow has changed.
    #[error("cannot read the outcome of the run: {}", line(.reason))]
    #[non_exhaustive]
    Unreadable {
        /// The cause.
        reason: String,
    },
    /// This process cannot ask for the run, for example because its node or client has stopped. The run itself continues.
    #[error("cannot wait for the outcome of the run: {}", line(.reason))]
    #[non_exhaustive]
    Unavailable {
        /// The cause.
        reason: String,
    },
}

fn why_unknown(was_dropped: bool) -> &'static str {
    if was_dropped {
        "casty has dropped the oldest outcomes of its flow before their `keep` had passed, because a node has no disk or \
         too little free space; `casty status` has the remedy"
    } else {
        "it belongs to another entity or flow, or it has ended and is no longer kept, because its `keep` has passed or \
         space ran short; `then` of `#[flow]` can store an outcome for good"
    }
}

impl<A: Registered> Entities<A> {
    /// Waits until a run of the entity with this id has ended, and returns its outcome. Its undos and its `then` are committed by then.
    ///
    /// Any node or client can wait, any number of times. The wait keeps no entity in memory, and lasts through failovers. It has no time
    /// limit, so add one with [`tokio::time::timeout`]. Dropping it does not cancel the run.
    ///
    /// # Errors
    ///
    /// Fails if the run is no longer kept, if its value has another type now, or if this node or client stops.
    pub fn outcome<M, I: Into<EntityId>>(
        &self,
        id: I,
        run: RunId<M>,
    ) -> impl Future<Output = Result<Outcome<A::Output>, OutcomeError>> + Send + use<A, M, I>
    where
        A: HandlesFlow<M>,
    {
        // A wait ends only with an outcome or an error.
        self.read_outcome(id.into(), run, Patience::UntilEnd)
            .map(|read| read.transpose().unwrap_or_else(|| Err(stopped())))
    }

    /// Works like [`outcome`](Self::outcome), but returns `None` if the run has not ended yet.
    ///
    /// # Errors
    ///
    /// Also fails if the group of the entity does not answer.
    pub fn try_outcome<M, I: Into<EntityId>>(
        &self,
        id: I,
        run: RunId<M>,
    ) -> impl Future<Output = Result<Option<Outcome<A::Output>>, OutcomeError>> + Send + use<A, M, I>
    where
        A: HandlesFlow<M>,
    {
        self.read_outcome(id.into(), run, Patience::None)
    }

    fn read_outcome<M>(
        &self,
        id: EntityId,
        run: RunId<M>,
        patience: Patience,
    ) -> impl Future<Output = Result<Option<Outcome<A::Output>>, OutcomeError>> + Send + use<A, M>
    where
        A: HandlesFlow<M>,
    {
        let path = self.path(id);
        let router = path.router.clone();
        ended(path, self.shards(), (<A as HandlesFlow<M>>::__FLOW, run.key), patience).map(move |ended| {
            // The value may have references to entities.
            let _inside = router.env().enter();
            let outcome = ended?.map(|ended| outcome_of(&ended)).transpose();
            outcome.map_err(|error| OutcomeError::Unreadable { reason: error.to_string() })
        })
    }

    /// [Cancels](crate::guide::flows#cancelling) a run of the entity with this id, and returns when that request is committed. Only the
    /// [outcome](Self::outcome) says whether it has come in time. It does nothing if the run has ended.
    ///
    /// # Errors
    ///
    /// Fails like an ask. It is safe to repeat.
    pub fn cancel<M, I: Into<EntityId>>(
        &self,
        id: I,
        run: RunId<M>,
    ) -> impl Future<Output = Result<(), AskError>> + Send + use<A, M, I>
    where
        A: HandlesFlow<M>,
    {
        cancel(self.path(id.into()), (<A as HandlesFlow<M>>::__FLOW, run.key))
    }

    /// Lists the queued, open and ended runs of the flow of `M`, in all its versions. It starts no entity.
    ///
    /// The runs come in the order of their entities, and then of their ids. Each group reads all its runs for that, a page at a time.
    pub fn runs<M>(&self) -> Runs<M>
    where
        A: HandlesFlow<M>,
    {
        let filter = RunFilter { flow: Some(<A as HandlesFlow<M>>::__FLOW.to_owned()), ..RunFilter::default() };
        Runs { of: self.scanner(), filter, lines: None, flow: PhantomData }
    }
}

/// How long a caller waits for the end of a run.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Patience {
    None,
    UntilEnd,
}

fn stopped() -> OutcomeError {
    OutcomeError::Unavailable { reason: "this node or client has stopped".to_owned() }
}

/// Returns the history of a run, if it has ended. The run comes with the wire name of the flow that its caller means.
fn ended(
    path: EntityPath,
    shards: u32,
    (flow, run): (&str, RunKey),
    patience: Patience,
) -> BoxFuture<'static, Result<Option<History>, OutcomeError>> {
    let entity = path.id.clone();
    // An id may come from a text, and a caller of one flow may have no right to the runs of another one.
    if run.flow() != tag(flow) {
        return future::err(OutcomeError::Unknown { entity, run: run.to_string(), was_dropped: false }).boxed();
    }
    let scan = encode(&Query { shards, wanted: Wanted::Progress(entity.clone(), run) });
    let question = scan.map(|scan| Question::Run(run, scan.into())).map_err(|error| AskFailure::to_encode(&error));
    let mut answers = answers(path, question);
    let unavailable = |reason: String| OutcomeError::Unavailable { reason };
    async move {
        while let Some(answer) = answers.next().await {
            let answer = match answer {
                Ok(answer) => answer,
                Err(failure)
                    if patience == Patience::None
                        || matches!(failure, AskFailure::Invalid { .. } | AskFailure::TooLarge { .. }) =>
                {
                    return Err(unavailable(AskError::<String>::from(failure).to_string()));
                }
                // The group has no leader, or is busy. The feed asks again.
                Err(_) => continue,
            };
            match decode::<(Found, u8)>(&answer).map_err(|error| unavailable(error.to_string()))?.0 {
                Found::Progress(RunProgress::UnderWay) if patience == Patience::None => return Ok(None),
                Found::Progress(RunProgress::UnderWay) => {}
                Found::Progress(RunProgress::Ended(history)) => return Ok(Some(*history)),
                Found::Failed(reason) => return Err(unavailable(reason)),
                found => {
                    let was_dropped = matches!(found, Found::DROPPED_RUN);
                    return Err(OutcomeError::Unknown { entity, run: run.to_string(), was_dropped });
                }
            }
        }
        Err(stopped())
    }
    .boxed()
}

fn cancel(path: EntityPath, (flow, run): (&str, RunKey)) -> BoxFuture<'static, Result<(), AskError>> {
    if run.flow() != tag(flow) {
        // This flow has no such run.
        return future::ok(()).boxed();
    }
    // A key has only numbers.
    async move { Ok(path.write(CANCEL, encode(&run).unwrap_or_default()).await.map(drop)?) }.boxed()
}

/// A run in the list of [`Entities::runs`].
#[non_exhaustive]
pub struct ListedRun<M> {
    /// The id of its entity.
    pub entity: EntityId,
    /// Its id.
    pub id: RunId<M>,
    /// How far it has come.
    pub state: RunState,
    /// The name of its open step or undo. For an ended run, this is its last step. The name of a call is the wire name of its message.
    pub step: Option<String>,
    /// When its message was handled.
    pub began: SystemTime,
    /// When it has ended.
    pub ended: Option<SystemTime>,
    /// The number of steps that an ended run has [left](crate::durable::LeftStep). A success has some only if an attempt gave up,
    /// and has no undo or a skipped one.
    pub left: usize,
}

/// The stream of [`Entities::runs`]. Set its filters before the first run is read. It ends after an error.
///
/// A run that matches during the whole listing is in it once. One that begins or comes further meanwhile may be in it or not.
#[must_use = "nothing is read until it is polled"]
pub struct Runs<M> {
    of: Scanner,
    filter: RunFilter,
    lines: Option<BoxStream<'static, Result<RunLine, ScanError>>>,
    flow: PhantomData<fn() -> M>,
}

impl<M> Runs<M> {
    /// Keeps the runs of the entity with this id. Only its group is asked, and reads only these runs.
    pub fn of(mut self, id: impl Into<EntityId>) -> Self {
        self.filter.entity = Some(id.into());
        self
    }

    /// Keeps the runs whose [step](ListedRun::step) has this name.
    pub fn at_step(mut self, name: impl Into<String>) -> Self {
        self.filter.step = Some(name.into());
        self
    }

    /// Keeps the runs in this state. Each further call adds a state.
    pub fn in_state(mut self, state: RunState) -> Self {
        self.filter.states.push(state);
        self
    }

    /// Returns the next run, or `None` after the last one.
    pub async fn next(&mut self) -> Option<Result<ListedRun<M>, ScanError>> {
        StreamExt::next(self).await
    }

    /// Returns all runs.
    ///
    /// # Errors
    ///
    /// Fails if a group does not answer within the timeout of asks.
    pub async fn all(self) -> Result<Vec<ListedRun<M>>, ScanError> {
        self.try_collect().await
    }
}

impl<M> Stream for Runs<M> {
    type Item = Result<ListedRun<M>, ScanError>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let Self { of, filter, lines, .. } = self.get_mut();
        let lines = lines.get_or_insert_with(|| of.clone().run_lines(filter.clone(), Span::default()));
        loop {
            let Some(line) = std::task::ready!(lines.poll_next_unpin(cx)) else { return Poll::Ready(None) };
            let RunLine { entity, run, state, step, began, ended, left, .. } = line?;
            // An earlier version of the flow may be a `#[message(flow)]`, whose runs have no ids.
            if let Ok(id) = run.parse() {
                let run = ListedRun {
                    entity,
                    id,
                    state,
                    step,
                    began: time_of(began),
                    ended: ended.map(time_of),
                    left: left as usize,
                };
                return Poll::Ready(Some(Ok(run)));
            }
        }
    }
}

impl Scanner {
    /// Returns the runs of all groups in a span of [keys](Self::span_after).
    pub(in crate::entity) fn run_lines(
        self,
        filter: RunFilter,
        span: Span,
    ) -> BoxStream<'static, Result<RunLine, ScanError>> {
        let keys = self.only(filter.entity.clone()).merged(Wanted::RunList(filter, span), Direction::Up);
        keys.try_filter_map(|key| future::ok(line_in(&key))).boxed()
    }

    /// Returns the keys of the runs that follow this one in a list.
    pub(in crate::entity) fn span_after(&self, entity: &EntityId, run: &str) -> Span {
        let name = RunKey::name_of_shown(run);
        let bucket = self.path(entity).home.bucket;
        Span { from: [entity.as_str().as_bytes(), &[END_OF_ID], name.as_bytes(), &[bucket, 0]].concat(), until: None }
    }
}

/// Returns the key by which the runs of all groups are merged. One group has all runs of an entity, in their order.
pub(super) fn sort_key(line: &RunLine) -> Vec<u8> {
    // A run has only numbers and texts.
    [line.entity.as_str().as_bytes(), &[END_OF_ID], &encode(line).unwrap_or_default()].concat()
}

fn line_in(key: &[u8]) -> Option<RunLine> {
    decode(key.splitn(2, |byte| *byte == END_OF_ID).nth(1)?).ok()
}

impl<M> Clone for ListedRun<M> {
    fn clone(&self) -> Self {
        Self { entity: self.entity.clone(), step: self.step.clone(), ..*self }
    }
}

impl<M> fmt::Debug for ListedRun<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut fields = f.debug_struct("ListedRun");
        fields.field("entity", &self.entity).field("id", &self.id).field("state", &self.state);
        fields.field("step", &self.step).field("began", &self.began).field("ended", &self.ended);
        fields.field("left", &self.left).finish()
    }
}

impl<M> fmt::Debug for Runs<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Runs")
            .field("entity_type", &self.of.name)
            .field("flow", &self.filter.flow)
            .finish_non_exhaustive()
    }
}

//! Subscriptions: streams that repeat a read whenever its entity has changed.
//!
//! The streams of one process with the same entity, message and caller share a feed. In each round, the feed has the region
//! [note](Watch) it, and then reads. So a later record finds the note, and the read has seen all earlier ones. A note holds no place in a
//! window, and does not keep its entity in memory. The feed of a run works alike: only the end of the run finds its note, and its read is
//! a scan. The news of that end usually brings the answer, and then counts as a round. The feed of an entity's
//! [followers](super::shared_reads) only keeps the note, and leaves the reads to them.

use std::fmt;
use std::marker::PhantomData;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt, Stream, StreamExt};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, sleep_until};

use super::handle::EntityPath;
use super::shared_reads::FollowedEntities;
use super::stream_activity::StreamActivity;
use crate::actor::{Access, AskError, AskFailure, Decode, Handles, WireMessage, WireReply, reply_decoder};
use crate::base::{EntityId, Level, StableMap, spawn_boxed, with_caller};
use crate::codec::{buffer, stack};
use crate::entity::Router;
use crate::entity::meters::feeds_gauge;
use crate::entity::orders::{WATCH, WATCH_OUTCOME, WATCH_RUN, Watch};
use crate::entity::scan::SCAN;
use crate::ledger::RunKey;

/// The shortest time from one round of a feed to the next.
const ROUND_PERIOD_MIN: Duration = Duration::from_millis(10);

/// How often a feed renews its note. That also makes up for a lost notification.
const RENEWAL_PERIOD: Duration = Duration::from_secs(10);

/// The renewals of a process start at multiples of this time, so that many share their frames and their check of the
/// leadership.
const RENEWAL_STEP: Duration = Duration::from_millis(100);

/// How often a feed reads after an error, or if the region makes no note.
pub(super) const POLL_PERIOD: Duration = Duration::from_secs(1);

pub(super) type Answer = Result<Bytes, AskFailure>;

/// The stream of [`Entities::subscribe`](crate::entity::Entities::subscribe). Its items are those of an ask.
#[must_use = "nothing is read until it is polled"]
pub struct Subscription<A: Handles<M>, M> {
    answers: BoxStream<'static, Answer>,
    path: EntityPath,
    read: Result<RepeatedRead, AskFailure>,
    decode: Decode<A::Reply>,
    message: PhantomData<fn(M)>,
}

impl<A: Handles<M, Reply: WireReply>, M: WireMessage> Subscription<A, M> {
    pub(in crate::entity) fn new(path: EntityPath, msg: M) -> Self {
        const {
            assert!(
                matches!(A::ACCESS, Access::Read),
                "a subscription repeats its message, so the handler has to take `&self`"
            )
        };
        let read = encode_read(msg).map(|body| RepeatedRead { tag: M::TAG, body: body.into(), caller: None });
        let answers = answers(path.clone(), read.clone().map(Question::Message));
        Self { answers, path, read, decode: const { reply_decoder::<M, A::Reply>() }, message: PhantomData }
    }
}

impl<A: Handles<M>, M> Subscription<A, M> {
    /// Reads on behalf of a caller, whose name the handler gets from [`Ctx::caller`](crate::Ctx::caller). Otherwise it
    /// gets `None`, also within [`with_caller`](crate::cluster::with_caller).
    ///
    /// Only streams with the same name share their reads, so each change costs one read for each caller. A stream that
    /// has already started begins again with the current reply.
    pub fn for_caller(mut self, name: &str) -> Self {
        if let Ok(read) = &mut self.read {
            read.caller = Some(name.into());
        }
        self.answers = answers(self.path.clone(), self.read.clone().map(Question::Message));
        self
    }

    /// Waits for the next reply or error. Returns `None` after the node or client has stopped.
    ///
    /// # Cancel safety
    ///
    /// No item is lost if this is dropped.
    pub async fn next(&mut self) -> Option<Result<A::Ok, AskError<A::Error>>> {
        StreamExt::next(self).await
    }
}

impl<A: Handles<M>, M> Stream for Subscription<A, M> {
    type Item = Result<A::Ok, AskError<A::Error>>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let answer = self.answers.poll_next_unpin(cx);
        answer.map(|answer| answer.map(|answer| decode_answer::<A, M>(&self.path.router, answer, self.decode)))
    }
}

/// A message for a `&self` handler that streams send again and again. Streams share equal ones.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct RepeatedRead {
    pub(super) tag: u32,
    pub(super) body: Bytes,
    pub(super) caller: Option<Arc<str>>,
}

impl RepeatedRead {
    pub(super) fn send<'a>(&self, path: &'a EntityPath) -> BoxFuture<'a, Result<Vec<u8>, AskFailure>> {
        let read = path.read(self.tag, self.body.to_vec());
        match &self.caller {
            Some(name) => with_caller(name, read).boxed(),
            None => read,
        }
    }
}

/// Encodes the message of a read that is sent several times.
pub(in crate::entity) fn encode_read<M: WireMessage>(msg: M) -> Result<Vec<u8>, AskFailure> {
    let mut body = buffer();
    let encoded = msg.encode(&mut body);
    stack::discard(msg);
    encoded.map(|()| body).map_err(|error| AskFailure::to_encode(&error))
}

/// Returns the result that an ask with this answer has.
pub(in crate::entity) fn decode_answer<A: Handles<M>, M>(
    router: &Router,
    answer: Answer,
    decode: Decode<A::Reply>,
) -> Result<A::Ok, AskError<A::Error>> {
    let bytes = answer?;
    let _inside = router.env().enter();
    let reply = catch_unwind(AssertUnwindSafe(|| decode(&bytes).map_err(|error| error.to_string())));
    let reply = reply.unwrap_or_else(|_| Err("the decoder panicked".to_owned()));
    let reply = reply.map_err(|why| AskError::Unknown { reason: format!("cannot decode the reply: {why}") })?;
    A::outcome(reply).map_err(AskError::Handler)
}

impl<A: Handles<M>, M> fmt::Debug for Subscription<A, M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Subscription")
            .field("actor", &A::NAME)
            .field("message", &A::message_type())
            .finish_non_exhaustive()
    }
}

/// The feeds of a node or a client.
pub(in crate::entity) struct Feeds {
    registry: Mutex<Registry>,
    pub(super) followed: FollowedEntities,
    pub(in crate::entity) activity: StreamActivity,
    created: Instant,
}

/// The entity type, the id and the question of a feed.
type Read = (u32, EntityId, Question);

#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) enum Question {
    Message(RepeatedRead),
    /// A run, and the encoded scan that asks how far it has come.
    Run(RunKey, Bytes),
    /// Whether the entity may have changed. The answer is the number of the round.
    Change,
}

#[derive(Default)]
struct Registry {
    by_read: StableMap<Read, Arc<Feed>>,
    by_number: StableMap<u64, Arc<Feed>>,
    numbered: u64,
}

struct Feed {
    /// The last round that has ended, and its answer. The streams have the receivers.
    last: watch::Sender<(u64, Answer)>,
    demand: watch::Sender<Demand>,
    changed: Notify,
}

/// Rounds are numbered from 1.
#[derive(Default)]
struct Demand {
    begun: u64,
    /// A stream waits for this round.
    wanted: u64,
    /// A new stream waits for this round, whether or not the entity changes.
    needed: u64,
    has_ended: bool,
}

impl Feeds {
    /// Numbers the feeds above those of this node's earlier processes. A region may still have their notes, and would send the
    /// outcomes of their runs to the feeds with the same numbers.
    pub(in crate::entity) fn counting_from(numbered: u64) -> Self {
        Self {
            registry: Mutex::new(Registry { numbered, ..Registry::default() }),
            followed: FollowedEntities::default(),
            activity: StreamActivity::default(),
            created: Instant::now(),
        }
    }

    /// Returns the start of the current [step](RENEWAL_STEP).
    fn step_start(&self) -> Instant {
        let now = Instant::now();
        now - Duration::from_nanos(((now - self.created).as_nanos() % RENEWAL_STEP.as_nanos()) as u64)
    }

    pub(in crate::entity) fn wake(&self, feed: u64) {
        self.registry.lock().by_number.get(&feed).into_iter().for_each(|feed| feed.changed.notify_one());
    }

    /// Gives the streams of a run's feed the answer that has come with the news of its end.
    pub(in crate::entity) fn end(&self, feed: u64, answer: Bytes) {
        let Some(feed) = self.registry.lock().by_number.get(&feed).cloned() else { return };
        let mut round = 0;
        feed.demand.send_modify(|demand| {
            demand.begun += 1;
            round = demand.begun;
        });
        feed.publish(round, Ok(answer));
        // The region has removed the note.
        feed.changed.notify_one();
    }
}

/// A stream that has begun.
struct Reader {
    feed: Arc<Feed>,
    rounds: watch::Receiver<(u64, Answer)>,
    /// The first round that it has not seen.
    next: u64,
    last: Option<Answer>,
}

/// Returns the answers of a subscription. This is not generic, so that it is compiled with casty.
pub(super) fn answers(path: EntityPath, question: Result<Question, AskFailure>) -> BoxStream<'static, Answer> {
    match question {
        Ok(question) => stream::once(async move { stream::unfold(Reader::join(path, question), Reader::next) })
            .flatten()
            .fuse()
            .boxed(),
        Err(failure) => stream::iter([Err(failure)]).boxed(),
    }
}

impl Reader {
    fn join(path: EntityPath, question: Question) -> Self {
        let router = path.router.clone();
        let read = (path.entity_type, path.id.clone(), question);
        let Registry { by_read, by_number, numbered } = &mut *router.feeds.registry.lock();
        let start = || {
            let last = watch::Sender::new((0, Err(AskFailure::Stopped)));
            let feed = Arc::new(Feed { last, demand: watch::Sender::default(), changed: Notify::new() });
            *numbered += 1;
            by_number.insert(*numbered, feed.clone());
            spawn_boxed(feed.clone().run(path, read.clone(), *numbered));
            feed
        };
        let (feed, mut next) = (by_read.entry(read.clone()).or_insert_with(start).clone(), 0);
        // A round that has begun may miss a write that was answered before this stream began.
        feed.demand.send_modify(|demand| (demand.needed, next) = (demand.begun + 1, demand.begun + 1));
        Self { rounds: feed.last.subscribe(), feed, next, last: None }
    }

    async fn next(mut self) -> Option<(Answer, Self)> {
        loop {
            self.feed.demand.send_modify(|demand| demand.wanted = demand.wanted.max(self.next));
            let has_ended = || self.feed.demand.borrow().has_ended;
            let (round, answer) =
                self.rounds.wait_for(|(round, _)| *round >= self.next || has_ended()).await.ok()?.clone();
            if round < self.next {
                return None;
            }
            self.next = round + 1;
            if is_news(&answer, self.last.as_ref()) {
                self.last = Some(answer.clone());
                return Some((answer, self));
            }
        }
    }
}

/// Returns whether an answer differs from the last one. Failures of one kind count as equal.
pub(super) fn is_news(answer: &Answer, last: Option<&Answer>) -> bool {
    match (answer, last) {
        (Err(failure), Some(Err(last))) => std::mem::discriminant(failure) != std::mem::discriminant(last),
        _ => Some(answer) != last,
    }
}

impl Feed {
    /// Ends a round, unless the news of a run's end has overtaken it.
    fn publish(&self, round: u64, answer: Answer) {
        self.last.send_modify(|last| {
            if round > last.0 {
                *last = (round, answer);
            }
        });
    }

    /// Runs rounds until the last stream is dropped, or the router closes.
    async fn run(self: Arc<Self>, path: EntityPath, read: Read, number: u64) {
        let gauge = feeds_gauge(path.router.env().system());
        gauge.increment(1.0);
        let mut rounds = std::pin::pin!(self.rounds(&path, &read, number));
        loop {
            let is_closed = tokio::select! {
                biased;
                () = self.last.closed() => false,
                () = &mut rounds => true,
            };
            // A stream joins under this lock.
            let mut registry = path.router.feeds.registry.lock();
            if is_closed || self.last.is_closed() {
                registry.by_read.remove(&read);
                registry.by_number.remove(&number);
                break;
            }
        }
        gauge.decrement(1.0);
        self.demand.send_modify(|demand| demand.has_ended = true);
        self.last.send_modify(|_| {});
    }

    async fn rounds(&self, path: &EntityPath, (_, _, question): &Read, feed: u64) {
        let (router, region, mut demand) = (&path.router, path.of_region(), self.demand.subscribe());
        let (mut leaders, mut contact, mut noted, mut look_at) = (router.watch_leaders(), None, 0, Instant::now());
        while demand.wait_for(|demand| demand.wanted > demand.begun).await.map(drop).is_ok() {
            let may_have_missed = async {
                while router.contact_at(path.home) == contact && !router.is_closed() && leaders.changed().await.is_ok()
                {
                }
            };
            let is_notified = tokio::select! {
                biased;
                () = self.changed.notified() => true,
                () = async { drop(demand.wait_for(|demand| demand.needed > demand.begun).await) } => false,
                () = may_have_missed => false,
                () = sleep_until(look_at) => false,
            };
            let under_way = router.feeds.activity.begin_round();
            let is_unchanged = if is_notified && matches!(question, Question::Run(..)) {
                // The run has most likely ended, and then needs no further note. Otherwise the next round makes one at once.
                look_at = Instant::now();
                Ok(false)
            } else {
                contact = router.contact_at(path.home);
                let watch = Watch { feed, last: noted, next: noted + 1 };
                let is_unchanged = match question {
                    Question::Message(..) | Question::Change => region.order::<bool>(WATCH, &watch).await,
                    Question::Run(run, _) => {
                        let order = if router.level() >= Level::OUTCOME_NEWS { WATCH_OUTCOME } else { WATCH_RUN };
                        region.order::<bool>(order, &(watch, *run)).await
                    }
                };
                // After an error, the region may make the note after the read. Then that note must not count.
                noted += is_unchanged.as_ref().map_or(2, |is_unchanged| u64::from(!is_unchanged));
                let renewal = router.feeds.step_start() + router.env().idle_period(RENEWAL_PERIOD);
                look_at = if is_unchanged.is_ok() { renewal } else { Instant::now() + POLL_PERIOD };
                is_unchanged
            };
            let mut round = None;
            self.demand.send_modify(|demand| {
                if is_unchanged != Ok(true) || demand.needed > demand.begun {
                    demand.begun += 1;
                    round = Some(demand.begun);
                }
            });
            let mut has_failed = false;
            if let Some(round) = round {
                let answer = match question {
                    Question::Message(read) => read.send(path).await,
                    Question::Run(_, scan) => region.read(SCAN, scan.to_vec()).await,
                    Question::Change => Ok(round.to_le_bytes().to_vec()),
                };
                let answer = answer.map(Bytes::from);
                if answer.is_err() {
                    // A read that panics restarts its entity, and that can be a change.
                    (noted, look_at, has_failed) = (noted + 1, Instant::now(), true);
                }
                self.publish(round, answer);
            }
            drop(under_way);
            if router.is_closed() {
                return;
            }

            match question {
                _ if has_failed => sleep(POLL_PERIOD).await,
                Question::Message(..) | Question::Change => router.feeds.activity.pause(ROUND_PERIOD_MIN).await,
                // A run ends only once, so its feed cannot be woken too often.
                Question::Run(..) => {}
            }
        }
    }
}

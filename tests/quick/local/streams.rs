//! Tests replies that are streams of items or come later, and topics as streams.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use casty::actor::{DeadReason, StreamSendError};
use casty::prelude::*;
use casty::{Deferred, Overflow, Replier, ReplyStream, StreamError, StreamSender};
use futures_util::{FutureExt, StreamExt, stream};
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::support::{Diary, diary, soon};

/// A counter that streams its value to subscribers.
struct Counter {
    count: u64,
    made: Arc<AtomicU64>,
    subscribers: Vec<StreamSender<u64>>,
}

#[actor(local)]
impl Counter {
    /// Streams all numbers from the current count on. Each number is produced when the caller polls for it.
    #[message]
    fn numbers(&self) -> ReplyStream<u64> {
        let (first, made) = (self.count, self.made.clone());
        ReplyStream::from_iter((first..).inspect(move |_| _ = made.fetch_add(1, Ordering::Relaxed)))
    }

    /// Streams every new count.
    #[message]
    fn subscribe(&mut self, capacity: usize) -> ReplyStream<u64> {
        let (sender, reply) = ReplyStream::channel(capacity);
        self.subscribers.push(sender);
        reply
    }

    /// Increments the count, and returns how many subscribers have dropped their streams.
    #[message]
    async fn count(&mut self) -> usize {
        self.count += 1;
        let mut left = 0;
        for subscriber in &self.subscribers {
            left += usize::from(subscriber.send(self.count).await.is_err());
        }
        left
    }

    #[message]
    fn try_count(&mut self) -> Result<(), StreamSendError<u64>> {
        self.count += 1;
        self.subscribers.iter().try_for_each(|subscriber| subscriber.try_send(self.count))
    }

    #[message]
    fn finish(&mut self) {
        self.subscribers.drain(..).for_each(StreamSender::finish);
    }

    #[message]
    fn broken(&self) -> ReplyStream<u64> {
        ReplyStream::new(stream::iter([1, 2, 3]).map(|n| if n == 2 { panic!("cannot produce 2") } else { n }))
    }

    #[message]
    fn fail(&mut self) {
        std::panic::resume_unwind(Box::new("a test failure"));
    }

    #[message]
    fn refused(&self) -> Result<ReplyStream<u64>, &'static str> {
        Err("not today")
    }
}

async fn counter() -> (ActorSystem, ActorRef<Counter>, Arc<AtomicU64>) {
    let (system, made) = (ActorSystem::new("test"), Arc::new(AtomicU64::new(0)));
    let numbers = made.clone();
    let make = move || Counter { count: 0, made: numbers.clone(), subscribers: Vec::new() };
    let counter = system.spawn_with(make).await.unwrap();
    (system, counter, made)
}

#[tokio::test(start_paused = true)]
async fn an_item_is_produced_when_the_caller_polls_for_it() {
    let (_system, counter, made) = counter().await;
    let mut numbers = counter.numbers().await.unwrap();
    // The actor can handle other messages while the stream is open.
    assert_eq!(counter.count().await, Ok(0));
    assert_eq!(made.load(Ordering::Relaxed), 0);
    for n in 0..5 {
        assert_eq!(numbers.next().await, Some(Ok(n)));
    }
    assert_eq!(made.load(Ordering::Relaxed), 5);
    // The reply implements `Stream`.
    assert_eq!(numbers.take(2).collect::<Vec<_>>().await, [Ok(5), Ok(6)]);
}

#[tokio::test(start_paused = true)]
async fn an_actor_waits_for_a_slow_caller_and_no_item_is_lost() {
    let (_system, counter, _) = counter().await;
    let mut counts = counter.subscribe(2).await.unwrap();
    let (first, second) = (counter.count().await, counter.count().await);
    assert_eq!((first, second), (Ok(0), Ok(0)));
    assert!(matches!(counter.try_count().await, Err(AskError::Handler(StreamSendError::Full(3)))));
    let mut third = counter.count().boxed();
    assert!(
        tokio::time::timeout(Duration::from_secs(1), third.as_mut()).await.is_err(),
        "the actor should wait for its caller"
    );
    assert_eq!(counts.next().await, Some(Ok(1)));
    assert_eq!(soon(third).await, Ok(0));
    soon(counter.finish()).await.unwrap();
    assert_eq!(counts.collect::<Vec<_>>().await, [Ok(2), Ok(4)]);
}

#[tokio::test(start_paused = true)]
async fn a_dropped_stream_unblocks_the_actor_and_returns_the_item() {
    let (_system, counter, _) = counter().await;
    let counts = counter.subscribe(1).await.unwrap();
    assert_eq!(counter.count().await, Ok(0));
    let mut waiting = counter.count().boxed();
    assert!(tokio::time::timeout(Duration::from_secs(1), waiting.as_mut()).await.is_err());
    drop(counts);
    assert_eq!(soon(waiting).await, Ok(1));
    assert!(matches!(counter.try_count().await, Err(AskError::Handler(StreamSendError::Abandoned(3)))));
}

#[tokio::test(start_paused = true)]
async fn an_interrupted_stream_ends_with_an_error() {
    let (_system, counter, _) = counter().await;
    // The actor restarts, which interrupts the streams of the old instance.
    let mut restarted = counter.subscribe(5).await.unwrap();
    assert_eq!(counter.count().await, Ok(0));
    assert_eq!(soon(counter.fail()).await, Err(AskError::Failed));
    assert_eq!(restarted.next().await, Some(Ok(1)));
    assert_eq!(soon(restarted.next()).await, Some(Err(StreamError::Interrupted)));
    // The actor stops. Items that were already sent still arrive.
    let stopped = counter.subscribe(5).await.unwrap();
    assert_eq!(counter.count().await, Ok(0));
    counter.stop();
    assert_eq!(soon(stopped.collect::<Vec<_>>()).await, [Ok(1), Err(StreamError::Interrupted)]);
}

#[tokio::test(start_paused = true)]
async fn a_panic_in_a_stream_gives_the_caller_an_error() {
    let (_system, counter, _) = counter().await;
    let mut broken = counter.broken().await.unwrap();
    assert_eq!(broken.next().await, Some(Ok(1)));
    assert_eq!(broken.next().await, Some(Err(StreamError::Failed)));
    assert_eq!(broken.next().await, None);
    assert_eq!(counter.refused().await.unwrap_err(), AskError::Handler("not today"));
}

#[tokio::test(start_paused = true)]
async fn an_item_timeout_ends_the_stream_and_notifies_the_actor() {
    let (_system, counter, _) = counter().await;
    let after = Duration::from_secs(3);
    let mut counts = counter.subscribe(5).await.unwrap().item_timeout(after);
    for n in 1..4 {
        // The timeout runs only while the caller waits for an item, and starts again for each item.
        tokio::time::advance(Duration::from_secs(10)).await;
        assert_eq!(counter.count().await, Ok(0));
        assert_eq!(StreamExt::next(&mut counts).await, Some(Ok(n)));
    }
    let started = Instant::now();
    assert_eq!(soon(counts.next()).await, Some(Err(StreamError::Timeout { after })));
    assert!(
        started.elapsed() >= after && started.elapsed() < after + Duration::from_millis(20),
        "{:?}",
        started.elapsed()
    );
    assert_eq!(counts.next().await, None);
    assert_eq!(counter.count().await, Ok(1));
}

#[tokio::test(start_paused = true)]
async fn the_item_timeout_applies_to_streams_that_never_produce_an_item() {
    let after = Duration::from_secs(3);
    let mut never = ReplyStream::<u64>::new(stream::pending()).item_timeout(after);
    assert_eq!(soon(never.next()).await, Some(Err(StreamError::Timeout { after })));
}

#[tokio::test(start_paused = true)]
async fn a_stream_sender_is_notified_when_the_stream_is_dropped() {
    let (sender, reply) = ReplyStream::<u64>::channel(1);
    assert!(!sender.is_abandoned());
    let (ended, ()) = tokio::join!(soon(sender.abandoned()), async { drop(reply) });
    assert_eq!((ended, sender.is_abandoned()), ((), true));
}

/// A value that panics when it is dropped.
struct PanicsOnDrop;

impl Drop for PanicsOnDrop {
    fn drop(&mut self) {
        std::panic::resume_unwind(Box::new("panic in drop"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_panic_while_a_stream_is_dropped_does_not_reach_the_caller() {
    let panics_on_drop = PanicsOnDrop;
    let mut items = ReplyStream::from_iter((0..2).inspect(move |_| _ = &panics_on_drop));
    for n in 0..2 {
        assert_eq!(items.next().await, Some(Ok(n)));
    }
    assert_eq!(items.next().await, None);
}

/// An actor that gives some replies after its handler has returned.
struct Kitchen {
    waiting: Vec<Replier<u64>>,
}

#[actor]
impl Kitchen {
    #[message]
    fn order(&mut self) -> Deferred<u64> {
        let (replier, later) = Deferred::channel();
        self.waiting.push(replier);
        later
    }

    #[message]
    fn serve(&mut self, dishes: u64) -> usize {
        let waiting = std::mem::take(&mut self.waiting);
        let served = waiting.len();
        waiting.into_iter().for_each(|guest| guest.reply(dishes));
        served
    }

    #[message]
    fn cook(&mut self, fails: bool, ctx: &mut Ctx<Self>) -> Deferred<Result<u64, String>> {
        ctx.reply_later(async move {
            tokio::time::sleep(Duration::from_secs(1)).await;
            if fails { std::panic::resume_unwind(Box::new("burnt")) } else { Err("no fish".to_owned()) }
        })
    }

    /// Returns after its reply has failed.
    #[message]
    async fn burn(&mut self, ctx: &mut Ctx<Self>) -> Deferred<u64> {
        let reply = ctx.reply_later(async { std::panic::resume_unwind(Box::new("burnt")) });
        tokio::task::yield_now().await;
        reply
    }

    #[message]
    fn close(&mut self) {
        self.waiting.clear();
    }
}

#[tokio::test(start_paused = true)]
async fn an_actor_handles_messages_while_its_callers_wait_for_a_reply() {
    let system = ActorSystem::new("test");
    let kitchen = system.spawn(Kitchen { waiting: Vec::new() }).await.unwrap();
    let served = soon(async { tokio::join!(kitchen.order(), kitchen.order(), kitchen.serve(3)) }).await;
    assert_eq!(served, (Ok(3), Ok(3), Ok(2)));
    let started = Instant::now();
    let (refused, failed) = soon(async { tokio::join!(kitchen.cook(false), kitchen.cook(true)) }).await;
    assert_eq!((refused, failed), (Err(AskError::Handler("no fish".to_owned())), Err(AskError::Failed)));
    assert_eq!(started.elapsed().as_secs(), 1, "both replies were prepared at the same time");
    assert_eq!(soon(kitchen.burn()).await, Err(AskError::Failed));
    let (dropped, closed) = soon(async { tokio::join!(kitchen.order(), kitchen.close()) }).await;
    assert_eq!((dropped, closed), (Err(AskError::Stopped), Ok(())));
}

#[message(local)]
#[derive(Clone, Debug, PartialEq)]
struct News(u64);

#[tokio::test(start_paused = true)]
async fn a_stream_of_a_topic_misses_messages_only_while_it_is_full() {
    let system = ActorSystem::new("test");
    let topic = system.topic::<News>("news").unwrap();
    let mut stream = topic.stream(2);
    let reached: Vec<usize> = (0..3).map(|n| topic.publish(News(n))).collect();
    assert_eq!((reached, stream.missed()), (vec![1, 1, 0], 1));
    assert_eq!((soon(stream.next()).await, soon(stream.next()).await), (Some(News(0)), Some(News(1))));
    topic.publish(News(3));
    assert_eq!(soon(stream.next()).await, Some(News(3)));
    drop(stream);
    assert_eq!((topic.publish(News(4)), topic.subscribers()), (0, 0));
}

/// An actor that notes the items of a stream.
struct Meter {
    values: Option<stream::BoxStream<'static, u32>>,
    notes: Diary,
}

#[actor(local)]
impl Meter {
    fn on_start(&mut self, ctx: &mut Ctx<Self>) -> Result<(), BoxError> {
        let values = self.values.take().ok_or("the stream has ended")?;
        ctx.attach_stream(values, |value| match value {
            0..=9 => Measure { value },
            _ => std::panic::resume_unwind(Box::new("out of range")),
        });
        Ok(())
    }

    #[message]
    fn measure(&mut self, value: u32) {
        self.notes.note(value.to_string());
    }
}

#[tokio::test(start_paused = true)]
async fn an_actor_gets_the_items_of_a_stream_and_fails_with_it() {
    let system = ActorSystem::new("test");
    let (notes, mut read) = diary();
    let (open, gate) = oneshot::channel();
    let values = stream::iter(7..=9).chain(gate.map(Result::unwrap).into_stream()).boxed();
    let meter = system.spawn(Meter { values: Some(values), notes }).mailbox(1).await.unwrap();
    read.expect(&["7", "8", "9"]).await;
    open.send(10).unwrap();
    let reason = soon(ActorRef::end(&meter)).await;
    assert!(matches!(&reason, StopReason::Failed(failure) if failure.reason == "out of range"), "{reason:?}");
}

#[tokio::test(start_paused = true)]
async fn a_stream_that_is_always_ready_lets_its_actor_run_and_items_without_room_are_counted() {
    const ITEMS: usize = 10_000;
    let system = ActorSystem::new("test");
    let (notes, mut read) = diary();
    let (end, ended) = oneshot::channel();
    let last = async { end.send(()).map(|()| 0).unwrap() };
    let values = stream::repeat(0).take(ITEMS - 1).chain(stream::once(last)).boxed();
    let meter = system.spawn(Meter { values: Some(values), notes }).mailbox(1).overflow(Overflow::Fail).await.unwrap();
    soon(ended).await.unwrap();
    meter.drain();
    soon(meter.stopped()).await;
    let handled = read.rest().len();
    assert!(handled > 10, "the actor has handled {handled} items");
    assert_eq!(system.dead_letters().count(DeadReason::NoRoom), (ITEMS - handled) as u64);
}

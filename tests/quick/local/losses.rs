//! Tests that a drain finishes what it has accepted, and that a shutdown reports what it has lost.

use std::panic::resume_unwind;
use std::time::Duration;

use casty::prelude::*;
use casty::{Deferred, Shutdown};
use casty_tests::cluster::Cluster;
use casty_tests::log::Log;
use tokio::time::{Instant, sleep};

use crate::support::{Worker, diary, soon};

struct FailsInOnStop;

#[actor]
impl FailsInOnStop {
    fn on_stop(&mut self) {
        resume_unwind(Box::new("cannot flush"));
    }
}

struct FailsInDrop;

#[actor]
impl FailsInDrop {}

impl Drop for FailsInDrop {
    fn drop(&mut self) {
        resume_unwind(Box::new("cannot flush"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_counts_the_panics_of_on_stop_destructors_and_last_messages() {
    let system = ActorSystem::new("test");
    let (notes, _read) = diary();
    let _in_on_stop = system.spawn(FailsInOnStop).await.unwrap();
    let in_drop = system.spawn(FailsInDrop).await.unwrap();
    let mut worker = Worker::new("w", &notes);
    worker.directive = Directive::Resume;
    let worker = system.spawn(worker).await.unwrap();
    // This failure is over before the shutdown starts.
    assert_eq!(worker.fail().await, Err(AskError::Failed));
    let (open, gate) = tokio::sync::oneshot::channel();
    worker.wait(gate).send().await.unwrap();
    worker.fail().send().await.unwrap();

    let release = async {
        soon(ActorRef::end(&in_drop)).await;
        open.send(()).unwrap();
    };
    let (report, ()) = tokio::join!(system.shutdown(), release);
    assert_eq!((report.failed, report.dead_letters, report.is_clean()), (3, 0, false));
}

const SHORT: Duration = Duration::from_millis(200);
const LONG_POLL: Duration = Duration::from_secs(4);

struct Pages;

#[actor]
impl Pages {
    #[message]
    fn load(&mut self, takes: Duration, ctx: &mut Ctx<Self>) -> Deferred<()> {
        ctx.reply_later(sleep(takes))
    }

    #[message]
    fn ping(&self) {}
}

/// Ends an actor that owes one reply. Returns the answer, the time that it took, and the result of `end`.
async fn end_while_owing<T>(
    takes: Duration,
    end: impl AsyncFnOnce(&ActorSystem, &ActorRef<Pages>) -> T,
) -> (Result<(), AskError>, Duration, T) {
    let system = ActorSystem::new("test");
    let pages = system.spawn(Pages).await.unwrap();
    let began = Instant::now();

    let ask = async { (pages.load(takes).await, began.elapsed()) };
    let end = async {
        pages.ping().await.unwrap();
        end(&system, &pages).await
    };
    let ((answer, took), ended) = tokio::join!(ask, end);
    (answer, took, ended)
}

#[tokio::test(start_paused = true)]
async fn a_drain_waits_one_second_for_its_replies_and_then_warns() {
    let log = Log::default();
    let _recording = log.record();
    assert_eq!(end_while_owing(SHORT, async |_, pages| pages.drain()).await, (Ok(()), SHORT, ()));
    assert!(log.lines_with("reply_later").is_empty());

    let (answer, took, ()) = end_while_owing(LONG_POLL, async |_, pages| pages.drain()).await;
    assert_eq!((answer, took), (Err(AskError::Stopped), Duration::from_secs(1)));
    assert_eq!(log.lines_with("reply_later").len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_stop_cuts_the_wait_for_replies_short() {
    let drain_then_stop = async |_: &ActorSystem, pages: &ActorRef<Pages>| {
        pages.drain();
        sleep(SHORT).await;
        pages.stop();
    };
    assert_eq!(end_while_owing(LONG_POLL, drain_then_stop).await, (Err(AskError::Stopped), SHORT, ()));
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_that_drops_a_reply_is_not_clean_and_not_late() {
    let (answer, _, report) = end_while_owing(SHORT, async |system, _| system.shutdown().await).await;
    assert_eq!((answer, report.is_clean()), (Ok(()), true));

    for how in [Shutdown::new(), Shutdown::new().drain_within(SHORT), Shutdown::new().reject()] {
        let (answer, _, report) = end_while_owing(LONG_POLL, async |system, _| system.shutdown_with(&how).await).await;
        assert_eq!((answer, report.failed, report.late), (Err(AskError::Stopped), 1, 0), "{how:?}");
    }
}

#[persistent]
struct Buffer {
    lines: u32,
}

#[actor(name = "losses.Buffer")]
impl Buffer {
    fn new(_: EntityId) -> Self {
        Self { lines: 0 }
    }

    #[message]
    fn append(&mut self) {
        self.lines += 1;
    }

    fn on_stop(&mut self, ctx: &mut Ctx<Self>) {
        if ctx.stop_reason() == Some(&StopReason::Stopped) {
            ctx.fail("cannot flush");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_shutdown_of_a_node_counts_the_failed_on_stop_of_an_entity() {
    let mut cluster = Cluster::start_paused(1, |config| config).await;
    cluster.entities::<Buffer>("buffer").await[0].entity("one").append().await.unwrap();

    assert_eq!(cluster.take(0).shutdown().await.failed, 1);
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_counts_the_failure_of_an_actor_that_was_already_told_to_stop() {
    let system = ActorSystem::new("test");
    let actor = system.spawn(FailsInOnStop).await.unwrap();
    actor.stop();

    assert_eq!(system.shutdown().await.failed, 1);
}

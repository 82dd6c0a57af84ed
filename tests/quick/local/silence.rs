//! Tests that the log or the report of a shutdown tells of each loss and each hang.

use std::future::pending;
use std::panic::resume_unwind;
use std::time::Duration;

use casty::prelude::*;
use casty::{Deferred, Replier, SpawnError};
use casty_tests::log::Log;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};

use crate::support::{Diary, Worker, diary, soon};

const LIMIT: Duration = Duration::from_millis(200);

/// Longer than a hook may take without a warning.
const LONG: Duration = Duration::from_secs(30);

#[derive(Default)]
struct Link {
    hangs_in_on_stop: bool,
    waiting: Vec<Replier<()>>,
}

#[actor(local)]
impl Link {
    #[message]
    fn break_down(&mut self, ctx: &mut Ctx<Self>) {
        self.hangs_in_on_stop = true;
        ctx.fail("the peer has gone");
    }

    #[message]
    fn ping(&self) {}

    #[message]
    fn poll(&mut self) -> Deferred<()> {
        let (replier, deferred) = Deferred::channel();
        self.waiting.push(replier);
        deferred
    }

    #[message]
    fn download(&mut self, ctx: &mut Ctx<Self>) -> Deferred<()> {
        ctx.reply_later(async {
            sleep(LIMIT).await;
            resume_unwind(Box::new("the page is damaged"))
        })
    }

    #[message]
    fn spawn_worker(&mut self, notes: Diary, ctx: &mut Ctx<Self>) -> Deferred<ActorRef<Worker>> {
        let spawn = ctx.spawn(Worker::new("w", &notes));
        ctx.reply_later(async { spawn.await.unwrap() })
    }

    #[message]
    fn link_with(&mut self, worker: ActorRef<Worker>, ctx: &mut Ctx<Self>) {
        ctx.link(&worker).unwrap();
    }

    async fn on_stop(&mut self) {
        if self.hangs_in_on_stop {
            pending().await
        }
    }
}

#[derive(Debug, thiserror::Error)]
#[error("cannot open the store")]
struct CannotOpen(#[source] std::io::Error);

async fn fail_to_open(_: &mut Ctx<Link>) -> Result<Link, BoxError> {
    sleep(LIMIT).await;
    Err(CannotOpen(std::io::Error::other("permission denied")).into())
}

#[tokio::test(start_paused = true)]
async fn a_hanging_start_and_a_hanging_on_stop_are_named_without_a_parent() {
    let log = Log::default();
    let _recording = log.record();
    let system = ActorSystem::new("test");
    let starting = system.spawn_async::<Link, _>(async |_| pending().await).named("starting").await.unwrap();
    let stopping = system.spawn(Link::default()).named("stopping").await.unwrap();
    stopping.break_down().await.unwrap();

    timeout(LONG, starting.stopped()).await.unwrap_err();
    let lines = log.lines_with("takes long");
    assert_eq!(lines.len(), 2, "{lines:?}");
    assert!(lines.iter().any(|line| line.contains("starting") && line.contains("the constructor")), "{lines:?}");
    assert!(lines.iter().any(|line| line.contains("stopping") && line.contains("on_stop")), "{lines:?}");
}

#[tokio::test(start_paused = true)]
async fn stop_within_limits_on_stop_before_a_restart() {
    let log = Log::default();
    let _recording = log.record();
    let system = ActorSystem::new("test");
    let link = system.spawn_with(Link::default).stop_within(LIMIT).await.unwrap();

    link.break_down().await.unwrap();
    assert_eq!(link.ping().await, Ok(()));
    assert_eq!(log.lines_with("`stop_within`").len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_start_for_which_nobody_waits_any_more_frees_its_name_within_the_limit() {
    let system = ActorSystem::new("test");
    let spawn = system.spawn_async::<Link, _>(async |_| pending().await).named("db").stop_within(LIMIT);
    timeout(LIMIT, spawn.started()).await.unwrap_err();

    // On a paused clock, this wait ends after all other work.
    timeout(2 * LIMIT, pending::<()>()).await.unwrap_err();
    let _second = system.spawn(Link::default()).named("db").await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_panic_in_a_later_reply_is_logged_and_counted() {
    let log = Log::default();
    let _recording = log.record();
    let system = ActorSystem::new("test");
    let link = system.spawn(Link::default()).await.unwrap();
    assert_eq!(link.download().await, Err(AskError::Failed));

    link.download().send().await.unwrap();
    assert_eq!(system.shutdown().await.failed, 1);
    assert_eq!(log.lines_with("the page is damaged").len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_counts_the_repliers_that_an_actor_drops() {
    let system = ActorSystem::new("test");
    let link = system.spawn(Link::default()).await.unwrap();

    let shut_down = async {
        link.ping().await.unwrap();
        system.shutdown().await
    };
    let (reply, report) = tokio::join!(biased; link.poll().into_future(), shut_down);
    assert_eq!((reply, report.failed), (Err(AskError::Stopped), 1));
}

#[tokio::test(start_paused = true)]
async fn a_failed_constructor_is_reported_with_the_source_of_its_error() {
    let log = Log::default();
    let _recording = log.record();
    let system = ActorSystem::new("test");

    let reason = "cannot open the store: permission denied".to_owned();
    assert_eq!(system.spawn_async(fail_to_open).started().await.unwrap_err(), SpawnError::StartFailed { reason });
    assert_eq!(log.lines_with("the start failed").len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_drain_ends_the_retries_of_a_start_unless_messages_wait() {
    for has_message in [false, true] {
        let system = ActorSystem::new("test");
        let restarts = Restarts::at_most(100, LONG).backoff(LONG, LONG);
        let link = system.spawn_async(fail_to_open).restarts(restarts).await.unwrap();
        if has_message {
            link.ping().send().await.unwrap();
        }

        let since = Instant::now();
        let report = system.shutdown().await;
        assert_eq!((report.failed, report.late), (1, usize::from(has_message)));
        if !has_message {
            assert!(since.elapsed() <= 2 * LIMIT);
            assert!(matches!(ActorRef::end(&link).await, StopReason::StartFailed(_)));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_link_that_stops_an_actor_is_logged_with_both_names() {
    let log = Log::default();
    let _recording = log.record();
    let system = ActorSystem::new("test");
    let (notes, _read) = diary();
    let worker = system.spawn(Worker::new("w", &notes)).named("socket").await.unwrap();
    let link = system.spawn(Link::default()).named("session").await.unwrap();
    link.link_with(worker.clone()).await.unwrap();

    worker.fail().await.unwrap_err();
    soon(link.stopped()).await;
    let lines = log.lines_with("linked");
    assert!(matches!(&lines[..], [line] if line.contains("socket") && line.contains("session")), "{lines:?}");
}

#[tokio::test(start_paused = true)]
async fn the_messages_that_a_child_loses_with_its_parent_are_logged() {
    let log = Log::default();
    let _recording = log.record();
    let system = ActorSystem::new("test");
    let (notes, mut read) = diary();
    let link = system.spawn(Link::default()).await.unwrap();
    let worker = link.spawn_worker(notes).await.unwrap();
    let (open, gate) = oneshot::channel();
    worker.wait(gate).send().await.unwrap();
    for n in 0..3 {
        worker.work(n).send().await.unwrap();
    }
    read.expect(&["w made", "w starts", "w waits"]).await;

    link.stop();
    timeout(LIMIT, link.stopped()).await.unwrap_err();
    open.send(()).unwrap();
    soon(link.stopped()).await;
    assert_eq!(log.lines_with("messages=3").len(), 1);
}

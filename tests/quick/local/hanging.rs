//! Tests supervisors whose children hang.

use std::future::pending;
use std::time::Duration;

use casty::prelude::*;
use casty_tests::log::Log;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

use crate::support::{Diary, Worker, diary, soon};

const LIMIT: Duration = Duration::from_secs(5);

/// Restarts its two children together.
struct Supervisor {
    diary: Diary,
    limit: Option<Duration>,
    children: Vec<ActorRef<Worker>>,
}

#[actor(local)]
impl Supervisor {
    async fn on_start(&mut self, ctx: &mut Ctx<Self>) -> Result<(), BoxError> {
        ctx.supervise(Strategy::OneForAll);
        for name in ["link", "sibling"] {
            let diary = self.diary.clone();
            let mut spawn = ctx.spawn_with(move || Worker::new(name, &diary)).named(name);
            if let Some(limit) = self.limit {
                spawn = spawn.stop_within(limit);
            }
            self.children.push(spawn.started().await?);
        }
        Ok(())
    }

    #[message]
    fn children(&self) -> Vec<ActorRef<Worker>> {
        self.children.clone()
    }

    fn on_error(&mut self, failure: &Failure) -> Directive {
        self.diary.note(failure.to_string());
        Directive::Restart
    }
}

/// Returns a supervisor whose first child hangs until the sender is dropped.
async fn with_hanging_child(
    system: &ActorSystem,
    diary: Diary,
    limit: Option<Duration>,
) -> (ActorRef<Supervisor>, Vec<ActorRef<Worker>>, oneshot::Sender<()>) {
    let make = move || Supervisor { diary: diary.clone(), limit, children: Vec::new() };
    let supervisor = system.spawn_with(make).await.unwrap();
    let children = supervisor.children().await.unwrap();

    let (release, gate) = oneshot::channel();
    children[0].wait(gate).timeout(Duration::from_millis(20)).await.unwrap_err();
    (supervisor, children, release)
}

#[tokio::test(start_paused = true)]
async fn a_group_restart_names_the_sibling_that_it_waits_for() {
    let log = Log::default();
    let _recording = log.record();
    let system = ActorSystem::new("test");
    let (_supervisor, children, _release) = with_hanging_child(&system, diary().0, None).await;

    children[1].fail().await.unwrap_err();
    timeout(Duration::from_secs(3600), children[0].stopped()).await.unwrap_err();

    let lines = log.lines_with("holds up");
    assert!(matches!(&lines[..], [line] if line.contains("`link`") && line.contains("Supervisor")), "{lines:?}");
}

#[tokio::test(start_paused = true)]
async fn a_parent_stops_once_its_hanging_child_is_dropped() {
    let system = ActorSystem::new("test");
    let (supervisor, children, _release) = with_hanging_child(&system, diary().0, Some(LIMIT)).await;
    let began = Instant::now();

    supervisor.stop();

    assert_eq!(soon(ActorRef::end(&supervisor)).await, StopReason::Stopped);
    assert_eq!(began.elapsed(), LIMIT);
    assert_eq!(ActorRef::end(&children[0]).await, StopReason::Aborted);
    assert_eq!(ActorRef::end(&children[1]).await, StopReason::Stopped);
}

#[tokio::test(start_paused = true)]
async fn a_child_that_is_dropped_in_a_group_restart_fails_its_parent() {
    let system = ActorSystem::new("test");
    let (diary, mut read) = diary();
    let (supervisor, children, _release) = with_hanging_child(&system, diary, Some(LIMIT)).await;

    children[1].fail().await.unwrap_err();

    while !read.line().await.ends_with("`link` failed: it did not stop within 5s for a group restart") {}
    let replaced = supervisor.children().await.unwrap();
    assert_ne!(replaced[0], children[0]);
    assert_eq!(replaced[0].work(1).await, Ok(0));
}

#[tokio::test(start_paused = true)]
async fn the_limit_covers_on_stop_and_a_shutdown_reports_it() {
    struct NeverFlushes;

    #[actor]
    impl NeverFlushes {
        async fn on_stop(&mut self) {
            pending::<()>().await;
        }
    }

    let system = ActorSystem::new("test");
    let actor = system.spawn(NeverFlushes).stop_within(LIMIT).await.unwrap();
    timeout(2 * LIMIT, actor.stopped()).await.expect_err("the limit only starts with a stop");

    let report = system.shutdown().await;
    assert_eq!((report.failed, report.late), (1, 0));
    assert_eq!(ActorRef::end(&actor).await, StopReason::Aborted);
}

//! Tests the shutdown of an actor system: its phases, time limits, modes and signals.

use std::pin::pin;
use std::time::Duration;

use casty::actor::Spawn;
use casty::prelude::*;
use casty::{DeadLetter, Shutdown, SpawnError};
use futures_util::FutureExt;
#[cfg(unix)]
use rustix::process::{Signal, getpid, kill_process};
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::support::{Diary, Worker, diary, soon};

/// An actor that asks another actor for each message.
struct Front {
    back: ActorRef<Worker>,
    diary: Diary,
}

#[actor(local)]
impl Front {
    #[message]
    async fn wait(&mut self, gate: oneshot::Receiver<()>) {
        self.diary.note("front waits");
        let _ = gate.await;
    }

    #[message]
    async fn pass(&mut self, n: u64) {
        let handled = self.back.work(n).await;
        self.diary.note(format!("front got {handled:?}"));
    }

    /// Spawns a child and uses it. Then tries to spawn an actor that is not a child.
    #[message]
    async fn delegate(&mut self, ctx: &mut Ctx<Self>) {
        let child = ctx.spawn(Worker::new("child", &self.diary)).await.unwrap();
        child.work(1).await.unwrap();
        self.diary.note(format!("root {:?}", ctx.system().spawn(Worker::new("root", &self.diary)).await.err()));
    }

    fn on_stop(&mut self) {
        self.diary.note("front stops");
    }
}

#[tokio::test(start_paused = true)]
async fn actors_of_a_later_phase_answer_until_the_earlier_phase_has_stopped() {
    let system = ActorSystem::new("test");
    let (notes, mut read) = diary();
    let back = system.spawn(Worker::new("back", &notes)).shutdown_phase(1).await.unwrap();
    let front = system.spawn(Front { back, diary: notes }).await.unwrap();
    let (open, gate) = oneshot::channel();
    front.wait(gate).send().await.unwrap();
    front.pass(7).send().await.unwrap();
    read.expect(&["back made", "back starts", "front waits"]).await;
    let (report, ()) = tokio::join!(soon(system.shutdown()), async { open.send(()).unwrap() });
    assert!(report.is_clean(), "{report:?}");
    let lines = ["back works 7", "front got Ok(0)", "front stops", "back stops", "back dropped"];
    read.expect(&lines).await;
}

#[tokio::test(start_paused = true)]
async fn a_phase_that_exceeds_its_limit_is_stopped_and_the_next_phase_still_drains() {
    let how = Shutdown::new()
        .drain_within(Duration::from_secs(100))
        .drain_phase_within(0, Duration::from_secs(3))
        .stop_within(Duration::from_secs(2));
    let system = ActorSystem::builder("test").shutdown(how).build();
    let (notes, mut read) = diary();
    let back = system.spawn(Worker::new("back", &notes)).shutdown_phase(1).await.unwrap();
    let front = system.spawn(Front { back: back.clone(), diary: notes }).await.unwrap();
    let (_never, gate) = oneshot::channel();
    front.wait(gate).send().await.unwrap();
    front.pass(7).send().await.unwrap();
    read.expect(&["back made", "back starts", "front waits"]).await;
    let (late, gate) = oneshot::channel();
    back.wait(gate).send().await.unwrap();
    back.work(8).send().await.unwrap();
    let started = Instant::now();
    let report = async {
        let report = soon(system.shutdown()).await;
        (report, started.elapsed())
    };
    let ((report, took), ()) = tokio::join!(report, async {
        // This is later than all limits of the first phase, and long before those of the second.
        tokio::time::sleep(Duration::from_secs(20)).await;
        late.send(()).unwrap();
    });
    // The message that was queued at `front` became a dead letter.
    assert_eq!((report.late, report.aborted, report.stuck, report.dead_letters), (1, 1, 0, 1));
    assert!(took >= Duration::from_secs(20) && took < Duration::from_secs(21), "{took:?}");
    read.expect(&["back waits", "back works 8", "back stops", "back dropped"]).await;
}

#[tokio::test(start_paused = true)]
async fn a_rejecting_shutdown_finishes_the_current_message_and_counts_the_rest_as_dead_letters() {
    let system = ActorSystem::new("test");
    let (notes, mut read) = diary();
    let worker = system.spawn(Worker::new("worker", &notes)).await.unwrap();
    let (open, gate) = oneshot::channel();
    worker.wait(gate).send().await.unwrap();
    read.expect(&["worker made", "worker starts", "worker waits"]).await;
    for n in 0..5 {
        worker.work(n).send().await.unwrap();
    }
    let asked = worker.work(5);
    let shutdown = async {
        let how = Shutdown::new().reject();
        let mut shutdown = pin!(system.shutdown_with(&how));
        assert!(futures_util::poll!(shutdown.as_mut()).is_pending());
        open.send(()).unwrap();
        shutdown.await
    };
    let (asked, report) = tokio::join!(soon(asked), soon(shutdown));
    assert_eq!(asked, Err(AskError::Stopped));
    assert_eq!((report.dead_letters, report.late, report.aborted), (6, 0, 0));
    read.expect(&["worker stops", "worker dropped"]).await;
}

#[tokio::test(start_paused = true)]
async fn while_the_system_drains_only_children_can_be_spawned() {
    let system = ActorSystem::new("test");
    let (notes, mut read) = diary();
    let back = system.spawn(Worker::new("back", &notes)).shutdown_phase(1).await.unwrap();
    let front = system.spawn(Front { back, diary: notes.clone() }).await.unwrap();
    let (open, gate) = oneshot::channel();
    front.wait(gate).send().await.unwrap();
    front.delegate().send().await.unwrap();
    read.expect(&["back made", "back starts", "front waits"]).await;
    let (report, ()) = tokio::join!(soon(system.shutdown()), async { open.send(()).unwrap() });
    assert!(report.is_clean(), "{report:?}");
    read.expect(&["child made", "child starts", "child works 1", "root made", "root dropped"]).await;
    let refused = SpawnError::ShutDown { system: "test".to_owned() };
    let mut lines = read.rest();
    lines.retain(|line| !line.starts_with("child"));
    assert_eq!(lines[0], format!("root {:?}", Some(refused)));
    assert_eq!(lines[1..], ["front stops", "back stops", "back dropped"]);
    assert!(system.spawn(Worker::new("late", &notes)).await.is_err());
}

#[cfg(unix)]
#[tokio::test]
async fn the_first_signal_shuts_down_in_order_and_the_second_stops_immediately() {
    let how = Shutdown::new().drain_within(Duration::from_secs(3_600)).stop_within(Duration::from_secs(3_600));
    let system = ActorSystem::builder("test").shutdown(how).build();
    let (notes, mut read) = diary();
    let worker = system.spawn(Worker::new("worker", &notes)).await.unwrap();
    let (_never, gate) = oneshot::channel();
    worker.wait(gate).send().await.unwrap();
    worker.work(1).send().await.unwrap();
    read.expect(&["worker made", "worker starts", "worker waits"]).await;

    let mut ended = pin!(system.shutdown_on_ctrl_c());
    // The signal handlers are installed by the first poll.
    assert!(futures_util::poll!(ended.as_mut()).is_pending());
    kill_process(getpid(), Signal::INT).unwrap();
    let in_order = async {
        // When the system refuses new actors, the shutdown has started.
        while !refuses(&system, &notes) {
            assert!(
                futures_util::poll!(ended.as_mut()).is_pending(),
                "the shutdown ended while a handler was still waiting"
            );
            tokio::task::yield_now().await;
        }
    };
    soon(in_order).await;
    kill_process(getpid(), Signal::TERM).unwrap();
    let report: casty::ShutdownReport = soon(ended).await.unwrap();
    assert_eq!((report.late, report.aborted, report.stuck), (0, 1, 0));
    soon(worker.stopped()).await;
}

/// Returns whether the system refuses new actors.
fn refuses(system: &ActorSystem, notes: &Diary) -> bool {
    let spawn = system.spawn(Worker::new("probe", notes)).into_future();
    matches!(spawn.now_or_never(), Some(Err(SpawnError::ShutDown { .. })))
}

/// Records the dead letters that it receives.
struct DeadLetterRecorder(Diary);

#[actor(local)]
impl DeadLetterRecorder {
    #[handler]
    fn record(&mut self, letter: DeadLetter) {
        self.0.note(format!("dead letter {}", letter.message.rsplit("::").next().unwrap_or_default()));
    }
}

#[tokio::test(start_paused = true)]
async fn a_dead_letter_subscriber_of_a_later_phase_receives_the_dead_letters_of_the_shutdown() {
    let system = ActorSystem::new("test");
    let (notes, mut read) = diary();
    let recorder = system.spawn(DeadLetterRecorder(notes.clone())).shutdown_phase(u8::MAX).await.unwrap();
    system.dead_letters().topic().subscribe(&recorder);
    let worker = system.spawn(Worker::new("worker", &notes)).await.unwrap();
    let (_never, gate) = oneshot::channel();
    worker.wait(gate).send().await.unwrap();
    read.expect(&["worker made", "worker starts", "worker waits"]).await;
    worker.work(1).send().await.unwrap();
    let report = soon(system.shutdown()).await;
    assert_eq!((report.dead_letters, report.aborted), (1, 1), "{report:?}");
    let lines = read.rest();
    assert!(lines.contains(&"dead letter Work".to_owned()), "{lines:?}");
}

/// An actor that shuts down its own system.
struct Admin(Diary);

#[actor(local)]
impl Admin {
    #[message]
    async fn end(&mut self, ctx: &mut Ctx<Self>) {
        ctx.system().shutdown().await;
        self.0.note("admin survived");
    }
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_awaited_by_a_handler_also_stops_the_later_phases() {
    let system = ActorSystem::new("test");
    let (notes, mut read) = diary();
    let back = system.spawn(Worker::new("back", &notes)).shutdown_phase(1).await.unwrap();
    let admin = system.spawn(Admin(notes.clone())).await.unwrap();
    admin.end().send().await.unwrap();
    soon(back.stopped()).await;
    read.expect(&["back made", "back starts", "back stops", "back dropped"]).await;
    assert!(refuses(&system, &notes));
    soon(admin.stopped()).await;
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_continues_after_its_future_is_dropped() {
    let system = ActorSystem::new("test");
    let (notes, _read) = diary();
    let back = system.spawn(Worker::new("back", &notes)).shutdown_phase(1).await.unwrap();
    let worker = system.spawn(Worker::new("worker", &notes)).await.unwrap();
    let (_never, gate) = oneshot::channel();
    worker.wait(gate).send().await.unwrap();
    assert!(tokio::time::timeout(Duration::from_secs(1), system.shutdown()).await.is_err());
    soon(back.stopped()).await;
    assert_eq!(back.work(1).await, Err(AskError::Stopped));
}

/// An actor that spawns a child while it is being dropped in a handler.
struct Parent;

/// An actor whose `on_start` never completes, so it never checks whether it should stop.
struct NeverStarts;

#[actor(local)]
impl NeverStarts {
    async fn on_start(&mut self) -> Result<(), BoxError> {
        std::future::pending().await
    }
}

struct SpawnOnDrop(Option<Spawn<NeverStarts>>);

impl Drop for SpawnOnDrop {
    fn drop(&mut self) {
        let child = self.0.take().and_then(|spawn| spawn.into_future().now_or_never());
        assert!(child.is_some_and(|child| child.is_ok()), "the parent has not stopped yet, so it can spawn a child");
    }
}

#[actor(local)]
impl Parent {
    #[message]
    async fn linger(&mut self, ctx: &mut Ctx<Self>) {
        let _last = SpawnOnDrop(Some(ctx.spawn(NeverStarts)));
        std::future::pending().await
    }
}

#[tokio::test(start_paused = true)]
async fn actors_spawned_while_others_are_dropped_are_also_dropped() {
    let system = ActorSystem::new("test");
    let parent = system.spawn(Parent).await.unwrap();
    parent.linger().send().await.unwrap();
    tokio::task::yield_now().await;
    let report = soon(system.shutdown()).await;
    assert_eq!((report.late, report.aborted, report.stuck), (1, 1, 0));
}

#[tokio::test(start_paused = true)]
async fn a_pool_stops_in_its_shutdown_phase() {
    let system = ActorSystem::new("test");
    let (notes, mut read) = diary();
    let of_pool = notes.clone();
    let pool = system.pool(1, move || Worker::new("pooled", &of_pool)).shutdown_phase(2).await.unwrap();
    let worker = system.spawn(Worker::new("worker", &notes)).shutdown_phase(1).await.unwrap();
    assert!(soon(system.shutdown()).await.is_clean());
    let ends: Vec<_> = read.rest().into_iter().filter(|line| line.ends_with("stops")).collect();
    assert_eq!(ends, ["worker stops", "pooled stops"]);
    drop((pool, worker));
}

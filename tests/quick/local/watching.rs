//! Tests watches and links: a watcher is notified exactly once when an actor stops.

use std::time::Duration;

use casty::prelude::*;
use tokio::sync::oneshot;

use crate::support::{Diary, Worker, diary, soon};

/// An actor that watches workers and records their terminations.
struct Watcher {
    notes: Diary,
}

#[actor(local)]
impl Watcher {
    #[message]
    fn watch(&mut self, worker: ActorRef<Worker>, ctx: &mut Ctx<Self>) {
        ctx.watch(&worker).unwrap();
    }

    #[message]
    fn unwatch(&mut self, worker: ActorRef<Worker>, ctx: &mut Ctx<Self>) -> bool {
        ctx.unwatch(&worker)
    }

    /// Waits until the gate opens, then unwatches the worker. If `rewatch` is set, watches it again.
    #[message]
    async fn change(
        &mut self,
        worker: ActorRef<Worker>,
        gate: oneshot::Receiver<()>,
        rewatch: bool,
        ctx: &mut Ctx<Self>,
    ) {
        self.notes.note("watcher waits");
        let _ = gate.await;
        ctx.unwatch(&worker);
        if rewatch {
            ctx.watch(&worker).unwrap();
        }
    }

    #[message]
    fn link(&mut self, worker: ActorRef<Worker>, ctx: &mut Ctx<Self>) {
        ctx.link(&worker).unwrap();
    }

    #[message]
    fn unlink(&mut self, worker: ActorRef<Worker>, ctx: &mut Ctx<Self>) -> bool {
        ctx.unlink(&worker)
    }

    #[message]
    fn hello(&mut self) {
        self.notes.note("watcher says hello");
    }

    #[message]
    fn fail(&mut self) {
        std::panic::resume_unwind(Box::new("the watcher was told to fail"));
    }

    #[message]
    async fn wait(&mut self, gate: oneshot::Receiver<()>) {
        self.notes.note("watcher waits");
        let _ = gate.await;
    }

    fn on_terminated(&mut self, terminated: Terminated) {
        let Terminated { who, reason, .. } = terminated;
        self.notes.note(format!("{}: {reason}", who.name().unwrap_or("nameless")));
    }

    fn on_stop(&mut self) {
        self.notes.note("watcher stops");
    }
}

struct Scene {
    system: ActorSystem,
    notes: Diary,
    read: crate::support::Reader,
    /// A separate diary for workers, so that `read` contains only the watcher's lines.
    silent: Diary,
    watcher: ActorRef<Watcher>,
}

impl Scene {
    async fn new() -> Self {
        let system = ActorSystem::new("test");
        let (notes, read) = diary();
        let (silent, _) = diary();
        let made = notes.clone();
        let watcher = system.spawn_with(move || Watcher { notes: made.clone() }).await.unwrap();
        Self { system, notes, read, silent, watcher }
    }

    async fn worker(&self) -> ActorRef<Worker> {
        self.system.spawn(Worker::new("w", &self.silent)).named("w").await.unwrap()
    }

    /// Returns all notifications that the watcher has received so far.
    async fn heard(&mut self) -> Vec<String> {
        soon(self.watcher.hello()).await.unwrap();
        let mut lines = Vec::new();
        loop {
            let line = self.read.line().await;
            if line == "watcher says hello" {
                return lines;
            }
            lines.push(line);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_watcher_is_notified_once_with_the_reason() {
    let mut scene = Scene::new().await;
    let stopped = scene.worker().await;
    soon(scene.watcher.watch(stopped.clone())).await.unwrap();
    soon(scene.watcher.watch(stopped.clone())).await.unwrap();
    stopped.stop();
    soon(stopped.stopped()).await;
    assert_eq!(scene.heard().await, ["w: it stopped normally"]);

    let failed = scene.worker().await;
    soon(scene.watcher.watch(failed.clone())).await.unwrap();
    assert_eq!(soon(failed.fail()).await, Err(AskError::Failed));
    soon(failed.stopped()).await;
    assert_eq!(scene.heard().await, ["w: it failed: w was told to fail"]);

    let mut worker = Worker::new("w", &scene.silent);
    worker.fails_to_start = true;
    let worker = scene.system.spawn(worker).named("w").await.unwrap();
    soon(scene.watcher.watch(worker.clone())).await.unwrap();
    soon(worker.stopped()).await;
    assert_eq!(scene.heard().await, ["w: it could not start: it is lame"]);
}

#[tokio::test(start_paused = true)]
async fn watching_a_stopped_actor_notifies_immediately_with_the_reason() {
    let mut scene = Scene::new().await;
    let worker = scene.worker().await;
    assert_eq!(soon(worker.fail()).await, Err(AskError::Failed));
    soon(worker.stopped()).await;
    for _ in 0..2 {
        soon(scene.watcher.watch(worker.clone())).await.unwrap();
        assert_eq!(scene.heard().await, ["w: it failed: w was told to fail"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_watch_does_not_keep_an_actor_alive() {
    let mut scene = Scene::new().await;
    let worker = scene.worker().await;
    soon(scene.watcher.watch(worker.clone())).await.unwrap();
    drop(worker);
    assert_eq!(scene.read.line().await, "w: it stopped normally", "who watches does not keep it alive");
    assert!(scene.heard().await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_restart_does_not_notify_watchers() {
    let mut scene = Scene::new().await;
    let silent = scene.silent.clone();
    let worker = scene.system.spawn_with(move || Worker::new("w", &silent)).named("w").await.unwrap();
    soon(scene.watcher.watch(worker.clone())).await.unwrap();
    assert_eq!(soon(worker.fail()).await, Err(AskError::Failed));
    assert_eq!(soon(worker.work(1)).await, Ok(0));
    assert!(scene.heard().await.is_empty());
    worker.stop();
    soon(worker.stopped()).await;
    assert_eq!(scene.heard().await, ["w: it stopped normally"], "the watch outlives the restart");
}

#[tokio::test(start_paused = true)]
async fn after_unwatch_the_watcher_is_not_notified() {
    let mut scene = Scene::new().await;
    let worker = scene.worker().await;
    soon(scene.watcher.watch(worker.clone())).await.unwrap();
    assert_eq!(soon(scene.watcher.unwatch(worker.clone())).await, Ok(true));
    assert_eq!(soon(scene.watcher.unwatch(worker.clone())).await, Ok(false));
    worker.stop();
    soon(worker.stopped()).await;
    assert!(scene.heard().await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_termination_is_handled_before_queued_messages() {
    let mut scene = Scene::new().await;
    let worker = scene.worker().await;
    soon(scene.watcher.watch(worker.clone())).await.unwrap();
    let (open, gate) = oneshot::channel();
    scene.watcher.wait(gate).send().await.unwrap();
    assert_eq!(scene.read.line().await, "watcher waits");
    scene.watcher.hello().send().await.unwrap();
    worker.stop();
    soon(worker.stopped()).await;
    open.send(()).unwrap();
    scene.read.expect(&["w: it stopped normally", "watcher says hello"]).await;
}

#[tokio::test(start_paused = true)]
async fn a_restarted_watcher_has_to_watch_again() {
    let mut scene = Scene::new().await;
    let worker = scene.worker().await;
    soon(scene.watcher.watch(worker.clone())).await.unwrap();
    assert_eq!(soon(scene.watcher.fail()).await, Err(AskError::Failed));
    assert_eq!(scene.heard().await, ["watcher stops"]);
    soon(scene.watcher.watch(worker.clone())).await.unwrap();
    worker.stop();
    soon(worker.stopped()).await;
    assert_eq!(scene.heard().await, ["w: it stopped normally"]);
}

#[tokio::test(start_paused = true)]
async fn a_pending_notification_is_delivered_only_if_the_actor_is_still_watched() {
    for (anew, heard) in [(true, &["w: it stopped normally"][..]), (false, &[])] {
        let mut scene = Scene::new().await;
        let worker = scene.worker().await;
        soon(scene.watcher.watch(worker.clone())).await.unwrap();
        let (open, gate) = oneshot::channel();
        scene.watcher.change(worker.clone(), gate, anew).send().await.unwrap();
        assert_eq!(scene.read.line().await, "watcher waits");
        worker.stop();
        soon(worker.stopped()).await;
        open.send(()).unwrap();
        assert_eq!(scene.heard().await, heard);
    }
}

#[tokio::test(start_paused = true)]
async fn a_link_survives_restarts_and_unlink_from_either_side_removes_it() {
    let mut scene = Scene::new().await;
    let (notes, silent) = (scene.notes.clone(), scene.silent.clone());
    let other = scene.system.spawn_with(move || Watcher { notes: silent.clone() }).await.unwrap();
    let third = scene.system.spawn(Watcher { notes }).await.unwrap();
    // Several links between the same actors count as one.
    let worker = scene.worker().await;
    soon(other.link(worker.clone())).await.unwrap();
    soon(third.link(worker.clone())).await.unwrap();
    soon(third.link(worker.clone())).await.unwrap();
    assert_eq!(soon(other.fail()).await, Err(AskError::Failed));
    assert_eq!(soon(worker.work(1)).await, Ok(0), "a restart does not count as a stop");
    assert_eq!(soon(third.unlink(worker.clone())).await, Ok(true));
    assert_eq!(soon(third.unlink(worker.clone())).await, Ok(false));
    assert_eq!(soon(worker.fail()).await, Err(AskError::Failed));
    soon(other.stopped()).await;
    soon(third.hello()).await.unwrap();
    assert_eq!(scene.read.rest(), ["watcher says hello"]);
}

#[tokio::test(start_paused = true)]
async fn a_failure_stops_linked_actors_but_a_requested_stop_does_not() {
    let mut scene = Scene::new().await;
    let worker = scene.worker().await;
    soon(scene.watcher.link(worker.clone())).await.unwrap();
    worker.stop();
    soon(worker.stopped()).await;
    assert!(scene.heard().await.is_empty(), "a requested stop does not stop linked actors");

    let worker = scene.worker().await;
    soon(scene.watcher.link(worker.clone())).await.unwrap();
    assert_eq!(soon(worker.fail()).await, Err(AskError::Failed));
    soon(scene.watcher.stopped()).await;
    assert_eq!(scene.read.rest(), ["watcher stops"]);
}

#[tokio::test(start_paused = true)]
async fn a_link_works_in_both_directions() {
    let mut scene = Scene::new().await;
    let worker = scene.worker().await;
    let notes = scene.notes.clone();
    let other = scene.system.spawn(Watcher { notes }).await.unwrap();
    soon(other.link(worker.clone())).await.unwrap();
    soon(scene.watcher.watch(worker.clone())).await.unwrap();
    assert_eq!(soon(other.fail()).await, Err(AskError::Failed));
    soon(worker.stopped()).await;
    let heard = scene.heard().await;
    assert!(heard.iter().any(|line| line.starts_with("w: ") && line.ends_with("with which it was linked, stopped")));
}

#[tokio::test(start_paused = true)]
async fn linking_to_a_failed_actor_stops_the_caller_immediately_but_not_after_unlink() {
    let mut scene = Scene::new().await;
    let worker = scene.worker().await;
    soon(scene.watcher.link(worker.clone())).await.unwrap();
    assert_eq!(soon(scene.watcher.unlink(worker.clone())).await, Ok(true));
    assert_eq!(soon(worker.fail()).await, Err(AskError::Failed));
    soon(worker.stopped()).await;
    assert!(scene.heard().await.is_empty());
    soon(scene.watcher.link(worker)).await.unwrap();
    soon(scene.watcher.stopped()).await;
    tokio::time::advance(Duration::from_secs(1)).await;
}

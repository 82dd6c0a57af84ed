//! Tests what keeps an actor running, and what the log says if nothing does.

use std::time::Duration;

use casty::prelude::*;
use casty_tests::log::Log;
use futures_util::stream;
use tokio::sync::oneshot;
use tokio::time::sleep;

use crate::support::{Diary, Worker, diary, soon};

/// Reads a stream, and hands out its only reference at the end of a slow start.
struct Member {
    room: Option<oneshot::Sender<ActorRef<Member>>>,
    lines: Vec<u32>,
}

#[actor(local)]
impl Member {
    async fn on_start(&mut self, ctx: &mut Ctx<Self>) -> Result<(), BoxError> {
        ctx.attach_stream(stream::iter(1..=2), |line| Hear { line });
        sleep(Duration::from_secs(1)).await;
        self.room.take().unwrap().send(ctx.myself()).unwrap();
        Ok(())
    }

    #[message]
    fn hear(&mut self, line: u32) {
        self.lines.push(line);
    }

    #[message]
    fn lines(&self) -> Vec<u32> {
        self.lines.clone()
    }
}

#[tokio::test(start_paused = true)]
async fn a_reference_from_on_start_keeps_the_actor_and_its_stream_running() {
    let system = ActorSystem::new("test");
    let (room, entered) = oneshot::channel();
    drop(system.spawn(Member { room: Some(room), lines: Vec::new() }).await.unwrap());

    let member = soon(entered).await.unwrap();
    assert_eq!(member.lines().await, Ok(vec![1, 2]));

    let weak = ActorRef::downgrade(&member);
    drop(member);
    assert!(weak.upgrade().is_none());
}

#[derive(Clone, Copy, Debug)]
enum Activity {
    Nothing,
    Timer,
    Stream,
    Child,
}

struct Service {
    activity: Activity,
    diary: Diary,
}

#[actor(local)]
impl Service {
    async fn on_start(&mut self, ctx: &mut Ctx<Self>) -> Result<(), BoxError> {
        match self.activity {
            Activity::Nothing => {}
            Activity::Timer => _ = ctx.after(Duration::from_secs(1), Tick),
            Activity::Stream => ctx.attach_stream(stream::iter([Tick]), |tick| tick),
            Activity::Child => drop(ctx.spawn(Worker::new("child", &self.diary)).keep_running().await?),
        }
        Ok(())
    }

    #[message]
    fn tick(&mut self) {
        self.diary.note("tick");
    }

    fn on_stop(&mut self) {
        self.diary.note("stops");
    }
}

const ADVICE: &str = "spawn it with `.keep_running()`";

/// Spawns two services, and drops their references. Returns the number of warnings after they have stopped.
async fn warnings(activity: Activity, spawn: impl AsyncFn(&ActorSystem, Service) -> ActorRef<Service>) -> usize {
    let log = Log::default();
    let _recording = log.record();
    let system = ActorSystem::new("test");
    for _ in 0..2 {
        let (diary, mut read) = diary();
        drop(spawn(&system, Service { activity, diary }).await);
        while read.line().await != "stops" {}
    }
    log.lines_with(ADVICE).len()
}

#[tokio::test(start_paused = true)]
async fn an_actor_that_was_meant_to_run_gets_one_warning_for_its_type() {
    for activity in [Activity::Timer, Activity::Stream, Activity::Child] {
        assert_eq!(warnings(activity, async |system, it| system.spawn(it).await.unwrap()).await, 1, "{activity:?}");
    }

    let idle = Activity::Nothing;
    assert_eq!(warnings(idle, async |system, it| system.spawn(it).named("it").await.unwrap()).await, 1);
    assert_eq!(warnings(idle, async |system, it| system.spawn(it).unique().await.unwrap()).await, 1);
    let supervised = async |system: &ActorSystem, Service { activity, diary }| {
        let spawn = system.spawn_with(move || Service { activity, diary: diary.clone() });
        spawn.restarts(Restarts::default()).await.unwrap()
    };
    assert_eq!(warnings(idle, supervised).await, 1);
}

#[tokio::test(start_paused = true)]
async fn a_named_actor_without_hooks_gets_the_warning_too() {
    struct Plain;

    #[actor]
    impl Plain {}

    let log = Log::default();
    let _recording = log.record();
    let system = ActorSystem::new("test");
    drop(system.spawn(Plain).named("plain").await.unwrap());
    let missing = system.lookup::<Plain>("plain").unwrap_err();
    soon(system.shutdown()).await;

    assert!(missing.to_string().contains("`.keep_running()`"), "{missing}");
    assert_eq!(log.lines_with(ADVICE).len(), 1);
}

#[tokio::test(start_paused = true)]
async fn an_actor_that_was_used_or_told_to_end_gets_no_warning() {
    assert_eq!(warnings(Activity::Nothing, async |system, it| system.spawn(it).await.unwrap()).await, 0);

    let uses: [fn(&ActorRef<Service>); 3] =
        [ActorRef::drain, ActorRef::stop, |service| service.try_send(Tick).unwrap()];
    for use_it in uses {
        let spawn = async |system: &ActorSystem, service| {
            let service = system.spawn(service).await.unwrap();
            use_it(&service);
            service
        };
        assert_eq!(warnings(Activity::Timer, spawn).await, 0);
    }
}

#[tokio::test(start_paused = true)]
async fn an_actor_that_keeps_running_needs_no_reference_until_its_system_ends() {
    let system = ActorSystem::new("test");
    let (diary, mut read) = diary();
    drop(system.spawn(Service { activity: Activity::Timer, diary }).named("clock").keep_running().await.unwrap());

    read.expect(&["tick"]).await;
    assert_eq!(system.lookup::<Service>("clock").unwrap().tick().await, Ok(()));

    assert!(soon(system.shutdown()).await.is_clean());
    assert_eq!(read.rest(), ["tick", "stops"]);
}

#[tokio::test(start_paused = true)]
async fn a_child_that_keeps_running_ends_with_its_parent() {
    let system = ActorSystem::new("test");
    let (diary, mut read) = diary();
    let parent = system.spawn(Service { activity: Activity::Child, diary }).started().await.unwrap();
    parent.tick().await.unwrap();
    assert_eq!(read.rest(), ["child made", "child starts", "tick"]);

    drop(parent);
    read.expect(&["child stops", "child dropped", "stops"]).await;
}

#[tokio::test(start_paused = true)]
async fn the_errors_of_a_stopped_actor_name_the_drop_of_its_system() {
    let service = Service { activity: Activity::Nothing, diary: diary().0 };
    let service = ActorSystem::new("test").spawn(service).started().await.unwrap();

    for error in [service.tick().await.unwrap_err().to_string(), service.try_send(Tick).unwrap_err().to_string()] {
        assert!(error.contains("keep its `ActorSystem`"), "{error}");
    }
}

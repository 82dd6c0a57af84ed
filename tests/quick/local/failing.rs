//! Tests `Ctx::fail`, and the reason that `on_stop` sees.

use casty::prelude::*;
use casty::testkit::TestCluster;
use casty_tests::log::Log;

use crate::support::{Diary, diary, soon};

struct Link {
    name: &'static str,
    diary: Diary,
    fails_to_flush: bool,
}

impl Link {
    fn maker(name: &'static str, diary: &Diary) -> impl FnMut() -> Self + use<> {
        let diary = diary.clone();
        move || Self { name, diary: diary.clone(), fails_to_flush: false }
    }
}

#[actor(local)]
impl Link {
    #[message]
    fn break_down(&mut self, ctx: &mut Ctx<Self>) -> u32 {
        ctx.fail("broken pipe");
        7
    }

    #[message]
    fn ping(&mut self, ctx: &mut Ctx<Self>) {
        self.diary.note(format!("{} pings, {:?}", self.name, ctx.stop_reason()));
    }

    fn on_stop(&mut self, ctx: &mut Ctx<Self>) {
        self.diary.note(format!("{} stops: {}", self.name, ctx.stop_reason().unwrap()));
        if self.fails_to_flush {
            ctx.fail("cannot flush");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_reply_leaves_and_the_actor_restarts_before_its_next_message() {
    let system = ActorSystem::new("test");
    let (notes, mut read) = diary();
    let link = system.spawn_with(Link::maker("link", &notes)).await.unwrap();

    assert_eq!(tokio::join!(link.break_down(), link.ping()), (Ok(7), Ok(())));
    link.drain();

    read.expect(&["link stops: it failed: broken pipe", "link pings, None", "link stops: it stopped normally"]).await;
}

#[tokio::test(start_paused = true)]
async fn a_failure_in_on_stop_is_logged_and_spoils_the_shutdown() {
    let log = Log::default();
    let _recording = log.record();
    let system = ActorSystem::new("test");
    let _link = system.spawn(Link { name: "link", diary: diary().0, fails_to_flush: true }).await.unwrap();

    assert_eq!(soon(system.shutdown()).await.failed, 1);
    assert_eq!(log.lines_with("cannot flush").len(), 1);
}

#[tokio::test(start_paused = true)]
async fn only_the_failed_child_of_a_group_sees_the_failure() {
    struct Pair(Diary);

    #[actor(local)]
    impl Pair {
        async fn on_start(&mut self, ctx: &mut Ctx<Self>) -> Result<(), BoxError> {
            ctx.supervise(Strategy::OneForAll);
            let first = ctx.spawn_with(Link::maker("first", &self.0)).keep_running().await?;
            let _ = ctx.spawn_with(Link::maker("second", &self.0)).keep_running().await?;
            Ok(first.break_down().send().await?)
        }
    }

    let system = ActorSystem::new("test");
    let (notes, mut read) = diary();
    let _pair = system.spawn(Pair(notes)).await.unwrap();
    read.expect(&["second stops: it stopped normally", "first stops: it failed: broken pipe"]).await;
}

#[persistent(count)]
struct Tally {
    count: u32,
}

#[actor(name = "failing.Tally")]
impl Tally {
    fn new(_: EntityId) -> Self {
        Self { count: 0 }
    }

    #[message]
    fn add(&mut self, fails: bool, ctx: &mut Ctx<Self>) -> u32 {
        self.count += 1;
        if fails {
            ctx.fail("refused");
        }
        self.count
    }
}

#[tokio::test]
async fn an_entity_that_fails_discards_the_changes_of_its_handler() {
    let cluster = TestCluster::start().await;
    let tally = cluster.entities::<Tally>("tally").await.entity("one");

    assert_eq!(tally.add(true).await, Err(AskError::Failed));
    assert_eq!(tally.add(false).await, Ok(1));
}

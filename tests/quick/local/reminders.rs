//! The reminders of an actor that is no entity follow the rules of an entity, or the log says where they differ.

use std::time::{Duration, SystemTime};

use casty::durable::When;
use casty::prelude::*;
use casty::testkit::{TestCluster, TestKit};
use casty_tests::log::Log;
use tokio::time::sleep;

const SECOND: Duration = Duration::from_secs(1);
const DAY: Duration = Duration::from_secs(86_400);

#[persistent]
#[derive(Default)]
struct Caller {
    events: Vec<String>,
}

#[actor(name = "local.Caller", messages = "local.caller")]
impl Caller {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    #[message]
    fn plan_notes(&mut self, names: Vec<String>, when: When, ctx: &mut Ctx<Self>) {
        for text in names {
            ctx.remind(text.clone(), when.clone(), Note { text });
        }
    }

    #[message]
    fn note(&mut self, text: String) {
        self.events.push(text);
    }

    #[message]
    fn plan_call(&mut self, when: When, is_chained: bool, ctx: &mut Ctx<Self>) {
        ctx.remind("call", when, Call { is_chained });
    }

    /// A call takes five seconds.
    #[message]
    fn call(&mut self, is_chained: bool, ctx: &mut Ctx<Self>) {
        self.events.push("call".to_owned());
        ctx.complete_later(sleep(SECOND * 5), move |()| Called { is_chained });
    }

    #[message]
    fn called(&mut self, is_chained: bool, ctx: &mut Ctx<Self>) {
        self.events.push("called".to_owned());
        if is_chained {
            self.call(false, ctx);
        }
    }

    #[message]
    fn cancel_call(&mut self, ctx: &mut Ctx<Self>) -> (usize, bool, usize) {
        (ctx.reminders().len(), ctx.forget("call"), ctx.reminders().len())
    }

    #[message]
    fn act_as_entity(&mut self, ctx: &mut Ctx<Self>) -> bool {
        ctx.post(&ctx.entity::<Self>("caller", "bob"), Note { text: String::new() });
        ctx.exists()
    }

    #[message]
    fn now(&self, ctx: &Ctx<Self>) -> SystemTime {
        ctx.now()
    }

    #[message]
    fn events(&self) -> Vec<String> {
        self.events.clone()
    }
}

/// Runs the same steps with an entity and with another actor.
macro_rules! with_both {
    (|$caller:ident| $steps:block) => {
        let cluster = TestCluster::start().await;
        let $caller = cluster.entities::<Caller>("caller").await.entity("ann");
        $steps
        let $caller = cluster.node().spawn(Caller::default()).await.unwrap();
        $steps
    };
}

#[tokio::test]
async fn forget_cancels_an_open_call() {
    with_both!(|caller| {
        caller.plan_call(When::now(), false).await.unwrap();
        sleep(SECOND).await;
        assert_eq!(caller.cancel_call().await, Ok((1, true, 0)));
        sleep(DAY).await;
        assert_eq!(caller.events().await.unwrap(), ["call"]);
    });
}

#[tokio::test]
async fn a_reminder_that_repeats_waits_for_its_open_call() {
    with_both!(|caller| {
        caller.plan_call(When::every(SECOND * 2), false).await.unwrap();
        sleep(SECOND * 15 / 2).await;
        assert_eq!(caller.events().await.unwrap(), ["call", "called"]);
        sleep(SECOND).await;
        assert_eq!(caller.events().await.unwrap(), ["call", "called", "call"]);
        caller.cancel_call().await.unwrap();
    });
}

#[tokio::test(start_paused = true)]
async fn a_new_setting_applies_after_the_open_call() {
    let system = ActorSystem::new("test");
    let caller = system.spawn(Caller::default()).await.unwrap();
    for _ in 0..3 {
        caller.plan_call(When::now(), false).await.unwrap();
        sleep(SECOND).await;
    }
    sleep(DAY).await;
    assert_eq!(caller.events().await.unwrap(), ["call", "called", "call", "called"]);
}

/// The clock runs here, so no two readings of it are equal.
#[tokio::test]
async fn equal_times_fire_in_the_order_of_setting() {
    let system = ActorSystem::new("test");
    let caller = system.spawn(Caller::default()).await.unwrap();
    let names: Vec<_> = (0..100).rev().map(|number| number.to_string()).collect();
    caller.plan_notes(names.clone(), When::at(SystemTime::now() + Duration::from_millis(20))).await.unwrap();
    while caller.events().await.unwrap().len() < names.len() {
        tokio::task::yield_now().await;
    }
    assert_eq!(caller.events().await.unwrap(), names);
}

#[tokio::test(start_paused = true)]
async fn a_second_call_for_one_firing_fails_in_a_test_kit() {
    let log = Log::default();
    let _recording = log.record();
    let kit = TestKit::new("test");
    let caller = kit.spawn(Caller::default()).await.unwrap();
    caller.plan_call(When::now(), true).await.unwrap();
    tokio::time::timeout(DAY, caller.stopped()).await.unwrap();
    assert!(!log.lines_with("cannot call `complete_later` again").is_empty());
}

#[tokio::test(start_paused = true)]
async fn other_differences_to_an_entity_stay_and_are_logged() {
    let log = Log::default();
    let _recording = log.record();
    let system = ActorSystem::new("test");
    let caller = system.spawn(Caller::default()).await.unwrap();
    caller.plan_call(When::now(), true).await.unwrap();
    sleep(DAY).await;
    assert_eq!(log.lines_with("only the handler of a reminder").len(), 1);
    caller.call(false).await.unwrap();
    sleep(DAY).await;
    assert_eq!(caller.events().await.unwrap(), ["call", "called"].repeat(3));
    assert_eq!(log.lines_with("only the handler of a reminder").len(), 1);

    assert_eq!([caller.act_as_entity().await, caller.act_as_entity().await], [Ok(true), Ok(true)]);
    assert_eq!(log.lines_with("`Ctx::exists` is always true").len(), 1);
    assert_eq!(log.lines_with("dropped a reminder or a post").len(), 2);
}

#[tokio::test(start_paused = true)]
async fn ordinary_systems_and_nodes_follow_a_paused_clock() {
    let system = ActorSystem::new("test");
    let local = system.spawn(Caller::default()).await.unwrap();
    let before = local.now().await.unwrap();
    sleep(DAY).await;
    assert_eq!(local.now().await, Ok(before + DAY));

    let node = Node::start(NodeConfig::new("127.0.0.1:0").tls(Tls::insecure())).await.unwrap();
    let entity = node.entities::<Caller>("caller").start().await.unwrap().entity("ann");
    entity.plan_notes(vec!["late".to_owned()], When::at(local.now().await.unwrap() + SECOND * 60)).await.unwrap();
    sleep(SECOND * 55).await;
    assert!(entity.events().await.unwrap().is_empty());
    sleep(SECOND * 10).await;
    assert_eq!(entity.events().await.unwrap(), ["late"]);
}

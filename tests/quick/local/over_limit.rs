//! Background work at the limits of a handler, and the status while it exceeds one.

use std::time::Duration;

use casty::data::Map;
use casty::durable::{Run, When};
use casty::monitor::{FindingKind, Health, Status};
use casty::prelude::*;
use casty::testkit::TestCluster;
use casty_tests::health::has;

const MINUTE: Duration = Duration::from_secs(60);

#[message]
#[derive(Clone, Copy, Debug)]
enum Load {
    Nothing,
    Posts { count: u32, bytes: usize },
    State,
    MapValue,
    Reminders,
    IndexedValues,
    Refusal,
}

#[persistent(maps(files), index(tags: u8 = Self::tags))]
struct Worker {
    load: Load,
    text: String,
    tags: u8,
    files: Map<u8, String>,
    heard: u32,
}

#[actor(name = "over_limit.Worker", messages = "over_limit")]
impl Worker {
    fn new(_: EntityId) -> Self {
        Self { load: Load::Nothing, text: String::new(), tags: 0, files: Map::new(), heard: 0 }
    }

    fn tags(&self) -> Vec<u8> {
        (0..self.tags).collect()
    }

    #[message]
    fn set_load(&mut self, load: Load) {
        self.load = load;
    }

    #[message]
    fn work_by_reminder(&mut self, ctx: &mut Ctx<Self>) {
        ctx.remind("work", When::now(), Work);
    }

    #[message]
    fn work_by_post(&mut self, ctx: &mut Ctx<Self>) {
        ctx.post(&ctx.entity::<Self>("worker", "ann"), Work);
    }

    #[flow]
    async fn outgrow_run(flow: &mut Run<'_, Self>) {
        for _ in 0..10_000 {
            flow.with("grow", |_, _| "x".repeat(30_000)).await;
        }
    }

    #[message(retry_on_err)]
    fn work(&mut self, ctx: &mut Ctx<Self>) -> Result<(), String> {
        match self.load {
            Load::Nothing => {}
            Load::Posts { count, bytes } => {
                for _ in 0..count {
                    ctx.post(&ctx.entity::<Self>("worker", "bob"), Hear { text: "x".repeat(bytes) });
                }
            }
            Load::State => self.text = "x".repeat(3 << 20),
            Load::MapValue => _ = self.files.insert(0, "x".repeat(1 << 20)),
            Load::Reminders => {
                for name in 0..300 {
                    ctx.remind(name.to_string(), When::after(MINUTE), Work);
                }
            }
            Load::IndexedValues => self.tags = 65,
            Load::Refusal => return Err("the bank is closed".to_owned()),
        }
        Ok(())
    }

    #[message]
    fn hear(&mut self, text: String) {
        drop(text);
        self.heard += 1;
    }

    #[message]
    fn heard(&self) -> u32 {
        self.heard
    }
}

async fn start(load: Load) -> (TestCluster, Entities<Worker>, EntityRef<Worker>) {
    let cluster = TestCluster::start().await;
    let workers = cluster.entities::<Worker>("worker").await;
    let ann = workers.entity("ann");
    ann.set_load(load).await.unwrap();
    (cluster, workers, ann)
}

/// Lets some attempts happen, and asks once, as `casty status` does.
async fn health_later(cluster: &TestCluster) -> Health {
    _ = cluster.try_advance(Duration::from_secs(12)).await;
    cluster.node().monitor().cluster().await.health.clone()
}

#[tokio::test]
async fn a_reminder_makes_as_many_posts_as_one_target_may_have() {
    let (cluster, workers, ann) = start(Load::Posts { count: 6_144, bytes: 0 }).await;
    ann.work_by_reminder().await.unwrap();
    cluster.advance(MINUTE).await;
    assert_eq!(workers.entity("bob").heard().await.unwrap(), 6_144);
}

#[tokio::test]
async fn posts_that_can_never_find_room_are_too_large() {
    let (_cluster, _, ann) = start(Load::Posts { count: 7, bytes: 1_000_000 }).await;
    let refused = ann.work().await;
    assert!(matches!(refused, Err(AskError::TooLarge { .. })), "{refused:?}");
}

#[tokio::test]
async fn a_reminder_or_a_post_over_any_limit_degrades_the_status_until_it_fits() {
    let loads = [
        Load::Posts { count: 6_145, bytes: 0 },
        Load::Posts { count: 1, bytes: 1 << 20 },
        Load::State,
        Load::MapValue,
        Load::Reminders,
        Load::IndexedValues,
    ];
    for load in loads {
        for is_post in [false, true] {
            let (cluster, _, ann) = start(load).await;
            if is_post { ann.work_by_post().await } else { ann.work_by_reminder().await }.unwrap();
            let health = health_later(&cluster).await;
            assert_eq!(health.status, Status::Degraded, "{load:?}, {is_post}: {health:?}");
            assert!(has(&health, FindingKind::WorkOverLimit) && health.headline.contains("`worker`"), "{health:?}");

            ann.set_load(Load::Nothing).await.unwrap();
            assert_eq!(health_later(&cluster).await.status, Status::Ok, "{load:?}, {is_post}");
        }
    }
}

#[tokio::test]
async fn a_run_over_a_limit_degrades_the_status() {
    let (cluster, _, ann) = start(Load::Nothing).await;
    ann.outgrow_run().await.unwrap();
    let health = health_later(&cluster).await;
    assert!(health.status == Status::Degraded && has(&health, FindingKind::WorkOverLimit), "{health:?}");
}

#[tokio::test]
async fn work_that_fails_for_another_reason_is_a_note() {
    let (cluster, _, ann) = start(Load::Refusal).await;
    ann.work_by_reminder().await.unwrap();
    let health = health_later(&cluster).await;
    assert!(health.status == Status::Ok && has(&health, FindingKind::StuckWork), "{health:?}");
}

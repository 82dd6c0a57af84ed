//! Periodic reminders that start runs, and the firings that they skip.

use std::collections::BTreeMap;

use casty::durable::Flow;
use casty_tests::cluster::{Cluster, DEADLINE, Folders, NEWEST_LEVEL, eventually};
use casty_tests::log::Log;

use super::*;

const SKIPPED: &str = "skipped a firing";

#[persistent]
#[derive(Default)]
struct Subscriber {
    is_blocked: bool,
    invoices: BTreeMap<String, u32>,
}

#[actor(name = "schedules.Subscriber")]
impl Subscriber {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    #[message]
    fn sign_up(&mut self, reminder: String, period: Duration, plan: String, ctx: &mut Ctx<Self>) {
        ctx.remind(reminder, When::every(period), Invoice { plan });
    }

    #[message]
    fn invoice_soon(&mut self, plan: String, ctx: &mut Ctx<Self>) {
        ctx.remind("once", When::now(), Invoice { plan });
    }

    #[flow]
    async fn invoice(flow: &mut Run<'_, Self>, plan: String) {
        flow.until("unblocked", When::after(Duration::MAX), |subscriber| !subscriber.is_blocked).await;
        flow.with("count", |subscriber, _| *subscriber.invoices.entry(plan.clone()).or_default() += 1).await;
    }

    #[message]
    fn dawdle_each_minute(&mut self, ctx: &mut Ctx<Self>) {
        ctx.remind("dawdle", When::every(MINUTE), Dawdle);
    }

    #[message(flow)]
    async fn dawdle(flow: &mut Flow<'_, Self>) {
        flow.sleep("rest", When::after(150 * SECOND)).await;
    }

    #[message]
    fn block(&mut self, is_blocked: bool) {
        self.is_blocked = is_blocked;
    }

    #[message]
    fn invoices_of(&self, plan: String) -> u32 {
        self.invoices.get(&plan).copied().unwrap_or(0)
    }
}

async fn start() -> (TestCluster, EntityRef<Subscriber>) {
    let cluster = TestCluster::start().await;
    let ann = cluster.entities::<Subscriber>("subscriber").await.entity("ann");
    (cluster, ann)
}

#[tokio::test]
async fn schedules_of_one_flow_do_not_suppress_each_other() {
    let log = Log::default();
    let _recording = log.record();
    let (cluster, ann) = start().await;
    for (reminder, plan) in [("mobile", "phone"), ("landline", "phone"), ("cable", "tv")] {
        ann.sign_up(reminder.into(), HOUR, plan.into()).await.unwrap();
    }

    cluster.advance(12 * HOUR + MINUTE).await;

    assert_eq!(ann.invoices_of("phone".into()).await, Ok(24));
    assert_eq!(ann.invoices_of("tv".into()).await, Ok(12));
    assert!(log.lines_with(SKIPPED).is_empty());
}

#[tokio::test]
async fn a_firing_is_skipped_only_for_its_own_run_or_an_equal_one_that_no_reminder_started() {
    let log = Log::default();
    let _recording = log.record();
    let (cluster, ann) = start().await;
    ann.block(true).await.unwrap();
    ann.invoice("open".into()).await.unwrap();
    // These fill more than one page of the queue.
    for _ in 0..300 {
        ann.invoice("unrelated".into()).await.unwrap();
    }
    ann.invoice("queued".into()).await.unwrap();
    ann.invoice_soon("reminded".into()).await.unwrap();
    let plans = [("open", 1), ("queued", 1), ("reminded", 2), ("own", 1)];
    for (plan, _) in plans {
        ann.sign_up(plan.into(), HOUR, plan.into()).await.unwrap();
    }

    cluster.advance(HOUR + MINUTE).await;
    cluster.restart().await;
    cluster.advance(2 * HOUR).await;
    let ann = cluster.entities::<Subscriber>("subscriber").await.entity("ann");
    ann.block(false).await.unwrap();
    cluster.settle().await;

    for (plan, invoices) in plans {
        assert_eq!(ann.invoices_of(plan.into()).await, Ok(invoices), "{plan}");
    }
    assert_eq!(log.lines_with(SKIPPED).len(), 3);

    cluster.advance(HOUR).await;
    for (plan, invoices) in plans {
        assert_eq!(ann.invoices_of(plan.into()).await, Ok(invoices + 1), "{plan}");
    }
}

#[tokio::test]
async fn the_older_form_reports_its_skipped_firings_too() {
    let log = Log::default();
    let _recording = log.record();
    let (cluster, ann) = start().await;
    ann.dawdle_each_minute().await.unwrap();

    // Two runs finish, and each has outlasted two firings.
    cluster.advance(7 * MINUTE).await;

    let lines = log.lines_with(SKIPPED);
    assert!(matches!(&lines[..], [_, second] if second.contains("reminder=dawdle not_logged=1")), "{lines:?}");
}

#[tokio::test]
async fn any_run_from_before_level_4_makes_a_schedule_skip() {
    let log = Log::default();
    let _recording = log.record();
    let folders = Folders::new(1);
    let mut cluster = Cluster::start_in_with(&folders, |config| config.level_max(3)).await;
    let ann = cluster.entities::<Subscriber>("subscriber").await.remove(0).entity("ann");
    ann.block(true).await.unwrap();
    ann.invoice("phone".into()).await.unwrap();
    cluster.stop().await;
    drop((ann, cluster));

    let cluster = Cluster::start_in_with(&folders, |config| config.level_after(Duration::ZERO)).await;
    eventually(DEADLINE, "the cluster rises", || cluster.node(0).level() == NEWEST_LEVEL).await;
    let subscribers = cluster.entities::<Subscriber>("subscriber").await.remove(0);
    subscribers.entity("ann").sign_up("cable".into(), SECOND, "tv".into()).await.unwrap();

    eventually(DEADLINE, "a firing is skipped", || !log.lines_with(SKIPPED).is_empty()).await;
    assert_eq!(subscribers.runs::<Invoice>().all().await.unwrap().len(), 1);
}

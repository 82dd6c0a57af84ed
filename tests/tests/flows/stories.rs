//! What an operator learns about the runs of an entity, and about one run.

use std::cmp::Reverse;
use std::time::Duration;

use casty::cluster::with_caller;
use casty::durable::{Run, RunState, When};
use casty::monitor::{Monitor, MonitorError, RunDetails, RunName, RunQuery, RunSummary};
use casty::prelude::*;
use casty::state::ShowFields;
use casty::testkit::TestCluster;
use casty_tests::cluster::Cluster;
use serde::Serialize;
use tokio::time::interval;

const HOUR: Duration = Duration::from_secs(3_600);

#[message]
#[derive(Clone, Debug)]
struct Card {
    holder: String,
    #[serde(serialize_with = "casty::state::hidden")]
    number: u64,
}

#[persistent]
#[derive(Default)]
struct Order {
    is_approved: bool,
}

#[actor(name = "stories.Order", messages = "stories")]
impl Order {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    #[message]
    fn take(&mut self, ctx: &Ctx<Self>) -> Result<(), ()> {
        if ctx.id().as_str() == "sold-out" { Err(()) } else { Ok(()) }
    }

    #[message]
    fn start_notes(&mut self, count: u32, ctx: &mut Ctx<Self>) {
        for _ in 0..count {
            ctx.begin(note(""));
        }
    }

    #[message]
    fn start_later(&mut self, ctx: &mut Ctx<Self>) {
        ctx.post(&ctx.entity::<Self>("order", "posted"), note(""));
        ctx.remind("nightly", When::now(), note(""));
    }

    #[flow]
    async fn pay(flow: &mut Run<'_, Self>, card: Card) -> Result<(), Card> {
        flow.until("ready", When::after(HOUR), |_| true).await;
        if flow.until("approval", When::after(HOUR), |order| order.is_approved).await { Ok(()) } else { Err(card) }
    }

    #[flow(keep_input, at_once = 100)]
    async fn note(flow: &mut Run<'_, Self>, text: String) {
        flow.with("count", |_, _| text.len()).await;
    }

    #[flow]
    async fn ship(flow: &mut Run<'_, Self>) {
        let shelf = flow.entity::<Self>("stock", "shelf");
        _ = flow.call(&shelf, Take).await;
        let mut items: Vec<_> = (0..20).map(|_| (shelf.clone(), Take)).collect();
        items.push((flow.entity("stock", "sold-out"), Take));
        flow.calls("items", 5, items).await;
        _ = flow.child(&shelf, note("child")).await;
    }
}

fn note(text: &str) -> Note {
    Note { text: text.to_owned() }
}

fn card() -> Card {
    Card { holder: "Ann".to_owned(), number: 4_111_222_333 }
}

#[derive(Default)]
struct Json(String);

impl ShowFields for Json {
    fn field<T: Serialize + ?Sized>(&mut self, _: &'static str, value: &T) {
        self.0 = serde_json::to_string(value).unwrap();
    }
}

fn input(monitor: &Monitor, run: &RunDetails) -> Result<String, String> {
    let mut json = Json::default();
    monitor.show_input::<Order>(run, &mut json).map(|()| json.0).map_err(|error| error.to_string())
}

async fn start() -> (TestCluster, Entities<Order>, Monitor) {
    let cluster = TestCluster::start().await;
    cluster.entities::<Order>("stock").await;
    let orders = cluster.entities("order").await;
    let monitor = cluster.node().monitor();
    (cluster, orders, monitor)
}

async fn list(monitor: &Monitor, change: impl FnOnce(&mut RunQuery)) -> Vec<RunSummary> {
    let mut query = RunQuery::default();
    query.limit = 10_000;
    change(&mut query);
    monitor.runs(&query).await.unwrap().runs
}

#[tokio::test]
async fn an_entity_shows_its_running_run_beside_a_long_queue_and_many_finished_runs() {
    let (cluster, orders, monitor) = start().await;
    let order = orders.entity("7");
    let running = order.pay(card()).await.unwrap().to_string();
    let report = monitor.entity("order", "7").await.unwrap();
    assert_eq!((&report.flows[0].name, report.runs.len(), report.has_more_runs), (&running, 1, false));

    for _ in 0..12 {
        order.pay(card()).await.unwrap();
    }
    // More rows than one read has lie between the newest runs of two flows, whichever flow comes first.
    order.start_notes(1_100).await.unwrap();
    cluster.advance(Duration::from_secs(30)).await;
    let shipped = order.ship().await.unwrap().to_string();
    order.start_notes(11).await.unwrap();
    cluster.advance(Duration::from_secs(1)).await;
    let last = order.ship().await.unwrap().to_string();
    cluster.settle().await;

    let report = monitor.entity("order", "7").await.unwrap();
    let states: Vec<_> = report.runs.iter().map(|run| run.state).collect();
    assert_eq!(states, [vec![RunState::Open], vec![RunState::Queued; 10], vec![RunState::Succeeded; 10]].concat());
    assert_eq!((&report.runs[0].name.run, &report.runs[11].name.run, report.has_more_runs), (&running, &last, true));
    assert_eq!(list(&monitor, |query| query.run = Some(shipped)).await[0].name.id.as_str(), "7");

    monitor.delete("order", "7").await.unwrap();
    assert!(monitor.entity("order", "7").await.unwrap_err().to_string().contains("it still has runs"));
}

#[tokio::test]
async fn a_run_shows_its_input_while_it_waits_and_its_error_after_a_timeout() {
    let (cluster, orders, monitor) = start().await;
    let run = with_caller("clerk", async { orders.entity("7").pay(card()).await }).await.unwrap();
    let name = RunName::new("order", "7", run);
    let waiting = monitor.run(&name).await.unwrap();
    let shown = input(&monitor, &waiting).unwrap();
    assert!(shown.contains("Ann") && !shown.contains("4111222333"), "{shown}");
    assert!(!waiting.has_result() && !format!("{waiting:?}").contains("Ann"));

    cluster.advance(2 * HOUR).await;
    cluster.restart().await;
    let failed = monitor.run(&name).await.unwrap();
    assert_eq!(failed.steps.iter().map(|step| step.has_timed_out).collect::<Vec<_>>(), [false, true]);
    assert_eq!(failed.caller.as_deref(), Some("clerk"));
    assert!(input(&monitor, &failed).unwrap_err().contains("keep_input"));

    let mut result = Json::default();
    monitor.show_result::<Order>(&failed, &mut result).unwrap();
    assert!(result.0.starts_with(r#"{"Err":{"holder":"Ann""#) && !result.0.contains("4111222333"), "{}", result.0);
}

#[tokio::test]
async fn a_kept_input_is_shown_and_found_by_an_erasure_unless_it_is_too_large() {
    let (cluster, orders, monitor) = start().await;
    let small = orders.entity("7").ask(note("ann@example.org")).await.unwrap();
    let large = orders.entity("7").ask(note(&"x".repeat(300_000))).await.unwrap();
    cluster.settle().await;

    let read = async |run| input(&monitor, &monitor.run(&RunName::new("order", "7", run)).await.unwrap());
    assert_eq!(read(small).await.unwrap(), r#"{"text":"ann@example.org"}"#);
    assert!(read(large).await.unwrap_err().contains("256 KiB"));
    assert_eq!(monitor.remains("stock", "x", &["ann@example.org"]).await.unwrap().len(), 1);
}

#[tokio::test]
async fn a_run_says_what_started_it() {
    let (cluster, orders, monitor) = start().await;
    orders.entity("asked").ask(note("")).await.unwrap();
    orders.entity("begun").start_notes(1).await.unwrap();
    orders.entity("reminded").start_later().await.unwrap();
    cluster.settle().await;

    let mut starts = Vec::new();
    for run in list(&monitor, |_| {}).await {
        let start = monitor.run(&run.name).await.unwrap().started_by.unwrap();
        starts.push(format!(
            "{} {}{}",
            start.kind,
            start.handler.unwrap_or_default(),
            start.reminder.unwrap_or_default()
        ));
    }
    assert_eq!(starts, ["request ", "request flows::stories::StartNotes", "post ", "reminder nightly"]);
}

#[tokio::test]
async fn a_run_shows_a_paused_target_its_items_and_its_child() {
    let (cluster, orders, monitor) = start().await;
    orders.entity("other").ship().await.unwrap();
    cluster.settle().await;
    monitor.pause("stock", None).await.unwrap();
    let run = orders.entity("7").ship().await.unwrap();
    let name = RunName::new("order", "7", run);

    let mut looks = interval(Duration::from_secs(10));
    let paused = loop {
        looks.tick().await;
        let details = monitor.run(&name).await.unwrap();
        assert!(details.steps[0].is_paused && !details.is_paused);
        if let Some(why) = details.stuck {
            break why;
        }
    };
    assert!(paused.contains("casty resume") && !paused.contains("skip"), "{paused}");

    monitor.resume("stock", None).await.unwrap();
    orders.outcome("7", run).await.unwrap().unwrap();
    let mut shipped = monitor.run(&name).await.unwrap();
    assert_eq!(input(&monitor, &shipped).unwrap(), "null");
    let items = shipped.steps.remove(1).items.unwrap().finished;
    assert_eq!(
        (items.len(), items[0].target_id.as_str(), items[0].state, items[1].state),
        (10, "sold-out", "refused", "ended")
    );

    let [child] = &list(&monitor, |query| query.parent = Some(name.clone())).await[..] else { panic!("not one child") };
    assert_eq!(monitor.run(&child.name).await.unwrap().started_by.unwrap().run, Some(name));
}

#[tokio::test(start_paused = true)]
async fn pages_of_the_newest_runs_have_each_run_once_through_a_split_and_before_level_4() {
    for level in [3, 4] {
        let cluster = Cluster::start_paused(3, |config| config.level_max(level)).await;
        let types = [cluster.entities::<Order>("order").await, cluster.entities("stock").await];
        let mut ticks = interval(Duration::from_millis(50));
        for number in 0..12 {
            ticks.tick().await;
            let [order, stock] = types.each_ref().map(|all| all[0].entity((number % 5).to_string()));
            // Many runs begin in the same millisecond.
            tokio::try_join!(order.start_notes(3), stock.start_notes(3), stock.pay(card())).unwrap();
        }
        let monitor = cluster.node(1).monitor();
        let mut all = list(&monitor, |_| {}).await;
        all.sort_by_key(|run| Reverse(run.began_ms));
        let names = |runs: &[RunSummary]| runs.iter().map(|run| run.name.clone()).collect::<Vec<_>>();
        assert_eq!(all.len(), 84);

        let mut query = RunQuery::default();
        query.newest_first = true;
        query.limit = 5;
        for (number, expected) in all.chunks(5).enumerate() {
            if number == 3 {
                cluster.split(1, 64).await;
            }
            let page = monitor.runs(&query).await.unwrap();
            assert_eq!((names(&page.runs), page.has_more), (names(expected), expected.len() == 5), "level {level}");
            query.until_ms = expected.last().map(|run| run.began_ms);
            query.after = expected.last().map(|run| run.name.clone());
        }
        query.until_ms = None;
        assert!(matches!(monitor.runs(&query).await, Err(MonitorError::Refused(_))));

        let times = all[60].began_ms..all[20].began_ms;
        let between =
            list(&monitor, |query| (query.since_ms, query.until_ms) = (Some(times.start), Some(times.end))).await;
        all.retain(|run| times.contains(&run.began_ms));
        assert_eq!(names(&between), names(&all));
    }
}

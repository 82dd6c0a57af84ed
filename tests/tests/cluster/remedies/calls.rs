//! Calls that fail, and the entities that cause it.

use std::sync::Arc;
use std::time::Duration;

use casty::data::Map;
use casty::monitor::{FindingKind, Status};
use casty::prelude::*;
use casty_tests::cluster::Cluster;
use casty_tests::health::{all_is_well, finding_about};
use casty_tests::log::Log;
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::{interval, sleep};

type Results = Arc<Mutex<Vec<Result<u64, AskError>>>>;

#[persistent(maps(photos))]
#[derive(Default)]
pub(super) struct Page {
    likes: u64,
    photos: Map<u64, Vec<u8>>,
}

#[actor(name = "remedies.Page", messages = "pages")]
impl Page {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    /// Takes this long on the paused clock.
    #[message]
    pub(super) async fn like(&mut self, millis: u64) -> u64 {
        sleep(Duration::from_millis(millis)).await;
        self.likes += 1;
        self.likes
    }

    #[message]
    fn upload(&mut self, bytes: usize) -> Result<(), String> {
        assert!(bytes != 13, "an unlucky size");
        self.photos.push(vec![0; bytes]);
        if bytes == 0 { Err("an empty photo".to_owned()) } else { Ok(()) }
    }
}

/// Makes a call in each period until the returned tasks are dropped, without waiting for the earlier calls.
pub(super) fn every<F: Future + Send + 'static>(
    millis: u64,
    mut call: impl FnMut() -> F + Send + 'static,
) -> JoinSet<()> {
    let mut caller = JoinSet::new();
    caller.spawn(async move {
        let mut period = interval(Duration::from_millis(millis));
        loop {
            period.tick().await;
            let call = call();
            tokio::spawn(async move { drop(call.await) });
        }
    });
    caller
}

async fn start(settings: impl Fn(NodeConfig) -> NodeConfig) -> (Cluster, Vec<Entities<Page>>) {
    let cluster = Cluster::start_paused(3, settings).await;
    let pages = cluster.entities::<Page>("page").await;
    (cluster, pages)
}

/// Sends an entity twice the calls that it can handle. Returns their results so far.
fn overload(page: EntityRef<Page>) -> (JoinSet<()>, Results) {
    let results = Arc::<Mutex<Vec<_>>>::default();
    let kept = results.clone();
    let callers = every(100, move || {
        let page = page.clone();
        let results = kept.clone();
        async move {
            let result = page.like(200).await;
            results.lock().push(result);
        }
    });
    (callers, results)
}

#[tokio::test(start_paused = true)]
async fn an_overloaded_entity_is_named_and_can_be_inspected() {
    let log = Log::default();
    let _recording = log.record();
    // The share of one entity in this window is always used up.
    let (cluster, pages) = start(|config| config.window(64)).await;
    pages[0].entity("quiet").upload(5_000).await.unwrap();
    let (callers, _) = overload(pages[0].entity("celebrity"));
    let found =
        finding_about(cluster.node(1), Status::Degraded, FindingKind::CallsFailing, &["`pages::Like`", "`page`"]).await;
    assert!(found.remedy.contains("`casty top`"), "{found:?}");

    let monitor = cluster.node(0).monitor();
    let top = monitor.top().await.unwrap();
    let first = [&top.overloaded[0].id, &top.busiest[0].id, &top.largest[0].id];
    assert_eq!(first.map(EntityId::as_str), ["celebrity", "celebrity", "quiet"], "{top:?}");
    assert!(top.overloaded.len() == 1 && top.largest[0].bytes > 5_000 && top.errors.is_empty(), "{top:?}");
    assert!((5.0..=10.0).contains(&top.busiest[0].per_second) && top.types[0].stored == Some(2), "{top:?}");
    assert!(!log.lines_with("entity=celebrity").is_empty());
    let began = tokio::time::Instant::now();
    assert!(monitor.entity("page", "celebrity").await.unwrap().live.unwrap().waiting > 0);
    assert!(began.elapsed() < Duration::from_secs(1), "it has waited behind the calls");

    drop(callers);
    all_is_well(cluster.node(1)).await;
}

#[tokio::test(start_paused = true)]
async fn an_entity_with_a_lasting_backlog_works_for_callers_that_still_wait() {
    let (_cluster, pages) = start(|config| config).await;
    let (_callers, results) = overload(pages[0].entity("celebrity"));
    sleep(Duration::from_secs(30)).await;
    results.lock().clear();
    sleep(Duration::from_secs(30)).await;
    let results = results.lock();
    let likes: Vec<_> = results.iter().flatten().collect();
    assert!(likes.len() >= 145, "only {} of 150 handlers had a caller", likes.len());
    assert!(likes.windows(2).all(|pair| pair[0] + 1 == *pair[1]), "a failed call was applied");
    assert!(results.iter().all(|result| matches!(result, Ok(_) | Err(AskError::MailboxFull))), "{results:?}");
}

#[tokio::test(start_paused = true)]
async fn one_stall_costs_only_the_asks_that_time_out() {
    let (_cluster, pages) = start(|config| config).await;
    let page = pages[0].entity("ann");
    let mut asks = JoinSet::new();
    for number in 0..8 {
        let page = page.clone();
        asks.spawn(async move { (number, page.like(if number == 0 { 7_500 } else { 0 }).await.is_ok()) });
        sleep(Duration::from_secs(1)).await;
    }
    let failed: Vec<_> =
        asks.join_all().await.into_iter().filter(|(_, is_ok)| !is_ok).map(|(number, _)| number).collect();
    assert_eq!(failed, [0, 1, 2]);
}

#[tokio::test(start_paused = true)]
async fn panics_are_failures_of_their_message_and_errors_of_a_handler_are_not() {
    let (cluster, pages) = start(|config| config).await;
    let call = |node: usize, bytes| {
        let page = pages[node].keyed("ann", format!("key-{bytes}"));
        every(500, move || {
            let page = page.clone();
            async move { page.upload(bytes).await }
        })
    };
    let _refused = call(0, 0);
    let panicking = call(1, 13);
    let found =
        finding_about(cluster.node(2), Status::Degraded, FindingKind::CallsFailing, &["`pages::Upload`", "`page`"])
            .await;
    assert!(found.remedy.starts_with("The handler panics"), "{found:?}");
    let report = cluster.node(2).monitor().cluster().await;
    let [calls] = &report.calls[..] else { panic!("{:?}", report.calls) };
    assert!(
        calls.is_failing && calls.causes.keys().eq(&["panicked"]) && (3.0..5.0).contains(&calls.per_second),
        "{calls:?}"
    );
    assert!((40..=60).contains(&(100 * calls.failed / calls.calls)), "{calls:?}");
    drop(panicking);
    all_is_well(cluster.node(2)).await;
}

#[tokio::test(start_paused = true)]
async fn a_cluster_that_is_not_upgraded_says_why_it_counts_nothing() {
    let cluster = Cluster::start_paused(1, |config| config.level_max(1)).await;
    cluster.entities::<casty_tests::bank::Account>("account").await;
    let top = cluster.node(0).monitor().top().await.unwrap();
    assert!(top.types[0].stored.is_none() && top.errors[0].contains("level"), "{top:?}");
}

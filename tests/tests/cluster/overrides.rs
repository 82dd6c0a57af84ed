//! A limit that drops a message or overrides a setting says so in the log.

use std::time::Duration;

use casty::cluster::Durability;
use casty::durable::{Retry, Run};
use casty::prelude::*;
use casty::testkit::TestCluster;
use casty_tests::cluster::{Cluster, DEADLINE, eventually, insecure, node, ready};
use casty_tests::fault::PORT;
use casty_tests::log::Log;
use tokio::time::{Instant, advance};

use crate::clients::support::client;

const HOUR: Duration = Duration::from_secs(3_600);

#[message]
#[derive(Clone)]
struct Headline;

struct Reader;

#[actor(name = "overrides.Reader", messages = "overrides.reader")]
impl Reader {
    #[handler]
    fn read(&mut self, _: Headline) {}

    #[message]
    fn look_away(&mut self, ctx: &mut Ctx<Self>) {
        ctx.stash::<Headline>();
    }
}

#[persistent]
struct Editor;

#[actor(name = "overrides.Editor", messages = "overrides")]
impl Editor {
    fn new(_: EntityId) -> Self {
        Self
    }

    #[message]
    fn announce(&mut self, times: usize, ctx: &mut Ctx<Self>) {
        let topic = ctx.system().topic::<Headline>("news").unwrap();
        for _ in 0..times {
            topic.publish(Headline);
        }
    }

    #[flow]
    async fn brief(flow: &mut Run<'_, Self>, items: usize) {
        let calls = (0..items).map(|_| (flow.entity::<Self>("editor", "junior"), Announce { times: 0 })).collect();
        flow.calls("brief", 5_000, calls).await;
    }

    #[flow]
    async fn bill(flow: &mut Run<'_, Self>, delay: Duration) {
        let retry = Retry::times(3).delays(delay, delay);
        flow.attempt("bill", retry, |_| async { Ok::<_, String>(()) }).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_burst_that_a_subscriber_misses_is_logged_once_in_ten_seconds() {
    let log = Log::default();
    let _recording = log.record();
    let system = ActorSystem::new("test");
    let reader = system.spawn(Reader).await.unwrap();
    let topic = system.topic::<Headline>("news").unwrap();
    topic.subscribe(&reader);
    for _ in 0..2 {
        for _ in 0..3_000 {
            topic.publish(Headline);
        }
        advance(Duration::from_secs(10)).await;
    }
    let warnings = log.lines_with("dead letters");
    let [first, second] = &*warnings else { panic!("{warnings:?}") };
    assert!(["Reader", "Headline", "no_room"].iter().all(|part| first.contains(part)), "{first}");
    assert!(second.contains("not_logged=1975"), "{second}");
}

#[tokio::test(start_paused = true)]
async fn a_full_stash_is_logged() {
    let log = Log::default();
    let _recording = log.record();
    let system = ActorSystem::new("test");
    let reader = system.spawn(Reader).mailbox(2).await.unwrap();
    reader.look_away().await.unwrap();
    for warnings in [0, 0, 1] {
        reader.send(Headline).await.unwrap();
        reader.look_away().await.unwrap();
        assert_eq!(log.lines_with("dead letters").len(), warnings);
    }
}

#[tokio::test(start_paused = true)]
async fn a_pool_of_another_size_is_logged() {
    let log = Log::default();
    let _recording = log.record();
    let system = ActorSystem::new("test");
    for (size, warnings) in [(1, 0), (0, 1), (16_385, 2)] {
        system.pool(size, || Reader).await.unwrap();
        assert_eq!(log.lines_with("size of a pool").len(), warnings);
    }
}

#[tokio::test]
async fn a_handler_that_publishes_too_much_is_logged_once() {
    let log = Log::default();
    let _recording = log.record();
    let cluster = TestCluster::start().await;
    let editor = cluster.entities::<Editor>("editor").await.entity("chief");
    for (times, warnings) in [(1_024, 0), (1_030, 1)] {
        editor.announce(times).await.unwrap();
        assert_eq!(log.lines_with("topic=news").len(), warnings);
    }
}

#[tokio::test]
async fn a_narrowed_window_and_a_shortened_delay_are_logged() {
    let log = Log::default();
    let _recording = log.record();
    let cluster = TestCluster::start().await;
    let editor = cluster.entities::<Editor>("editor").await.entity("chief");
    for (items, delay, warnings) in [(2, HOUR, 0), (1_001, 24 * HOUR, 1)] {
        editor.brief(items).await.unwrap();
        editor.bill(delay).await.unwrap();
        cluster.settle().await;
        assert_eq!(["window of a fan-out", "`Retry::delays`"].map(|text| log.lines_with(text).len()), [warnings; 2]);
    }
}

#[tokio::test(start_paused = true)]
async fn settings_that_a_node_cannot_follow_are_logged() {
    let log = Log::default();
    let _recording = log.record();
    let counts = || ["`drain_timeout`", "`audit_keep`", "`replicas`"].map(|name| log.lines_with(name).len());
    let cluster = Cluster::start_paused(1, |config| config.drain_timeout(HOUR)).await;
    assert_eq!(counts(), [0; 3]);

    let config = insecure(&format!("node-2:{PORT}")).net(cluster.network.of(1)).seeds([cluster.node(0).address()]);
    let config = config.drain_timeout(Duration::MAX).audit_keep(Duration::ZERO);
    let second = node(config.durability(Durability::balanced().replicas(5))).await;
    ready(&second).await;
    assert_eq!(counts(), [1; 3]);
    second.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn seeds_beyond_the_limit_are_logged() {
    let log = Log::default();
    let _recording = log.record();
    let cluster = Cluster::empty().await;
    let seeds = (0..257).map(|port| format!("node-2:{}", 1_000 + port));
    let _node = node(insecure(&format!("node-1:{PORT}")).net(cluster.network.of(0)).seeds(seeds)).await;
    eventually(DEADLINE, "the log has a warning", || !log.lines_with("257 addresses").is_empty()).await;
}

#[tokio::test(start_paused = true)]
async fn a_client_waits_for_a_name_as_long_as_it_was_told_to() {
    let slow = Duration::from_secs(5);
    let cluster = Cluster::start_paused(1, |config| config.groups(1).election_timeout(slow).link_timeout(slow)).await;
    let client = client(&cluster).await;
    let began = Instant::now();
    client.entities::<Editor>("editor").within(HOUR + 2 * slow).await.unwrap_err();
    assert!(began.elapsed() > HOUR + slow, "{:?}", began.elapsed());
}

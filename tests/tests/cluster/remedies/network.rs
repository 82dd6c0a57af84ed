//! Links that are cut, keep breaking or are narrow, slow resolvers, and hosts that vanish.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use casty::GroupId;
use casty::cluster::{Listener, Net, Stream};
use casty::monitor::{FindingKind, Status};
use casty_tests::bank::*;
use casty_tests::bulk::{Fetch, Library};
use casty_tests::cluster::{Cluster, DEADLINE, eventually};
use casty_tests::health::{all_is_well, finding, finding_about, has, health_with};
use casty_tests::log::Log;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::time::{Instant, sleep};

use super::{add, patient};

#[tokio::test(start_paused = true)]
async fn both_ends_of_a_cut_link_of_a_leader_name_it_and_nobody_advises_a_removal() {
    let log = Log::default();
    let _recording = log.record();
    let cluster = Cluster::start_paused_with_defaults(3, patient).await;
    all_is_well(cluster.node(0)).await;
    assert!(cluster.node(0).is_leader());
    cluster.network.cut(0, &cluster.node(1).address());
    cluster.network.cut(1, &cluster.node(0).address());

    for number in 0..3 {
        let health = health_with(cluster.node(number), |health| {
            assert!(health.findings.iter().all(|it| !it.remedy.contains("casty re")), "{health:#?}");
            has(health, FindingKind::LinkCut)
        });
        let headline = health.await.headline;
        let texts = ["node-1 cannot reach node-2.", "node-2 cannot reach node-1."];
        assert!(texts.iter().any(|text| headline.starts_with(text)), "{headline}");
    }
    for (asked, other) in [(0, "node-2"), (1, "node-1")] {
        let monitor = cluster.node(asked).monitor();
        assert!(monitor.cluster().await.nodes.iter().all(|node| node.removal_ms.is_none()));
        assert!(monitor.remove_node(other).await.unwrap_err().to_string().contains("it answers"));
    }

    sleep(DEADLINE).await;
    assert_eq!(log.lines_with("cannot reach a node that others reach").len(), 2, "{:#?}", log.lines_with(""));
    cluster.network.heal();
    all_is_well(cluster.node(0)).await;
}

#[tokio::test(start_paused = true)]
async fn a_vanished_leader_of_a_hundred_groups_takes_a_few_lines_and_its_host_is_named() {
    let mut cluster = Cluster::start_paused(3, |config| patient(config).groups(100)).await;
    all_is_well(cluster.node(1)).await;
    sleep(Duration::from_secs(2)).await;
    let log = Log::default();
    let _recording = log.record_with("info");
    cluster.isolate(0);
    cluster.crash(0);

    let names_host = |remedy: &str| remedy.starts_with("The host of node-1 does not answer.");
    health_with(cluster.node(1), |health| health.findings.iter().any(|it| names_host(&it.remedy))).await;
    sleep(Duration::from_secs(10)).await;
    let lines = log.lines_with("groups have a new leader");
    assert!((2..=6).contains(&lines.len()), "each of two nodes logs up to three: {lines:#?}");
    assert!(lines[0].contains("before=node-1") && lines[0].contains(" leads group"), "{lines:#?}");
    assert_eq!(log.lines_with("others reach"), [""; 0]);

    // The machine is back, and refuses connections.
    cluster.network.heal();
    let health = health_with(cluster.node(1), |health| !names_host(&health.findings[0].remedy)).await;
    assert!(health.findings[0].remedy.contains("casty remove node-1"), "{health:#?}");
}

#[tokio::test(start_paused = true)]
async fn a_node_whose_links_keep_breaking_is_named_and_leads_again_only_after_a_while() {
    let log = Log::default();
    let _recording = log.record();
    let cluster = Cluster::start_paused_with_defaults(3, patient).await;
    all_is_well(cluster.node(0)).await;
    let leads = || cluster.leader_now(GroupId::META, 1) == Some(0);
    let fail = async || {
        cluster.isolate(0);
        sleep(Duration::from_secs(2)).await;
        assert!(!leads());
        cluster.network.heal();
        Instant::now()
    };

    fail().await;
    eventually(Duration::from_secs(3), "one failure changes nothing", leads).await;
    let healed_at = fail().await;
    eventually(DEADLINE, "the node leads again", leads).await;
    assert!(healed_at.elapsed() > Duration::from_secs(3), "{:?}", healed_at.elapsed());

    let healed_at = fail().await;
    let text = "The links of node-1 to node-2 and node-3 keep breaking.";
    for number in 0..3 {
        finding_about(cluster.node(number), Status::Degraded, FindingKind::LinkCut, &[text]).await;
    }
    assert!(!cluster.node(1).monitor().can_stop("node-2").await.unwrap().allowed);
    assert_eq!(log.lines_with("keeps breaking").len(), 4, "one at each end of two links");
    eventually(DEADLINE, "the node leads again", leads).await;
    assert!(healed_at.elapsed() > Duration::from_secs(7), "{:?}", healed_at.elapsed());
    all_is_well(cluster.node(1)).await;
}

#[tokio::test(start_paused = true)]
async fn a_link_that_stays_full_is_named_with_its_rate() {
    let log = Log::default();
    let _recording = log.record_with("info");
    let settings = |config| patient(config).ask_timeout(3 * DEADLINE);
    let cluster = Cluster::start_paused_with_defaults(3, settings).await;
    let libraries = cluster.entities::<Library>("library").await;
    all_is_well(cluster.node(0)).await;
    cluster.network.slow_down(125_000);

    let fetch = libraries[1].ask("narrow", Fetch { bytes: 1_000_000 });
    let note = finding_about(cluster.node(2), Status::Ok, FindingKind::LinkSlow, &["node-1 has more data for node-2"]);
    let (text, note) = tokio::join!(fetch, note);
    assert_eq!(text.unwrap().len(), 1_000_000);
    assert!(note.remedy.contains("kbit/s") && !note.remedy.contains("timeout"), "{note:?}");
    assert_eq!(log.lines_with("the link to a node is full").len(), 1);
    all_is_well(cluster.node(2)).await;
}

/// A network whose first name server is down.
struct SlowResolver(Arc<dyn Net>);

impl Net for SlowResolver {
    fn bind<'a>(&'a self, addr: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        self.0.bind(addr)
    }

    fn connect<'a>(&'a self, addr: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Stream>>> {
        self.0.connect(addr)
    }

    fn addresses_of(&self, addr: &str) -> Option<BoxFuture<'static, io::Result<Vec<String>>>> {
        let found = vec![addr.to_owned()];
        Some(sleep(Duration::from_secs(5)).map(|()| Ok(found)).boxed())
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_resolver_is_a_note_on_the_other_nodes() {
    let mut cluster = Cluster::start_paused(3, patient).await;
    let net = Arc::new(SlowResolver(cluster.network.of(3)));
    add(&mut cluster, 4, |config| config.net(net)).await;

    let note = finding(cluster.node(0), Status::Ok, FindingKind::LookUpFailed).await;
    assert_eq!(note.text, "node-4 looks up names slowly.");
    assert!(note.remedy.contains("5 s"), "{note:?}");
}

#[tokio::test(start_paused = true)]
async fn a_split_names_the_voter_for_which_it_waits() {
    let log = Log::default();
    let _recording = log.record_with("info");
    let cluster = Cluster::start_paused_with_defaults(3, patient).await;
    cluster.entities::<Account>("account").await;
    all_is_well(cluster.node(0)).await;
    cluster.isolate(2);
    sleep(Duration::from_secs(1)).await;

    let keep_asking = async {
        loop {
            cluster.node(0).split_group(GroupId(1), 64);
            sleep(Duration::from_millis(500)).await;
        }
    };
    tokio::select! {
        () = keep_asking => {}
        note = finding_about(cluster.node(1), Status::Ok, FindingKind::GroupsMoving, &["split"]) => {
            assert_eq!(note.text, "The split of group 1 waits for node-3.");
        }
    }
    cluster.node(0).split_group(GroupId(1), 64);
    sleep(Duration::from_secs(1)).await;
    assert_eq!(log.lines_with("a split waits for voters").len(), 1);

    cluster.network.heal();
    cluster.split(1, 64).await;
    all_is_well(cluster.node(1)).await;
}

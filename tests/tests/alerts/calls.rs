//! The calls of nodes and clients, in the metrics and in the reports.

use std::time::Duration;

use casty::monitor::{FindingKind, Status};
use casty::prelude::*;
use casty_tests::cluster::{DEADLINE, NEWEST_LEVEL, eventually};
use casty_tests::health::finding_about;
use futures_util::future::join_all;
use tokio::time::{interval, sleep};

use crate::alert::Alert;
use crate::paused::Paused;
use crate::process::Process;
use crate::program::{Till, VARIANT};
use crate::scrape::Targets;

/// After this time on the paused clock, all reports have a call that has ended.
const REPORTED_AFTER: Duration = Duration::from_secs(12);

fn calls(message: &str, outcome: &str) -> String {
    format!(r#"casty_calls_total{{type="till",message="tills::{message}",outcome="{outcome}"}}"#)
}

async fn fail_calls(paused: &Paused, till: EntityRef<Till>) {
    till.add(1).await.unwrap();
    let good = paused.showing(&calls("Add", "answered"), &[1]).await;
    assert_eq!(good.sum("casty_calls_total"), 1.0);
    till.add(13).await.unwrap_err();
    let panicked = paused.showing(&calls("Add", "panicked"), &[1]).await;
    Alert::named("CastyCallsFail").fires_between(&good, &panicked);

    assert_eq!(panicked.values("casty_requests_unknown_total"), [0.0]);
    till.hang().await.unwrap_err();
    let mut late = paused.showing(&calls("Hang", "timeout"), &[1]).await;
    assert_eq!(late.values("casty_requests_unknown_total"), [1.0]);
    if late.sum("casty_clients") > 0.0 {
        // The client has counted this in its own process, which Prometheus may not scrape.
        late.0.retain(|series, _| !series.starts_with("casty_requests_"));
    }
    Alert::named("CastyUnknownOutcomes").fires_between(&panicked, &late);
}

#[tokio::test(start_paused = true)]
async fn the_calls_of_a_node_panic_and_time_out() {
    let paused = Paused::start().await;
    fail_calls(&paused, paused.tills.entity("ann")).await;
}

#[tokio::test(start_paused = true)]
async fn the_calls_of_a_client_panic_and_time_out() {
    let paused = Paused::start().await;
    let (_client, tills) = paused.client(NEWEST_LEVEL).await;
    fail_calls(&paused, tills.entity("ann")).await;
}

#[persistent(index(shelf))]
struct Parcel {
    shelf: u64,
}

#[actor(name = "alerts.Parcel", messages = "parcels")]
impl Parcel {
    fn new(_: EntityId) -> Self {
        Self { shelf: 0 }
    }

    #[message]
    fn shelve(&mut self, shelf: u64) {
        self.shelf = shelf;
    }
}

#[tokio::test(start_paused = true)]
async fn a_look_up_counts_as_one_call_however_many_groups_and_entries_it_has() {
    let paused = Paused::start_with(1, |config| config.groups(4)).await;
    let parcels = paused.cluster.entities::<Parcel>("parcel").await.remove(0);
    for id in 0..20 {
        parcels.entity(id.to_string()).shelve(7).await.unwrap();
    }
    let (client, _) = paused.client(NEWEST_LEVEL).await;
    let of_client = client.entities::<Parcel>("parcel").await.unwrap();
    let series = |outcome| format!(r#"casty_calls_total{{type="parcel",message="casty.lookup",outcome="{outcome}"}}"#);

    assert_eq!(parcels.index(Parcel::BY_SHELF).at(7).all().await.unwrap().len(), 20);
    assert_eq!(parcels.index(Parcel::BY_SHELF).at(8).all().await.unwrap().len(), 0);
    assert_eq!(of_client.index(Parcel::BY_SHELF).count().await.unwrap(), 20);
    paused.showing(&series("answered"), &[3]).await;

    paused.cut_clients_off(0);
    eventually(DEADLINE, "the client has no node", || client.connected_to().is_none()).await;
    of_client.index(Parcel::BY_SHELF).all().await.unwrap_err();
    paused.cluster.network.heal();
    paused.showing(&series("unavailable"), &[1]).await;

    let report = paused.node().monitor().cluster().await;
    let look_ups = report.calls.iter().find(|calls| calls.message == "casty.lookup").unwrap();
    assert_eq!((look_ups.calls, look_ups.failed), (4, 1));
}

/// Makes `count` calls to entities in all groups, ten at a time.
async fn add(tills: &Entities<Till>, count: usize) {
    for _ in 0..count / 10 {
        join_all((0..10).map(|id| async move { tills.entity(id.to_string()).add(1).timeout(DEADLINE).await.unwrap() }))
            .await;
    }
}

#[tokio::test(start_paused = true)]
async fn each_call_of_a_client_of_any_release_counts_once() {
    // The last cluster is upgraded, but its level has not risen.
    for (level, cluster_level) in (0..=NEWEST_LEVEL).map(|level| (level, NEWEST_LEVEL)).chain([(NEWEST_LEVEL, 2)]) {
        let paused = Paused::start_with(3, |config| config.level_max(cluster_level)).await;
        paused.cluster.split(1, 64).await;
        let (client, tills) = paused.client(level).await;
        // So many calls lead to direct connections.
        add(&tills, 100).await;
        tills.keyed("ann", "key").add(1).await.unwrap();
        tills.entity("ann").add(13).await.unwrap_err();
        tills.entity("slow").hang().await.unwrap_err();
        sleep(REPORTED_AFTER).await;
        // The client repeats these requests through another node.
        tokio::join!(add(&tills, 10), async { paused.cut_clients_off(0) });
        add(&paused.tills, 10).await;
        client.shutdown().await;
        sleep(REPORTED_AFTER).await;

        let monitor = paused.cluster.node(1).monitor();
        let report = monitor.cluster().await;
        let counts: Vec<_> = report.calls.iter().map(|it| (it.message.as_str(), it.calls, it.failed)).collect();
        assert_eq!(counts, [("tills::Add", 122, 1), ("tills::Hang", 1, 1)], "level {level}");
        let samples = monitor.chart(None, 0).await.unwrap().samples;
        assert_eq!(samples.iter().map(|sample| sample.calls).sum::<u64>(), 123, "level {level}");
        assert_eq!(paused.scrape().sum("casty_calls_total"), 123.0, "level {level}");
        assert_eq!(monitor.top().await.unwrap().overloaded[0].id.as_str(), "slow", "level {level}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_calls_that_fail_without_a_connection_count_when_the_client_is_back() {
    let paused = Paused::start().await;
    let (client, tills) = paused.client(NEWEST_LEVEL).await;
    paused.cut_clients_off(0);
    eventually(DEADLINE, "the client has no node", || client.connected_to().is_none()).await;
    tills.entity("ann").add(1).await.unwrap_err();
    sleep(REPORTED_AFTER).await;
    paused.cluster.network.heal();
    paused.showing(&calls("Add", "unavailable"), &[1]).await;
}

#[tokio::test(start_paused = true)]
async fn panics_for_a_client_are_a_finding_and_each_node_names_the_entities() {
    let paused = Paused::start_with(3, |config| config).await;
    let (_client, tills) = paused.client(NEWEST_LEVEL).await;
    tills.entity("bob").add_later(13).await.unwrap();
    let mut period = interval(Duration::from_secs(1));
    for _ in 0..35 {
        period.tick().await;
        tills.entity("ann").add(13).await.unwrap_err();
        tills.entity("sound").add(1).await.unwrap();
    }
    let found =
        finding_about(paused.cluster.node(1), Status::Degraded, FindingKind::CallsFailing, &["`tills::Add`", "`till`"])
            .await;
    assert!(found.remedy.contains("`casty top`"), "{found:?}");
    sleep(REPORTED_AFTER).await;
    for (_, node) in paused.cluster.live() {
        let panicking = node.monitor().top().await.unwrap().panicking;
        assert!(panicking.iter().map(|it| it.id.as_str()).eq(["ann", "bob"]), "{panicking:?}");
        assert_eq!((panicking[0].entity_type.as_str(), panicking[0].panics), ("till", 35));
    }
    sleep(Duration::from_secs(60)).await;
    assert!(paused.node().monitor().top().await.unwrap().panicking.iter().all(|it| it.id.as_str() == "bob"));
}

#[tokio::test]
async fn the_calls_and_the_handlers_of_a_message_lead_to_one_wire_name() {
    // Handlers may run on other threads, so this needs the recorder of a whole process.
    let mut node = Process::new(1);
    node.set(VARIANT, "tills").start().await;
    for (metric, message) in [("casty_calls_total", "tills::Add"), ("casty_entity_calls_total", "alerts::program::Add")]
    {
        let labels = format!(r#"type="till",message="{message}""#);
        node.scrape_with(metric, |scrape| scrape.sum(&format!("{metric}{{{labels}}}")) > 0.0).await;
        node.showing(&format!(r#"casty_message_info{{{labels},wire_name="tills::Add"}}"#), &[1]).await;
    }
}

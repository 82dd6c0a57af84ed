//! An operator pauses a flow or a type, and resumes it. Nothing is lost, and nothing runs twice.

use casty::admin::recover;
use casty::monitor::{FindingKind, MonitorError, Status};
use casty_tests::cluster::{Cluster, DEADLINE, Folders, eventually, insecure, node, ready};
use casty_tests::fixtures::unpack;
use casty_tests::health::assert_is_about;
use tempfile::TempDir;

use super::*;

#[tokio::test(start_paused = true)]
async fn a_paused_flow_keeps_the_answer_of_its_open_step_and_begins_no_other() {
    for open in [debit("slow", 1), Do::Hold(10 * SECOND), Do::Sleep(10 * SECOND)] {
        let shop = Shop::open().await;
        let monitor = shop.cluster.node().monitor();
        let run = shop.ann.checkout(vec![open.clone(), debit("a", 2)]).await.unwrap();
        sleep(SECOND).await;
        monitor.pause("order", Some("checkout")).await.unwrap();
        let later = shop.orders.entity("bob").checkout(vec![debit("b", 3)]).await.unwrap();
        shop.ann.deliver(7).await.unwrap();
        sleep(5 * MINUTE).await;
        assert!(shop.bank("a").await.is_empty() && shop.bank("b").await.is_empty(), "{open:?}");
        assert_eq!(shop.notes().await, ["7"], "the other flow continues");
        let health = monitor.cluster().await.health.clone();
        assert_eq!(health.status, Status::Degraded);
        assert_is_about(&health.findings[0], FindingKind::Paused, &["`runs.order::Checkout` of `order`", "5 minutes"]);
        let stuck = monitor.stuck().await.unwrap().stuck;
        assert_eq!(stuck.iter().map(|it| &*it.reason).collect::<Vec<_>>(), ["it is paused until `casty resume`"; 2]);

        assert_eq!(monitor.resume("order", Some("Checkout")).await.unwrap(), []);
        shop.outcome(run).await.unwrap().unwrap();
        assert_eq!(shop.orders.outcome("bob", later).await, Ok(Ok(Ok(103))));
        assert_eq!(shop.bank("a").await, ["debit 2"]);
        assert!(shop.bank("slow").await.len() + shop.cards.attempts.lock().len() <= 1);
        assert_eq!(monitor.cluster().await.health.status, Status::Ok);
    }
}

#[tokio::test(start_paused = true)]
async fn a_paused_type_gets_calls_but_no_posts_and_no_reminders() {
    let shop = Shop::open().await;
    let monitor = shop.cluster.node().monitor();
    monitor.pause("bank", None).await.unwrap();
    let run = shop.ann.checkout(vec![note("first"), debit("a", 1)]).await.unwrap();
    shop.banks.entity("a").debit(5).await.unwrap();
    sleep(HOUR).await;
    assert_eq!([shop.notes().await, shop.bank("a").await], [["first"], ["debit 5"]]);
    monitor.resume("bank", None).await.unwrap();
    assert_eq!(shop.outcome(run).await, Ok(Ok(101)));

    monitor.pause("order", None).await.unwrap();
    shop.ann.repeat(HOUR, vec![debit("b", 2)]).await.unwrap();
    sleep(HOUR + MINUTE).await;
    assert_eq!(monitor.resume("order", Some("checkout")).await.unwrap().len(), 1, "the whole type stays paused");
    shop.cluster.restart().await;
    sleep(MINUTE).await;
    assert!(shop.bank("b").await.is_empty());
    monitor.resume("order", None).await.unwrap();
    sleep(MINUTE).await;
    assert_eq!(shop.bank("b").await, ["debit 2"]);
}

#[tokio::test(start_paused = true)]
async fn a_run_that_is_cancelled_or_deleted_in_a_pause_is_undone_after_it() {
    for deletes in [false, true] {
        let shop = Shop::open().await;
        let monitor = shop.cluster.node().monitor();
        let run = shop.begin([debit("a", 1), Do::Sleep(MINUTE), debit("a", 2)]).await;
        monitor.pause("order", Some("checkout")).await.unwrap();
        sleep(2 * MINUTE).await;
        if deletes {
            shop.ann.erase().await.unwrap();
        } else {
            monitor.cancel_run(&name(run)).await.unwrap();
        }
        sleep(MINUTE).await;
        assert_eq!(shop.bank("a").await, ["debit 1"]);
        monitor.resume("order", Some("checkout")).await.unwrap();
        sleep(MINUTE).await;
        assert_eq!(shop.bank("a").await, ["debit 1", "refund 1"]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_pause_holds_through_a_split_and_a_failover() {
    let mut cluster = Cluster::start_paused(3, |config| config).await;
    let banks = cluster.entities::<Bank>("bank").await.remove(2);
    let orders = cluster.entities::<Order>("order").await.remove(2);
    cluster.replicated(3).await;
    cluster.node(0).monitor().pause("order", Some("checkout")).await.unwrap();
    let mut runs = Vec::new();
    for id in 0..48 {
        runs.push(orders.entity(id.to_string()).checkout(vec![debit("a", 1)]).await.unwrap());
    }
    cluster.split(1, 64).await;
    cluster.crash(0);
    sleep(10 * SECOND).await;
    assert!(banks.entity("a").statement().await.unwrap().is_empty());
    cluster.node(1).monitor().resume("order", Some("checkout")).await.unwrap();
    for (id, run) in runs.into_iter().enumerate() {
        assert_eq!(timeout(DEADLINE, orders.outcome(id.to_string(), run)).await.unwrap(), Ok(Ok(Ok(101))));
    }
    assert_eq!(banks.entity("a").statement().await.unwrap().len(), 48);
}

#[tokio::test(start_paused = true)]
async fn a_wrong_name_and_a_lower_level_are_refused() {
    let cluster = Cluster::start_paused(1, |config| config.level_max(2)).await;
    cluster.entities::<Bank>("bank").await;
    let monitor = cluster.node(0).monitor();
    assert!(matches!(monitor.pause("bnak", None).await, Err(MonitorError::NotFound(_))));
    assert!(matches!(monitor.pause("bank", Some("debit")).await, Err(MonitorError::NotFound(_))));
    assert!(matches!(monitor.pause("bank", None).await, Err(MonitorError::Refused(why)) if why.contains("level 3")));
}

/// Checks that the run of Ann's `audit` waits, and that it continues.
async fn assert_paused(node: &Node) {
    let orders = node.entities::<Order>("order").start().await.unwrap();
    let bank = node.entities::<Bank>("bank").start().await.unwrap().entity("broken");
    // This run is due after the paused one, and its call takes the same way.
    let later = orders.entity("ann").checkout(vec![debit("broken", 1)]).await.unwrap();
    orders.outcome("ann", later).await.unwrap().unwrap().unwrap();
    assert_eq!(bank.statement().await.unwrap(), ["debit 1"]);
    node.monitor().resume("order", Some("audit")).await.unwrap();
    let behind = orders.entity("ann").audit().await.unwrap();
    timeout(DEADLINE, orders.outcome("ann", behind)).await.unwrap().unwrap().unwrap();
    assert_eq!(bank.statement().await.unwrap(), ["debit 1", "debit 9", "debit 9"]);
}

fn repaired(config: NodeConfig) -> NodeConfig {
    let cards = Cards::default();
    cards.0.is_repaired.store(true, Ordering::Relaxed);
    config.provide(cards)
}

/// With `CASTY_FIXTURE=FILE`, this also writes the fixture.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pause_outlasts_a_restart_and_is_in_a_backup() {
    let folders = Folders::new(1);
    let mut cluster = Cluster::start_in_with(&folders, repaired).await;
    cluster.entities::<Bank>("bank").await;
    let orders = cluster.entities::<Order>("order").await.remove(0);
    eventually(DEADLINE, "level 3", || cluster.node(0).level() >= 3).await;
    // The snapshot has the first pause, and the log has the second one.
    cluster.node(0).monitor().pause("order", Some("hurry")).await.unwrap();
    cluster.node(0).compact_logs().await.unwrap();
    cluster.node(0).monitor().pause("order", Some("audit")).await.unwrap();
    orders.entity("ann").audit().await.unwrap();
    let backup = TempDir::new().unwrap();
    cluster.node(0).backup_cluster(backup.path()).await.unwrap();
    cluster.stop().await;
    drop(cluster);
    if let Some(file) = std::env::var_os("CASTY_FIXTURE") {
        std::fs::copy(folders.path(0).join("casty.redb"), file).unwrap();
    }
    assert_paused(Cluster::start_in_with(&folders, repaired).await.node(0)).await;

    let into = TempDir::new().unwrap();
    recover([backup.path().to_owned()], into.path()).await.unwrap();
    let restored =
        node(repaired(insecure("127.0.0.1:0").node_id("node-1").data_dir(into.path()).ask_timeout(DEADLINE))).await;
    ready(&restored).await;
    assert_paused(&restored).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_pauses_of_level_3_are_read_from_the_fixture() {
    let folders = Folders::new(1);
    unpack("8e07ee94/pause.redb", &folders.path(0).join("casty.redb"));
    assert_paused(Cluster::start_in_with(&folders, repaired).await.node(0)).await;
}

#[tokio::test(start_paused = true)]
async fn a_run_that_waits_for_a_paused_type_is_not_advised_to_skip() {
    let shop = Shop::open().await;
    let monitor = shop.cluster.node().monitor();
    monitor.pause("bank", None).await.unwrap();
    shop.ann.checkout(vec![debit("a", 1)]).await.unwrap();
    sleep(HOUR).await;
    let stuck = monitor.stuck().await.unwrap().stuck;
    let reason = &stuck.iter().find(|it| it.target_type.is_none()).unwrap().reason;
    assert!(reason.contains("`casty resume`") && !reason.contains("skip"), "{reason}");
}

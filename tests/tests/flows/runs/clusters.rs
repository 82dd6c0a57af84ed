//! Runs through splits, a failover, a rush and a backup, from a client, and below their level.

#[expect(dead_code, reason = "its `main` has written the fixture")]
#[path = "../../../fixtures/8e07ee94/runs.rs"]
mod fixture;

use casty::admin::recover;
use casty::cluster::{Client, ClientConfig, Tls};
use casty::monitor::{MonitorError, RunQuery};
use casty_tests::cluster::{Cluster, DEADLINE, Folders, insecure, node, ready};
use casty_tests::fixtures::unpack;
use futures_util::future::join_all;
use tempfile::TempDir;

use super::*;

const ORDERS: u32 = 24;

/// Gives each order a run that debits its own bank and waits, and one that is queued with a long message.
async fn begin(orders: &Entities<Order>) -> Vec<[RunId<Checkout>; 2]> {
    let mut runs = Vec::new();
    for id in (0..ORDERS).map(|number| number.to_string()) {
        let order = orders.entity(&*id);
        let waiting = order.checkout(vec![debit(&id, 1), Do::Hold(Duration::ZERO), Do::Until]).await.unwrap();
        runs.push([waiting, order.checkout(vec![note(&"x".repeat(2_000)), debit(&id, 2)]).await.unwrap()]);
    }
    runs
}

/// Cancels every other waiting run, and approves the rest.
async fn finish(orders: &Entities<Order>, banks: &Entities<Bank>, runs: &[[RunId<Checkout>; 2]]) {
    for (number, [waiting, queued]) in runs.iter().copied().enumerate() {
        let id = &*number.to_string();
        if number % 2 == 0 {
            orders.entity(id).approve().await.unwrap();
        } else {
            orders.cancel(id, waiting).await.unwrap();
        }
        assert_eq!(timeout(DEADLINE, orders.outcome(id, queued)).await.unwrap(), Ok(Ok(Ok(102))));
        let outcome = orders.outcome(id, waiting).await.unwrap();
        let mut notes = banks.entity(id).statement().await.unwrap();
        assert_eq!(notes.pop().unwrap(), "debit 2");
        match outcome {
            Ok(result) => assert_eq!((result, number % 2, notes), (Ok(108), 0, vec!["debit 1".to_owned()])),
            Err(_) => assert!(number % 2 == 1 && (notes.is_empty() || notes == ["debit 1", "refund 1"]), "{notes:?}"),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn runs_and_their_waiters_go_on_through_splits_and_a_failover() {
    let mut cluster = Cluster::start_paused(3, |config| config).await;
    let banks = cluster.entities::<Bank>("bank").await.remove(2);
    let orders = cluster.entities::<Order>("order").await.remove(2);
    cluster.replicated(3).await;
    let (runs, _) = tokio::join!(begin(&orders), cluster.split(1, 64));
    let wait = |(number, [_, queued]): (usize, &[_; 2])| tokio::spawn(orders.outcome(number.to_string(), *queued));
    let waiters: Vec<_> = runs.iter().enumerate().map(wait).collect();
    cluster.split(2, 32).await;
    assert_eq!(orders.runs::<Checkout>().all().await.unwrap().len(), 2 * ORDERS as usize);
    cluster.crash(0);
    finish(&orders, &banks, &runs).await;
    for waiter in waiters {
        assert_eq!(timeout(DEADLINE, waiter).await.unwrap().unwrap(), Ok(Ok(Ok(102))));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_begins_runs_and_cancels_and_awaits_them_in_a_restored_backup() {
    let connect = async |node: &Node| {
        let config = ClientConfig::new([node.address()]).tls(Tls::insecure()).ask_timeout(DEADLINE);
        Client::connect(config).await.unwrap()
    };
    let folders = Folders::new(3);
    let cluster = Cluster::start_in(&folders).await;
    cluster.entities::<Bank>("bank").await;
    cluster.entities::<Order>("order").await;
    let client = connect(cluster.node(1)).await;
    let runs = begin(&client.entities("order").await.unwrap()).await;
    // The last runs are still making their calls.
    let backup = TempDir::new().unwrap();
    cluster.node(1).backup_cluster(backup.path()).await.unwrap();
    drop((client, cluster));

    let into = TempDir::new().unwrap();
    let recovery = recover([backup.path().to_owned()], into.path()).await.unwrap();
    let config = insecure("127.0.0.1:0").node_id(recovery.node.as_str()).data_dir(into.path()).ask_timeout(DEADLINE);
    let restored = node(config).await;
    ready(&restored).await;
    let banks = restored.entities("bank").start().await.unwrap();
    restored.entities::<Order>("order").start().await.unwrap();
    let client = connect(&restored).await;
    let orders = client.entities::<Order>("order").await.unwrap();
    finish(&orders, &banks, &runs).await;
    assert_eq!(orders.runs::<Checkout>().all().await.unwrap().len(), 2 * ORDERS as usize);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restarted_node_does_not_get_the_outcome_that_its_last_process_awaited() {
    let folders = Folders::new(3);
    let mut cluster = Cluster::start_in(&folders).await;
    let orders = cluster.entities::<Order>("order").await;
    cluster.replicated(3).await;
    let leader = cluster.leader_of(orders[0].group_of("0"), 0).await;
    let caller = cluster.other_than(&[leader]);
    let ids: Vec<_> = cluster.ids_led_by(leader, &orders[leader], "order").take(2).collect();
    let first = orders[leader].entity(&*ids[0]);
    let second = orders[leader].entity(&*ids[1]);
    let failing = first.checkout(vec![Do::Until, Do::Fail]).await.unwrap();
    let succeeding = second.checkout(vec![Do::Until]).await.unwrap();
    // These calls take the same way as the wait, and later as the news of the end.
    let let_frames_pass = async |through: &Entities<Order>| {
        for _ in 0..10 {
            through.entity(&*ids[0]).notes().await.unwrap();
        }
    };

    let lost = tokio::spawn(orders[caller].outcome(ids[0].clone(), failing));
    let_frames_pass(&orders[caller]).await;
    cluster.crash(caller);
    lost.abort();
    cluster.start_again(&folders, [caller]).await;
    let restarted = cluster.node(caller).entities::<Order>("order").start().await.unwrap();
    let waiter = tokio::spawn(restarted.outcome(ids[1].clone(), succeeding));
    let_frames_pass(&restarted).await;

    first.approve().await.unwrap();
    orders[leader].outcome(&*ids[0], failing).await.unwrap().unwrap().unwrap_err();
    let_frames_pass(&restarted).await;
    second.approve().await.unwrap();
    assert_eq!(timeout(DEADLINE, waiter).await.unwrap().unwrap(), Ok(Ok(Ok(0))));
}

#[tokio::test]
async fn a_rush_of_runs_that_call_one_entity_is_cancelled_and_undone() {
    let shop = Shop::open().await;
    let order = async |number: u32| {
        let id = &*number.to_string();
        let run = shop.orders.entity(id).checkout(vec![debit("a", 1), debit("a", 2), Do::Until]).await.unwrap();
        sleep(Duration::from_millis((number % 3).into())).await;
        shop.orders.cancel(id, run).await.unwrap();
        shop.orders.outcome(id, run).await.unwrap().unwrap_err().left
    };
    assert!(join_all((0..500).map(order)).await.iter().all(Vec::is_empty));
    let notes = shop.bank("a").await;
    let count = |text| notes.iter().filter(|note| *note == text).count();
    assert!(count("debit 2") > 0);
    assert_eq!([count("debit 1"), count("debit 2")], [count("refund 1"), count("refund 2")]);
}

#[tokio::test(start_paused = true)]
async fn no_run_begins_while_older_nodes_may_return() {
    let cluster = Cluster::start_paused(1, |config| config.level_max(2)).await;
    let ann = cluster.entities::<Order>("order").await.remove(0).entity("ann");
    let error = ann.deliver(1).await.unwrap_err();
    assert!(matches!(&error, AskError::Unavailable { reason } if reason.contains("0.1.3")), "{error}");
    assert!(matches!(cluster.node(0).monitor().runs(&RunQuery::default()).await, Err(MonitorError::Refused(_))));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn runs_go_on_from_the_log_and_the_snapshot_of_the_fixture() {
    let folders = Folders::new(1);
    unpack("8e07ee94/runs.redb", &folders.path(0).join("casty.redb"));
    let cluster = Cluster::start_in(&folders).await;
    let trips = cluster.entities::<fixture::Trip>("trip").await.remove(0);
    for id in ["old", "new"] {
        // The ended run has expired, unless the fixture is young.
        let runs = trips.runs::<fixture::Travel>().of(id).all().await.unwrap();
        let [.., waiting, queued] = &runs[..] else { panic!("{runs:?}") };
        trips.cancel(id, waiting.id).await.unwrap();
        assert_eq!(timeout(DEADLINE, trips.outcome(id, queued.id)).await.unwrap(), Ok(Ok(Ok(2_000))));
        let notes = trips.entity(id).notes().await.unwrap();
        assert_eq!(notes, ["book 1", "Ok(Ok(1))", "book 0", "refund 7", "Err(Program)", "book 2000", "Ok(Ok(2000))"]);

        let tour = trips.runs::<fixture::Tour>().of(id).all().await.unwrap()[0].id;
        trips.cancel(id, tour).await.unwrap();
        assert_eq!(timeout(DEADLINE, trips.outcome(id, tour)).await.unwrap().unwrap().unwrap_err().left, []);
        let notes = trips.entity(format!("{id} tour")).notes().await.unwrap();
        assert_eq!(notes, ["book 1", "Ok(Ok(1))", "book 0", "refund 7", "Err(Parent)", "refund 8"]);
    }
}

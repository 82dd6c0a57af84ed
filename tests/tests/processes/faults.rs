//! Tests faults that need no network namespaces: processes are killed, paused and restarted, or they leave.

use std::time::Duration;

use casty_tests::processes::node::{Answer, Order};
use casty_tests::processes::{HarnessError, Network, Processes};
use tokio::time::{Instant, MissedTickBehavior, interval};

use super::{alone, setup};

/// How long a test waits for an expected event.
const DEADLINE: Duration = Duration::from_secs(20);

/// How long a test waits for an answer that must not come.
const SILENCE: Duration = Duration::from_millis(300);

/// Sends an order to a node repeatedly, until it gives the expected answer.
async fn eventually(processes: &Processes, node: usize, order: Order, what: &str, expected: impl Fn(&Answer) -> bool) {
    let started = Instant::now();
    let mut checks = interval(Duration::from_millis(20));
    checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        checks.tick().await;
        let answer = processes.tell(node, order.clone()).await;
        if answer.as_ref().is_ok_and(&expected) {
            return;
        }
        assert!(started.elapsed() < DEADLINE, "not within {DEADLINE:?}: {what}; the last answer was {answer:?}");
    }
}

/// Waits until the node `seen_by` knows a leader for every group, and none of the leaders is `other`.
pub(super) async fn led_by_others_than(processes: &Processes, other: usize, seen_by: usize) {
    let name = processes.process(other).map_or_else(|_| format!("node-{}", other + 1), |node| node.name().to_owned());
    eventually(processes, seen_by, Order::Status, "others lead all groups", |answer| {
        let Answer::Status(status) = answer else { return false };
        status.leaders.iter().all(|leader| leader.as_ref().is_some_and(|leader| *leader != name))
    })
    .await;
}

/// Waits until an account has this balance, as seen by one node.
pub(super) async fn eventually_balance(processes: &Processes, node: usize, account: &str, balance: u64) {
    let order = Order::Balance { account: account.into() };
    eventually(processes, node, order, "the balance", |answer| *answer == Answer::Balance(balance)).await;
}

async fn deposit(processes: &Processes, node: usize, account: &str) -> u64 {
    match processes.tell(node, Order::Deposit { account: account.into(), amount: 1 }).await.unwrap() {
        Answer::Balance(balance) => balance,
        other => panic!("{other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn acknowledged_writes_survive_a_killed_process_and_its_replacement_gets_its_replicas() {
    let _alone = alone().await;
    let mut processes = Processes::start(Network::loopback(), setup(3)).await.unwrap();
    assert_eq!(deposit(&processes, 0, "a").await, 1);
    let held = processes.status(0).await.unwrap().replicas;
    processes.kill(0).await.unwrap();
    assert!(matches!(processes.status(0).await, Err(HarnessError::NotRunning { .. })));
    assert_eq!(processes.running(), [1, 2]);
    led_by_others_than(&processes, 0, 1).await;
    assert_eq!(deposit(&processes, 1, "a").await, 2);
    processes.restart(0).await.unwrap();
    let status = processes.status(0).await.unwrap();
    assert!(status.settled && status.replicas == held && held > 1, "{status:?}");
    assert_eq!(deposit(&processes, 0, "a").await, 3);
    // The restarted node counts for the majority, so another node may fail.
    processes.kill(1).await.unwrap();
    eventually_balance(&processes, 0, "a", 3).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_paused_process_does_not_answer_and_continues_after_resume() {
    let _alone = alone().await;
    let processes = Processes::start(Network::loopback(), setup(3)).await.unwrap();
    assert_eq!(deposit(&processes, 0, "a").await, 1);
    let paused = processes.process(0).unwrap();
    paused.pause().unwrap();
    assert!(matches!(paused.tell(Order::Status, SILENCE).await, Err(HarnessError::Late { .. })));
    led_by_others_than(&processes, 0, 1).await;
    assert_eq!(deposit(&processes, 1, "a").await, 2);
    paused.resume().unwrap();
    eventually_balance(&processes, 0, "a", 2).await;
    assert!(processes.status(0).await.unwrap().replicas > 0, "the node kept its replicas");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_data_is_lost_when_a_process_leaves() {
    let _alone = alone().await;
    let mut processes = Processes::start(Network::loopback(), setup(3)).await.unwrap();
    assert_eq!(deposit(&processes, 2, "a").await, 1);
    processes.leave(2).await.unwrap();
    let status = processes.status(0).await.unwrap();
    assert_eq!((status.settled, status.fewest), (true, 2), "{status:?}");
    assert_eq!(deposit(&processes, 0, "a").await, 2);
}

#[tokio::test]
async fn a_process_that_exits_unexpectedly_is_reported_with_its_last_log_lines() {
    let mut setup = setup(1);
    setup.replicas = 2;
    let failed = Processes::start(Network::loopback(), setup).await.unwrap_err();
    let HarnessError::Ended { node, log, .. } = &failed else { panic!("{failed}") };
    assert_eq!(node, "node-1");
    assert!(log.to_string().contains("replicas"), "{log}");
}

//! Handlers that block their thread.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Condvar, Mutex};
use std::time::{Duration, Instant};

use casty::cluster::{Client, ClientConfig};
use casty::monitor::{FindingKind, Status};
use casty::prelude::*;
use casty_tests::bank::*;
use casty_tests::cluster::{Cluster, DEADLINE, config, eventually, node, ready};
use casty_tests::health::{all_is_well, finding};
use casty_tests::log::Log;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::RwLock;

/// Longer than replicas wait for their leader.
const BLOCKED: Duration = Duration::from_secs(1);

static RUNS: AtomicU64 = AtomicU64::new(0);
static MAY_END: Mutex<Option<Receiver<()>>> = Mutex::new(None);

#[message]
struct Compute;

#[persistent(results)]
struct Solver {
    results: u64,
}

#[actor(name = "blocking.Solver")]
impl Solver {
    fn new(_: EntityId) -> Self {
        Self { results: 0 }
    }

    /// Blocks its thread, as a computation does.
    #[handler]
    fn compute(&mut self, _: Compute) -> u64 {
        RUNS.fetch_add(1, Ordering::SeqCst);
        if let Some(may_end) = &*MAY_END.lock().unwrap() {
            let _ = may_end.recv_timeout(DEADLINE);
        }
        self.results += 1;
        self.results
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_handler_that_blocks_the_only_thread_delays_no_other_entity_and_no_leader_changes() {
    let (end, may_end): (Sender<()>, _) = channel();
    *MAY_END.lock().unwrap() = Some(may_end);
    let cluster = Cluster::start(3).await;
    let accounts = cluster.entities::<Account>("account").await;
    let solvers = cluster.entities::<Solver>("solver").await;
    let solver = solvers[0].entity("slow");
    let computing = tokio::spawn(async move { solver.compute(Compute).timeout(DEADLINE).await });
    eventually(DEADLINE, "the handler runs", || RUNS.load(Ordering::SeqCst) == 1).await;

    let leaders = cluster.node(0).leaders();
    let begun = Instant::now();
    for user in (0..).take_while(|_| begun.elapsed() < BLOCKED) {
        let deposited = accounts[0].ask(format!("user-{user}"), Deposit { amount: 1 }).await;
        assert_eq!(deposited, Ok(1));
    }
    assert!(!computing.is_finished());
    assert_eq!(cluster.node(0).leaders(), leaders);
    end.send(()).unwrap();
    assert_eq!(computing.await.unwrap(), Ok(1));
    assert_eq!(RUNS.load(Ordering::SeqCst), 1, "the handler ran once");
}

#[message(local)]
struct Wait(Receiver<()>);

struct Waiter;

#[actor(local)]
impl Waiter {
    /// Blocks its thread until the test continues.
    #[handler]
    fn wait(&mut self, wait: Wait) {
        let _ = wait.0.recv_timeout(DEADLINE);
    }
}

/// Returns a runtime with one worker thread, and the log of all its threads.
fn one_worker() -> (Runtime, Log) {
    let (log, mut threads) = (Log::default(), Builder::new_multi_thread());
    let record = log.clone();
    threads.worker_threads(1).enable_all().on_thread_start(move || std::mem::forget(record.record()));
    (threads.build().unwrap(), log)
}

#[test]
fn an_actor_that_blocks_the_only_thread_of_its_node_delays_no_entity_and_is_named_in_the_log() {
    let (runtime, log) = one_worker();
    runtime.block_on(async {
        let cluster = Cluster::start(3).await;
        let accounts = cluster.entities::<Account>("account").await;
        let (end, may_end) = channel();
        let waiter = cluster.node(0).system().spawn(Waiter).await.unwrap();
        let waiting = tokio::spawn(async move { waiter.wait(Wait(may_end)).timeout(DEADLINE).await });

        let leaders = cluster.node(0).leaders();
        let begun = Instant::now();
        for user in (0..).take_while(|_| begun.elapsed() < BLOCKED) {
            let deposited = accounts[0].ask(format!("user-{user}"), Deposit { amount: 1 }).await;
            assert_eq!(deposited, Ok(1));
        }
        assert!(!waiting.is_finished());
        assert_eq!(cluster.node(0).leaders(), leaders);
        end.send(()).unwrap();
        assert_eq!(waiting.await.unwrap(), Ok(()));
        // The handler is measured when it has returned, which is after its reply.
        eventually(DEADLINE, "the log has a warning", || !log.lines_with("has blocked its thread").is_empty()).await;
    });
    let warnings = log.lines_with("has blocked its thread");
    assert!(matches!(&*warnings, [one] if one.contains("Waiter") && one.contains("Wait")), "{warnings:?}");
}

/// The handlers of [`Sleeper`] block while the test has this lock.
static ASLEEP: RwLock<()> = RwLock::const_new(());

#[persistent]
struct Sleeper;

#[actor(name = "blocking.Sleeper")]
impl Sleeper {
    fn new(_: EntityId) -> Self {
        Self
    }

    #[message]
    fn doze(&self) {
        drop(ASLEEP.blocking_read());
    }
}

#[test]
fn a_handler_that_holds_its_thread_is_named_once_and_before_it_returns() {
    let (runtime, log) = one_worker();
    runtime.block_on(async {
        let cluster = Cluster::start(1).await;
        let sleepers = cluster.entities::<Sleeper>("sleeper").await.remove(0);
        let asleep = ASLEEP.write().await;
        let dozing = tokio::spawn(async move { sleepers.entity("one").doze().timeout(DEADLINE).await });
        eventually(DEADLINE, "the log names the message", || !log.lines_with("Doze").is_empty()).await;
        drop(asleep);
        assert_eq!(dozing.await.unwrap(), Ok(()));
    });
    let warnings = log.lines_with("Doze");
    assert!(
        matches!(&*warnings, [one] if one.contains("has blocked its thread") && one.contains("sleeper")),
        "{warnings:?}"
    );
}

/// How long the handlers of [`Holder`] hold their threads, at most.
const HELD: Duration = Duration::from_secs(90);

static HOLDING: AtomicU64 = AtomicU64::new(0);
static RELEASED: (Mutex<bool>, Condvar) = (Mutex::new(false), Condvar::new());

#[message]
struct Hold;

#[persistent]
struct Holder;

#[actor(name = "blocking.Holder")]
impl Holder {
    fn new(_: EntityId) -> Self {
        Self
    }

    /// Holds its thread until the end of the test.
    #[handler]
    fn hold(&mut self, _: Hold) {
        HOLDING.fetch_add(1, Ordering::SeqCst);
        let released = RELEASED.0.lock().unwrap();
        drop(RELEASED.1.wait_timeout_while(released, HELD, |released| !*released).unwrap());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_whose_handlers_hold_all_threads_gives_up_its_groups_and_the_requests_run_twice_at_most() {
    // Each node has threads of its own. Two handlers can block at the same time for each worker.
    let runtime = || Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let (mut cluster, runtimes) = (Cluster::empty().await, [0, 1, 2].map(|_| runtime()));
    let mut seeds = Vec::new();
    for (number, runtime) in runtimes.iter().enumerate() {
        let config = config(number + 1, 3).net(cluster.network.of(number));
        let config = if seeds.is_empty() { config } else { config.seeds(seeds.clone()) };
        let started = runtime.spawn(node(config)).await.unwrap();
        seeds.push(started.address());
        cluster.add(started);
    }
    for (_, node) in cluster.live() {
        ready(node).await;
    }
    let accounts = &cluster.entities::<Account>("account").await[0];
    let holders = &cluster.entities::<Holder>("holder").await[0];
    let group = accounts.group_of("user");
    let names = (0..).map(|number| format!("holder-{number}")).filter(|name| holders.group_of(name) == group);
    // One request is from a node, and one from an external client.
    let client = Client::connect(ClientConfig::new(seeds).tls(Tls::insecure())).await.unwrap();
    let from_outside = client.entities::<Holder>("holder").await.unwrap();
    let holding: Vec<_> = names
        .zip([holders, &from_outside])
        .map(|(name, holders)| {
            let holder = holders.entity(name);
            tokio::spawn(async move { holder.hold(Hold).timeout(HELD).await })
        })
        .collect();
    eventually(DEADLINE, "both handlers run", || HOLDING.load(Ordering::SeqCst) == 2).await;

    let user = accounts.entity("user");
    assert_eq!(user.deposit(Deposit { amount: 5 }).timeout(HELD).await, Ok(5), "another node leads the group");
    // The next leader gets the same two requests, perhaps after the deposit. It gives up only if another handler has to wait for them.
    eventually(DEADLINE, "both handlers run again", || HOLDING.load(Ordering::SeqCst) >= 4).await;
    assert_eq!(user.balance(GetBalance).timeout(HELD).await, Ok(5));
    for ended in holding {
        let error = ended.await.unwrap().unwrap_err();
        assert!(error.to_string().contains("on two nodes"), "{error}");
    }
    assert_eq!(HOLDING.load(Ordering::SeqCst), 4, "each request ran on two nodes");
    finding(cluster.node(0), Status::Degraded, FindingKind::NodeBlocked).await;
    *RELEASED.0.lock().unwrap() = true;
    RELEASED.1.notify_all();
    all_is_well(cluster.node(0)).await;
    drop(cluster);
    runtimes.into_iter().for_each(|runtime| runtime.shutdown_background());
}

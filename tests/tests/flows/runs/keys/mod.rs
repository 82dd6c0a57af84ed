//! Idempotency keys: different work never shares one, and work that a restore repeats keeps its own.

mod tree;

use std::path::Path;

use casty::admin::recover;
use casty::durable::{GaveUp, Key};
use casty::monitor::RunQuery;
use casty_tests::cluster::{Cluster, DEADLINE, Folders, NEWEST_LEVEL, eventually, insecure, node, steady};
use casty_tests::fixtures::unpack;
use casty_tests::thorough::repetitions;
use tempfile::TempDir;

use self::tree::{CAUSES, Cause, DEPTH, Gateway, Payer, Work};
use super::*;

const PAYMENT: Work = Work { seed: 0, depth: 0, cause: Cause::Begin };

/// Returns one random tree for each cause.
fn trees(seed: u64) -> Vec<Work> {
    (100 * seed..).zip(CAUSES).map(|(seed, cause)| Work { seed, depth: DEPTH, cause }).collect()
}

fn payments_in(trees: &[Work]) -> usize {
    trees.iter().map(|work| work.payments()).sum()
}

async fn payments(payers: &Entities<Payer>) -> usize {
    let mut sum = 0;
    for id in 0..=DEPTH {
        sum += payers.entity(id.to_string()).payments().await.unwrap();
    }
    sum
}

/// Waits until the entities have counted this many payments, and no run is left.
async fn finish(node: &Node, payers: &Entities<Payer>, expected: usize) {
    let is_busy = async || {
        let regrets = payers.runs::<tree::Regret>().all().await.unwrap();
        regrets.iter().any(|run| run.ended.is_none())
    };
    let finished = async {
        let mut period = tokio::time::interval(Duration::from_millis(20));
        while payments(payers).await < expected || is_busy().await {
            period.tick().await;
        }
    };
    assert!(timeout(3 * DEADLINE, finished).await.is_ok(), "{:?}", node.monitor().runs(&RunQuery::default()).await);
}

/// A cluster of one node that was restored from the files of another.
struct Restored {
    node: Node,
    payers: Entities<Payer>,
    _folder: TempDir,
}

impl Restored {
    /// Does not wait until the node is ready, so that the first request arrives as early as it can.
    async fn start(files: &Path, gateway: &Gateway) -> Self {
        let folder = TempDir::new().unwrap();
        let recovery = recover([files.to_owned()], folder.path()).await.unwrap();
        let config = steady(insecure("127.0.0.1:0")).node_id(recovery.node.as_str()).data_dir(folder.path());
        let node = node(config.ask_timeout(DEADLINE).provide(gateway.clone())).await;
        let payers = node.entities("payer").start().await.unwrap();
        Self { node, payers, _folder: folder }
    }
}

#[tokio::test]
async fn different_work_never_shares_a_key() {
    let gateway = Gateway::default();
    let cluster = TestCluster::start().provide(gateway.clone()).await;
    let payers = cluster.entities::<Payer>("payer").await;
    let root = payers.entity("0");
    let mut expected = 0;

    // Each tree is started twice by a plain ask, and twice with a key that expires in between.
    for seed in 0..repetitions(2, 50) {
        for is_keyed in [false, false, true, true] {
            for work in trees(seed) {
                let key = Key::new(work.seed.to_string()).keep(MINUTE);
                let payer = if is_keyed { payers.keyed("0", key) } else { root.clone() };
                payer.pay(work).await.unwrap();
                expected += work.payments();
            }
            root.call_off(20, PAYMENT).await.unwrap();
            root.in_older_form(PAYMENT).await.unwrap();
            root.relay_by_timers(PAYMENT).await.unwrap();
            expected += 20 + 4 + 2;
            cluster.advance(MINUTE + 5 * SECOND).await;
        }
    }
    root.pay_every(MINUTE, PAYMENT).await.unwrap();
    cluster.advance(5 * MINUTE + SECOND).await;

    assert_eq!(payments(&payers).await, expected + 5);
    let keys = gateway.keys();
    assert_eq!(keys.len(), gateway.calls.lock().len());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_clusters_that_get_the_same_request_use_different_keys() {
    let gateway = Gateway::default();
    for _ in 0..2 {
        let cluster = Cluster::start_with(1, |config| config.provide(gateway.clone())).await;
        let payers = cluster.entities::<Payer>("payer").await.remove(0);
        payers.keyed("0", "order 1").pay(PAYMENT).await.unwrap();
        finish(cluster.node(0), &payers, 1).await;
    }
    assert_eq!(gateway.keys().len(), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn work_that_a_restore_repeats_keeps_its_keys_in_any_order() {
    for seed in 0..repetitions(1, 10) {
        let folders = Folders::new(1);
        let held = Cluster::start_in_with(&folders, NodeConfig::hold_reminders).await;
        let root = held.entities::<Payer>("payer").await.remove(0).entity("0");
        for work in trees(seed) {
            root.pay(work).await.unwrap();
        }
        root.call_off(20, PAYMENT).await.unwrap();
        root.in_older_form(PAYMENT).await.unwrap();
        let expected = payments_in(&trees(seed)) + 20 + 4;
        let at_start = TempDir::new().unwrap();
        held.node(0).backup_cluster(at_start.path()).await.unwrap();
        drop(held);

        let first = Gateway::default();
        let lost = Restored::start(at_start.path(), &first).await;
        eventually(DEADLINE, "the work is under way", || first.keys().len() > CAUSES.len()).await;
        let midway = TempDir::new().unwrap();
        lost.node.backup_cluster(midway.path()).await.unwrap();
        finish(&lost.node, &lost.payers, expected).await;
        assert!(first.keys().len() >= expected);
        drop(lost);

        for backup in [at_start, midway] {
            let second = Gateway { reverses: true, ..Gateway::default() };
            let restored = Restored::start(backup.path(), &second).await;
            finish(&restored.node, &restored.payers, expected).await;
            assert_eq!(second.keys().difference(&first.keys()).count(), 0, "seed {seed}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_first_handlers_of_a_restored_node_know_that_its_cluster_has_risen() {
    // The snapshot of the meta group has the entity type at level 3, and only the log has the rise.
    let folders = Folders::new(1);
    let mut cluster = Cluster::start_in_with(&folders, |config| config.level_max(3).hold_reminders()).await;
    cluster.entities::<Payer>("payer").await[0].entity("0").call_off(3, PAYMENT).await.unwrap();
    cluster.node(0).compact_logs().await.unwrap();
    cluster.stop().await;
    cluster.begin_restart_with(&folders, [0], |config| config.level_after(Duration::ZERO).hold_reminders()).await;
    eventually(DEADLINE, "the cluster rises", || cluster.node(0).level() == NEWEST_LEVEL).await;
    cluster.stop().await;
    drop(cluster);

    let gateway = Gateway::default();
    let key = Key::new("order 1").keep(30 * 24 * HOUR);
    for _ in 0..2 {
        let restored = Restored::start(folders.path(0), &gateway).await;
        restored.payers.keyed("0", key.clone()).pay(PAYMENT).await.unwrap();
        restored.payers.entity("0").pay(PAYMENT).await.unwrap();
        finish(&restored.node, &restored.payers, 3 + 2).await;
    }

    // Only the plain ask is new work each time.
    assert_eq!(gateway.keys().len(), 3 + 1 + 2);
}

#[persistent]
#[derive(Default)]
struct Till {
    declines: u32,
}

#[actor(name = "keys.Till", messages = "keys.till")]
impl Till {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    #[flow]
    async fn buy(flow: &mut Run<'_, Self>) -> Result<(), GaveUp> {
        let gateway = flow.provided::<Gateway>().unwrap();
        flow.attempt("charge", Retry::forever(), |attempt| gateway.clone().charge(attempt.key))
            .undo_with(|undo| gateway.clone().charge(undo.key))
            .await?;
        flow.sleep("cooling off", When::after(HOUR)).await;
        Ok(())
    }

    #[message]
    fn start_over(&mut self, ctx: &mut Ctx<Self>) {
        ctx.cancel_flow::<Buy>();
        ctx.begin(Buy);
    }

    #[flow]
    async fn return_goods(flow: &mut Run<'_, Self>) -> Result<(), ()> {
        let till = flow.entity::<Self>("till", flow.id());
        flow.call(&till, SetDeclines { declines: 2 }).undo(Repay).await;
        Err(())
    }

    #[message]
    fn set_declines(&mut self, declines: u32) {
        self.declines = declines;
    }

    #[flow]
    async fn repay(flow: &mut Run<'_, Self>) -> Result<(), ()> {
        let gateway = flow.provided::<Gateway>().unwrap();
        flow.attempt("repay", Retry::forever(), |attempt| gateway.clone().charge(attempt.key)).await.map_err(drop)?;
        flow.with("check", |till, _| {
            let Some(declines) = till.declines.checked_sub(1) else { return Ok(()) };
            till.declines = declines;
            Err(())
        })
        .await
    }

    #[message]
    fn schedule(&mut self, when: When, ctx: &mut Ctx<Self>) {
        ctx.remind("slow", when, RepayAndWait);
    }

    #[message]
    fn repay_and_wait(&mut self, ctx: &mut Ctx<Self>) {
        ctx.begin(Repay);
        ctx.complete_later(sleep(10 * MINUTE), |()| Repay);
    }

    /// Stores a single and a periodic reminder, and an open and a queued run.
    #[message]
    fn plan_repayments(&mut self, ctx: &mut Ctx<Self>) {
        ctx.remind("once", When::now(), Repay);
        ctx.remind("first firing", When::every(SECOND), RepayOnce);
        ctx.begin(Repay);
        ctx.begin(Repay);
    }

    #[message]
    fn repay_once(&mut self, ctx: &mut Ctx<Self>) {
        ctx.forget("first firing");
        ctx.post(&ctx.entity::<Self>("till", "other"), ReturnGoods);
    }
}

async fn open_till() -> (TestCluster, EntityRef<Till>, Gateway) {
    let gateway = Gateway::default();
    let cluster = TestCluster::start().provide(gateway.clone()).await;
    let till = cluster.entities::<Till>("till").await.entity("front");
    (cluster, till, gateway)
}

#[tokio::test]
async fn a_purchase_after_a_cancel_does_not_get_the_voided_key() {
    let (cluster, till, gateway) = open_till().await;
    for _ in 0..3 {
        till.start_over().await.unwrap();
        cluster.advance(MINUTE).await;
    }
    // Three charges and two voids.
    assert_eq!(gateway.keys().len(), 5);
}

#[tokio::test]
async fn each_run_of_an_undo_that_fails_has_new_keys() {
    let (cluster, till, gateway) = open_till().await;
    till.return_goods().await.unwrap();
    cluster.advance(MINUTE).await;
    assert_eq!(gateway.keys().len(), 3);
}

#[tokio::test]
async fn a_firing_that_stays_open_and_commits_again_starts_other_work() {
    let (cluster, till, gateway) = open_till().await;
    till.schedule(When::every(HOUR)).await.unwrap();
    cluster.advance(HOUR + MINUTE).await;
    for _ in 0..2 {
        cluster.restart().await;
        cluster.advance(MINUTE).await;
    }
    cluster.advance(HOUR + 30 * MINUTE).await;

    // The handler of the first firing has run three times and that of the second one once, and each firing has a result.
    assert_eq!(gateway.calls.lock().len(), 6);
    assert_eq!(gateway.keys().len(), 6);
}

/// With `CASTY_FIXTURE=FILE`, this also writes a new fixture. The keys must never change: a later release may repeat the work.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_work_in_the_fixture_has_the_keys_of_its_release() {
    let folders = Folders::new(1);
    let file = folders.path(0).join("casty.redb");
    if let Some(fixture) = std::env::var_os("CASTY_FIXTURE") {
        let mut cluster = Cluster::start_in_with(&folders, NodeConfig::hold_reminders).await;
        cluster.entities::<Till>("till").await[0].entity("front").plan_repayments().await.unwrap();
        cluster.entities::<Payer>("payer").await[0].entity("0").call_off(2, PAYMENT).await.unwrap();
        cluster.stop().await;
        std::fs::copy(file, fixture).unwrap();
    } else {
        unpack("084210dc/seeds.redb", &file);
    }

    let gateway = Gateway::default();
    let _restored = Restored::start(folders.path(0), &gateway).await;
    eventually(DEADLINE, "all work is done", || gateway.keys().len() == 8).await;

    let keys: String = gateway.keys().iter().map(|key| format!("{key}\n")).collect();
    assert_eq!(keys, casty_tests::fixtures::text("084210dc/seeds.txt"));
}

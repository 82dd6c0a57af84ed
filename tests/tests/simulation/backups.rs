//! Backups of a simulated cluster, each of which is restored on a real node.

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use casty::admin::{ClusterBackupError, recover};
use casty::cluster::Acknowledge;
use casty::prelude::*;
use casty::testkit::sim::{Client, FaultKind, Faults, Sim};
use casty_tests::cluster::{DEADLINE, insecure, node, ready};
use futures_util::future::{join_all, try_join_all};
use parking_lot::Mutex;
use tempfile::TempDir;
use tokio::time::{Instant, interval, sleep};

const PURSES: u64 = 8;

/// The numbers of the payments that a purse has made and received. Its balance changes by posts.
#[message]
#[derive(Clone, Debug, Default)]
struct Books {
    balance: i64,
    paid: BTreeSet<u64>,
    received: BTreeSet<u64>,
}

#[persistent]
struct Purse {
    books: Books,
}

#[actor(name = "backups.Purse")]
impl Purse {
    fn new(_: EntityId) -> Self {
        Self { books: Books::default() }
    }

    #[message]
    fn pay(&mut self, payment: u64, to: String, ctx: &mut Ctx<Self>) {
        self.books.paid.insert(payment);
        self.books.balance -= 1;
        ctx.post(&ctx.entity::<Self>("purse", to), Credit);
    }

    #[message]
    fn credit(&mut self) {
        self.books.balance += 1;
    }

    /// The caller sends this after `pay` was answered.
    #[message]
    fn note_receipt(&mut self, payment: u64) {
        self.books.received.insert(payment);
    }

    #[message]
    fn get_books(&self) -> Books {
        self.books.clone()
    }
}

async fn purses(node: &Node) -> Result<Entities<Purse>, BoxError> {
    Ok(node.entities("purse").acknowledge(Acknowledge::Leader).start().await?)
}

/// Returns the books of all purses together.
async fn all_books(purses: &Entities<Purse>) -> Result<Books, String> {
    let each = (0..PURSES).map(async |number| purses.entity(number.to_string()).get_books().timeout(DEADLINE).await);
    let mut all = Books::default();
    for books in try_join_all(each).await.map_err(|error| error.to_string())? {
        all.balance += books.balance;
        all.paid.extend(books.paid);
        all.received.extend(books.received);
    }
    Ok(all)
}

/// The observations of the clients of a run.
#[derive(Default)]
struct Seen {
    /// The payments that were answered.
    answered: Vec<u64>,
    /// The number of backups that have begun.
    begun: usize,
    /// Each complete backup, with the number of payments that were answered before it began.
    backups: Vec<(PathBuf, usize)>,
    /// The payments that the cluster has at the end. A leader that fails can lose those that it has answered early.
    kept: BTreeSet<u64>,
}

/// Makes one payment between two random purses.
async fn pay(client: &mut Client, seen: &Mutex<Seen>, payment: u64) {
    let purses = client.program::<Entities<Purse>>();
    let [from, to] = [(); 2].map(|()| client.random(0..PURSES).to_string());
    if purses.entity(from).pay(payment, to.clone()).await.is_ok() {
        seen.lock().answered.push(payment);
        _ = purses.entity(to).note_receipt(payment).await;
    }
}

async fn back_up(mut client: Client, seen: Arc<Mutex<Seen>>, folder: PathBuf) {
    while client.goes_on() {
        sleep(Duration::from_millis(client.random(0..1_500))).await;
        let (path, answered) = {
            let mut seen = seen.lock();
            seen.begun += 1;
            (folder.join(seen.begun.to_string()), seen.answered.len())
        };
        match client.node().backup_cluster(&path).await {
            Ok(_) => seen.lock().backups.push((path, answered)),
            Err(error @ (ClusterBackupError::Write { .. } | ClusterBackupError::Occupied { .. })) => {
                client.violates("a backup can be written", error.to_string());
            }
            Err(_) => {}
        }
    }
}

async fn check(backup: &Path, answered: &[u64], kept: &BTreeSet<u64>) -> Result<(), String> {
    let into = TempDir::new().unwrap();
    let recovery = recover([backup.to_owned()], into.path()).await.unwrap();
    let config = insecure("127.0.0.1:0").cluster_name(recovery.cluster).node_id(recovery.node).data_dir(into.path());
    let node = node(config).await;
    ready(&node).await;
    let purses = purses(&node).await.unwrap();
    let mut books = all_books(&purses).await?;
    let is_missing = |payment: &&u64| kept.contains(payment) && !books.paid.contains(payment);
    if let Some(payment) = books.received.iter().find(is_missing) {
        return Err(format!("payment {payment} was received and never paid"));
    }
    if let Some(payment) = answered.iter().find(is_missing) {
        return Err(format!("payment {payment} was answered before the backup, and is missing"));
    }
    let (until, mut looks) = (Instant::now() + DEADLINE, interval(Duration::from_millis(50)));
    while books.balance < 0 && Instant::now() < until {
        looks.tick().await;
        books = all_books(&purses).await?;
    }
    node.shutdown().await;
    if books.balance == 0 { Ok(()) } else { Err(format!("the balances add up to {}", books.balance)) }
}

/// Returns the number of backups that were restored.
fn run(sim: &Sim, seed: u64) -> usize {
    let (folder, seen) = (TempDir::new().unwrap(), Arc::<Mutex<Seen>>::default());
    let passed = sim.run_one(seed, |run| {
        let ([of_payers, of_backups, at_end], folder) = ([(); 3].map(|()| seen.clone()), folder.path().to_owned());
        run.setup(|client| async move { purses(client.node()).await });
        run.client(move |mut client| {
            let seen = of_payers.clone();
            async move {
                let mut payment = client.number() << 32;
                while client.goes_on() {
                    payment += 1;
                    pay(&mut client, &seen, payment).await;
                    sleep(Duration::from_millis(30)).await;
                }
            }
        });
        run.client(move |client| back_up(client, of_backups.clone(), folder.clone()));
        run.finally("the books can be read", move |client| {
            let seen = at_end.clone();
            async move {
                let paid = all_books(&client.program::<Entities<Purse>>()).await?.paid;
                seen.lock().kept = paid;
                Ok(())
            }
        });
    });
    passed.unwrap_or_else(|failure| panic!("{failure}"));
    let Seen { answered, backups, kept, .. } = std::mem::take(&mut *seen.lock());
    let checks = backups.iter().map(async |(backup, before)| check(backup, &answered[..*before], &kept).await);
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
    let failures: Vec<_> = runtime.block_on(join_all(checks)).into_iter().filter_map(Result::err).collect();
    assert!(failures.is_empty(), "seed {seed}, of {} backups: {failures:#?}", backups.len());
    backups.len()
}

/// Runs one seed after the other, until so many backups were restored.
fn restore(backups: usize, sim: &Sim, mut seeds: Range<u64>) {
    let mut restored = 0;
    while restored < backups {
        restored += run(sim, seeds.next().expect("too few backups were complete"));
    }
}

fn sim(kinds: &[FaultKind]) -> Sim {
    let faults = kinds.iter().copied().fold(Faults::none(), Faults::with);
    let faults = faults.every(Duration::from_millis(400)).longest(Duration::from_millis(1_500));
    Sim::new(3).faults(faults).lasting(Duration::from_millis(2_500))
}

/// Payments continue between the leaders that have stopped and those that the coordinator has not reached yet.
#[test]
fn backups_over_slow_links_conserve_the_sum_and_have_no_effect_without_its_cause() {
    restore(8, &sim(&[FaultKind::SlowLink]), 2..8);
}

#[test]
fn backups_among_new_leaders_conserve_the_sum_and_have_no_effect_without_its_cause() {
    let kinds = [FaultKind::Crash, FaultKind::Restart, FaultKind::Freeze, FaultKind::SlowLink];
    restore(4, &sim(&kinds).durable(), 0..8);
}

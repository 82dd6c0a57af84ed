//! Measures how long callers wait while a large table on a disk splits, in real time.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use casty::prelude::*;
use futures_util::future::try_join_all;
use futures_util::{StreamExt, TryStreamExt, stream};
use rand::{Rng, SeedableRng};
use tokio::time::{Instant, sleep};

use crate::bank::{Account, Deposit};
use crate::cluster::{Cluster, Folders, steady};

const ROW_BYTES: usize = 50_000;
const CALLERS: usize = 16;

/// How long a replica that has fallen behind may take to copy the table.
const CATCHING_UP_MAX: Duration = Duration::from_secs(600);

#[persistent]
struct Ballast {
    bytes: bytes::Bytes,
}

#[actor(name = "growth.Ballast")]
impl Ballast {
    fn new(_: EntityId) -> Self {
        Self { bytes: bytes::Bytes::new() }
    }

    #[message]
    fn fill(&mut self, seed: u64) {
        let mut bytes = vec![0; ROW_BYTES];
        rand::rngs::StdRng::seed_from_u64(seed).fill_bytes(&mut bytes);
        self.bytes = bytes.into();
    }
}

/// Fills one group on three nodes, and prints the longest wait of a caller before and during its split.
pub(super) async fn run(megabytes: u64) -> Result<(), BoxError> {
    let (folders, settings) = (Folders::new(3), |config| steady(config).groups(1).split_above(u64::MAX));
    let cluster = Cluster::start_in_with(&folders, |config| settings(config).live_entities_max(64)).await;
    let ballast = cluster.entities::<Ballast>("ballast").await.remove(0);
    let fills = stream::iter(0..megabytes * 1_000_000 / ROW_BYTES as u64)
        .map(|seed| ballast.ask(seed.to_string(), Fill { seed }));
    fills.buffer_unordered(16).try_collect::<()>().await?;
    let accounts = cluster.entities::<Account>("account").await.remove(0);

    // The writes needed only a majority, but a split waits for all replicas.
    let filled_at = Instant::now();
    cluster.quiet_within(CATCHING_UP_MAX).await;
    println!("the slowest replica has caught up after {:.1?}", filled_at.elapsed());

    // The disks still save the last rows.
    sleep(Duration::from_secs(5)).await;
    let before = longest_wait(&accounts, sleep(Duration::from_secs(1))).await?;
    let during = longest_wait(&accounts, async { _ = cluster.split(1, 64).await }).await?;
    println!("{megabytes} MB: the longest wait is {before:.1?} before the split, and {during:.1?} with it");
    Ok(())
}

async fn longest_wait(accounts: &Entities<Account>, during: impl Future<Output = ()>) -> Result<Duration, AskError> {
    let stop = AtomicBool::new(false);
    let callers = try_join_all((0..CALLERS).map(async |caller| {
        let mut longest = Duration::ZERO;
        while !stop.load(Ordering::Relaxed) {
            let began = Instant::now();
            accounts.ask(caller.to_string(), Deposit { amount: 1 }).await?;
            longest = longest.max(began.elapsed());
        }
        Ok::<_, AskError>(longest)
    }));
    let (waits, ()) = tokio::join!(callers, async {
        during.await;
        stop.store(true, Ordering::Relaxed);
    });
    Ok(waits?.into_iter().max().unwrap_or_default())
}

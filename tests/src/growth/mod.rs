//! The program `growth`: a cluster of three nodes grows under a light load, and shrinks again. The clock is paused and the network is
//! in memory, so a hundred nodes fit into one thread, and times are those of the protocols alone.

mod pause;
mod plot;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use casty::base::BoxError;
use casty::cluster::{Entities, Node, NodeConfig, Tls};
use casty::testkit::MemoryNet;
use clap::Parser;
use futures_util::future::{join_all, try_join_all};
use futures_util::{StreamExt, TryStreamExt, stream};
use tokio::runtime::Builder;
use tokio::time::{Instant, sleep};

use crate::bank::{Account, Deposit, GetBalance};
use crate::fault::PORT;

const FOUNDERS: usize = 3;
const CALLERS: usize = 20;

/// The time between two writes of a caller.
const THINKING: Duration = Duration::from_millis(50);

/// No caller may wait longer.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// How long the placements must stay the same to count as final.
const CALM: Duration = Duration::from_secs(4);

/// How long the cluster may take to come to rest.
const SETTLING_MAX: Duration = Duration::from_secs(180);

/// Grows a cluster under load on a paused clock, shrinks it again, and checks the shares of its nodes.
#[derive(Debug, Parser)]
#[command(name = "growth")]
struct Options {
    /// The sizes of the cluster, one after the other.
    #[arg(default_values_t = [3, 6, 12, 25, 50, 100, 3])]
    sizes: Vec<usize>,
    /// The number of live entities.
    #[arg(long, default_value_t = 50_000)]
    entities: usize,
    /// Write a plot to this SVG file.
    #[arg(long)]
    plot: Option<PathBuf>,
    /// Instead, measure in real time how long callers wait while a table of this size on a disk splits.
    #[arg(long, value_name = "MEGABYTES")]
    pause: Option<u64>,
}

/// The figures of one size, for the plot.
struct Row {
    nodes: usize,
    most: f64,
    idle_bytes: u64,
}

/// Runs the program.
pub fn main() -> ExitCode {
    let Options { sizes, entities, plot, pause } = Options::parse();
    tracing_subscriber::fmt().with_env_filter(tracing_subscriber::EnvFilter::from_default_env()).init();
    let result = match pause {
        Some(megabytes) => {
            Builder::new_multi_thread().enable_all().build().map(|it| it.block_on(pause::run(megabytes)))
        }
        None => Builder::new_current_thread()
            .enable_all()
            .start_paused(true)
            .build()
            .map(|it| it.block_on(run(&sizes, entities, plot))),
    };
    match result.map_err(BoxError::from).flatten() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            println!("growth: {error}");
            ExitCode::FAILURE
        }
    }
}

/// Takes a cluster through these sizes, and prints a row for each. The clock must be paused.
async fn run(sizes: &[usize], entities: usize, plot: Option<PathBuf>) -> Result<(), BoxError> {
    let mut cluster = Cluster { net: Arc::default(), nodes: Vec::new(), started: 0 };
    cluster.resize(FOUNDERS).await?;
    let accounts = cluster.nodes[0].entities::<Account>("account").start().await?;
    let mut balances = vec![0; entities];
    check(&accounts, &balances).await?;
    println!("nodes groups  least   most  seconds  longest wait  idle bytes/s of a node");
    let mut rows = Vec::new();
    for &size in sizes {
        let (began, stop) = (Instant::now(), AtomicBool::new(false));
        let part = entities.div_ceil(CALLERS);
        let parts = balances.chunks_mut(part).enumerate();
        let callers = try_join_all(parts.map(|(caller, own)| write(&accounts, caller * part, own, &stop)));
        let resized = async {
            cluster.resize(size).await?;
            let settled = cluster.settle().await;
            stop.store(true, Ordering::Relaxed);
            settled
        };
        let (waits, settled) = tokio::try_join!(callers, resized)?;
        let (wait, (least, most)) = (waits.into_iter().max().unwrap_or_default(), cluster.shares(&accounts, entities));
        let (groups, took, idle) = (cluster.nodes[0].leaders().len(), settled - began, cluster.idle_traffic().await);
        println!(
            "{size:5} {groups:6} {least:6.2} {most:6.2} {:8.1} {:10} ms {idle:10}",
            took.as_secs_f64(),
            wait.as_millis()
        );
        if least < 0.5 || most > 2.0 || wait > WAIT_MAX {
            return Err(
                format!("each node must run half to twice its share, and no caller may wait for {WAIT_MAX:?}").into()
            );
        }
        check(&accounts, &balances).await?;
        rows.push(Row { nodes: size, most, idle_bytes: idle });
    }
    Ok(plot.map_or(Ok(()), |file| std::fs::write(file, plot::draw(&rows)))?)
}

/// Deposits into some accounts in turn, and returns the longest wait.
async fn write(
    accounts: &Entities<Account>,
    first: usize,
    own: &mut [u64],
    stop: &AtomicBool,
) -> Result<Duration, BoxError> {
    let mut longest = Duration::ZERO;
    for place in (0..own.len()).cycle().take_while(|_| !stop.load(Ordering::Relaxed)) {
        let began = Instant::now();
        own[place] += 1;
        let balance = accounts.ask((first + place).to_string(), Deposit { amount: 1 }).await?;
        expect(first + place, balance, own[place])?;
        longest = longest.max(began.elapsed());
        sleep(THINKING).await;
    }
    Ok(longest)
}

/// Reads all accounts, which makes them live.
async fn check(accounts: &Entities<Account>, balances: &[u64]) -> Result<(), BoxError> {
    let read =
        async |(id, balance): (usize, &u64)| expect(id, accounts.ask(id.to_string(), GetBalance).await?, *balance);
    stream::iter(balances.iter().enumerate()).map(read).buffer_unordered(1_024).try_collect().await
}

fn expect(id: usize, balance: u64, acknowledged: u64) -> Result<(), BoxError> {
    (balance == acknowledged)
        .then_some(())
        .ok_or_else(|| format!("account {id} has {balance}, not {acknowledged}").into())
}

struct Cluster {
    net: Arc<MemoryNet>,
    nodes: Vec<Node>,
    started: usize,
}

impl Cluster {
    /// Lets nodes join or leave, all at once.
    async fn resize(&mut self, size: usize) -> Result<(), BoxError> {
        let address = |number: usize| format!("node-{number}:{PORT}");
        while self.nodes.len() < size {
            self.started += 1;
            let config = NodeConfig::new(address(self.started)).node_id(format!("node-{}", self.started));
            let config =
                config.tls(Tls::insecure()).expected_size(FOUNDERS).groups(FOUNDERS).seeds((1..=FOUNDERS).map(address));
            self.nodes.push(Node::start(config.net(self.net.clone())).await?);
        }
        let leaving = self.nodes.split_off(size);
        try_join_all(leaving.iter().map(Node::leave)).await?;
        join_all(leaving.iter().map(Node::shutdown)).await;
        try_join_all(self.nodes.iter().map(Node::ready)).await?;
        Ok(())
    }

    /// Waits until no group moves or splits, and returns the time of the last change.
    async fn settle(&self) -> Result<Instant, BoxError> {
        let (began, mut last) = (Instant::now(), (Instant::now(), Vec::new()));
        while last.0.elapsed() < CALM {
            sleep(THINKING).await;
            let now = self.nodes[0].placements();
            if now != last.1 || now.iter().any(|placement| !placement.settled) {
                last = (Instant::now(), now);
            }
            if began.elapsed() > SETTLING_MAX {
                return Err(format!("groups still move after {SETTLING_MAX:?}").into());
            }
        }
        Ok(last.0)
    }

    /// Returns the smallest and the largest number of entities that a node runs, as multiples of the average.
    fn shares(&self, accounts: &Entities<Account>, entities: usize) -> (f64, f64) {
        let leaders: BTreeMap<_, _> = self.nodes[0].leaders().into_iter().collect();
        let mut runs: BTreeMap<_, _> = self.nodes.iter().map(|node| (Some(node.id()), 0.0)).collect();
        for id in 0..entities {
            *runs.entry(leaders[&accounts.group_of(&id.to_string())].clone()).or_default() += 1.0;
        }
        let shares = runs.into_values().map(|count: f64| count * self.nodes.len() as f64 / entities as f64);
        shares.fold((f64::MAX, 0.0), |(least, most), share| (least.min(share), share.max(most)))
    }

    async fn idle_traffic(&self) -> u64 {
        sleep(WAIT_MAX).await;
        let before = self.net.sent();
        sleep(Duration::from_secs(2)).await;
        (self.net.sent() - before) / 2 / self.nodes.len() as u64
    }
}

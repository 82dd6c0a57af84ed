//! The upgrades and downgrades, with their checks.

#[path = "../casty-test-node/meter.rs"]
mod meter;

use std::error::Error;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use casty::AskError;
use casty::cluster::{Entities, Node};
use casty::monitor::Stop;
use casty_launcher::Process;
use casty_tests::bank::Account;
use casty_tests::cluster::{Cluster, DEADLINE, config, eventually, node, ready};
use casty_tests::load::Load;
use casty_tests::meter::{Advance, Describe};
use casty_tests::processes::{Network, Processes, Setup};
use meter::Meter;
use tokio::time::{interval, timeout};

/// The number of clients that write all the time.
const CLIENTS: usize = 8;

/// The number of writes that must succeed before the next node is stopped or restarted.
const WRITES: u64 = 200;

pub(crate) async fn run() -> Result<(), Box<dyn Error>> {
    let programs: Vec<PathBuf> = std::env::args_os().skip(1).map(Into::into).collect();
    let [earlier, later, client, level] = &programs[..] else {
        return Err(
            "pass four arguments: the earlier and the later node program, the earlier client, and its level".into()
        );
    };
    let level: u16 = level.to_string_lossy().parse()?;
    say("a client of the earlier release while groups split and a node crashes");
    split_under(client).await?;
    say("bootstrapped by the earlier release; upgrade, downgrade, upgrade again");
    replace_programs([earlier; 3], &[later, earlier, later], level).await?;
    say("bootstrapped by one node of the earlier release and two of the later one");
    replace_programs([earlier, later, later], &[earlier, later], level).await?;
    say("bootstrapped by two nodes of the earlier release and one of the later one");
    replace_programs([later, earlier, earlier], &[later], level).await?;
    say("all nodes are killed, and the other release opens their folders");
    replace_after_kills(earlier, &[later, earlier, later]).await?;
    Ok(())
}

fn say(what: &str) {
    // The run must not fail because standard output is closed.
    let _ = std::io::Write::write_all(&mut std::io::stdout(), format!("{what}\n").as_bytes());
}

async fn split_under(client: &PathBuf) -> Result<(), Box<dyn Error>> {
    let mut cluster = Cluster::start_with(3, |config| config.groups(1)).await;
    cluster.entities::<Account>("account").await;
    let mut client = Process::start(Command::new(client).arg(cluster.node(0).address()))?;
    let mut writes = async || {
        // The first lines may be from before the last step.
        for _ in 0..5 {
            timeout(DEADLINE, client.stdout.next_line()).await?.ok_or("the client has ended")?;
        }
        Ok::<_, Box<dyn Error>>(())
    };
    for first in [64, 32, 96] {
        writes().await?;
        cluster.split(1, first).await;
    }
    writes().await?;
    cluster.crash(0);
    writes().await?;
    drop(client.stdin.take());
    assert!(timeout(DEADLINE, client.wait()).await??.success(), "a write of the client has failed");
    Ok(())
}

/// Starts a cluster whose nodes run `founders`. Then replaces the program of all nodes, one node at a time, by each program
/// in `next`. No request may fail, and each write must count exactly once. The cluster stays at `level`.
async fn replace_programs(founders: [&PathBuf; 3], next: &[&PathBuf], level: u16) -> Result<(), Box<dyn Error>> {
    let setup = Setup { durable: true, ..Setup::new(founders[0], founders.len()) };
    let mut processes = Processes::empty(Network::loopback(), setup)?;
    for (node, program) in founders.into_iter().enumerate() {
        processes.use_program(program);
        processes.begin(node)?;
    }
    processes.all_ready(DEADLINE).await?;
    let (observer, meters) = observer(&processes).await?;
    eventually(DEADLINE, "the cluster has the level of the earlier release", || observer.level() == level).await;
    let entities = meters.clone();
    let load = Load::of(CLIENTS, move |id| {
        let meter = entities.entity(id);
        async move { meter.advance(Advance { by: 1 }).await }
    });
    let wait_until_served = async || {
        let before = load.written();
        eventually(DEADLINE, "the cluster answers writes", || load.written() > before + WRITES).await;
    };
    wait_until_served().await;
    let (mut shown, mut advances) = (meters.subscribe("watched", Describe), 0);
    // A subscription works under the leaders of all releases.
    let mut use_later_features = async || {
        assert_eq!(observer.level(), level);
        let keyed = meters.keyed("keyed", "key").advance(Advance { by: 1 }).await;
        if level == 0 {
            assert!(
                matches!(&keyed, Err(AskError::Unavailable { reason }) if reason.contains("upgrade all nodes")),
                "{keyed:?}"
            );
        } else {
            // Each release finds the key that the other one has stored.
            assert_eq!(keyed, Ok(1));
        }
        // The nodes of 0.1.0 send no reports, and count all the same.
        let (monitor, mut looks) = (observer.monitor(), interval(Duration::from_millis(100)));
        let healthy = async {
            // Their leaders cannot confirm that another node may stop, and the answer says so.
            let is_final = |stop: Stop| stop.allowed || stop.reason.contains("runs casty 0.1.0");
            while monitor.cluster().await.health.may_fail != Some(1)
                || !monitor.can_stop("node-1").await.is_ok_and(is_final)
            {
                looks.tick().await;
            }
        };
        assert!(timeout(DEADLINE, healthy).await.is_ok(), "{:?}", monitor.cluster().await.health);
        advances += 1;
        assert_eq!(meters.entity("watched").advance(Advance { by: 1 }).await, Ok(advances));
        let follow = async { while shown.next().await != Some(Ok(advances.to_string())) {} };
        assert!(timeout(DEADLINE, follow).await.is_ok(), "the subscription does not show {advances}");
    };
    use_later_features().await;
    for program in next {
        processes.use_program(program);
        for node in 0..founders.len() {
            processes.stop(node).await?;
            wait_until_served().await;
            processes.restart(node).await?;
            wait_until_served().await;
            use_later_features().await;
        }
    }
    let written = load.written();
    for (id, count) in load.finish().await {
        assert_eq!(meters.entity(id.as_str()).describe(Describe).await, Ok(count.to_string()), "{id}");
    }
    say(&format!("  at least {written} writes; none failed, was lost or counted twice"));
    Ok(processes.end().await?)
}

/// Starts a cluster with the `first` program. For each program in `next`, kills all nodes, and starts only two of them with it at first.
/// These must serve, with every answered write.
async fn replace_after_kills(first: &PathBuf, next: &[&PathBuf]) -> Result<(), Box<dyn Error>> {
    let mut processes = Processes::start(Network::loopback(), Setup { durable: true, ..Setup::new(first, 3) }).await?;
    let (_observer, meters) = observer(&processes).await?;
    let advance_all = async |count: u64| {
        let mut looks = interval(Duration::from_millis(50));
        for id in 0..WRITES {
            // On a busy machine, the nodes may need longer to open their files than an ask waits for a leader.
            let is_served = async {
                while meters.entity(id.to_string()).describe(Describe).await.is_err() {
                    looks.tick().await;
                }
            };
            assert!(timeout(DEADLINE, is_served).await.is_ok(), "meter {id} is not served");
            let advanced = meters.entity(id.to_string()).advance(Advance { by: 1 }).timeout(DEADLINE).await;
            assert_eq!(advanced, Ok(count), "meter {id}");
        }
    };
    advance_all(1).await;
    for (count, program) in (2..).zip(next) {
        processes.kill_all().await?;
        processes.use_program(program);
        processes.begin(0)?;
        processes.begin(1)?;
        advance_all(count).await;
        processes.restart(2).await?;
    }
    Ok(processes.end().await?)
}

/// Starts a node of this release that holds no replicas.
async fn observer(processes: &Processes) -> Result<(Node, Entities<Meter>), Box<dyn Error>> {
    let seeds = (0..3).map(|node| processes.network.address(node));
    let observer = node(config(4, 3).observer().seeds(seeds)).await;
    ready(&observer).await;
    let meters = observer.entities::<Meter>("meter").start().await?;
    Ok((observer, meters))
}

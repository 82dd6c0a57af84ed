//! Measures how much a node slows down the other groups of two nodes while it joins a large group.
//!
//! Two nodes in this process, each with a file, replicate some small groups. Both nodes have to store each write of these groups.
//! At first, only the first node has the large group. Then the second node joins it.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use casty::base::NodeKey;
use casty::raft::{Group, Host, Links, Machine, MachineSnapshot, RaftSettings, RosterChange};
use casty::storage::{Change, DiskStores, StagedRows, StateStore, Stores};
use casty::{BoxError, GroupId};
use tokio::sync::mpsc;

use super::{megabytes, open};

const ROW_BYTES: usize = 1_000;
/// The number of rows that one command writes.
const COMMAND_ROWS: u64 = 1_000;
/// The number of small groups.
const SMALL: u16 = 4;
const LARGE: GroupId = GroupId(100);
/// How many writes of each small group run at a time.
const IN_FLIGHT: usize = 16;
const ALONE: Duration = Duration::from_secs(15);

/// The channels to both nodes, by node key.
type Hosts = Arc<Mutex<HashMap<NodeKey, mpsc::UnboundedSender<(NodeKey, Bytes)>>>>;

struct Wires {
    me: NodeKey,
    hosts: Hosts,
}

impl Links for Wires {
    fn send(&self, to: NodeKey, encode: &mut dyn FnMut(&mut Vec<u8>)) -> bool {
        let mut frame = Vec::new();
        encode(&mut frame);
        self.hosts.lock().unwrap().get(&to).is_some_and(|host| host.send((self.me, frame.into())).is_ok())
    }

    fn is_up(&self, _: NodeKey) -> bool {
        true
    }
}

/// A state machine that writes rows. A command consists of the first row number and the number of rows.
struct Table(Box<dyn StateStore>);

impl Machine for Table {
    fn apply(&mut self, index: u64, command: &Bytes) -> Result<Bytes, BoxError> {
        let (first, count) = command.split_at(8);
        let (first, count) = (u64::from_be_bytes(first.try_into()?), u64::from_be_bytes(count[..8].try_into()?));
        for key in (first..first + count).map(u64::to_be_bytes) {
            self.0.write(&[Change::Put(&key, &[index as u8; ROW_BYTES])])?;
        }
        Ok(Bytes::new())
    }

    fn snapshot(&self) -> Result<MachineSnapshot, BoxError> {
        Ok(MachineSnapshot { head: Bytes::new(), rows: Some(self.0.freeze()?) })
    }

    fn stage(&self) -> Result<Option<Box<dyn StagedRows>>, BoxError> {
        Ok(Some(self.0.stage()?))
    }

    fn restore(&mut self, _: &[u8], rows: Option<Box<dyn StagedRows>>) -> Result<(), BoxError> {
        Ok(rows.map_or(Ok(()), |rows| rows.adopt())?)
    }

    fn unsaved_bytes(&self) -> u64 {
        self.0.unsaved_bytes()
    }
}

fn host(hosts: &Hosts, key: NodeKey) -> Arc<Host> {
    let host = Host::new(key, Arc::new(Wires { me: key, hosts: hosts.clone() }), RaftSettings::default());
    let (sender, mut frames) = mpsc::unbounded_channel();
    hosts.lock().unwrap().insert(key, sender);
    let receiver: Weak<Host> = Arc::downgrade(&host);
    tokio::spawn(async move {
        while let Some((from, frame)) = frames.recv().await {
            let Some(host) = receiver.upgrade() else { return };
            host.receive(from, frame);
        }
    });
    host
}

async fn group(host: &Host, stores: &DiskStores, id: GroupId, voters: &[NodeKey]) -> Arc<Group> {
    let table = Box::new(Table(stores.state(id).unwrap()));
    host.open(id, stores.log(id).unwrap(), table, voters).await.unwrap()
}

fn command(first: u64, count: u64) -> Bytes {
    [first.to_be_bytes(), count.to_be_bytes()].concat().into()
}

async fn write(group: &Group, command: Bytes) {
    while group.write(command.clone()).await.is_err() {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

pub(super) fn run() {
    tokio::runtime::Builder::new_multi_thread().enable_all().build().unwrap().block_on(measure());
}

async fn measure() {
    let folder = tempfile::tempdir().unwrap();
    let (a, b) = (NodeKey(1), NodeKey(2));
    let stores = [open(&folder.path().join("a"), "a"), open(&folder.path().join("b"), "b")];
    let hosts = Hosts::default();
    let nodes = [host(&hosts, a), host(&hosts, b)];
    let large = group(&nodes[0], &stores[0], LARGE, &[a]).await;
    let rows = megabytes() * 1_000_000 / ROW_BYTES as u64;
    let started = Instant::now();
    for first in (0..rows).step_by(COMMAND_ROWS as usize) {
        write(&large, command(first, COMMAND_ROWS)).await;
    }
    println!("a group of {} MB written in {:.1?}", megabytes(), started.elapsed());
    // The start of the log has to be deleted, so that the other node needs the state and not only the log.
    for number in 0..u64::MAX {
        if large.status().purged.is_some() {
            break;
        }
        write(&large, command(0, 1)).await;
        if number % 500 == 0 {
            large.compact().await.unwrap();
        }
    }
    let written = Arc::new(AtomicU64::new(0));
    for id in (1..=SMALL).map(GroupId) {
        let leader = group(&nodes[0], &stores[0], id, &[a, b]).await;
        group(&nodes[1], &stores[1], id, &[a, b]).await;
        leader.campaign().await;
        for writer in 0..IN_FLIGHT as u64 {
            let (leader, written) = (leader.clone(), written.clone());
            tokio::spawn(async move {
                for number in 0..u64::MAX {
                    write(&leader, command(writer * 1_000 + number % 1_000, 1)).await;
                    written.fetch_add(1, Ordering::Relaxed);
                }
            });
        }
    }
    tokio::time::sleep(Duration::from_secs(3)).await;
    let before = rate(&written, tokio::time::sleep(ALONE)).await;
    let joined = group(&nodes[1], &stores[1], LARGE, &[]).await;
    let started = Instant::now();
    let during = rate(&written, async {
        large.change(RosterChange::Learn(b)).await.unwrap();
        let target = large.status().applied;
        while joined.status().applied < target {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    })
    .await;
    let took = started.elapsed();
    let after = rate(&written, tokio::time::sleep(ALONE)).await;
    println!(
        "{SMALL} groups write {before:.0} a second before, {during:.0} while a node joins one of {} MB in {took:.1?}, and \
         {after:.0} after that: ratio {:.2}",
        megabytes(),
        (before + after) / 2.0 / during
    );
    // The writers do not stop, so the process has to exit.
    folder.close().unwrap();
    std::process::exit(0);
}

/// Returns the number of writes per second while `work` runs.
async fn rate(written: &AtomicU64, work: impl Future<Output = ()>) -> f64 {
    let (started, first) = (Instant::now(), written.load(Ordering::Relaxed));
    work.await;
    (written.load(Ordering::Relaxed) - first) as f64 / started.elapsed().as_secs_f64()
}

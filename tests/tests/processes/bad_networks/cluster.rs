//! Three nodes of casty or etcd under a steady load, with a caller and a name server on hosts of their own.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use casty_tests::processes::node::{Answer, CallerOrder, Order, ReplicaProgress};
use casty_tests::processes::{EtcdMember, Network, Process, Processes, Setup};
use tokio::time::Instant;

use super::writers::{SteadyLoad, WriteTroubles};
use super::{DEADLINE, NODES, holds_within};

pub(super) const CALLER_HOST: usize = NODES;
pub(super) const NAME_SERVER_HOST: usize = NODES + 1;
pub(super) const HOSTS: usize = NODES + 2;

/// The writes of each writer before a fault, and after its end.
const CALM_WRITES: u64 = 30;

/// The system under test.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TestedSystem {
    Casty,
    Etcd,
}

pub(super) struct LoadedCluster {
    // The fields are in the order in which they must be dropped.
    pub(super) load: SteadyLoad,
    caller: Arc<Process>,
    etcd: BTreeMap<usize, EtcdMember>,
    _name_server: Process,
    processes: Processes,
    pub(super) system: TestedSystem,
    /// The bytes that all nodes together send in a second, without a fault.
    pub(super) calm_rate: f64,
}

/// A number for each group, such as its term.
pub(super) type GroupNumbers = BTreeMap<u16, u64>;

impl LoadedCluster {
    /// Starts a cluster and its load. In casty, the node `follower` avoids leading.
    pub(super) async fn start(system: TestedSystem, follower: Option<usize>) -> Self {
        let mut setup = Setup { durable: true, remove_after: Duration::from_secs(600), ..crate::setup(NODES) };
        setup.arguments.push("--logbooks".into());
        if let Some(node) = follower {
            setup.arguments.push(format!("--follower=node-{}", node + 1).into());
        }
        let mut processes = Processes::empty(Network::bridged(HOSTS).unwrap(), setup).unwrap();
        let name_server = processes.serve_names(NAME_SERVER_HOST).await.unwrap();

        let mut etcd = BTreeMap::new();
        let mut addresses = Vec::new();
        for node in 0..NODES {
            if system == TestedSystem::Casty {
                processes.begin(node).unwrap();
                addresses.push(processes.network.advertised(node));
            } else {
                etcd.insert(node, EtcdMember::start(&processes, node, NODES).unwrap());
                addresses.push(EtcdMember::client_address(&processes, node));
            }
        }
        processes.all_ready(DEADLINE).await.unwrap();

        let role = if system == TestedSystem::Casty { "call-casty" } else { "call-etcd" };
        let caller = Arc::new(processes.start_beside(CALLER_HOST, role, &addresses).await.unwrap());
        let load = SteadyLoad::start(caller.clone());
        let mut cluster = Self { load, caller, etcd, _name_server: name_server, processes, system, calm_rate: 0.0 };
        cluster.settle().await;
        cluster
    }

    /// Waits until the leaders have stayed in their places for a while, and measures the traffic of that time.
    async fn settle(&mut self) {
        self.load.advance(CALM_WRITES).await;
        let began = Instant::now();
        loop {
            let terms = self.terms().await;
            let sent = self.bytes_sent();
            let measured_from = Instant::now();
            self.load.advance(CALM_WRITES).await;

            self.calm_rate = (self.bytes_sent() - sent) as f64 / measured_from.elapsed().as_secs_f64();
            if self.elections_since(&terms).await == 0 {
                break;
            }
            assert!(began.elapsed() < DEADLINE, "leaders keep changing without a fault");
        }
        self.load.take_troubles();
    }

    pub(super) fn network(&mut self) -> &mut Network {
        &mut self.processes.network
    }

    pub(super) async fn kill(&mut self, node: usize) {
        match self.system {
            TestedSystem::Casty => self.processes.kill(node).await.unwrap(),
            TestedSystem::Etcd => drop(self.etcd.remove(&node)),
        }
    }

    pub(super) fn restart(&mut self, node: usize) {
        match self.system {
            TestedSystem::Casty => self.processes.begin(node).unwrap(),
            TestedSystem::Etcd => {
                drop(self.etcd.insert(node, EtcdMember::start(&self.processes, node, NODES).unwrap()))
            }
        }
    }

    /// Returns the leader of etcd, or that of casty's last group, which has entities.
    pub(super) async fn leader(&self) -> usize {
        let mut leader = None;
        holds_within(DEADLINE, async || {
            for node in 0..NODES {
                let replicas = self.replicas(node).await;
                if replicas.iter().max_by_key(|replica| replica.group).is_some_and(|replica| replica.is_leader) {
                    leader = Some(node);
                }
            }
            leader.is_some()
        })
        .await;
        leader.expect("no node leads")
    }

    pub(super) async fn terms(&self) -> GroupNumbers {
        self.highest(|replica| replica.term).await
    }

    /// Returns by how much the terms of all groups together have risen.
    pub(super) async fn elections_since(&self, before: &GroupNumbers) -> u64 {
        let now = self.terms().await;
        before.iter().map(|(group, term)| now[group].saturating_sub(*term)).sum()
    }

    /// Returns the bytes that all nodes together have sent.
    pub(super) fn bytes_sent(&self) -> u64 {
        (0..NODES).map(|node| self.processes.network.bytes_sent(node).unwrap()).sum()
    }

    /// Returns whether all nodes apply, within the limit, everything that any node has applied by now.
    pub(super) async fn catches_up_within(&self, limit: Duration) -> bool {
        let goals = self.highest(|replica| replica.applied).await;
        holds_within(limit, async || {
            for node in 0..NODES {
                let replicas = self.replicas(node).await;
                let applied: GroupNumbers = replicas.iter().map(|replica| (replica.group, replica.applied)).collect();
                if goals.iter().any(|(group, goal)| applied.get(group) < Some(goal)) {
                    return false;
                }
            }
            true
        })
        .await
    }

    /// Checks that all nodes catch up, that writes go on, and that each acknowledged write counts once. Returns the troubles of the
    /// writers since the start of the fault.
    pub(super) async fn finish(&mut self) -> WriteTroubles {
        assert!(self.catches_up_within(DEADLINE).await, "a replica stays behind");
        self.load.advance(CALM_WRITES).await;
        self.load.stop_and_audit().await;
        self.processes.check_all_running().unwrap();
        self.load.take_troubles()
    }

    /// Returns the highest value that any replica of each group has.
    async fn highest(&self, value: impl Fn(&ReplicaProgress) -> u64) -> GroupNumbers {
        let mut highest = GroupNumbers::new();
        for node in 0..NODES {
            for replica in self.replicas(node).await {
                let known = highest.entry(replica.group).or_default();
                *known = value(&replica).max(*known);
            }
        }
        assert!(!highest.is_empty(), "no node reports its replicas");
        highest
    }

    /// Returns the replicas of a node, or none if it does not answer.
    async fn replicas(&self, node: usize) -> Vec<ReplicaProgress> {
        let answer = match self.system {
            TestedSystem::Casty => self.processes.tell(node, Order::Replicas).await,
            TestedSystem::Etcd => {
                self.caller.tell(Order::Caller(CallerOrder::EtcdProgress { member: node }), DEADLINE).await
            }
        };
        match answer {
            Ok(Answer::Replicas(replicas)) => replicas,
            _ => Vec::new(),
        }
    }
}

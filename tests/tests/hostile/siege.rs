//! A cluster with a node that gets invalid data from strangers, and clients that must still be served.

use std::panic;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, Once, PoisonError};
use std::time::Duration;

use casty::cluster::Entities;
use casty_tests::bank::{Account, Deposit, GetBalance};
use casty_tests::cluster::{Cluster, DEADLINE, config, node, ready};
use tokio::time::timeout;

/// The name of the cluster. The strangers know it as well.
pub(crate) const CLUSTER: &str = "casty";

/// The maximum time of an ask while strangers send data.
const ASK_MAX: Duration = Duration::from_secs(5);

/// The maximum time until a joining node is ready.
const JOIN_MAX: Duration = Duration::from_secs(10);

/// The node to which strangers connect, and the node that the clients use. Most requests use the connections of both nodes.
const ATTACKED: usize = 0;
const SERVING: usize = 1;

/// The number of entities that clients call in turn. The attacked node leads some of them.
const USERS: u64 = 24;

/// The panics of all threads since the end of the last siege.
static PANICS: Mutex<Vec<String>> = Mutex::new(Vec::new());

/// A cluster with one attacked node.
pub(crate) struct Siege {
    cluster: Cluster,
    accounts: Entities<Account>,
    rounds: u64,
}

impl Siege {
    pub(crate) async fn begin() -> Self {
        static HOOK: Once = Once::new();
        HOOK.call_once(|| {
            let before = panic::take_hook();
            panic::set_hook(Box::new(move |info| {
                PANICS.lock().unwrap_or_else(PoisonError::into_inner).push(info.to_string());
                before(info);
            }));
        });
        let cluster = Cluster::start(3).await;
        let accounts = cluster.entities::<Account>("account").await.remove(SERVING);
        Self { cluster, accounts, rounds: 0 }
    }

    /// Returns the address of the attacked node.
    pub(crate) fn address(&self) -> String {
        self.cluster.node(ATTACKED).address()
    }

    /// Returns the address of the node that leads the meta group.
    pub(crate) async fn address_of_leader(&self) -> String {
        self.cluster.node(self.cluster.leader_of(casty::GroupId::META, SERVING).await).address()
    }

    /// Runs an attack to its end. Meanwhile, a client sends requests all the time, and each must be answered.
    pub(crate) async fn during<T>(&mut self, attack: impl Future<Output = T>) -> T {
        let over = AtomicBool::new(false);
        let attack = async {
            let result = timeout(DEADLINE, attack).await;
            over.store(true, Ordering::Relaxed);
            result.expect("the attack ends in time")
        };
        let client = async {
            while !over.load(Ordering::Relaxed) {
                self.rounds += 1;
                for user in 0..USERS {
                    let account = self.accounts.entity(format!("user-{user}"));
                    let balance = account.deposit(Deposit { amount: 1 }).timeout(ASK_MAX).await;
                    assert_eq!(balance, Ok(self.rounds), "user {user} in round {}", self.rounds);
                }
            }
        };
        tokio::join!(attack, client).0
    }

    /// Starts a node whose only seed is the attacked node. It must be ready soon, and answer requests.
    pub(crate) async fn join_node(&mut self) {
        let joining = node(config(4, 3).seeds([self.address()])).await;
        let joining = self.cluster.add(joining);
        let joined = timeout(JOIN_MAX, ready(self.cluster.node(joining))).await;
        assert!(joined.is_ok(), "the joining node is not ready within {JOIN_MAX:?}");
        let accounts = self.cluster.node(joining).entities::<Account>("account").start().await;
        let balance =
            accounts.expect("the entity type starts").entity("user-0").balance(GetBalance).timeout(ASK_MAX).await;
        assert!(balance.is_ok(), "{balance:?}");
    }

    /// Checks after the attacks that the node is ready, that every deposit counts once, and that nothing has panicked.
    pub(crate) async fn end(self) {
        ready(self.cluster.node(ATTACKED)).await;
        for user in 0..USERS {
            let balance = self.accounts.entity(format!("user-{user}")).balance(GetBalance).timeout(ASK_MAX).await;
            assert_eq!(balance, Ok(self.rounds), "user {user}");
        }
        let panics = std::mem::take(&mut *PANICS.lock().unwrap_or_else(PoisonError::into_inner));
        assert!(panics.is_empty(), "something panicked during this siege or at the end of the last one: {panics:#?}");
    }
}

/// Returns pseudorandom bytes that depend only on the seed.
pub(crate) fn noise(seed: u64, length: usize) -> Vec<u8> {
    let mut state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
    let next = || {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        (state >> 32) as u8
    };
    std::iter::repeat_with(next).take(length).collect()
}

/// Returns the resident memory of this process in bytes.
pub(crate) fn resident_bytes() -> Option<usize> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let kib = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    Some(kib.trim().trim_end_matches(" kB").parse::<usize>().ok()? << 10)
}

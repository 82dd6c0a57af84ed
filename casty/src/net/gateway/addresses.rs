//! The addresses that a client dials, and their order.

use std::collections::{BTreeSet, VecDeque};

use rand::rngs::StdRng;
use rand::seq::SliceRandom;

use crate::base::{CollectTree, SharedSort};

/// The most addresses of former members that a client remembers.
const FORMER_MEMBERS_MAX: usize = 32;

/// How many of its last nodes a client tries only after all others.
const LAST_NODES_MAX: usize = 3;

/// All that a client knows about addresses, besides those of the current members.
#[derive(Default)]
pub(super) struct KnownAddresses {
    /// The last answer of each discovery.
    discovered: Vec<Vec<String>>,
    /// The members that a node has reported as down, the latest last. That node may have been the one that was cut off.
    former: VecDeque<String>,
    /// The nodes to which the client was connected, the latest last.
    last: VecDeque<String>,
}

/// An address to dial.
pub(super) struct Candidate {
    pub(super) addr: String,
    /// Whether only a former member had it, so that no answer is expected.
    pub(super) is_former: bool,
}

impl KnownAddresses {
    pub(super) fn set_discovered(&mut self, discovery: usize, addresses: Vec<String>) {
        self.discovered.resize(self.discovered.len().max(discovery + 1), Vec::new());
        self.discovered[discovery] = addresses;
    }

    pub(super) fn add_former(&mut self, addr: &str) {
        push_latest(&mut self.former, addr, FORMER_MEMBERS_MAX);
    }

    pub(super) fn add_last(&mut self, addr: &str) {
        push_latest(&mut self.last, addr, LAST_NODES_MAX);
    }

    /// Returns the members and the discovered addresses in a random order, then the former members, and then the last nodes.
    pub(super) fn candidates(&self, members: impl Iterator<Item = String>, rng: &mut StdRng) -> Vec<Candidate> {
        let current: BTreeSet<String> = members.chain(self.discovered.iter().flatten().cloned()).collect_tree();
        let mut all: Vec<_> = current.iter().map(|addr| Candidate { addr: addr.clone(), is_former: false }).collect();
        all.shuffle(rng);

        let former = self.former.iter().rev().filter(|addr| !current.contains(*addr));
        all.extend(former.map(|addr| Candidate { addr: addr.clone(), is_former: true }));
        all.shared_sort_by_key(|candidate| self.last.iter().position(|last| *last == candidate.addr));
        all
    }
}

fn push_latest(addresses: &mut VecDeque<String>, addr: &str, max: usize) {
    addresses.retain(|known| known != addr);
    addresses.push_back(addr.to_owned());
    if addresses.len() > max {
        addresses.pop_front();
    }
}

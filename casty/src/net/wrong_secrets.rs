//! Remembers with whom a handshake has lately failed because of the secret.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::base::SharedSort;

/// How long a failure counts. Nodes and clients try again sooner.
const REMEMBERED_FOR: Duration = Duration::from_secs(15);

/// The most addresses that are remembered for each side.
const WRONG_SECRETS_MAX: usize = 16;

/// The peers that have another secret.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WrongSecrets {
    /// The addresses of the nodes that have refused this node.
    pub(crate) dialled: Vec<String>,
    /// The hosts whose connections this node has refused.
    pub(crate) accepted: Vec<String>,
}

/// The addresses of the latest failures on one side, the newest last.
#[derive(Default)]
pub(super) struct Recent(Vec<(String, Instant)>);

impl Recent {
    pub(super) fn add(&mut self, address: &str) {
        self.remove(address);
        if self.0.len() == WRONG_SECRETS_MAX {
            self.0.remove(0);
        }
        self.0.push((address.to_owned(), Instant::now()));
    }

    pub(super) fn remove(&mut self, address: &str) {
        self.0.retain(|(known, _)| known != address);
    }

    /// Returns the addresses in their order.
    pub(super) fn addresses(&self) -> Vec<String> {
        let recent = self.0.iter().filter(|(_, at)| at.elapsed() < REMEMBERED_FOR);
        let mut addresses: Vec<_> = recent.map(|(address, _)| address.clone()).collect();
        addresses.shared_sort();
        addresses
    }
}

//! This node's copy of the names that the meta group has assigned to actors.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::RwLock;
use tokio::sync::watch;

use crate::actor::remote::Address;
use crate::base::{CollectTree, NodeKey};

/// The assigned names, as far as this node knows.
pub(crate) struct Names {
    assigned: RwLock<BTreeMap<Arc<str>, Address>>,
    changed: watch::Sender<()>,
}

impl Default for Names {
    fn default() -> Self {
        Self { assigned: RwLock::default(), changed: watch::Sender::new(()) }
    }
}

impl Names {
    /// Records that an actor has a name, or with `None` that the name is free.
    pub(crate) fn set(&self, name: Arc<str>, address: Option<Address>) {
        let mut assigned = self.assigned.write();
        match address {
            Some(address) => assigned.insert(name, address),
            None => assigned.remove(&name),
        };
        drop(assigned);
        self.changed.send_replace(());
    }

    /// Replaces all names.
    pub(crate) fn replace(&self, names: impl IntoIterator<Item = (Arc<str>, Address)>) {
        *self.assigned.write() = names.into_iter().collect_tree();
        self.changed.send_replace(());
    }

    /// Returns a receiver that is notified when a name is assigned or released.
    pub(crate) fn subscribe(&self) -> watch::Receiver<()> {
        self.changed.subscribe()
    }

    /// Returns the names of a node's actors, each with the number of its actor.
    pub(crate) fn of_node(&self, node: NodeKey) -> Vec<(Arc<str>, u64)> {
        let assigned = self.assigned.read();
        let of_node = assigned.iter().filter(|(_, address)| address.node == node);
        of_node.map(|(name, address)| (name.clone(), address.number)).collect()
    }

    /// Returns the address of the actor that has a name.
    pub(crate) fn get(&self, name: &str) -> Option<Address> {
        self.assigned.read().get(name).cloned()
    }
}

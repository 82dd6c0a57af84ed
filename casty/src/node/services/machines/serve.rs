//! Serves the requests of other nodes to this node's state machines, and expires the answers that the machines keep.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::{Instant, MissedTickBehavior, interval};

use super::adapter::{Adapter, Entry, MachineCopy};
use super::{Applied, MachineMessage};
use crate::base::{GroupId, NodeKey, SmallMap, line};
use crate::codec::decode;
use crate::codec::own::encode;
use crate::entity::Expiry;
use crate::net::Lane;
use crate::net::wire::Kind;
use crate::node::cluster::meta::Topology;
use crate::node::cluster::replicas::Replicas;
use crate::node::core::Core;
use crate::node::peers::Capability;
use crate::raft::{Group, Machine, ProposeError};
use crate::storage::durably;

/// How many requests of other nodes are served at one time. The callers repeat further ones.
const SERVED_MAX: usize = 4_096;

/// How often a leader looks for senders that the cluster has removed.
const EXPIRY_PERIOD: Duration = Duration::from_secs(10);

/// The copies of state machines on this node.
pub(crate) struct Copies {
    core: Arc<Core>,
    replicas: Arc<Replicas>,
    open: Mutex<SmallMap<GroupId, AnyMachine>>,
    /// Locked while a group is opened or dropped. It has the number of former groups whose data this run has deleted.
    pub(super) changing: tokio::sync::Mutex<usize>,
    served: Arc<Semaphore>,
}

/// A state machine of any type.
#[derive(Clone)]
pub(super) struct AnyMachine {
    pub(super) group: Arc<Group>,
    pub(super) copy: Arc<MachineCopy>,
}

/// The state that a copy needs for a read: an entry of the leader's term, and the command at this index.
#[derive(Clone, Copy)]
pub(super) struct Needed {
    pub(super) term: u64,
    pub(super) index: u64,
}

impl Copies {
    pub(super) fn new(core: Arc<Core>, replicas: Arc<Replicas>) -> Arc<Self> {
        Arc::new(Self {
            core,
            replicas,
            open: Mutex::default(),
            changing: tokio::sync::Mutex::default(),
            served: Arc::new(Semaphore::new(SERVED_MAX)),
        })
    }

    pub(super) fn insert(&self, machine: AnyMachine) {
        self.open.lock().insert(machine.group.id(), machine);
    }

    /// Returns the machine for a group that starts over.
    pub(crate) fn adapter(&self, group: GroupId) -> Option<Box<dyn Machine>> {
        Some(Box::new(Adapter(self.get(group)?.copy)))
    }

    pub(super) fn replace_group(&self, group: Arc<Group>) {
        if let Some(machine) = self.open.lock().get_mut(&group.id()) {
            machine.group = group;
        }
    }

    fn get(&self, group: GroupId) -> Option<AnyMachine> {
        self.open.lock().get(&group).cloned()
    }

    /// Closes and deletes the groups that no machine has any more.
    pub(crate) async fn drop_former(&self, topology: &Topology) {
        let former = topology.former_machine_groups();
        let mut deleted = self.changing.lock().await;
        if former.len() == *deleted {
            return;
        }
        for group in &former {
            if self.open.lock().remove(group).is_some() {
                self.core.host().close(*group).await;
            }
        }
        match self.delete(&former).await {
            Ok(()) => *deleted = former.len(),
            // The next change of the topology causes another attempt.
            Err(error) => tracing::error!(
                target: "casty::node::services::machines::serve",
                error = %line(&error),
                "cannot delete the data of a former state machine"
            ),
        }
    }

    async fn delete(&self, groups: &[GroupId]) -> io::Result<()> {
        for group in self.core.stores().groups()?.into_iter().filter(|stored| groups.contains(stored)) {
            durably(|done| self.core.stores().forget(group, done)).await?;
        }
        Ok(())
    }

    /// Handles a message about a state machine from another node.
    pub(crate) fn receive(self: &Arc<Self>, from: NodeKey, message: MachineMessage) {
        match message {
            MachineMessage::Apply { group, id, entry } => {
                let copies = self.clone();
                self.serve(from, async move {
                    MachineMessage::Applied { id, applied: copies.apply_here(group, entry).await }
                });
            }
            MachineMessage::Read { group, id } => {
                let copies = self.clone();
                self.serve(from, async move {
                    match copies.read_index_here(group).await {
                        Some(Needed { term, index }) if copies.core.links().supports(from, Capability::CatchingUp) => {
                            MachineMessage::ReadInTerm { id, term, index }
                        }
                        needed => MachineMessage::ReadFrom { id, index: needed.map(|needed| needed.index) },
                    }
                });
            }
            MachineMessage::Applied { id, applied } => self.core.calls().answered(from, id, applied),
            MachineMessage::ReadFrom { id, index } => {
                self.core.calls().answered(from, id, index.map(|index| Needed { term: 0, index }));
            }
            MachineMessage::ReadInTerm { id, term, index } => {
                self.core.calls().answered(from, id, Some(Needed { term, index }));
            }
        }
    }

    /// Answers a request in its own task. If too many requests are being served, there is no answer, and the caller asks again.
    fn serve(self: &Arc<Self>, from: NodeKey, answer: impl Future<Output = MachineMessage> + Send + 'static) {
        let Ok(permit) = self.served.clone().try_acquire_owned() else { return };
        let copies = self.clone();
        self.core.tasks().spawn(async move {
            let message = answer.await;
            copies.send(from, &message);
            drop(permit);
        });
    }

    /// Sends a message about a state machine. Returns whether it was queued.
    pub(super) fn send(&self, to: NodeKey, message: &MachineMessage) -> bool {
        let Ok(bytes) = encode(message) else { return false };
        self.core.links().send(to, Lane::Bulk, Kind::MACHINE, &mut |out| out.extend_from_slice(&bytes))
    }

    /// Applies a log entry, if this node leads the group.
    pub(super) async fn apply_here(&self, group: GroupId, entry: Bytes) -> Applied {
        let Some(machine) = self.get(group) else { return Applied::NotProposed };
        // Before the machine has begun, it may still move to another group. A command that was applied here would then be lost.
        if !self.core.topology().is_some_and(|topology| topology.has_begun(group)) {
            return Applied::NotProposed;
        }
        if machine.group.is_full() {
            return Applied::NotProposed;
        }
        if !machine.copy.reads(&entry) {
            return Applied::Unreadable;
        }
        match machine.group.write(entry).await {
            Ok(applied) => decode(&applied).unwrap_or(Applied::Lost),
            Err(ProposeError::NotProposed { .. }) => Applied::NotProposed,
            Err(ProposeError::Lost { .. }) => Applied::Lost,
        }
    }

    /// Returns the state that a copy needs for a read that begins now, if this node leads the group.
    pub(super) async fn read_index_here(&self, group: GroupId) -> Option<Needed> {
        let machine = self.get(group)?;
        let leader = machine.group.leadership().borrow().ours?;
        machine.group.confirm(leader).await.ok()?;
        Some(Needed { term: leader.term, index: machine.copy.applied() })
    }

    /// Expires the kept answers of removed senders in the machines that this node leads, until the node stops.
    pub(crate) async fn expire_senders(self: Arc<Self>) {
        let mut period = interval(self.core.env().idle_period(EXPIRY_PERIOD));
        period.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut expiries = SmallMap::<GroupId, Expiry>::new();
        loop {
            period.tick().await;
            let machines: Vec<_> = self.open.lock().values().cloned().collect();
            for AnyMachine { group, copy } in machines {
                let expiry = expiries.entry(group.id()).or_default();
                let Some(leader) = group.leadership().borrow().ours else {
                    expiry.clear();
                    continue;
                };
                for origin in expiry.overdue(&copy.origins(), &self.replicas.origins().live(), Instant::now()) {
                    if let Ok(entry) = encode(&Entry::Expire { origin }) {
                        group.propose(leader, entry.into(), Box::new(|_| {}));
                    }
                }
            }
        }
    }
}

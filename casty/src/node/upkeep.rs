//! The task that looks after the groups of a node: it notices those that have failed, and lets the reconciler move the others.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use tokio::time::{Instant, sleep};

use super::NotReady;
use super::cluster::meta::Topology;
use super::control::ControlMessage;
use super::inner::Inner;
use super::peers::Capability;
use super::services::losses;
use crate::base::{GroupId, Level, label, line};
use crate::codec::tag;
use crate::raft::{Group, Machine};

/// How often a node reports its entities, and looks at the size of its tables.
const LOAD_PERIOD: Duration = Duration::from_secs(1);

impl Inner {
    /// Looks after the groups until the node stops.
    pub(super) async fn reconcile(self: Arc<Self>) {
        let mut agreed = self.core.watch_topology();
        let mut changed_at = Instant::now();
        loop {
            let topology = agreed.borrow_and_update().clone();
            let busy = topology.is_some_and(|topology| self.reconcile_all(&topology));
            tokio::select! {
                _ = agreed.changed() => changed_at = Instant::now(),
                () = self.reconciler.next_check(busy, changed_at) => {}
            }
        }
    }

    /// Takes the next step of every group that this node leads. Returns whether there is more to do.
    fn reconcile_all(self: &Arc<Self>, topology: &Topology) -> bool {
        if self.core.readiness().is_stopping() && !self.reconciler.rescues() {
            return false;
        }
        let (members, mut busy) = (self.core.links().members(), false);
        self.reconciler.observe(topology, &members);
        for group in self.core.host().groups() {
            // A group that was closed in the meantime is no longer in the host.
            let is_open = || self.core.host().group(group.id()).is_some_and(|open| Arc::ptr_eq(&open, &group));
            if let Some(error) = group.failure().filter(|_| is_open()) {
                // The other nodes cannot see the failure, and the replica falls behind. The node stops, so that others replace
                // the replica.
                let level = topology.level();
                tracing::error!(
                    target: "casty::node::upkeep",
                    group = %group.id(),
                    error = %line(&error),
                    level = level.number,
                    since = %label(&level.release),
                    "a group has stopped; this node stops its part in the cluster"
                );
                self.end(NotReady::GroupFailed);
                return false;
            }
            busy |= losses::report(&self.core, &self.replicas, &group);
            if group.has_diverged() {
                self.reconciler.begin_step(group.id(), self.clone().start_over(group).boxed());
            } else if group.leadership().borrow().ours.is_some() {
                busy |= self.reconciler.reconcile_group(topology, &group);
            }
        }
        for child in self.replicas.missing_children(topology) {
            self.reconciler.begin_step(child, self.replicas.clone().open_child(child).boxed());
        }
        if !self.core.leads_meta() {
            self.reconciler.follow_meta();
            return busy;
        }
        self.notify_removed();
        let (has_more, unprepared) = self.reconciler.reconcile_cluster(topology, members, self.upgrades.rise_after());
        for (node, level) in unprepared {
            self.upgrades.ask_to_prepare(node, level);
        }
        busy || has_more
    }

    /// Tells the voters of the meta group how many entities this node has in memory, until it stops. Each of them may plan next.
    pub(super) async fn report_load(self: Arc<Self>) {
        loop {
            sleep(self.core.env().idle_period(LOAD_PERIOD)).await;
            let Some(topology) = self.core.topology() else { continue };
            let counts = self.entity_types.all_meters().into_iter().map(|it| (tag(it.in_memory().0), it.in_memory().1));
            let live: Vec<_> = counts.filter(|(_, entities)| *entities > 0).collect();
            for voter in topology.placements().get(&GroupId::META).into_iter().flat_map(|at| &at.replicas) {
                if *voter == self.core.me() {
                    self.reconciler.loads.hear(self.core.me(), live.clone());
                    self.reconciler.loads.weigh(&self.entity_types, topology.families(), Instant::now());
                } else if !live.is_empty() && self.core.links().supports(*voter, Capability::Splits) {
                    self.core.links().control(*voter, &ControlMessage::Live(live.clone()));
                }
            }
        }
    }

    /// Splits each group that this node leads when its table has more than `bytes_max` bytes, until the node stops.
    pub(super) async fn split_large_tables(self: Arc<Self>, bytes_max: u64) {
        loop {
            sleep(self.core.env().idle_period(LOAD_PERIOD)).await;
            let led = self
                .replicas
                .regions()
                .all()
                .into_iter()
                .filter(|region| region.is_open() && self.core.level() >= Level::SPLITS);
            for group in led.map(|region| region.group()).collect::<Vec<_>>() {
                let Some(table) = self.replicas.table(group) else { continue };
                let Some(first) = group.until(table.end()).middle() else { continue };
                // A store that fails stops the node in another place.
                if self.core.on_disk(move || table.is_larger_than(bytes_max)).await.unwrap_or(false) {
                    self.reconciler.want_split(group, first);
                }
            }
        }
    }

    /// Replaces a replica that has diverged from its leader.
    async fn start_over(self: Arc<Self>, group: Arc<Group>) {
        let id = group.id();
        let machine = |topology: &Topology| match id {
            GroupId::META => Some(self.meta_machine(topology) as Box<dyn Machine>),
            _ => self.machines.copies().adapter(id),
        };
        match self.replicas.start_over(&group, machine).await {
            Ok(Some(group)) if id != GroupId::META => self.machines.replace_group(group),
            Err(error) if !self.core.readiness().stops() => {
                tracing::error!(
                    target: "casty::node::upkeep",
                    group = %id,
                    error = %line(&error),
                    "cannot start a group again; this node stops its part in the cluster"
                );
                self.end(NotReady::GroupFailed);
            }
            Ok(_) | Err(_) => {}
        }
    }
}

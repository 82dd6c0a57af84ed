//! Prepares a node before its cluster rises to a new [level](Level).

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use tokio::time::{Instant, timeout_at};

use crate::base::{Level, NodeKey, label, line};
use crate::entity::EntityTypes;
use crate::node::cluster::admission::Admission;
use crate::node::cluster::meta::Topology;
use crate::node::cluster::placement::Reconciler;
use crate::node::control::ControlMessage;
use crate::node::core::Core;
use crate::storage::durably;

/// How long the start of an entity type waits for the first rise of a new cluster.
const FIRST_RISE_MAX: Duration = Duration::from_secs(5);

/// The part of a node in the rises of its cluster's level.
pub(crate) struct Upgrades {
    core: Arc<Core>,
    admission: Arc<Admission>,
    reconciler: Arc<Reconciler>,
    entity_types: EntityTypes,
    /// Until when this node expects a new cluster to rise above level 0.
    first_rise_by: OnceLock<Instant>,
}

impl Upgrades {
    pub(crate) fn new(
        core: Arc<Core>,
        admission: Arc<Admission>,
        reconciler: Arc<Reconciler>,
        entity_types: EntityTypes,
    ) -> Arc<Self> {
        Arc::new(Self { core, admission, reconciler, entity_types, first_rise_by: OnceLock::new() })
    }

    /// Returns the level, after the cluster has begun. If the cluster is about to rise for the first time, waits for that.
    pub(crate) async fn first_rise(&self) -> u16 {
        let mut agreed = self.core.watch_topology();
        let _ = agreed.wait_for(Option::is_some).await;
        // A node of an earlier release does not say that it has set `level_max`.
        let until = *self.first_rise_by.get_or_init(|| Instant::now() + FIRST_RISE_MAX);
        let holds_back = |node: &NodeKey| self.core.links().reaches(*node) && !self.core.links().allows_rise(*node);
        let may_rise = self.core.links().allows_rise(self.core.me()) && self.rise_after().is_zero();
        let is_over = |it: &Arc<Topology>| it.level().number > 0 || it.nodes().keys().any(holds_back);
        if may_rise {
            let _ = timeout_at(until, agreed.wait_for(|topology| topology.as_ref().is_none_or(is_over))).await;
        }
        self.core.level()
    }

    /// Returns how long all nodes must have been able to read a level before the cluster rises to it. The time serves a return to
    /// the earlier release, so the cluster rises at once if there is none.
    pub(crate) fn rise_after(&self) -> Duration {
        if self.has_no_way_back() { Duration::ZERO } else { self.core.links().levels().after }
    }

    /// Returns whether the cluster is new, or a rise has begun. The process that saw this happen may have ended.
    fn has_no_way_back(&self) -> bool {
        if self.admission.has_founded() {
            return true;
        }
        let Some(topology) = self.core.topology() else { return false };
        let level = topology.level().number;
        if self.core.stores().level().is_some_and(|(prepared, _)| prepared > level) {
            return true;
        }
        // A program starts an entity type, and no earlier one has stored anything.
        let is_first_use = || {
            self.first_rise_by.get().is_some()
                && self.entity_types.declared().is_empty()
                && topology.machines().next().is_none()
        };
        level == 0 && (self.admission.was_founded_to_rise() || is_first_use())
    }

    /// Asks a node to [prepare](Self::prepare) for a level.
    pub(crate) fn ask_to_prepare(self: &Arc<Self>, node: NodeKey, level: Level) {
        if node == self.core.me() {
            self.prepare(node, level);
        } else {
            self.core.links().control(node, &ControlMessage::Prepare(level));
        }
    }

    /// Closes the node's files to releases that cannot read a level, and then answers the leader that asked for it.
    pub(crate) fn prepare(self: &Arc<Self>, leader: NodeKey, level: Level) {
        // A joining node must not hold back a cluster that has already risen.
        let belongs = self.core.topology_if_admitted().is_some();
        if level.number > self.core.links().levels().newest || belongs && level.number > self.core.links().levels().max
        {
            return;
        }
        self.core.expect_level(level.number);
        let upgrades = self.clone();
        self.core.tasks().spawn(async move {
            let Level { number, release } = &level;
            if upgrades.core.stores().level().is_none_or(|(stored, _)| stored < *number) {
                tracing::info!(
                    target: "casty::node::services::level",
                    level = number,
                    release = %label(release),
                    "closing the files of this node to earlier releases of casty"
                );
                if let Err(error) = durably(|done| upgrades.core.stores().rise(*number, release, done)).await {
                    tracing::error!(
                        target: "casty::node::services::level",
                        error = %line(&error),
                        "cannot write the level of the cluster into the files of this node"
                    );
                    return;
                }
            }
            if leader == upgrades.core.me() {
                upgrades.reconciler.prepared(leader, *number);
            } else {
                upgrades.core.links().control(leader, &ControlMessage::Prepared { level: *number });
            }
        });
    }
}

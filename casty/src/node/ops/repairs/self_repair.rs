//! Lets a damaged node replace itself, as an operator would: it sets its files aside, and joins as a new incarnation.
//!
//! 1. A running node with known damage asks for permission, hands over, and ends.
//! 2. Its next start checks the whole file, and [asks again](crate::node::opening) through another node. Only this
//!    second permission moves any file, so the check of the other nodes is made while the damaged one does not run.
//! 3. The new incarnation deletes the old files when no group counts on them any more.
//!
//! Any node can check whether the others suffice. The [meta group](crate::node::cluster::meta::disks) only makes sure
//! that one node repairs itself at a time.
//!
//! A superseded node asks at its start too, and has to pass the same check. It is no repair, so the meta group records nothing,
//! and the files are never deleted. A removed node clears its store, so it also needs a sound copy of every group.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep};

use crate::base::{Level, NodeId, NodeKey, label, line};
use crate::ledger::millis;
use crate::node::cluster::meta::disks::{DiskChange, RepairStage};
use crate::node::cluster::meta::{Command, Topology, Verdict};
use crate::node::cluster::proposals::Proposals;
use crate::node::cluster::ready::ReadyCheck;
use crate::node::control::decode_control;
use crate::node::core::Core;
use crate::node::ops::monitor::Monitoring;
use crate::node::ops::report::{RepairObstacle, RequestCause};
use crate::storage::DataFolder;

/// How often a node looks for known damage, and for files that it may delete.
const LOOK_PERIOD: Duration = Duration::from_secs(1);

/// How long the meta group may take to permit a repair.
const PERMISSION_MAX: Duration = Duration::from_secs(2);

/// How many starting nodes get an answer at one time. The others ask again.
const REPAIR_REQUESTS_MAX: usize = 4;

/// How much of the description of its damage a starting node sends. Its request has to fit into a handshake.
const DESCRIPTION_BYTES_MAX: usize = 1_024;

/// A frame between a starting node and a member. Level 5.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum RepairMessage {
    Request(RepairRequest),
    Answer(RepairAnswer),
}

/// The question of a starting node whose files are damaged or superseded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RepairRequest {
    /// The incarnation that has written the files.
    pub(crate) incarnation: u64,
    /// The damage, or the mark of [another cause](RequestCause). Release 0.1.5 treats all as damage.
    pub(crate) why: String,
    /// Why the node will not repair itself, whatever the answer is. It then asks only so that the status names it.
    pub(crate) obstacle: Option<String>,
}

impl RepairRequest {
    pub(crate) fn new(incarnation: u64, why: &str, obstacle: Option<RepairObstacle>) -> Self {
        let why = why[..why.floor_char_boundary(DESCRIPTION_BYTES_MAX)].to_owned();
        Self { incarnation, why, obstacle: obstacle.map(|obstacle| obstacle.to_string()) }
    }
}

/// The answer to a [`RepairRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum RepairAnswer {
    /// The cluster can do without this incarnation.
    Permitted { replaced: NodeKey },
    /// The reason is a sentence, so that a later release can add others.
    Refused { reason: String },
}

impl RepairAnswer {
    pub(crate) fn refused(obstacle: &RepairObstacle) -> Self {
        Self::Refused { reason: obstacle.to_string() }
    }
}

/// The part of a running node in its own repair, and in those of others.
pub(crate) struct SelfRepair {
    core: Arc<Core>,
    proposals: Arc<Proposals>,
    ready: Arc<ReadyCheck>,
    monitoring: Arc<Monitoring>,
    folder: Option<DataFolder>,
    is_turned_on: bool,
    requests: Semaphore,
}

impl SelfRepair {
    pub(crate) fn new(
        core: Arc<Core>,
        proposals: Arc<Proposals>,
        ready: Arc<ReadyCheck>,
        monitoring: Arc<Monitoring>,
        folder: Option<DataFolder>,
        is_turned_on: bool,
    ) -> Arc<Self> {
        Arc::new(Self {
            core,
            proposals,
            ready,
            monitoring,
            folder,
            is_turned_on,
            requests: Semaphore::new(REPAIR_REQUESTS_MAX),
        })
    }

    /// Waits until this node is damaged and may repair itself. Meanwhile, it deletes the files of its earlier repairs.
    pub(crate) async fn wait_for_permission(&self) {
        let Some(folder) = &self.folder else { return std::future::pending().await };
        let mut finished = Vec::new();
        loop {
            sleep(self.core.env().idle_period(LOOK_PERIOD)).await;
            if self.core.readiness().stops() {
                return std::future::pending().await;
            }
            if self.core.stores().damage().is_none() {
                self.monitoring.watches.damage.set_own_obstacle(None);
                self.finish_repairs(folder, &mut finished).await;
                continue;
            }

            let Err(obstacle) = self.ask_for_own(folder.clone()).await else { return };
            if self.monitoring.watches.damage.set_own_obstacle(Some(obstacle.clone())) {
                tracing::warn!(
                    target: "casty::node::ops::repairs::self_repair",
                    reason = %line(&obstacle),
                    "the data of this node is damaged, and it cannot repair itself now"
                );
            }
        }
    }

    async fn ask_for_own(&self, folder: DataFolder) -> Result<NodeKey, RepairObstacle> {
        let looked = self.core.on_disk(move || Ok((folder.member(), folder.has_room_for_copy()))).await;
        let (member, has_room) = looked.unwrap_or_default();
        if let Some(obstacle) = RepairObstacle::on_own_node(self.is_turned_on, has_room) {
            return Err(obstacle);
        }
        let topology = self.check_others(self.core.id(), self.core.me()).await?;
        // The next start could not ask, so the node would end in vain. Below that level, `record` names the better reason.
        let is_named = member.is_some_and(|member| self.core.links().is_ours(member.cluster_id));
        if !is_named && topology.level().number >= Level::MARKS {
            return Err(RepairObstacle::NoMember);
        }
        self.record(&topology, self.core.id(), self.core.me()).await
    }

    /// Answers the request of a starting node. Returns `None` if that node should ask again.
    pub(crate) async fn answer(&self, id: &NodeId, request: &Bytes) -> Option<Vec<u8>> {
        let _permit = self.requests.try_acquire().ok()?;
        let Ok(RepairMessage::Request(RepairRequest { incarnation, why, obstacle })) = decode_control(request) else {
            return None;
        };
        // A node that is not admitted, or has ended, knows too little about the cluster.
        let topology = self.core.topology_if_admitted()?;
        if self.core.readiness().stops() {
            return None;
        }

        let answer = match obstacle {
            Some(reason) => RepairAnswer::Refused { reason },
            None => match self.permit(id, incarnation, RequestCause::of(&why)).await {
                Ok(replaced) => RepairAnswer::Permitted { replaced },
                Err(obstacle) => RepairAnswer::refused(&obstacle),
            },
        };

        if let (RepairAnswer::Refused { reason }, Some(node)) = (&answer, topology.key_of(id)) {
            self.monitoring.watches.damage.hear(node, why, reason.clone());
            self.monitoring.reports.outdate();
        }
        crate::codec::own::encode(&RepairMessage::Answer(answer)).ok()
    }

    /// Permits a starting node to set the files of an incarnation aside. Returns the incarnation that it replaces.
    async fn permit(&self, id: &NodeId, incarnation: u64, cause: RequestCause) -> Result<NodeKey, RepairObstacle> {
        let stored = NodeKey::new(id, incarnation);
        let checked = self.check_others(id, stored).await;
        let is_over = self.core.topology().is_some_and(|topology| topology.is_over(id, incarnation));
        if cause == RequestCause::Damaged {
            let topology = checked?;
            // A recorded repair ends by deleting the files. Those of an earlier incarnation may have writes that were given up.
            if is_over && topology.level().number >= Level::MARKS {
                return Ok(stored);
            }
            return self.record(&topology, id, stored).await;
        }

        match checked {
            Ok(topology) if cause == RequestCause::Removed => {
                self.monitoring.surveyor.survey(&topology).await.check_copies().map(|()| stored)
            }
            Ok(_) => Ok(stored),
            // Only gossip keeps the node out, and a restart of all nodes clears that.
            Err(RepairObstacle::NoMajority(_) | RepairObstacle::TooFewReplicas(_)) if !is_over => {
                Err(RepairObstacle::StillNeeded)
            }
            Err(obstacle) => Err(obstacle),
        }
    }

    /// Checks that the other nodes can do without the `stored` incarnation of a node, and without its current one, which a new
    /// one would replace too. Returns the decisions that the check has relied on.
    async fn check_others(&self, id: &NodeId, stored: NodeKey) -> Result<Arc<Topology>, RepairObstacle> {
        let has_caught_up = self.core.has_caught_up();
        let topology = self.core.topology().ok_or(RepairObstacle::Undecided)?;
        let survey = self.monitoring.surveyor.survey(&topology).await;
        survey.check_repair(topology.key_of(id).unwrap_or(stored))?;
        survey.check_repair(stored)?;

        // After a restart, this node may know neither the level nor the groups of the other one.
        if has_caught_up { Ok(topology.clone()) } else { Err(RepairObstacle::Undecided) }
    }

    /// Has the meta group record the repair of a node that the others can do without. Returns the incarnation that it replaces.
    async fn record(&self, topology: &Topology, id: &NodeId, stored: NodeKey) -> Result<NodeKey, RepairObstacle> {
        if topology.level().number < Level::MARKS {
            return Err(RepairObstacle::BeforeUpgrade);
        }
        // The cluster may not have admitted the incarnation of the files yet.
        let replaced = topology.key_of(id).unwrap_or(stored);

        let time_ms = millis(self.core.env().now());
        let disks = self.core.disks().borrow().clone();
        if disks.has_used_up_repairs(id, replaced, time_ms, topology.level().number) {
            return Err(RepairObstacle::TooOften);
        }
        if let Some(other) = disks.other_repair(id) {
            return Err(RepairObstacle::OtherRepair(other.clone()));
        }

        let repair = Command::Disk(DiskChange::Repair { id: id.clone(), replaced, time_ms });
        match self.proposals.agree(&repair, Instant::now() + PERMISSION_MAX).await {
            Some(Verdict::Agreed) => Ok(replaced),
            _ => Err(RepairObstacle::Undecided),
        }
    }

    /// Deletes the files of this node's repairs that have ended, unless they are among the `finished` ones.
    async fn finish_repairs(&self, folder: &DataFolder, finished: &mut Vec<NodeKey>) {
        let disks = self.core.disks().borrow().clone();
        for repair in disks.repairs().iter().filter(|repair| repair.id == *self.core.id()) {
            let replaced = repair.replaced;
            // The groups may also have continued without this node. It needs its own copy first.
            if repair.stage == RepairStage::Open || finished.contains(&replaced) || self.ready.missing().is_some() {
                continue;
            }
            finished.push(replaced);

            if repair.stage == RepairStage::Disturbed {
                tracing::warn!(
                    target: "casty::node::ops::repairs::self_repair",
                    incarnation = %label(&replaced),
                    "the cluster has given up a node, so the damaged files of this one may have the last copy of some writes; delete \
                     `casty.redb.given-up-repair-*` in its data directory when you no longer need them"
                );
                continue;
            }
            let folder = folder.clone();
            match self.core.on_disk(move || folder.delete_set_aside(replaced)).await {
                Ok(true) => tracing::info!(
                    target: "casty::node::ops::repairs::self_repair",
                    "this node has repaired itself, and deleted its damaged files"
                ),
                Ok(false) => {}
                Err(error) => {
                    tracing::warn!(
                        target: "casty::node::ops::repairs::self_repair",
                        error = %line(&error),
                        "cannot delete the damaged files; delete `casty.redb.given-up-repair-*` in the data directory"
                    );
                }
            }
        }
    }
}

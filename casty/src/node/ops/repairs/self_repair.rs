//! Lets a damaged node replace itself, as an operator would: it sets its files aside, and joins as a new incarnation.
//!
//! 1. A running node with known damage asks for permission, hands over, and ends.
//! 2. Its next start checks the whole file, and [asks again](crate::node::opening) through another node. Only this
//!    second permission moves any file, so the check of the other nodes is made while the damaged one does not run.
//! 3. The new incarnation deletes the old files when no group counts on them any more.
//!
//! Any node can check whether the others suffice. The [meta group](crate::node::cluster::meta::disks) only makes sure
//! that one node repairs itself at a time.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep};

use crate::base::{Level, NodeId, NodeKey, label, line};
use crate::ledger::millis;
use crate::node::cluster::meta::disks::{DiskChange, RepairStage};
use crate::node::cluster::meta::{Command, Verdict};
use crate::node::cluster::proposals::Proposals;
use crate::node::cluster::ready::ReadyCheck;
use crate::node::control::decode_control;
use crate::node::core::Core;
use crate::node::ops::monitor::Monitoring;
use crate::node::ops::report::RepairObstacle;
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

/// The question of a starting node whose files are damaged.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RepairRequest {
    /// The incarnation that has written the files.
    pub(crate) incarnation: u64,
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
        if self.core.level() < Level::MARKS {
            return Err(RepairObstacle::BeforeUpgrade);
        }
        // The next start could not ask, so the node would end in vain.
        if member.is_none_or(|member| !self.core.links().is_ours(member.cluster_id)) {
            return Err(RepairObstacle::NoMember);
        }
        self.permit(self.core.id(), self.core.me()).await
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
            None => match self.permit(id, NodeKey::new(id, incarnation)).await {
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

    /// Has the meta group permit the repair of a node, if the others suffice. Returns the incarnation that it replaces.
    async fn permit(&self, id: &NodeId, stored: NodeKey) -> Result<NodeKey, RepairObstacle> {
        let topology = self.core.topology().ok_or(RepairObstacle::Undecided)?;
        if topology.level().number < Level::MARKS {
            return Err(RepairObstacle::BeforeUpgrade);
        }
        // The files may be those of an earlier incarnation, or the cluster may have removed the node meanwhile.
        let replaced = topology.key_of(id).unwrap_or(stored);

        let time_ms = millis(self.core.env().now());
        let disks = self.core.disks().borrow().clone();
        if disks.has_used_up_repairs(id, replaced, time_ms) {
            return Err(RepairObstacle::TooOften);
        }
        if let Some(other) = disks.other_repair(id) {
            return Err(RepairObstacle::OtherRepair(other.clone()));
        }
        self.monitoring.surveyor.survey(&topology).await.check_repair(replaced)?;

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

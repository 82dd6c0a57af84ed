//! Continues a group that has lost the majority of its voters, while the rest of the cluster lives. An operator asks for it.
//!
//! 1. Every reachable node says how far its replica of the group goes.
//! 2. The meta group removes the unreachable voters permanently. When they return, all nodes ignore their consensus messages.
//! 3. The meta group plans the most recent replica as the first one. If two operators try at the same time, one of them fails here.
//! 4. The node with this replica makes itself the only voter. The group then gets more replicas, as after any change of the cluster.
//!
//! If the meta group itself has lost its majority, step 4 comes first, and its log entry contains the decisions of steps 2 and 3.

mod plan;
mod questions;
mod report;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use rand::RngExt;
use tokio::time::{Instant, sleep};

pub(crate) use self::plan::evicting_incarnation;
use self::plan::{Plan, evict};
use self::questions::{Describe, TakeOver};
pub use self::report::{GroupRecovery, RecoverGroupError};
pub(crate) use self::report::{RecoveryAnswer, ReplicaReport};
use super::polls::{Poll, Polls};
use crate::base::{BUCKETS, GroupId, Level, NodeKey, SharedSort, SmallMap, ThreadRng, label, line, small_map_of};
use crate::codec::EncodeError;
use crate::entity::table::{encode_loss, encode_split};
use crate::ledger::millis;
use crate::node::ask::{answer_later, ask_node, ask_nodes};
use crate::node::cluster::meta::audit::{Act, Change};
use crate::node::cluster::meta::{Command, Topology, Verdict};
use crate::node::cluster::proposals::Proposals;
use crate::node::cluster::replicas::Replicas;
use crate::node::control::ControlMessage;
use crate::node::core::Core;
use crate::raft::RaftError;

/// How long the nodes have to describe their replicas. A node that has crashed is known to be unreachable by then.
const SURVEY_MAX: Duration = Duration::from_secs(10);

/// How long the meta group may take to elect a leader after a crash. If it takes longer, it has probably lost its majority too.
const ELECTION_MAX: Duration = Duration::from_secs(2);

/// How long a group may take to continue.
const RECOVERY_MAX: Duration = Duration::from_secs(30);

/// How soon the node proposes a placement again.
const PERIOD: Duration = Duration::from_millis(10);

/// Why a node has not become the only voter of a group.
#[derive(Debug, thiserror::Error)]
enum TakeOverError {
    #[error("the cluster has planned other replicas in the meantime")]
    Replanned,
    #[error("the node has not opened the group in time")]
    NotOpen,
    #[error(transparent)]
    Encode(#[from] EncodeError),
    #[error(transparent)]
    Raft(#[from] RaftError),
}

/// Continues groups for a caller on this node, and does the part of this node for any caller.
pub(crate) struct Recoveries {
    core: Arc<Core>,
    proposals: Arc<Proposals>,
    replicas: Arc<Replicas>,
    polls: Arc<Polls>,
}

impl Recoveries {
    pub(crate) fn new(
        core: Arc<Core>,
        proposals: Arc<Proposals>,
        replicas: Arc<Replicas>,
        polls: Arc<Polls>,
    ) -> Arc<Self> {
        Arc::new(Self { core, proposals, replicas, polls })
    }

    /// Continues a group without its unreachable voters.
    pub(crate) async fn recover(&self, group: GroupId) -> Result<GroupRecovery, RecoverGroupError> {
        let deadline = Instant::now() + RECOVERY_MAX;
        let topology = self.core.topology().filter(|now| now.placements().contains_key(&group) && now.has_begun(group));
        let topology = topology.ok_or(RecoverGroupError::NoSuchGroup { group })?;
        let elected_by = Instant::now() + ELECTION_MAX;
        let has_leader = |group| self.core.router().leader(group).is_some();
        if group != GroupId::META && !self.core.wait_until(elected_by, || has_leader(GroupId::META)).await {
            return Err(RecoverGroupError::NoMeta);
        }
        let replicas = self.survey(group, &topology).await?;
        let plan = Plan::new(group, &topology, &replicas)?;
        // Such a node is unreachable, but it runs, and may be part of a majority that still takes writes.
        if let Some(address) = self.core.links().cluster().and_then(|it| it.wrong_secrets().dialled.pop()) {
            let why = format!(
                "the node at {} runs, and refuses the secret of this node; give all nodes the same secret, or stop it",
                label(&address)
            );
            return Err(interrupted(group, &why));
        }
        let epoch = match group {
            GroupId::META => 0,
            _ => self.give_up(group, &plan, deadline).await?,
        };
        self.ask_to_take_over(&plan, group, epoch, deadline).await?;
        // The leaders of state machines do not announce themselves.
        let announces = group == GroupId::META || topology.followers(group).is_none();
        let has_gone =
            || self.core.topology().is_some_and(|now| plan.gone.iter().all(|node| !now.nodes().contains_key(node)));
        if !self.core.wait_until(deadline, || has_gone() && (!announces || has_leader(group))).await {
            return Err(interrupted(group, "its leader has not announced itself"));
        }
        let name = |node: &NodeKey| topology.nodes().get(node).map(|entry| entry.id.clone());
        let mut removed: Vec<_> = plan.gone.iter().filter_map(name).collect();
        removed.shared_sort();
        let report = GroupRecovery {
            group,
            node: name(&plan.node).ok_or_else(|| interrupted(group, "the node was removed"))?,
            from: plan.from,
            found: plan.found,
            replicas: plan.voters,
            removed,
        };
        tracing::warn!(
            target: "casty::node::services::group_recovery",
            group = %group,
            report = %line(&report),
            "an operator has continued a group without its majority"
        );
        self.record(group).await;
        Ok(report)
    }

    /// Adds a recovery to the audit record. It does not depend on that, because it must work without the meta group.
    async fn record(&self, group: GroupId) {
        if self.core.level() < Level::AUDIT {
            return;
        }
        let node = self.core.id().clone();
        let act = Act { by: None, node, action: "recover".to_owned(), detail: format!("group={group}") }.into();
        let entry = Change::Recovered { request: ThreadRng.random(), time_ms: millis(self.core.env().now()), act };
        if self.proposals.agree(&Command::Audit(entry), Instant::now() + ELECTION_MAX).await.is_none() {
            tracing::warn!(
                target: "casty::node::services::group_recovery",
                group = %group,
                "cannot add the recovery of a group to the audit record"
            );
        }
    }

    /// Asks all reachable nodes for their replicas of a group. A node that becomes unreachable meanwhile does not count.
    async fn survey(
        &self,
        group: GroupId,
        topology: &Topology,
    ) -> Result<SmallMap<NodeKey, ReplicaReport>, RecoverGroupError> {
        let links = self.core.links();
        let deadline = Instant::now() + SURVEY_MAX;
        let reachable = || {
            let mut members = links.members();
            members.retain(|member| topology.nodes().contains_key(&member.key));
            members
        };

        let others = reachable().iter().map(|member| member.key).filter(|node| *node != self.core.me()).collect();
        let mut replicas = small_map_of([(self.core.me(), self.replica_report(group))]);
        for (node, answer) in ask_nodes(&self.core, others, &Describe { recoveries: self, group }).await {
            if let Ok(RecoveryAnswer::Replica(replica)) = answer {
                replicas.insert(node, replica);
            }
        }

        // A member without an answer may have the most recent replica. If it has crashed, gossip notices that before the deadline.
        let silent = || reachable().into_iter().find(|member| !replicas.contains_key(&member.key));
        self.core.wait_until(deadline, || silent().is_none()).await;
        if let Some(member) = silent() {
            return Err(RecoverGroupError::Silent { node: member.id });
        }

        let reachable = reachable();
        replicas.retain(|node, _| *node == self.core.me() || reachable.iter().any(|member| member.key == *node));
        Ok(replicas)
    }

    /// Describes this node's replica of a group to another node.
    pub(crate) fn describe_for(&self, node: NodeKey, id: u64, group: GroupId) {
        let answer = RecoveryAnswer::Replica(self.replica_report(group));
        self.core.links().control(node, &ControlMessage::RecoveryAnswer { id, answer });
    }

    /// Takes a group over for another node.
    pub(crate) fn take_over_for(
        self: &Arc<Self>,
        node: NodeKey,
        id: u64,
        group: GroupId,
        epoch: u64,
        gone: BTreeSet<NodeKey>,
    ) {
        let recoveries = self.clone();
        let answer = async move {
            ControlMessage::RecoveryAnswer { id, answer: recoveries.answer_take_over(group, epoch, &gone).await }
        };
        answer_later(&self.core, node, answer.boxed());
    }

    fn replica_report(&self, group: GroupId) -> ReplicaReport {
        let Some(open) = self.core.host().group(group) else { return ReplicaReport::default() };
        let last = open.last().map(|last| (last.term, last.index));
        let mut voters = open.voter_sets();
        if open.abstains(|leader| self.core.links().reaches(leader)) {
            // The replica does not vote now. An empty set has no majority.
            voters.push(BTreeSet::new());
        }
        ReplicaReport { open: !open.awaits_snapshot(), last, voters }
    }

    /// Lets the meta group remove the unreachable voters of another group, and plan its replicas without them. Returns the epoch of
    /// the plan.
    async fn give_up(&self, group: GroupId, plan: &Plan, deadline: Instant) -> Result<u64, RecoverGroupError> {
        let undecided = || interrupted(group, "the meta group has not decided in time");
        let evicted =
            self.core.topology().map(|now| evict(&now, self.prepared_level(), &plan.gone)).unwrap_or_default();
        for command in evicted {
            self.proposals.agree(&command, deadline).await.ok_or_else(undecided)?;
        }
        while Instant::now() < deadline {
            // The leader of the meta group may have planned other replicas in the meantime.
            let place = self.core.topology().and_then(|now| plan.place(group, &now));
            if let Some(place @ Command::Place { epoch, .. }) = place
                && self.proposals.agree(&place, deadline).await.ok_or_else(undecided)? == Verdict::Agreed
            {
                return Ok(epoch + 1);
            }
            sleep(PERIOD).await;
        }
        Err(undecided())
    }

    async fn ask_to_take_over(
        &self,
        plan: &Plan,
        group: GroupId,
        epoch: u64,
        deadline: Instant,
    ) -> Result<(), RecoverGroupError> {
        let question = TakeOver { recoveries: self, group, epoch, gone: &plan.gone, deadline };
        match ask_node(&self.core, plan.node, &question).await {
            Ok(RecoveryAnswer::TookOver(done)) => done.map_err(|why| RecoverGroupError::Interrupted { group, why }),
            _ => Err(interrupted(group, "the node with the most recent replica has not answered")),
        }
    }

    async fn answer_take_over(&self, group: GroupId, epoch: u64, gone: &BTreeSet<NodeKey>) -> RecoveryAnswer {
        RecoveryAnswer::TookOver(self.take_over(group, epoch, gone).await.map_err(|error| error.to_string()))
    }

    /// Makes this node the only voter of a group, if the plan of this epoch still holds.
    async fn take_over(&self, group: GroupId, epoch: u64, gone: &BTreeSet<NodeKey>) -> Result<(), TakeOverError> {
        let deadline = Instant::now() + RECOVERY_MAX / 2;
        let commands = match group {
            GroupId::META => self.core.topology().map(|now| self.first_decisions(&now, gone)).unwrap_or_default(),
            _ => match self.proposals.agree(&Command::Check { group, epoch }, deadline).await {
                Some(Verdict::Agreed) => Vec::new(),
                _ => return Err(TakeOverError::Replanned),
            },
        };

        // A node without a replica opens the group when it applies the new placement.
        self.core.wait_until(deadline, || self.core.host().group(group).is_some()).await;
        let open = self.core.host().group(group).ok_or(TakeOverError::NotOpen)?;
        if open.leadership().borrow().ours.is_some() {
            return Ok(());
        }

        tracing::warn!(
            target: "casty::node::services::group_recovery",
            %group,
            "an operator continues the group with the replica of this node; acknowledged changes may be lost"
        );
        let commands: Result<Vec<_>, _> =
            commands.iter().map(|it| crate::codec::own::encode(it).map(Into::into)).collect();
        let mut commands = commands?;
        // An old or empty table may still have buckets of groups that run on other nodes.
        let placed =
            self.core.topology().map(|now| now.placements().keys().copied().collect::<Vec<_>>()).unwrap_or_default();
        let end = group.buckets_among(self.core.router().groups().iter().map(|it| it.group).chain(placed)).end;
        if end < BUCKETS {
            commands.push(encode_split(end, false));
        }

        let voters = open
            .roster()
            .voters
            .union(gone)
            .copied()
            .filter(|node| *node != self.core.me())
            .chain([self.core.me()])
            .collect();
        // Posts are numbered by terms. Their targets would take a number that was used before for a repetition.
        let seen = self.polls.highest(Poll::HighestTerm).await;
        // A node that has just restarted may not know the level yet.
        let has_table = self.core.topology().is_some_and(|now| group.is_data(now.families()));
        self.core.wait_until(deadline, || !has_table || self.core.has_caught_up()).await;
        let records_loss = has_table && self.core.level() >= Level::RECORDED_LOSSES;
        open.take_over(seen, |term| commands.into_iter().chain(records_loss.then(|| encode_loss(term))).collect())
            .await?;

        // A child that has had no leader yet has lost the same voters. With a placement, it can be recovered like any group.
        if let Some(group) = self.core.topology().and_then(|now| self.replicas.unplaced_child(group, &now)) {
            self.proposals.agree(&Command::AddGroup { group, voters }, deadline).await;
        }
        Ok(())
    }

    /// Returns the highest level that the log of the meta group may contain. Without a leader, this node may not have applied it.
    fn prepared_level(&self) -> u16 {
        self.core.stores().level().map_or(0, |(level, _)| level).max(self.core.level())
    }

    /// Returns what the meta group decides when it continues on this node.
    fn first_decisions(&self, topology: &Topology, gone: &BTreeSet<NodeKey>) -> Vec<Command> {
        let group = GroupId::META;
        let epoch = topology.placements().get(&group).map_or(0, |placement| placement.epoch);
        let place = Command::Place { group, epoch, replicas: vec![self.core.me()] };
        evict(topology, self.prepared_level(), gone).into_iter().chain([place]).collect()
    }
}

fn interrupted(group: GroupId, why: &str) -> RecoverGroupError {
    RecoverGroupError::Interrupted { group, why: why.to_owned() }
}

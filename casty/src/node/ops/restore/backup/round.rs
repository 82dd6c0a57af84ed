//! The questions of one attempt to the leaders of all groups: for a backup, or for a point or a base of the archive.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::{BoxFuture, try_join_all};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use tokio::time::{Instant, sleep};

use super::protocol::{Answer, BackupMessage, Part, Step};
use super::{Backups, ClusterBackupError, HOLD_TIMEOUTS_MAX};
use crate::base::{CollectTree, GroupId, NodeId, NodeKey};
use crate::node::calls::CallError;
use crate::node::cluster::meta::Topology;
use crate::node::peers::Capability;

/// How long an attempt waits for a group without a leader, in election timeouts.
const LEADERLESS_TIMEOUTS_MAX: u32 = 30;

/// How long a leader may take for an answer after the groups have continued.
pub(crate) const PART_WAIT_MAX: Duration = Duration::from_secs(30);

/// The groups of the cluster, by their leaders.
type Leaders = BTreeMap<NodeKey, Vec<GroupId>>;

/// One attempt. Dropping it ends the part of all leaders.
pub(crate) struct Round {
    backups: Arc<Backups>,
    number: u64,
    pub(crate) survey: Survey,
}

#[derive(Default)]
pub(crate) struct Survey {
    pub(crate) leaders: Leaders,
    /// The groups of the state machines that no program starts. Only a program can take a snapshot of its machine.
    pub(crate) left_out: BTreeSet<GroupId>,
    /// How long the slowest leader has taken to answer.
    pub(crate) round_trip: Duration,
}

impl Round {
    /// Begins an attempt, and finds the leaders.
    pub(crate) async fn begin(
        backups: &Arc<Backups>,
        left_out: &BTreeSet<GroupId>,
    ) -> Result<Self, ClusterBackupError> {
        let number = backups.core.first_number() + backups.attempts.fetch_add(1, Ordering::Relaxed);
        let mut round = Self { backups: backups.clone(), number, survey: Survey::default() };
        round.survey = round.find_leaders(left_out).await?;
        Ok(round)
    }

    /// Returns the number of data groups with which the cluster was founded.
    pub(crate) fn families(&self) -> u16 {
        self.backups.core.topology().map_or(0, |topology| topology.families())
    }

    /// Fails unless the attempt has asked for exactly the groups of this topology. Returns their number.
    pub(crate) fn check_groups(&self, topology: &Topology) -> Result<usize, ClusterBackupError> {
        let groups = &groups_of(topology) - &self.survey.left_out;
        if groups != self.survey.leaders.values().flatten().copied().collect_tree() {
            return Err(
                self.interrupted(self.backups.core.me(), "a group has split, or a state machine has begun meanwhile")
            );
        }
        Ok(groups.len())
    }

    /// Reads the next part of a frozen state. `hashed` is the hash of the earlier parts, and 0 at first.
    pub(crate) async fn read(
        &self,
        node: NodeKey,
        group: GroupId,
        hashed: &mut u64,
    ) -> Result<Part, ClusterBackupError> {
        let Answer::Part(part) = self.ask(node, Step::Read(group), PART_WAIT_MAX).await? else {
            return Err(self.unexpected(node));
        };
        if matches!(part, Part::End { hash, .. } if hash != *hashed) {
            return Err(self.interrupted(node, "its state has arrived damaged"));
        }
        *hashed = part.hash_after(*hashed);
        Ok(part)
    }

    /// Waits until each group has a leader that answers. No group is stopped for a backup that cannot succeed. It does not wait for
    /// the state machines that were `left_out` before.
    async fn find_leaders(&self, left_out: &BTreeSet<GroupId>) -> Result<Survey, ClusterBackupError> {
        let backups = &self.backups;
        let settings = backups.core.host().settings();
        let until = Instant::now() + settings.election_max * LEADERLESS_TIMEOUTS_MAX;
        let is_older = |node: &NodeKey| {
            backups.core.links().reaches(*node) && !backups.core.links().supports(*node, Capability::Backup)
        };
        while !backups.core.readiness().stops() {
            let topology =
                backups.core.topology().filter(|it| !it.nodes().is_empty()).ok_or(ClusterBackupError::NoCluster)?;
            let mut missing = groups_of(&topology);
            let mut leaders = Leaders::new();
            let begun = Instant::now();
            let mut round_trip = Duration::ZERO;
            let patience = settings.election_max * HOLD_TIMEOUTS_MAX;
            let asked =
                topology.nodes().keys().filter(|node| backups.core.links().supports(**node, Capability::Backup));
            let ask = |node: &NodeKey| self.ask(*node, Step::Survey, patience);
            let mut answers: FuturesUnordered<_> = asked.map(|node| ask(node).map(|it| (*node, it))).collect();
            while !missing.is_empty()
                && let Some((node, answer)) = answers.next().await
            {
                let Ok(Answer::Leads(groups)) = answer else { continue };
                for group in groups.into_iter().filter(|group| missing.remove(group)) {
                    leaders.entry(node).or_default().push(group);
                    round_trip = begun.elapsed();
                }
            }
            if missing.is_empty() {
                return Ok(Survey { leaders, left_out: missing, round_trip });
            }
            let leader_of = |group: &GroupId| {
                let announced = backups.core.router().leader(*group).map(|leading| leading.leader);
                Some(announced.or_else(|| backups.core.host().group(*group)?.status().leader)?.node)
            };
            if let Some(node) = missing.iter().filter_map(leader_of).find(is_older) {
                return Err(ClusterBackupError::OlderNode { node: self.name_of(node) });
            }
            // A program that has just started gets all this time to start its state machines.
            if Instant::now() >= until || missing.is_subset(left_out) {
                for &group in &missing {
                    if !backups.polls.is_unstarted_machine(&topology, group).await {
                        return Err(ClusterBackupError::NoLeader { group });
                    }
                }
                return Ok(Survey { leaders, left_out: missing, round_trip });
            }
            sleep(settings.heartbeat).await;
        }
        Err(ClusterBackupError::Stopped)
    }

    /// Asks all leaders at once. Returns their answers in their order, or the first failure.
    pub(crate) async fn ask_all(
        &self,
        step: impl Fn(&[GroupId]) -> Step,
        within: Duration,
    ) -> Result<Vec<Answer>, ClusterBackupError> {
        let asks: Vec<_> =
            self.survey.leaders.iter().map(|(node, groups)| self.ask(*node, step(groups), within)).collect();
        try_join_all(asks).await
    }

    /// Asks a node, and waits for its answer as long as it is reachable.
    pub(crate) fn ask(
        &self,
        node: NodeKey,
        step: Step,
        within: Duration,
    ) -> BoxFuture<'_, Result<Answer, ClusterBackupError>> {
        async move {
            let core = &self.backups.core;
            let question = |id| BackupMessage::Ask { attempt: self.number, id, step };
            let send = |id| core.reaches(node) && self.backups.send(node, &question(id));
            let answer = tokio::select! {
                biased;
                () = core.readiness().stopping() => return Err(ClusterBackupError::Stopped),
                answer = core.calls().ask(node, Instant::now() + within, send) => answer,
            };
            match answer {
                Ok(Answer::Failed(reason)) => Err(self.interrupted(node, &reason)),
                Ok(answer) => Ok(answer),
                Err(CallError::TimedOut) => {
                    Err(self.interrupted(node, &format!("it has not answered within {within:?}")))
                }
                Err(_) => Err(self.interrupted(node, "it is unreachable")),
            }
        }
        .boxed()
    }

    pub(crate) fn interrupted(&self, node: NodeKey, reason: &str) -> ClusterBackupError {
        ClusterBackupError::Interrupted { node: self.name_of(node), reason: reason.to_owned() }
    }

    pub(crate) fn unexpected(&self, node: NodeKey) -> ClusterBackupError {
        self.interrupted(node, "its answer does not fit the question")
    }

    fn name_of(&self, node: NodeKey) -> NodeId {
        self.backups.core.name_of(node).unwrap_or_else(|| node.to_string().into())
    }
}

impl Drop for Round {
    fn drop(&mut self) {
        for node in self.survey.leaders.keys() {
            self.backups.send(*node, &BackupMessage::End { attempt: self.number });
        }
    }
}

/// Returns the groups that can have a state.
fn groups_of(topology: &Topology) -> BTreeSet<GroupId> {
    topology.placements().keys().copied().filter(|group| topology.has_begun(*group)).collect_tree()
}

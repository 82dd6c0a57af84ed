//! The questions of one attempt to the leaders of all groups: for a backup, or for a point or a base of the archive.
//!
//! All steps of an attempt must reach the same leaders. So it does not follow elections and splits, and fails instead.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use tokio::time::{Instant, sleep};

use super::protocol::{Answer, BackupMessage, Part, Step};
use super::{Backups, ClusterBackupError, HOLD_TIMEOUTS_MAX};
use crate::base::{CollectTree, GroupId, NodeKey, SmallMap, try_join_all};
use crate::node::ask::{NoAnswer, Question, ask_node, check_node, send_and_wait};
use crate::node::cluster::meta::Topology;
use crate::node::links::NodeLinks;
use crate::node::peers::Capability;

/// How long an attempt waits for a group without a leader, in election timeouts.
const LEADERLESS_TIMEOUTS_MAX: u32 = 30;

/// How long a leader may take for an answer after the groups have continued.
pub(crate) const PART_WAIT_MAX: Duration = Duration::from_secs(30);

/// The groups of the cluster, by their leaders.
type Leaders = SmallMap<NodeKey, Vec<GroupId>>;

/// One attempt. Dropping it ends the part of all leaders.
pub(crate) struct Round {
    backups: Arc<Backups>,
    number: u64,
    pub(crate) participants: Participants,
}

#[derive(Default)]
pub(crate) struct Participants {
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
        let mut round = Self { backups: backups.clone(), number, participants: Participants::default() };
        round.participants = round.find_leaders(left_out).await?;
        Ok(round)
    }

    /// Returns the number of data groups with which the cluster was founded.
    pub(crate) fn families(&self) -> u16 {
        self.backups.core.topology().map_or(0, |topology| topology.families())
    }

    /// Fails unless the attempt has asked for exactly the groups of this topology. Returns their number.
    pub(crate) fn check_groups(&self, topology: &Topology) -> Result<usize, ClusterBackupError> {
        let groups = &groups_of(topology) - &self.participants.left_out;
        if groups != self.participants.leaders.values().flatten().copied().collect_tree() {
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
    async fn find_leaders(&self, left_out: &BTreeSet<GroupId>) -> Result<Participants, ClusterBackupError> {
        let backups = &self.backups;
        let settings = backups.core.host().settings();
        let until = Instant::now() + settings.election_max * LEADERLESS_TIMEOUTS_MAX;
        let is_older =
            |node: &NodeKey| check_node(&backups.core, *node, Capability::Backup) == Err(NoAnswer::EarlierRelease);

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
                return Ok(Participants { leaders, left_out: missing, round_trip });
            }

            let leader_of = |group: &GroupId| {
                let announced = backups.core.router().leader(*group).map(|leading| leading.leader);
                Some(announced.or_else(|| backups.core.host().group(*group)?.status().leader)?.node)
            };
            if let Some(node) = missing.iter().filter_map(leader_of).find(is_older) {
                return Err(ClusterBackupError::OlderNode { node: self.backups.core.shown_name(node) });
            }

            // A program that has just started gets all this time to start its state machines.
            if Instant::now() >= until || missing.is_subset(left_out) {
                for &group in &missing {
                    if !backups.polls.is_unstarted_machine(&topology, group).await {
                        return Err(ClusterBackupError::NoLeader { group });
                    }
                }
                return Ok(Participants { leaders, left_out: missing, round_trip });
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
            self.participants.leaders.iter().map(|(node, groups)| self.ask(*node, step(groups), within)).collect();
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
            let question = Asking { round: self, step, within };
            let answer = tokio::select! {
                biased;
                () = core.readiness().stopping() => return Err(ClusterBackupError::Stopped),
                answer = ask_node(core, node, &question) => answer,
            };
            match answer {
                Ok(Answer::Failed(reason)) => Err(self.interrupted(node, &reason)),
                Ok(answer) => Ok(answer),
                Err(why) => Err(self.interrupted(node, &why.to_string())),
            }
        }
        .boxed()
    }

    pub(crate) fn interrupted(&self, node: NodeKey, reason: &str) -> ClusterBackupError {
        ClusterBackupError::Interrupted { node: self.backups.core.shown_name(node), reason: reason.to_owned() }
    }

    pub(crate) fn unexpected(&self, node: NodeKey) -> ClusterBackupError {
        self.interrupted(node, "its answer does not fit the question")
    }
}

/// One step of an attempt.
struct Asking<'a> {
    round: &'a Round,
    step: Step,
    within: Duration,
}

impl Question for Asking<'_> {
    type Answer = Answer;

    fn needs(&self) -> Capability {
        Capability::Backup
    }

    fn patience(&self) -> Duration {
        self.within
    }

    fn send(&self, _: &NodeLinks, to: NodeKey, id: u64) -> bool {
        let Round { backups, number, .. } = self.round;
        // Stopped groups must not wait for a node that gossip has given up.
        backups.core.reaches(to)
            && backups.send(to, &BackupMessage::Ask { attempt: *number, id, step: self.step.clone() })
    }

    fn answer_here(&self) -> BoxFuture<'_, Answer> {
        // The part of this node is a task too, and answers with a message.
        let core = &self.round.backups.core;
        async move {
            let answer = send_and_wait(core, core.me(), self).await;
            answer.unwrap_or_else(|why| Answer::Failed(why.to_string()))
        }
        .boxed()
    }
}

impl Drop for Round {
    fn drop(&mut self) {
        for node in self.participants.leaders.keys() {
            self.backups.send(*node, &BackupMessage::End { attempt: self.number });
        }
    }
}

/// Returns the groups that can have a state.
fn groups_of(topology: &Topology) -> BTreeSet<GroupId> {
    topology.placements().keys().copied().filter(|group| topology.has_begun(*group)).collect_tree()
}

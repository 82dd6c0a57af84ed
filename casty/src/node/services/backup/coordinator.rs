//! The node that writes a backup.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use futures_util::future::{BoxFuture, join, try_join_all};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::manifest::{MANIFEST, rounded};
use super::output::Output;
use super::protocol::{Answer, BackupMessage, Part, Step};
use super::{BackupCluster, BackupProgress, Backups, ClusterBackup, ClusterBackupError, HOLD_TIMEOUTS_MAX};
use crate::base::{CollectTree, GroupId, NodeId, NodeKey, label, line};
use crate::node::calls::CallError;
use crate::node::cluster::meta::{Decisions, Topology};
use crate::node::peers::Capability;
use crate::node::record::NodeRecord;
use crate::storage::{ClusterFile, LogPosition, RowBatch, StoredSnapshot};

/// How often a backup is begun before it fails.
const BACKUP_ATTEMPTS_MAX: u32 = 5;

/// How long an attempt waits for a group without a leader, in election timeouts.
const LEADERLESS_TIMEOUTS_MAX: u32 = 30;

/// How long a leader may take for an answer after the groups have continued.
const PART_WAIT_MAX: Duration = Duration::from_secs(30);

/// The groups of the cluster, by their leaders.
type Leaders = BTreeMap<NodeKey, Vec<GroupId>>;

impl BackupCluster {
    pub(super) async fn run(&self) -> Result<ClusterBackup, ClusterBackupError> {
        let backups = &self.backups;
        let mut attempts = 0;
        let _running = backups.running.try_lock().map_err(|_| ClusterBackupError::Running)?;
        loop {
            attempts += 1;
            // A busy cluster gets more time with each attempt.
            let timeouts = (1 << attempts).min(HOLD_TIMEOUTS_MAX);
            match self.attempt(timeouts).await {
                Err(ClusterBackupError::Interrupted { node, reason }) if attempts < BACKUP_ATTEMPTS_MAX => {
                    tracing::info!(node = %label(&node), reason = %line(&reason), "the backup of the cluster starts over");
                    // Callers may have waited for as long.
                    sleep(backups.core.host().settings().election_max * timeouts).await;
                }
                Ok(backup) => {
                    let folder = self.folder.display();
                    let ClusterBackup { groups, bytes, pause, .. } = &backup;
                    tracing::info!(folder = %line(&folder), groups, bytes, ?pause, "the cluster is backed up");
                    if self.is_reported {
                        backups.note_own(&self.folder, &backup);
                    }
                    return Ok(backup);
                }
                Err(error) => return Err(error),
            }
        }
    }

    async fn attempt(&self, timeouts: u32) -> Result<ClusterBackup, ClusterBackupError> {
        let backups = &self.backups;
        let output = &Output::create(&backups.core, &self.folder).await?;
        let number = backups.core.first_number() + backups.attempts.fetch_add(1, Ordering::Relaxed);
        let attempt = Attempt {
            backup: self,
            backups,
            output,
            number,
            leaders: Leaders::new(),
            left_out: BTreeSet::new(),
            progress: Mutex::default(),
            meta: Mutex::default(),
        };
        let result = attempt.run(timeouts).await;
        if result.is_err() {
            // The next attempt needs an empty folder. This fails if the file is already removed.
            _ = output.close(|_unfinished| Ok(())).await;
        }
        result
    }
}

/// One attempt. Dropping it ends the part of all leaders.
struct Attempt<'a> {
    backup: &'a BackupCluster,
    backups: &'a Arc<Backups>,
    output: &'a Output<'a>,
    number: u64,
    leaders: Leaders,
    /// The groups of the state machines that no program starts. Only a program can take a snapshot of its machine.
    left_out: BTreeSet<GroupId>,
    progress: Mutex<BackupProgress>,
    /// The state of the meta group, once it has arrived.
    meta: Mutex<Bytes>,
}

impl Attempt<'_> {
    async fn run(mut self, timeouts: u32) -> Result<ClusterBackup, ClusterBackupError> {
        (self.leaders, self.left_out) = self.find_leaders().await?;
        self.report(|progress| progress.groups = self.leaders.values().map(Vec::len).sum());
        let (time, pause) = self.freeze(timeouts).await?;
        // All leaders are read at the same time, so that none of them gives up while it waits for its turn.
        let copies: Vec<_> = self.leaders.iter().map(|(node, groups)| self.copy(*node, groups).boxed()).collect();
        try_join_all(copies).await?;
        self.finish(time, pause).await
    }

    /// Waits until each group has a leader that answers. No group is stopped for a backup that cannot succeed. Also returns the groups
    /// to leave out.
    async fn find_leaders(&self) -> Result<(Leaders, BTreeSet<GroupId>), ClusterBackupError> {
        let backups = self.backups;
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
                }
            }
            if missing.is_empty() {
                return Ok((leaders, missing));
            }
            let leader_of = |group: &GroupId| {
                let announced = backups.core.router().leader(*group).map(|leading| leading.leader);
                Some(announced.or_else(|| backups.core.host().group(*group)?.status().leader)?.node)
            };
            if let Some(node) = missing.iter().filter_map(leader_of).find(is_older) {
                return Err(ClusterBackupError::OlderNode { node: self.name_of(node) });
            }
            // A program that has just started gets all this time to start its state machines.
            if Instant::now() >= until {
                for &group in &missing {
                    if !backups.polls.is_unstarted_machine(&topology, group).await {
                        return Err(ClusterBackupError::NoLeader { group });
                    }
                }
                for (name, _) in topology.begun_machines().filter(|(_, group)| missing.contains(group)) {
                    tracing::warn!(name = %label(&name), "the backup lacks a state machine, because no program starts it");
                }
                return Ok((leaders, missing));
            }
            sleep(settings.heartbeat).await;
        }
        Err(ClusterBackupError::Stopped)
    }

    /// Stops all groups, and lets them continue. Returns a time at which all of them had their frozen states, and the longest hold.
    async fn freeze(&self, timeouts: u32) -> Result<(SystemTime, Duration), ClusterBackupError> {
        let hold = |groups: &[GroupId]| Step::Hold { groups: groups.to_vec(), timeouts };
        let held = self.ask_all(hold, self.backups.core.host().settings().election_max * timeouts).await?;
        if let Some((node, _)) = self.leaders.keys().zip(held).find(|(_, it)| !matches!(it, Answer::Held)) {
            return Err(self.unexpected(*node));
        }
        let time = rounded(self.backups.core.env().now());
        let mut pause = Duration::ZERO;
        for (node, answer) in self.leaders.keys().zip(self.ask_all(|_| Step::Continue, PART_WAIT_MAX).await?) {
            let Answer::Continued { held_micros } = answer else { return Err(self.unexpected(*node)) };
            pause = pause.max(Duration::from_micros(held_micros));
        }
        Ok((time, pause))
    }

    /// Copies the frozen states of one leader to the file. The leader reads the next part while the last one is written.
    async fn copy(&self, node: NodeKey, groups: &[GroupId]) -> Result<(), ClusterBackupError> {
        let damaged = || self.interrupted(node, "its state has arrived damaged");
        for &group in groups {
            let mut head = Vec::new();
            let mut hashed = 0;
            let read = || self.ask(node, Step::Read(group), PART_WAIT_MAX);
            let mut answer = read().await;
            let snapshot = loop {
                let Answer::Part(part) = answer? else { return Err(self.unexpected(node)) };
                // A report without any progress stands for the beginning of an attempt.
                if !part.bytes().is_empty() {
                    self.report(|progress| progress.bytes += part.bytes().len() as u64);
                }
                let before = hashed;
                hashed = part.hash_after(before);
                answer = match part {
                    Part::Head(bytes) => {
                        head.extend_from_slice(&bytes);
                        if head.len() as u64 > self.backups.core.host().settings().snapshot_bytes_max {
                            return Err(self.interrupted(node, &format!("the state of group {group} is too large")));
                        }
                        read().await
                    }
                    Part::Rows(bytes) => {
                        let rows = RowBatch::parse(bytes).map_err(|_| damaged())?;
                        let (next, written) =
                            join(read(), self.output.write(move |file| file.add_rows(group, rows))).await;
                        written.map(|()| next)?
                    }
                    Part::End { term, index, meta, hash } if hash == before => {
                        break StoredSnapshot { through: LogPosition { term, index }, meta, head: head.into() };
                    }
                    Part::End { .. } => return Err(damaged()),
                };
            };
            if group == GroupId::META {
                *self.meta.lock() = snapshot.head.clone();
            }
            self.output.write(move |file| file.add_snapshot(group, snapshot)).await?;
            self.report(|progress| progress.groups_done += 1);
        }
        Ok(())
    }

    /// Checks that the file has all groups of its meta group, and completes the backup.
    async fn finish(&self, time: SystemTime, pause: Duration) -> Result<ClusterBackup, ClusterBackupError> {
        let backups = self.backups;
        let charter = backups.admission.charter().ok_or(ClusterBackupError::NoCluster)?;
        let meta = Decisions::decode(&self.meta.lock());
        let meta =
            meta.map_err(|why| self.interrupted(backups.core.me(), &format!("cannot read the meta group: {why}")))?;
        let groups = &groups_of(&meta.topology) - &self.left_out;
        if groups != self.leaders.values().flatten().copied().collect_tree() {
            return Err(
                self.interrupted(backups.core.me(), "a group has split, or a state machine has begun meanwhile")
            );
        }
        let in_databases = meta.declared.values().filter(|declared| declared.store.is_some());
        let left_out = meta.topology.begun_machines().filter(|(_, group)| self.left_out.contains(group));
        let mut backup = ClusterBackup {
            cluster: backups.core.system().name().to_owned(),
            time,
            groups: groups.len(),
            bytes: 0,
            pause,
            types_in_databases: in_databases.map(|declared| declared.name.clone()).collect(),
            machines_left_out: left_out.map(|(name, _)| name.to_owned()).collect(),
        };
        let incarnation = backups.admission.record.incarnation();
        let level = meta.topology.level().clone();
        let finish = move |file: ClusterFile| {
            file.finish(NodeRecord::of_member(incarnation, charter)?, level, MANIFEST, &mut |bytes| {
                backup.bytes = bytes;
                backup.encode()
            })?;
            Ok(backup)
        };
        self.output.close(finish).await
    }

    /// Asks all leaders at once. Returns their answers in their order, or the first failure.
    async fn ask_all(
        &self,
        step: impl Fn(&[GroupId]) -> Step,
        within: Duration,
    ) -> Result<Vec<Answer>, ClusterBackupError> {
        let asks: Vec<_> = self.leaders.iter().map(|(node, groups)| self.ask(*node, step(groups), within)).collect();
        try_join_all(asks).await
    }

    /// Asks a node, and waits for its answer as long as it is reachable.
    fn ask(&self, node: NodeKey, step: Step, within: Duration) -> BoxFuture<'_, Result<Answer, ClusterBackupError>> {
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

    fn report(&self, change: impl FnOnce(&mut BackupProgress)) {
        let mut progress = self.progress.lock();
        change(&mut progress);
        (self.backup.on_progress)(*progress);
    }

    fn interrupted(&self, node: NodeKey, reason: &str) -> ClusterBackupError {
        ClusterBackupError::Interrupted { node: self.name_of(node), reason: reason.to_owned() }
    }

    fn unexpected(&self, node: NodeKey) -> ClusterBackupError {
        self.interrupted(node, "its answer does not fit the question")
    }

    fn name_of(&self, node: NodeKey) -> NodeId {
        self.backups.core.name_of(node).unwrap_or_else(|| node.to_string().into())
    }
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        for node in self.leaders.keys() {
            self.backups.send(*node, &BackupMessage::End { attempt: self.number });
        }
    }
}

/// Returns the groups that can have a state.
fn groups_of(topology: &Topology) -> BTreeSet<GroupId> {
    topology.placements().keys().copied().filter(|group| topology.has_begun(*group)).collect_tree()
}

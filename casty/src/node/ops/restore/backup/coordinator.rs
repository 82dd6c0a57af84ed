//! The node that writes a backup.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::join;
use parking_lot::Mutex;
use tokio::time::sleep;

use super::output::Output;
use super::protocol::{Answer, Part, Step};
use super::round::{PART_WAIT_MAX, Round};
use super::{BackupCluster, BackupProgress, Backups, ClusterBackupError, HOLD_TIMEOUTS_MAX};
use crate::base::{GroupId, NodeKey, label, line, try_join_all};
use crate::node::cluster::meta::Decisions;
use crate::node::ops::restore::offline::manifest::{ClusterBackup, rounded};
use crate::node::record::NodeRecord;
use crate::storage::{LogPosition, RowBatch, StoredSnapshot};

/// How often a backup is begun before it fails.
const BACKUP_ATTEMPTS_MAX: u32 = 5;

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
                    tracing::info!(
                        target: "casty::node::ops::restore::backup::coordinator",
                        node = %label(&node),
                        reason = %line(&reason),
                        "the backup of the cluster starts over"
                    );
                    // Callers may have waited for as long.
                    sleep(backups.core.host().settings().election_max * timeouts).await;
                }
                Ok(backup) => {
                    let folder = self.folder.display();
                    let ClusterBackup { groups, bytes, pause, .. } = &backup;
                    tracing::info!(
                        target: "casty::node::ops::restore::backup::coordinator",
                        folder = %line(&folder),
                        groups,
                        bytes,
                        ?pause,
                        "the cluster is backed up"
                    );
                    if self.is_reported {
                        backups.note_own(&self.folder, &backup);
                    }
                    return Ok(backup);
                }
                Err(error) => {
                    backups.note_own_failure(backups.core.env().now(), &error);
                    return Err(error);
                }
            }
        }
    }

    async fn attempt(&self, timeouts: u32) -> Result<ClusterBackup, ClusterBackupError> {
        let backups = &self.backups;
        let output = &Output::create(&backups.core, &self.folder).await?;
        let attempt = async {
            let round = Round::begin(backups, &BTreeSet::new()).await?;
            Attempt { backup: self, backups, output, round, progress: Mutex::default(), meta: Mutex::default() }
                .run(timeouts)
                .await
        };
        let result = attempt.await;
        if result.is_err() {
            // The next attempt needs an empty folder. This fails if the file is already removed.
            _ = output.close(|_unfinished| Ok(())).await;
        }
        result
    }
}

struct Attempt<'a> {
    backup: &'a BackupCluster,
    backups: &'a Arc<Backups>,
    output: &'a Output<'a>,
    round: Round,
    progress: Mutex<BackupProgress>,
    /// The state of the meta group, once it has arrived.
    meta: Mutex<Bytes>,
}

impl Attempt<'_> {
    async fn run(self, timeouts: u32) -> Result<ClusterBackup, ClusterBackupError> {
        self.report(|progress| progress.groups = self.round.participants.leaders.values().map(Vec::len).sum());
        let (time, pause) = self.freeze(timeouts).await?;
        // All leaders are read at the same time, so that none of them gives up while it waits for its turn.
        let copies: Vec<_> =
            self.round.participants.leaders.iter().map(|(node, groups)| self.copy(*node, groups).boxed()).collect();
        try_join_all(copies).await?;
        self.finish(time, pause).await
    }

    /// Stops all groups, and lets them continue. Returns a time at which all of them had their frozen states, and the longest hold.
    async fn freeze(&self, timeouts: u32) -> Result<(SystemTime, Duration), ClusterBackupError> {
        let hold = |groups: &[GroupId]| Step::Hold { groups: groups.to_vec(), timeouts };
        let held = self.round.ask_all(hold, self.backups.core.host().settings().election_max * timeouts).await?;
        if let Some((node, _)) =
            self.round.participants.leaders.keys().zip(held).find(|(_, it)| !matches!(it, Answer::Held))
        {
            return Err(self.round.unexpected(*node));
        }
        let time = rounded(self.backups.core.env().now());
        let mut pause = Duration::ZERO;
        for (node, answer) in
            self.round.participants.leaders.keys().zip(self.round.ask_all(|_| Step::Continue, PART_WAIT_MAX).await?)
        {
            let Answer::Continued { held_micros } = answer else { return Err(self.round.unexpected(*node)) };
            pause = pause.max(Duration::from_micros(held_micros));
        }
        Ok((time, pause))
    }

    /// Copies the frozen states of one leader to the file. The leader reads the next part while the last one is written.
    async fn copy(&self, node: NodeKey, groups: &[GroupId]) -> Result<(), ClusterBackupError> {
        let damaged = || self.round.interrupted(node, "its state has arrived damaged");
        for &group in groups {
            let mut head = Vec::new();
            let mut hashed = 0;
            let mut answer = self.round.read(node, group, &mut hashed).await;
            let snapshot = loop {
                let part = answer?;
                // A report without any progress stands for the beginning of an attempt.
                if !part.bytes().is_empty() {
                    self.report(|progress| progress.bytes += part.bytes().len() as u64);
                }
                answer = match part {
                    Part::Head(bytes) => {
                        head.extend_from_slice(&bytes);
                        if head.len() as u64 > self.backups.core.host().settings().snapshot_bytes_max {
                            return Err(self
                                .round
                                .interrupted(node, &format!("the state of group {group} is too large")));
                        }
                        self.round.read(node, group, &mut hashed).await
                    }
                    Part::Rows(bytes) => {
                        let size = bytes.len();
                        let rows = RowBatch::parse(bytes).map_err(|_| damaged())?;
                        let (next, written) = join(
                            self.round.read(node, group, &mut hashed),
                            self.output.write(size, move |file| file.add_rows(group, rows)),
                        )
                        .await;
                        written.map(|()| next)?
                    }
                    Part::End { term, index, meta, .. } => {
                        break StoredSnapshot { through: LogPosition { term, index }, meta, head: head.into() };
                    }
                };
            };
            if group == GroupId::META {
                *self.meta.lock() = snapshot.head.clone();
            }
            self.output.write(snapshot.head.len(), move |file| file.add_snapshot(group, snapshot)).await?;
            self.report(|progress| progress.groups_done += 1);
        }
        Ok(())
    }

    /// Checks that the file has all groups of its meta group, and completes the backup.
    async fn finish(&self, time: SystemTime, pause: Duration) -> Result<ClusterBackup, ClusterBackupError> {
        let backups = self.backups;
        let charter = backups.admission.charter().ok_or(ClusterBackupError::NoCluster)?;
        let meta = Decisions::decode(&self.meta.lock());
        let meta = meta
            .map_err(|why| self.round.interrupted(backups.core.me(), &format!("cannot read the meta group: {why}")))?;
        let groups = self.round.check_groups(&meta.topology)?;
        let is_left_out = |group| self.round.participants.left_out.contains(&group);
        let backup = ClusterBackup {
            pause,
            ..ClusterBackup::of(backups.core.system().name(), time, groups, &meta, &is_left_out)
        };
        for name in &backup.machines_left_out {
            tracing::warn!(
                target: "casty::node::ops::restore::backup::coordinator",
                name = %label(&name),
                "the backup lacks a state machine, because no program starts it"
            );
        }
        let incarnation = backups.admission.record.incarnation();
        let level = meta.topology.level().clone();
        self.output.close(move |file| backup.complete(file, NodeRecord::of_member(incarnation, charter)?, level)).await
    }

    fn report(&self, change: impl FnOnce(&mut BackupProgress)) {
        let mut progress = self.progress.lock();
        change(&mut progress);
        (self.backup.on_progress)(*progress);
    }
}

//! The part of a leader in the points and bases of an archive.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use tokio::time::Instant;

use super::error::StepError;
use super::{Source, Task, confirm, meters};
use crate::base::{GroupId, StableMap, try_join_all};
use crate::node::ops::restore::backup::protocol::{Answer, End, Lack};
use crate::node::ops::restore::backup::{Backups, entries};
use crate::raft::{Group, Hold, LeaderId};
use crate::storage::LogPosition;

/// The end of a log when its gate was closed.
struct Closed {
    group: Arc<Group>,
    leader: LeaderId,
    position: LogPosition,
}

impl Task {
    /// Closes the gates until all leaders have closed theirs. While they are closed, this waits for no disk and no other replica.
    pub(super) async fn cut(&mut self, groups: Vec<GroupId>, limit: Duration) -> Result<(), StepError> {
        let backups = self.backups.clone();
        let limit = limit.min(backups.core.host().settings().election_max);
        let begun = Instant::now();
        let closed = self.hold(groups.into_iter().map(|group| backups.close(group).boxed()).collect(), limit).await;
        let opened: Result<Vec<_>, _> =
            closed.and_then(|closed| closed.into_iter().map(|(hold, it)| it.open(hold)).collect());
        let held = begun.elapsed();
        meters::record_hold(backups.core.system().name(), held);
        let confirms: Vec<_> = opened?.into_iter().map(|closed| closed.confirm(&backups).boxed()).collect();
        let ends = self.unless_over(try_join_all(confirms)).await?;
        self.answer(Answer::Ends { ends, held_micros: held.as_micros() as u64 }).await;
        Ok(())
    }

    /// Freezes each group at a moment of its own. The entries of the next point make the states consistent.
    pub(super) async fn send_base(&mut self, groups: Vec<GroupId>) -> Result<(), StepError> {
        let backups = self.backups.clone();
        let mut sources = StableMap::default();
        let mut ends = Vec::new();
        for group in groups {
            let freeze = async {
                let freezing = backups.core.host().freeze_running(group).await.ok_or(StepError::Deposed(group))?;
                freezing.await.map_err(|why| StepError::Snapshot(group, why))
            };
            // The end only falls, so the frozen table has it if it is the same on both sides.
            let before = backups.end(group, LogPosition::default());
            let frozen = self.unless_over(freeze).await?;
            let end = backups.end(group, frozen.snapshot.through);
            if end.bucket != before.bucket {
                return Err(StepError::Splitting(group));
            }
            ends.push(end);
            sources.insert(group, Source { frozen, hash: 0 });
        }
        // The file keeps the old version of each row that changes before it is sent.
        let free_min = backups.core.free_bytes().unwrap_or(0) / 4 * 3;
        self.send_states(sources, Answer::Ends { ends, held_micros: 0 }, free_min).await
    }

    pub(super) async fn send_entries(
        &self,
        group: GroupId,
        after: Option<LogPosition>,
        through: LogPosition,
    ) -> Result<(), StepError> {
        let host = self.backups.core.host();
        let answer = match host.group(group) {
            Some(open) => {
                let bytes_max = host.settings().snapshot_chunk_bytes as u64;
                let is_in_memory = open.log().is_in_memory(after.map_or(0, |after| after.index));
                let status = open.status();
                let committed = status.committed.max(status.applied);
                let read = move || entries::between(open.log(), after, through, committed, bytes_max);
                if is_in_memory { read() } else { self.backups.core.on_disk(read).await }
            }
            None => Ok(Answer::Lacks(Lack::Purged)),
        };
        self.answer(answer.map_err(|error| StepError::Read(group, error))?).await;
        Ok(())
    }
}

impl Backups {
    async fn close(&self, id: GroupId) -> Result<(Hold, Closed), StepError> {
        let group = self.core.host().group(id).ok_or(StepError::Deposed(id))?;
        let leader = group.leadership().borrow().ours.ok_or(StepError::Deposed(id))?;
        let (hold, position) = group.close_gate().await.ok_or(StepError::Deposed(id))?;
        Ok((hold, Closed { group, leader, position }))
    }

    fn end(&self, group: GroupId, position: LogPosition) -> End {
        End { group, position, bucket: self.replicas.table(group).map(|table| table.end()) }
    }
}

impl Closed {
    /// Opens the gate. Fails if an entry has followed, because its effects may be in the point of another group.
    fn open(self, hold: Hold) -> Result<Self, StepError> {
        let is_unchanged = self.group.log().bounds().is_ok_and(|bounds| bounds.last <= Some(self.position));
        drop(hold);
        if is_unchanged { Ok(self) } else { Err(StepError::LogGrown(self.group.id())) }
    }

    /// Waits until the last entry is applied. Fails if another leader may have committed anything, or replaced that entry.
    async fn confirm(self, backups: &Backups) -> Result<End, StepError> {
        let Self { group, leader, position } = self;
        let mut leadership = group.leadership();
        let is_applied = tokio::select! {
            biased;
            is_applied = group.applies(position.index) => is_applied,
            _ = leadership.wait_for(|now| now.ours != Some(leader)) => false,
        };
        if !is_applied {
            return Err(StepError::Deposed(group.id()));
        }
        confirm(&group, leader).await?;
        Ok(backups.end(group.id(), position))
    }
}

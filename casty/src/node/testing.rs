//! The operations of a test cluster on its node. They read the tables directly, and so they start no entity.

use std::io;
use std::time::Duration;

use super::Node;
use crate::base::join_all;
use crate::entity::region::Haste;
use crate::entity::table::{RowName, SharedState, order_prefix, rows_prefix};
use crate::entity::{Choices, EntityTypeError, Stuck};
use crate::ledger::{Space, millis};
use crate::raft::RaftError;

/// No failure delays a reminder for longer.
const HORIZON: Duration = Duration::from_secs(2 * 3_600);

/// A table lists work that is a minute late. So after this time, it lists all work that is due now.
const LATE: Duration = Duration::from_millis(60_001);

impl Node {
    /// Ends the entities as a hand-over does, and opens their groups again from the stores. The router stays, and repeats its requests.
    pub(crate) async fn reopen_groups(&self) -> Result<(), RaftError> {
        let replicas = &self.inner.replicas;
        let _placing = replicas.lock_placing().await;
        let regions = replicas.regions().all();
        let haste = Haste::Restart { drain_timeout: replicas.time_to_drain() };
        let _settled = join_all(regions.iter().map(|region| region.settle(haste))).await;
        for region in &regions {
            replicas.close_data_group(region.group()).await;
        }
        for region in &regions {
            let group = replicas.try_open(region.group(), &[]).await?;
            group.campaign().await;
            // This fails if the group has stopped. The node then stops too, and the next call shows that.
            let _ = group.leadership().wait_for(|leadership| leadership.ours.is_some()).await;
        }
        Ok(())
    }

    /// Lets the entities that start from now on run other versions of their actors, if a node with these could start.
    pub(crate) async fn replace_program(&self, choices: Choices) -> Result<(), EntityTypeError> {
        let earlier = self.inner.entity_types.choose(choices);
        let declared = self.inner.declarations.declare_all().await;
        if declared.is_err() {
            self.inner.entity_types.choose(earlier);
        }
        self.inner.programs.announce(None);
        declared
    }

    /// Returns whether a send, a post or the read of a stream is not handled yet, or a reminder is due or waits for another attempt.
    pub(crate) fn has_work(&self) -> io::Result<bool> {
        let now = millis(self.env().now());
        let mut has_work = self.open_sends() > 0 || self.open_stream_reads() > 0;
        for table in self.tables() {
            table.visit_keys(&rows_prefix(Space::Posts, None), &mut |_| {
                has_work = true;
                Ok(false)
            })?;
            table.visit_keys(&order_prefix(Space::Reminders), &mut |key| {
                let (_, timing) = RowName::of_order_key(Space::Reminders, key).ok_or(io::ErrorKind::InvalidData)?;
                has_work |= timing.due <= now || timing.failed > 0 || timing.lost > 0;
                Ok(!has_work && timing.due < now + HORIZON.as_millis() as u64)
            })?;
        }
        Ok(has_work)
    }

    /// Returns the number of sends that are not handled yet.
    pub(crate) fn open_sends(&self) -> u64 {
        self.inner.core.router().open_sends().count()
    }

    /// Returns the number of subscriptions and followed entities with a read under way.
    pub(crate) fn open_stream_reads(&self) -> usize {
        self.inner.core.router().stream_activity().open_rounds()
    }

    /// Lets subscriptions and followers read their changes now. Returns whether any of them had paused.
    pub(crate) fn end_stream_pauses(&self) -> bool {
        self.inner.core.router().stream_activity().end_pauses()
    }

    /// Returns the reminders and posts that are due or have failed, within the limits of [`Entities::stuck`](crate::entity::Entities::stuck).
    pub(crate) fn unfinished_work(&self) -> io::Result<Vec<Stuck>> {
        let later = millis(self.env().now() + LATE);
        let mut work = Vec::new();
        for (entity_type, name, shards) in self.inner.entity_types.all_shards() {
            for table in self.tables() {
                let rows = table.unfinished(entity_type, later)?;
                work.extend(
                    rows.into_iter().map(|row| Stuck::of_row(self.inner.core.router().clone(), &name, shards, row)),
                );
            }
        }
        Ok(work)
    }

    fn tables(&self) -> Vec<SharedState> {
        self.inner.replicas.tables()
    }
}

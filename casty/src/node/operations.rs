//! The methods of a node for operators. Its services do the work.

use std::path::PathBuf;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;

use super::ops::handle::Monitor;
use super::ops::mirror::StartMirror;
use super::ops::restore::backup::BackupCluster;
use super::{ClusterEvent, CompactError, GroupRecovery, Node, RecoverGroupError};
use crate::actor::Topic;
use crate::base::GroupId;
use crate::storage::mirror::Sink;

impl Node {
    /// Returns a builder for a [mirror](crate::mirror), which keeps a current copy of entity types in `sink`. Start it on each node, after
    /// these types. The name has lower-case letters, digits and `_`.
    pub fn mirror(&self, name: impl Into<String>, sink: impl Sink) -> StartMirror {
        StartMirror::new(self.inner.mirroring.clone(), name.into(), Box::new(sink))
    }

    /// Moves the groups that this node leads to other nodes, ahead of its [`shutdown`](Self::shutdown).
    ///
    /// Call it if the program still has long requests to finish, so that a supervisor that loses patience does not kill
    /// a leader. Calls through this node continue to work. It keeps the groups that have no successor, and other nodes
    /// give it none until it restarts. `casty_http::run` calls this for you.
    pub fn hand_over(&self) -> BoxFuture<'_, ()> {
        async move {
            if self.inner.core.readiness().stops() {
                return;
            }
            // If all nodes stop together, there may be no majority for a later point.
            self.inner.archiving.before_stop().await;
            self.inner.give_up_leaderships().await;
        }
        .boxed()
    }

    /// Takes a snapshot of every group on every node, and removes all log entries that were committed before this call. Their bytes
    /// stay in the files until [`Monitor::compact`] rewrites these. Calls continue meanwhile. An [archive](crate::archive) first gets a
    /// point with these entries. If that fails, it gets a gap.
    ///
    /// # Errors
    ///
    /// Fails if a node of the cluster is unreachable, runs casty 0.1.0, or takes longer than five minutes, and if a group has no leader.
    pub fn compact_logs(&self) -> BoxFuture<'_, Result<(), CompactError>> {
        self.inner.compaction.compact(self.inner.archiving.catch_up().boxed()).boxed()
    }

    /// Returns the topic on which this node publishes changes of the cluster: nodes that are up, unreachable or gone, and the
    /// leader of the meta group.
    ///
    /// Each node publishes the changes that it sees to its own actors, each change once and in order. All nodes agree on which
    /// nodes belong to the cluster, so their events lead to the same members in the end. Nodes may see the reachability of
    /// another node differently for a while. A short change may not be published at all. A node that the cluster has removed
    /// publishes nothing more.
    ///
    /// A new subscriber does not get earlier events. Subscribe first, and then read [`members`](Self::members). They include
    /// reachable nodes that the cluster has not admitted yet.
    ///
    /// ```no_run
    /// use casty::cluster::ClusterEvent;
    /// use casty::prelude::*;
    ///
    /// struct Pager;
    ///
    /// #[actor(local)]
    /// impl Pager {
    ///     #[handler]
    ///     fn page(&mut self, event: ClusterEvent) {
    ///         if let ClusterEvent::MemberUnreachable(member) = event {
    ///             println!("{} at {} is unreachable", member.id, member.addr);
    ///         }
    ///     }
    /// }
    ///
    /// # async fn example(node: casty::cluster::Node) -> Result<(), BoxError> {
    /// let pager = node.spawn(Pager).await?;
    /// node.events().subscribe(&pager);
    /// # Ok(()) }
    /// ```
    pub fn events(&self) -> &Topic<ClusterEvent> {
        self.inner.events.topic()
    }

    /// Returns the level of the cluster, as far as this node knows. Every release can read level 0.
    /// [`NodeConfig::level_max`](super::NodeConfig::level_max) says what levels are for.
    pub fn level(&self) -> u16 {
        self.inner.core.level()
    }

    /// Continues a group that has lost the majority of its replicas, from the most recent replica that is reachable. If there is
    /// none, the group starts empty. The command `casty recover --running` does the same.
    ///
    /// **The unreachable replicas are given up**, and may contain acknowledged changes that are then lost. Therefore, start their
    /// nodes instead if that is possible. They must not run anywhere any more: this method removes them from the cluster, and a node
    /// that only cannot be reached would continue without the others.
    ///
    /// The [meta group](GroupId::META) has to continue before all others. [`placements`](Self::placements) lists the groups.
    pub fn recover_group(&self, group: GroupId) -> BoxFuture<'_, Result<GroupRecovery, RecoverGroupError>> {
        self.inner.recoveries.recover(group).boxed()
    }

    /// Returns a builder that stores all entities, reminders, posts and state machines in a folder of this node, as they were at one
    /// moment. The backup has every write that was answered before the call, and no effect without its cause.
    /// [`recover`](crate::admin::recover) builds a cluster from the folder.
    ///
    /// Calls wait while the groups agree on the moment, usually for some milliseconds, and continue while the state is copied. The
    /// nodes need no `data_dir`, and a minority of them may be down. Entities in a database are not in the backup. A state machine that no
    /// program starts is left out, after the backup has waited for it.
    ///
    /// ```no_run
    /// # async fn example(node: casty::cluster::Node) -> Result<(), Box<dyn std::error::Error>> {
    /// let backup = node.backup_cluster("/var/backups/shop/monday").await?;
    /// println!("{} bytes; calls have waited for {:?}", backup.bytes, backup.pause);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    ///
    /// Fails if the folder is in use or cannot be written, if a group has no leader, or if a leader runs casty 0.1.0. If a leader
    /// changes or fails meanwhile, the backup starts over, and fails after five attempts.
    ///
    /// # Cancel safety
    ///
    /// Dropping the future ends the backup, and removes its unfinished file a moment later.
    pub fn backup_cluster(&self, folder: impl Into<PathBuf>) -> BackupCluster {
        BackupCluster::new(self.inner.backups.clone(), folder.into())
    }

    /// Returns a handle that reports the health of the cluster, and reads its entities without calling them.
    pub fn monitor(&self) -> Monitor {
        Monitor::new(&self.inner.handle_parts)
    }
}

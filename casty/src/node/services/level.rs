//! Prepares a node before its cluster rises to a new [level](Level).

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, timeout_at};

use crate::base::{Level, NodeKey, label, line};
use crate::node::cluster::meta::Topology;
use crate::node::control::ControlMessage;
use crate::node::inner::Inner;
use crate::node::{Node, NodeConfig};
use crate::storage::durably;

/// The default of [`NodeConfig::level_after`].
const RISE_DELAY: Duration = Duration::from_secs(3_600);

/// How long the start of an entity type waits for the first rise of a new cluster.
const FIRST_RISE_MAX: Duration = Duration::from_secs(5);

/// The levels that a node can read and allows.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Levels {
    /// The newest level that the program can read.
    pub(crate) newest: u16,
    /// The highest level to which the cluster may rise while it has this node.
    pub(crate) max: u16,
    /// How long all nodes must have been able to read a level before the cluster rises to it.
    pub(crate) after: Duration,
}

impl Default for Levels {
    fn default() -> Self {
        Self { newest: Level::NEWEST, max: u16::MAX, after: RISE_DELAY }
    }
}

impl NodeConfig {
    /// Sets the highest level to which the cluster may rise while this node runs. With `0`, every node can return to the
    /// release with which the cluster was founded. Default: the newest level of the release.
    ///
    /// A new release can bring new kinds of log entries and files, and with them a new level. The cluster rises to it after all
    /// nodes run the release. From then on, earlier releases cannot take part in the cluster or open its data.
    pub fn level_max(mut self, level: u16) -> Self {
        self.levels.max = level;
        self
    }

    /// Sets how long all nodes must have run a new release before the cluster rises to its level. Until then every node can
    /// return to the release before. Default: one hour. A cluster that is founded with the release rises at once.
    pub fn level_after(mut self, time: Duration) -> Self {
        self.levels.after = time;
        self
    }

    /// Sets the newest level that the program can read, for tests of what a later release will do.
    #[cfg(feature = "sim-core")]
    #[doc(hidden)]
    pub fn level_newest(mut self, level: u16) -> Self {
        self.levels.newest = level;
        self
    }
}

impl Node {
    /// Returns the level of the cluster, as far as this node knows. Every release can read level 0.
    /// [`NodeConfig::level_max`] says what levels are for.
    pub fn level(&self) -> u16 {
        self.inner.core.level()
    }
}

impl Inner {
    /// Returns the highest level that the log of the meta group may contain. Without a leader, this node may not have applied it.
    pub(crate) fn prepared_level(&self) -> u16 {
        self.core.stores().level().map_or(0, |(level, _)| level).max(self.core.level())
    }

    /// Returns the level, after the cluster has begun. If the cluster is about to rise for the first time, waits for that.
    pub(crate) async fn first_rise(&self) -> u16 {
        let mut agreed = self.core.watch_topology();
        let _ = agreed.wait_for(Option::is_some).await;
        // A node of an earlier release does not say that it has set `level_max`.
        let until = *self.reconciler.first_rise_by.get_or_init(|| Instant::now() + FIRST_RISE_MAX);
        let holds_back = |node: &NodeKey| self.core.links().reaches(*node) && !self.core.links().allows_rise(*node);
        let may_rise = self.levels.newest.min(self.levels.max) > 0 && self.rise_after().is_zero();
        let is_over = |it: &Arc<Topology>| it.level().number > 0 || it.nodes().keys().any(holds_back);
        if may_rise {
            let _ = timeout_at(until, agreed.wait_for(|topology| topology.as_ref().is_none_or(is_over))).await;
        }
        self.core.level()
    }

    /// Returns how long all nodes must have been able to read a level before the cluster rises to it. If this process has
    /// founded the cluster, there is no earlier program to return to, and the cluster rises at once.
    pub(crate) fn rise_after(&self) -> Duration {
        if self.admission.has_founded() { Duration::ZERO } else { self.levels.after }
    }

    /// Asks a node to [prepare](Self::prepare) for a level.
    pub(crate) fn ask_to_prepare(self: &Arc<Self>, node: NodeKey, level: Level) {
        if node == self.core.me() {
            self.prepare(node, level);
        } else {
            self.core.links().control(node, &ControlMessage::Prepare(level));
        }
    }

    /// Closes the node's files to releases that cannot read a level, and then answers the leader that asked for it.
    pub(crate) fn prepare(self: &Arc<Self>, leader: NodeKey, level: Level) {
        // A joining node must not hold back a cluster that has already risen.
        let belongs = self.core.topology().is_some_and(|topology| topology.nodes().contains_key(&self.core.me()));
        if level.number > self.levels.newest || belongs && level.number > self.levels.max {
            return;
        }
        let inner = self.clone();
        self.core.tasks().spawn(async move {
            let Level { number, release } = &level;
            if inner.core.stores().level().is_none_or(|(stored, _)| stored < *number) {
                tracing::info!(level = number, release = %label(release), "closing the files of this node to earlier releases of casty");
                if let Err(error) = durably(|done| inner.core.stores().rise(*number, release, done)).await {
                    tracing::error!(error = %line(&error), "cannot write the level of the cluster into the files of this node");
                    return;
                }
            }
            if leader == inner.core.me() {
                inner.reconciler.prepared(leader, *number);
            } else {
                inner.core.links().control(leader, &ControlMessage::Prepared { level: *number });
            }
        });
    }
}

//! The settings for the level of a cluster.

use std::time::Duration;

use super::NodeConfig;
use crate::base::Level;

/// The default of [`NodeConfig::level_after`].
const RISE_DELAY: Duration = Duration::from_secs(3_600);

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

//! Presets and settings for how safely the state of entities is stored.

use super::ConfigError;
use crate::entity::Acknowledge;
use crate::storage::Fsync;

/// The largest number of replicas of a group.
const REPLICAS_MAX: usize = 5;

/// How many nodes store the state of an entity, when a request is acknowledged, and when written data is synced to
/// disk.
///
/// | Preset | Replicas | Acknowledged by | Written to the [`data_dir`](super::NodeConfig::data_dir) |
/// |---|---|---|---|
/// | [`development`](Self::development) | 1 | the leader | never synced |
/// | [`high_performance`](Self::high_performance) | 3 | the leader | synced every second |
/// | [`balanced`](Self::balanced) | 3 | a majority | synced every second |
/// | [`high_durability`](Self::high_durability) | 3 | a majority | synced before the acknowledgement |
///
/// Each setting can be changed:
///
/// ```
/// use std::time::Duration;
/// use casty::cluster::Durability;
/// use casty::storage::Fsync;
///
/// let durability = Durability::balanced().replicas(5).fsync(Fsync::Interval(Duration::from_millis(100)));
/// ```
///
/// The founders of a cluster agree on `replicas`, which is then the same on every node. If founders set different
/// numbers, they never found a cluster, and the log says so after ten seconds. An entity type can have its own
/// [`acknowledge`](super::StartEntities::acknowledge). `fsync` applies to the whole node, because all its entities
/// share one file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Durability {
    pub(super) replicas: usize,
    pub(super) acknowledge: Acknowledge,
    pub(super) fsync: Fsync,
}

impl Durability {
    /// One node stores the state of an entity, and requests wait for no other node. If the node is lost, so is the
    /// state of its entities.
    pub fn development() -> Self {
        Self { replicas: 1, acknowledge: Acknowledge::Leader, fsync: Fsync::Never }
    }

    /// Three nodes store the state, but a request is acknowledged before the other two have it. If a node is lost, the
    /// changes that it acknowledged last can be lost.
    pub fn high_performance() -> Self {
        Self { replicas: 3, acknowledge: Acknowledge::Leader, fsync: Fsync::EVERY_SECOND }
    }

    /// Two of three nodes have every acknowledged change, so it survives the loss of any one node. With a `data_dir`, it also
    /// survives a kill of all processes. If two machines lose power at the same time, the changes of the last second can be
    /// lost.
    ///
    /// This is the default of a node without a `data_dir`.
    pub fn balanced() -> Self {
        Self { replicas: 3, acknowledge: Acknowledge::Quorum, fsync: Fsync::EVERY_SECOND }
    }

    /// Two of three nodes have every acknowledged change on disk, so it survives a power failure of all machines. This
    /// preset needs a `data_dir`.
    ///
    /// This is the default of a node with a `data_dir`.
    pub fn high_durability() -> Self {
        Self { replicas: 3, acknowledge: Acknowledge::Quorum, fsync: Fsync::EveryCommit }
    }

    /// Sets how many nodes store the state of an entity: 1, 3 or 5. A smaller cluster stores it on all its nodes.
    pub fn replicas(mut self, replicas: usize) -> Self {
        self.replicas = replicas;
        self
    }

    /// Sets when a request that changed an entity is acknowledged. Entity types can have [their own
    /// setting](super::StartEntities::acknowledge).
    pub fn acknowledge(mut self, acknowledge: Acknowledge) -> Self {
        self.acknowledge = acknowledge;
        self
    }

    /// Sets when data in the [`data_dir`](super::NodeConfig::data_dir) is synced, so that it survives a failure of the
    /// machine.
    pub fn fsync(mut self, fsync: Fsync) -> Self {
        self.fsync = fsync;
        self
    }

    pub(super) fn check(&self, on_disk: bool) -> Result<(), ConfigError> {
        let bad = |why| Err(ConfigError { setting: "durability", why });
        let Self { replicas, fsync, .. } = self;
        if replicas.is_multiple_of(2) || *replicas > REPLICAS_MAX {
            return bad(format!("{replicas} replicas are not possible: set 1, 3 or 5"));
        }
        match fsync {
            Fsync::EveryCommit if !on_disk => {
                bad("`Fsync::EveryCommit` needs a disk: give the node a folder with `.data_dir(\"data\")`".to_owned())
            }
            Fsync::Interval(period) if period.is_zero() => {
                bad("an interval of zero is not possible: use `Fsync::EveryCommit`".to_owned())
            }
            _ => Ok(()),
        }
    }
}

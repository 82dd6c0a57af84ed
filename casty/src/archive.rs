//! Continuous backups: a restore point every ten seconds, in a folder or in S3.
//!
//! Give each node the same [`Archive`]. [`Recover::from_archive`](crate::admin::Recover::from_archive) then builds a cluster as it was
//! [`At`] any time, and a [`ClusterArchive`] serves repairs while the cluster runs. `docs/backup.md` in the repository has the commands,
//! the guarantees and the costs.

pub use crate::node::ops::restore::archive::status::ArchiveReport;
pub use crate::node::ops::restore::archive::{ClusterArchive, UnpackedPoint};
pub use crate::node::{Verification, Writes, WrittenEntity};
#[cfg(feature = "sim-core")]
#[doc(hidden)]
pub use crate::storage::archive::memory::{Condition, MemoryStore};
pub use crate::storage::archive::{
    Archive, ArchiveError, ArchiveKey, ArchiveKeyError, At, AtError, Point, PointId, TimelineId, TimelineReport,
};

//! The objects of an archive, and the places that keep them. `docs/internals/archive.md` describes the whole.
//!
//! The [names](name) of the objects say which points exist and how they are linked, so a [catalog] needs only a listing. Their
//! [content] is compressed and [sealed](seal).

mod at;
pub(crate) mod catalog;
pub(crate) mod content;
mod error;
mod folder;
#[cfg(feature = "sim-core")]
pub(crate) mod memory;
pub(crate) mod name;
pub(crate) mod objects;
#[cfg(feature = "s3")]
mod s3;
mod seal;
mod settings;
#[cfg(test)]
mod tests;
mod threads;
pub(crate) mod timeline;

pub(crate) use self::at::shown_time;
pub use self::at::{At, AtError, Point, PointId, TimelineId};
pub use self::error::ArchiveError;
pub use self::seal::{ArchiveKey, ArchiveKeyError};
pub use self::settings::Archive;
#[cfg(feature = "sim-core")]
pub(crate) use self::settings::Pace;
pub use self::timeline::TimelineReport;

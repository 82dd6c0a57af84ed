//! The errors of an archive.

use std::io;
use std::path::PathBuf;

use super::{At, Point, TimelineReport};
use crate::base::{debug_as_display, label, line};

/// Why an archive cannot be written or read.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum ArchiveError {
    /// A setting or an argument is wrong or missing.
    #[error("cannot use the archive: {why}")]
    Invalid {
        /// The mistake and its remedy.
        why: String,
    },
    /// The folder does not exist. casty never creates it, because it may be a volume that is not mounted.
    #[error("cannot use the archive: the folder {} does not exist; mount or create it", line(&.folder.display()))]
    NoFolder {
        /// The folder.
        folder: PathBuf,
    },
    /// The bucket does not exist.
    #[error("cannot use the archive: the bucket `{}` does not exist; create it, or correct its name or `AWS_ENDPOINT_URL`", label(.bucket))]
    NoBucket {
        /// The name of the bucket.
        bucket: String,
    },
    /// The store refuses the credentials.
    #[error(
        "cannot use the archive: the store refuses access ({}); check `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`, and allow them to \
         list the bucket, and to get, put and delete its objects",
        label(.code)
    )]
    Denied {
        /// The error code of the store.
        code: String,
    },
    /// The store fails, or does not answer.
    #[error("cannot use the archive: {}; check the store and the way to it", line(.why))]
    Unavailable {
        /// The cause.
        why: String,
    },
    /// A disk has too little free space.
    #[error("cannot write into {}: its disk is almost full; free some space, or use another disk", line(&.folder.display()))]
    NoRoom {
        /// The folder.
        folder: PathBuf,
    },
    /// A folder cannot be read or written.
    #[error("cannot use {}: {source}; check its permissions and its disk", line(&.folder.display()))]
    Folder {
        /// The folder.
        folder: PathBuf,
        /// The error of the operating system.
        source: io::Error,
    },
    /// An object is not in the archive.
    #[error("cannot find {object} in the archive; put it back, or choose a point that `casty archive list` shows")]
    Missing {
        /// The name of the object. A `*` stands for an unknown part.
        object: String,
    },
    /// An object is not as it was written, or does not fit the objects before it.
    #[error("cannot use {object}: {}; put a copy of it back, or choose an earlier point or one after the next base", line(.why))]
    Damaged {
        /// The name of the object.
        object: String,
        /// The kind of damage.
        why: String,
    },
    /// A later release of casty has written an object.
    #[error("cannot read {object}: a later release of casty has written it; use that release")]
    Later {
        /// The name of the object.
        object: String,
    },
    /// An object is encrypted with an unknown key.
    #[error(
        "cannot decrypt {object}: its key has the id {key:08x}, and no given key has; add that key to `CASTY_ARCHIVE_KEYS` or to the \
         file of keys, which a command takes with `--keys-file`. If it is lost, the object is lost too, so give the cluster a new key"
    )]
    NoKey {
        /// The name of the object.
        object: String,
        /// The [id](super::ArchiveKey::id) of the key.
        key: u32,
    },
    /// The archive cannot restore this time or point.
    #[error("cannot restore {at}: {}", nearest(*.before, *.after))]
    NoPoint {
        /// The time or the point.
        at: At,
        /// The nearest earlier point that can be restored.
        before: Option<Point>,
        /// The nearest later one.
        after: Option<Point>,
    },
    /// The archive has this point, but no base before it. No object shows whether that base was ever completed.
    #[error(
        "cannot restore {at}: the archive lacks its base {object}, which was deleted or never completed; put it back{}",
        or_choose(*.after)
    )]
    NoBase {
        /// The time or the point.
        at: At,
        /// The name of the base of the oldest point. A `*` stands for an unknown part.
        object: String,
        /// The first point that can be restored.
        after: Option<Point>,
    },
    /// Entries are missing between two times.
    #[error(
        "cannot list the writes: the archive has a gap before the point {before}; ask for the times on each side of it"
    )]
    Gap {
        /// The first point after the gap.
        before: Point,
    },
    /// Several clusters have a point at this time.
    #[error("cannot choose a point for {at}: several timelines have one; name one with `--timeline`:{}", lines(.timelines))]
    Timelines {
        /// The time.
        at: At,
        /// The timelines.
        timelines: Vec<TimelineReport>,
    },
    /// Two copies of one cluster have written into its timeline at this time.
    #[error("cannot choose a point for {at}: two copies of the cluster have run; name the point {}, or {}", .points[0], .points[1])]
    Clones {
        /// The time.
        at: At,
        /// A point of each copy.
        points: Box<[Point; 2]>,
    },
    /// The clock of the cluster has shown this time twice.
    #[error("cannot choose a point for {at}: the clock has gone back; name the point {}, or the later {}", .points[0], .points[1])]
    Twice {
        /// The time.
        at: At,
        /// The point for each occurrence.
        points: Box<[Point; 2]>,
    },
}

debug_as_display!(ArchiveError);

impl ArchiveError {
    /// Returns the object that cannot be read although the store works.
    pub(crate) fn unreadable_object(&self) -> Option<&str> {
        match self {
            Self::Missing { object } | Self::Damaged { object, .. } | Self::NoKey { object, .. } => Some(object),
            _ => None,
        }
    }

    pub(crate) fn invalid(why: impl ToString) -> Self {
        Self::Invalid { why: why.to_string() }
    }

    pub(crate) fn unavailable(why: impl ToString) -> Self {
        Self::Unavailable { why: why.to_string() }
    }

    pub(crate) fn damaged(object: &str, why: impl ToString) -> Self {
        Self::Damaged { object: object.to_owned(), why: why.to_string() }
    }
}

fn nearest(before: Option<Point>, after: Option<Point>) -> String {
    match (before, after) {
        (Some(before), Some(after)) => format!("the archive has a gap there; choose the point {before}, or {after}"),
        (Some(before), None) => format!("the last point that can be restored is {before}; choose that one"),
        (None, Some(after)) => format!("the first point that can be restored is {after}; choose that one"),
        (None, None) => "the archive has no such point; check its address, and see `casty archive list`".to_owned(),
    }
}

fn or_choose(first: Option<Point>) -> String {
    first.map(|first| format!(", or choose the first point that can be restored, {first}")).unwrap_or_default()
}

fn lines(timelines: &[TimelineReport]) -> String {
    timelines.iter().map(|timeline| format!("\n{timeline}")).collect()
}

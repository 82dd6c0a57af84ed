//! How far the archive has come. It is no part of the topology, so a point wakes no planner. Level 3.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use super::Verdict;
use crate::base::GroupId;
use crate::storage::archive::content::Positions;
use crate::storage::archive::name::Head;
use crate::storage::archive::{Point, PointId, TimelineId};

/// Publishes the state on this node. `None` before the first point.
pub(crate) type Published = watch::Sender<Option<Arc<Archived>>>;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Archived {
    pub(crate) progress: Progress,
    pub(crate) verified: Option<Verified>,
}

/// The part that only the archiver changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Progress {
    /// It rises by one with each change, from 0.
    pub(crate) revision: u64,
    pub(crate) began_ms: u64,
    /// The last point that is in the store, and its end in each log.
    pub(crate) last: Head,
    pub(crate) positions: Positions,
    /// The base that restores the last point.
    pub(crate) base: Option<Base>,
    /// The newest point that can be restored.
    pub(crate) restorable: Option<Point>,
    /// The time and the cause of the last gap.
    pub(crate) gap: Option<(u64, GapCause)>,
    pub(crate) reach: Reach,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Base {
    pub(crate) point: Point,
    pub(crate) bytes: u64,
    /// The id of its key.
    pub(crate) key: Option<u32>,
    /// The size of the entries after it, and of those of state machines among them.
    pub(crate) entry_bytes: u64,
    pub(crate) machine_bytes: u64,
}

/// The findings of the last listing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Reach {
    /// The objects with lower numbers may be deleted at any time.
    pub(crate) floor: u64,
    /// The oldest point that can be restored, and the number of gaps between it and the newest.
    pub(crate) first: Option<Point>,
    pub(crate) gaps: u32,
    /// The first points after the oldest gaps, also those that are lost since. No other object names their bases.
    pub(crate) beginnings: Vec<PointId>,
    pub(crate) missing: Option<String>,
    /// Why the oldest base that should stay cannot be read.
    pub(crate) unreadable: Option<String>,
    pub(crate) has_clone: bool,
    /// The other timelines of clusters with this name.
    pub(crate) others: Vec<TimelineId>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum GapCause {
    /// No replica has the next entries of this group.
    Purged(GroupId),
    /// This group no longer has the history that the archive has.
    Lost(GroupId),
    /// The archiver cannot find or read objects that were written.
    Unreadable,
}

/// The result of `casty archive verify`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Verified {
    pub(crate) time_ms: u64,
    pub(crate) failure: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Change {
    /// Replaces the progress, if this is its next revision. So a replaced archiver changes nothing.
    Progress(Box<Progress>),
    Verified(Verified),
    /// The cluster no longer has an archive.
    Retired,
}

impl Change {
    pub(super) fn apply(self, state: &mut Option<Arc<Archived>>) -> Verdict {
        match (self, state.as_mut()) {
            (Self::Progress(progress), None) if progress.revision == 0 => {
                *state = Some(Arc::new(Archived { progress: *progress, verified: None }));
            }
            // The archiver repeats a proposal that has got no answer.
            (Self::Progress(progress), Some(known)) if *progress == known.progress => {}
            (Self::Progress(progress), Some(known)) if progress.revision == known.progress.revision + 1 => {
                Arc::make_mut(known).progress = *progress;
            }
            (Self::Verified(verified), Some(known)) => Arc::make_mut(known).verified = Some(verified),
            (Self::Retired, _) => *state = None,
            (Self::Progress(_) | Self::Verified(_), _) => return Verdict::Overtaken,
        }
        Verdict::Agreed
    }
}

#[cfg(any(test, feature = "sim"))]
impl Progress {
    /// Returns a value with all fields, for the tests that pin its format.
    pub(crate) fn sample() -> Self {
        use crate::storage::LogPosition;
        use crate::storage::archive::name::Kind;

        let last = Head {
            id: PointId { number: 300, token: 7 },
            time_ms: 1 << 40,
            parts: 2,
            kind: Kind::Point,
            link: 6,
            every_ms: 10_000,
        };
        let point = last.point();
        Self {
            revision: 0,
            began_ms: 5,
            last,
            positions: [(GroupId(1), LogPosition { term: 2, index: 300 })].into(),
            base: Some(Base { point, bytes: 300, key: Some(9), entry_bytes: 2, machine_bytes: 1 }),
            restorable: Some(point),
            gap: Some((5, GapCause::Lost(GroupId(1)))),
            reach: Reach {
                floor: 3,
                first: Some(point),
                gaps: 1,
                beginnings: vec![point.id],
                missing: Some("a".to_owned()),
                unreadable: Some("b".to_owned()),
                has_clone: true,
                others: vec![TimelineId(4)],
            },
        }
    }
}

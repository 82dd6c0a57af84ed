//! The names of objects, below `CLUSTER/TIMELINE/`.
//!
//! ```text
//! points/NUMBER-TOKEN-TIME-PARTS-after-PREVIOUS-INTERVAL    or `gap` instead of `after`, if it lacks the entries since the previous point
//! bases/NUMBER-TOKEN-TIME-PARTS-of-POINT-INTERVAL           the first point that the base restores has this number, time and token
//! parts/NUMBER-TOKEN-N                                      the content that precedes a point or a base
//! ```

use std::fmt;

use serde::{Deserialize, Serialize};

use super::at::token_in;
use super::{Point, PointId, TimelineId};
use crate::base::LATEST;

/// A point stands for this long after its time, or for two intervals.
const FRESH_MS: u64 = 60_000;

/// The object of a point or a base. It is written after its parts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Head {
    pub(crate) id: PointId,
    pub(crate) time_ms: u64,
    pub(crate) parts: u32,
    pub(crate) kind: Kind,
    /// The token of the previous point, or that of a base's point. The first point has 0.
    pub(crate) link: u64,
    /// The interval of points that its archiver had.
    pub(crate) every_ms: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Kind {
    /// A point with all entries since the previous one.
    Point,
    /// A point without entries. It cannot be restored, and the next point begins at its positions.
    Gap,
    Base,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Name {
    Head(Head),
    Part(PointId, u32),
}

/// Returns the folder of a cluster's timelines. The objects have its exact name.
pub(crate) fn folder_of(cluster: &str) -> String {
    cluster.chars().take(64).map(|it| if it.is_ascii_alphanumeric() || it == '-' { it } else { '_' }).collect()
}

/// The place of a timeline in an archive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Place {
    pub(crate) folder: String,
    pub(crate) timeline: TimelineId,
}

impl Place {
    pub(crate) fn path(&self, name: impl fmt::Display) -> String {
        format!("{}/{}/{name}", self.folder, self.timeline)
    }

    /// Reads the path of an object. Returns `None` for any path that casty would not have written.
    pub(super) fn parse(path: &str) -> Option<(Self, Name)> {
        let (folder, rest) = path.split_once('/')?;
        let (timeline, name) = rest.split_once('/')?;
        let place = Self { folder: folder_of(folder), timeline: timeline.parse().ok()? };
        let name = Name::parse(name)?;
        (place.path(name) == path).then_some((place, name))
    }
}

impl Head {
    pub(crate) fn point(&self) -> Point {
        Point { id: self.id, time_ms: self.time_ms }
    }

    /// Returns the last time for which this point can stand. By then, a working archiver has written another one.
    pub(crate) fn fresh_until_ms(&self) -> u64 {
        self.time_ms + FRESH_MS.max(2 * u64::from(self.every_ms))
    }

    /// Returns the id of the point that `link` names.
    pub(crate) fn linked(&self) -> PointId {
        let number = if self.kind == Kind::Base { self.id.number } else { self.id.number.saturating_sub(1) };
        PointId { number, token: self.link }
    }

    /// Iterates over its objects, in the order of their content.
    pub(crate) fn objects(self) -> impl Iterator<Item = Name> + Send {
        (0..self.parts).map(move |part| Name::Part(self.id, part)).chain([Name::Head(self)])
    }
}

impl Name {
    fn parse(name: &str) -> Option<Self> {
        let fields: Vec<_> = name.split(['/', '-']).collect();
        let [_, number, token, rest @ ..] = &fields[..] else { return None };
        let id = PointId { number: number.parse().ok().filter(|_| number.len() == 12)?, token: token_in(token)? };
        match rest {
            [part] => Some(Self::Part(id, part.parse().ok()?)),
            [time, parts, kind, link, every] => {
                let kind = [Kind::Point, Kind::Gap, Kind::Base].into_iter().find(|it| it.words().1 == *kind)?;
                let time_ms = time.parse().ok().filter(|time| *time <= LATEST)?;
                let (parts, every_ms) = (parts.parse().ok()?, every.parse().ok()?);
                Some(Self::Head(Head { id, time_ms, parts, kind, link: token_in(link)?, every_ms }))
            }
            _ => None,
        }
    }

    pub(super) fn id(&self) -> PointId {
        let (Self::Head(Head { id, .. }) | Self::Part(id, _)) = self;
        *id
    }

    pub(super) fn is_base(&self) -> bool {
        matches!(self, Self::Head(Head { kind: Kind::Base, .. }))
    }

    /// Returns as much of a point's name as its id says.
    pub(super) fn pattern_of(id: PointId) -> String {
        format!("points/{:012}-{:016x}-*", id.number, id.token)
    }

    /// Returns as much of a base's name as the id of its first point says.
    pub(crate) fn pattern_of_base(point: PointId) -> String {
        format!("bases/{:012}-*-of-{:016x}-*", point.number, point.token)
    }
}

impl Kind {
    fn words(self) -> (&'static str, &'static str) {
        match self {
            Self::Point => ("points", "after"),
            Self::Gap => ("points", "gap"),
            Self::Base => ("bases", "of"),
        }
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let PointId { number, token } = self.id();
        match self {
            Self::Head(Head { time_ms, parts, kind, link, every_ms, .. }) => {
                let (folder, word) = kind.words();
                write!(f, "{folder}/{number:012}-{token:016x}-{time_ms}-{parts}-{word}-{link:016x}-{every_ms}")
            }
            Self::Part(_, part) => write!(f, "parts/{number:012}-{token:016x}-{part}"),
        }
    }
}

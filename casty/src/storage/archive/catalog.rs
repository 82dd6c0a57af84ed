//! The timelines of an archive, from the names of its objects.

use super::name::{Head, Name, Place};
use super::objects::Objects;
use super::timeline::Timeline;
use super::{ArchiveError, At, TimelineId};
use crate::base::{SharedSort, millis};

pub(crate) struct Catalog {
    /// The oldest comes first.
    pub(crate) timelines: Vec<Timeline>,
}

impl Catalog {
    /// Lists a folder of the archive, or all of it.
    pub(crate) async fn read(objects: &Objects, folder: &str) -> Result<Self, ArchiveError> {
        let first = Self::of(objects.list(folder, None).await?.iter().filter_map(|path| Place::parse(path)));
        if first.timelines.iter().all(|timeline| timeline.missing().is_none()) {
            return Ok(first);
        }
        // A listing can miss an object that is written meanwhile, and yet have a later one. All such objects exist now.
        let is_settled = |(place, name): &(Place, Name)| {
            first.timeline(place.timeline).is_some_and(|known| name.id().number <= known.highest())
        };
        Ok(Self::of(objects.list(folder, None).await?.iter().filter_map(|path| Place::parse(path)).filter(is_settled)))
    }

    /// Lists the points of one timeline from a number on. An archive of a week has too many for a new archiver to wait for all.
    pub(crate) async fn read_points(objects: &Objects, place: &Place, from: u64) -> Result<Self, ArchiveError> {
        let after = place.path(format_args!("points/{from:012}"));
        let paths = objects.list(&place.path("points"), Some(after)).await?;
        Ok(Self::of(paths.iter().filter_map(|path| Place::parse(path))))
    }

    pub(super) fn of(objects: impl Iterator<Item = (Place, Name)>) -> Self {
        let mut places: Vec<(Place, Vec<Name>)> = Vec::new();
        for (place, name) in objects {
            match places.iter_mut().rfind(|(known, _)| *known == place) {
                Some((_, names)) => names.push(name),
                None => places.push((place, vec![name])),
            }
        }
        let mut timelines: Vec<_> = places.into_iter().map(|(place, names)| Timeline::new(place, names)).collect();
        timelines.shared_sort_by_key(|it| (it.points().next().map(|first| first.time_ms), it.place.timeline));
        Self { timelines }
    }

    pub(crate) fn timeline(&self, id: TimelineId) -> Option<&Timeline> {
        self.timelines.iter().find(|timeline| timeline.place.timeline == id)
    }

    /// Returns the position of the timeline that has a time or a point. It never guesses between two.
    pub(crate) fn position_at(&self, at: At, only: Option<TimelineId>) -> Result<usize, ArchiveError> {
        let all =
            || self.timelines.iter().enumerate().filter(|(_, it)| only.is_none_or(|only| it.place.timeline == only));
        let fitting: Vec<_> = all().filter(|(_, timeline)| timeline.spans(at)).collect();
        match (&fitting[..], at) {
            ([(position, _)], _) => Ok(*position),
            ([], At::Time(time)) => {
                let points = || all().flat_map(|(_, it)| it.restorable()).map(Head::point);
                let before = points().filter(|it| it.time_ms <= millis(time)).max_by_key(|it| it.time_ms);
                let after = points().filter(|it| it.time_ms > millis(time)).min_by_key(|it| it.time_ms);
                Err(ArchiveError::NoPoint { at, before, after })
            }
            ([], _) => Err(ArchiveError::NoPoint { at, before: None, after: None }),
            ([(_, one), (_, other), ..], _) if one.place.timeline == other.place.timeline => {
                let (one, other) = (&one.place.folder, &other.place.folder);
                Err(ArchiveError::invalid(format_args!(
                    "the folders `{one}` and `{other}` have the same timeline; move the copy out"
                )))
            }
            _ => {
                Err(ArchiveError::Timelines { at, timelines: fitting.into_iter().map(|(_, it)| it.report()).collect() })
            }
        }
    }
}

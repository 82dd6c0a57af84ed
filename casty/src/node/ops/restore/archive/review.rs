//! Lists the store, to learn what it can really restore and which objects have expired.

use std::sync::Arc;

use futures_util::TryStreamExt;

use super::fault::Fault;
use super::upload::Writer;
use crate::node::cluster::meta::archive::{GapCause, Progress, Reach};
use crate::storage::archive::catalog::Catalog;
use crate::storage::archive::name::{Head, Kind, Name};
use crate::storage::archive::timeline::Timeline;
use crate::storage::archive::{ArchiveError, Point, PointId};

/// The most other timelines that the status names.
const NAMED_TIMELINES: usize = 16;

/// The beginnings of so many of the oldest ranges are watched.
const WATCHED_BEGINNINGS: usize = 16;

pub(super) struct Review {
    pub(super) reach: Reach,
    /// Whether the store has all objects of the point that the status has named as the newest one.
    pub(super) is_whole: bool,
    pub(super) newest: Option<Point>,
    pub(super) expired: Vec<Name>,
}

impl Writer {
    /// Compares the store with the progress. An operator has dropped the numbers below `dropped`, and `running` is an unfinished base.
    pub(super) async fn review(
        self: Arc<Self>,
        progress: Progress,
        dropped: u64,
        running: Option<PointId>,
    ) -> Result<Review, Fault> {
        let mut others = Catalog::read(&self.objects, &self.place.folder).await?.timelines;
        let own = others.extract_if(.., |timeline| timeline.place == self.place).next();
        let mut own = own.unwrap_or_else(|| Timeline::new(self.place.clone(), Vec::new()));
        let now_ms = self.node.now_ms();
        let last = progress.last.id;
        let is_recent = |other: Head| other.time_ms + self.settings.pace.review_every.as_millis() as u64 >= now_ms;
        let has_clone = own.rival(last, u64::MAX).is_some_and(is_recent);
        let kept_ms = self.settings.keep.as_millis().try_into().unwrap_or(u64::MAX);
        let promised = progress.restorable.and_then(|point| own.base_of(point.id));
        let mut floor = progress.reach.floor;
        let mut expired = Vec::new();
        // The listing does not show what a clone is uploading.
        if !has_clone {
            let needed = own.needed_for(kept_ms).max(dropped);
            floor = floor.max(needed.min(promised.map_or(0, |base| base.id.number)));
            expired = own.abandoned(last, running);
        }
        let unreadable = match self.read_oldest_base(&own, floor).await {
            Ok(()) => None,
            Err(error) if error.unreadable_object().is_some() => {
                // An earlier base may be the only one that restores anything.
                floor = progress.reach.floor;
                Some(error.to_string())
            }
            Err(error) => return Err(error.into()),
        };
        expired.extend(own.take_below(floor));
        let report = own.report();
        let mut beginnings = progress.reach.beginnings;
        beginnings.retain(|id| id.number >= floor && own.base_of(*id).is_none());
        let lost = beginnings.first().map(|id| self.place.path(Name::pattern_of_base(*id)));
        beginnings.extend(report.ranges.iter().map(|(first, _)| first.id));
        beginnings.truncate(WATCHED_BEGINNINGS);
        let reach = Reach {
            floor,
            first: report.ranges.first().map(|(first, _)| *first),
            gaps: report.ranges.len().saturating_sub(1) as u32,
            beginnings,
            missing: report.missing.or(lost),
            unreadable,
            has_clone,
            others: others.iter().rev().take(NAMED_TIMELINES).map(|other| other.place.timeline).collect(),
        };
        let newest = own.restorable().next_back().map(Head::point);
        Ok(Review { reach, is_whole: promised.is_some() || progress.restorable.is_none(), newest, expired })
    }

    /// Returns the cause of a gap if the last point cannot be read. A volume may be unmounted, or this node has another folder or key.
    pub(super) async fn read_back(&self, last: Head) -> Result<Option<GapCause>, ArchiveError> {
        match self.objects.get(&self.place.path(Name::Head(last))).await {
            Err(error) if error.unreadable_object().is_some() => Ok(Some(GapCause::Unreadable)),
            read => read.map(|_| None),
        }
    }

    /// Returns whether the meta group has forgotten points, as after a snapshot of the disks. A replaced archiver leaves only one.
    pub(super) async fn is_overtaken(&self, last: Head) -> Result<bool, ArchiveError> {
        let catalog = Catalog::read_points(&self.objects, &self.place, last.id.number).await?;
        let mut points = catalog.timeline(self.place.timeline).into_iter().flat_map(Timeline::points);
        Ok(points.any(|point| point.kind == Kind::Point && point.id.number > last.id.number + 1))
    }

    /// Reads the first base from `floor` on: all of it before an earlier one is deleted, and otherwise enough to notice a lost key.
    async fn read_oldest_base(&self, own: &Timeline, floor: u64) -> Result<(), ArchiveError> {
        let mut bases = own.restorable().filter_map(|point| own.base_of(point.id));
        let Some(base) = bases.find(|base| base.id.number >= floor) else { return Ok(()) };
        if own.bases().all(|other| other.id.number >= floor) {
            return self.objects.get(&self.place.path(Name::Head(base))).await.map(drop);
        }
        let mut objects = self.objects.read(&self.place, vec![base]);
        while objects.try_next().await?.is_some() {}
        Ok(())
    }
}

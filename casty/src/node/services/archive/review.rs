//! Lists the store, to learn what it can really restore and which objects have expired.

use std::sync::Arc;

use super::fault::Fault;
use super::upload::Writer;
use crate::node::cluster::meta::archive::{Progress, Reach};
use crate::storage::archive::catalog::Catalog;
use crate::storage::archive::name::{Head, Name};
use crate::storage::archive::timeline::Timeline;
use crate::storage::archive::{Point, PointId};

/// The most other timelines that the status names.
const NAMED_TIMELINES: usize = 16;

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
            let needed = own.needed_since(now_ms.saturating_sub(kept_ms)).max(dropped);
            floor = floor.max(needed.min(promised.map_or(0, |base| base.id.number)));
            expired = own.abandoned(last, running);
        }
        expired.extend(own.take_below(floor));
        let report = own.report();
        let reach = Reach {
            floor,
            first: report.ranges.first().map(|(first, _)| *first),
            gaps: report.ranges.len().saturating_sub(1) as u32,
            missing: report.missing,
            has_clone,
            others: others.iter().rev().take(NAMED_TIMELINES).map(|other| other.place.timeline).collect(),
        };
        let newest = own.restorable().next_back().map(Head::point);
        Ok(Review { reach, is_whole: promised.is_some() || progress.restorable.is_none(), newest, expired })
    }
}

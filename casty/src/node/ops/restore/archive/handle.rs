//! The operations on the archive of a running cluster.

use std::collections::BTreeSet;
use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::sync::OwnedMutexGuard;
use tokio::time::timeout;

use super::Archiving;
use super::orders::{Order, POINT_WAIT_MAX};
use super::status::ArchiveReport;
use crate::base::line;
use crate::node::cluster::meta::Verdict;
use crate::node::cluster::meta::archive::{Change, Verified};
use crate::node::ops::report::MonitorError;
use crate::node::ops::restore::offline::archive::{Scratch, Writes};
use crate::storage::archive::name::Name;
use crate::storage::archive::timeline::Timeline;
use crate::storage::archive::{Archive, At, Point, TimelineId, TimelineReport};

/// How long a store may take to tell whether it keeps versions.
const VERSIONS_WAIT: Duration = Duration::from_secs(5);

/// The archive of a running cluster. [`Monitor::archive`](crate::monitor::Monitor::archive) returns it.
#[derive(Clone)]
pub struct ClusterArchive(pub(in crate::node) Arc<Archiving>);

/// A point as a backup in a temporary folder, which [an export](crate::monitor::Monitor) can read. Dropping this removes the folder, and blocks.
#[derive(Debug)]
pub struct UnpackedPoint {
    point: Point,
    scratch: Scratch,
    _turn: OwnedMutexGuard<()>,
}

impl UnpackedPoint {
    /// Returns the point.
    pub fn point(&self) -> Point {
        self.point
    }

    /// Returns the folder of the backup.
    pub fn folder(&self) -> &Path {
        self.scratch.path()
    }
}

impl ClusterArchive {
    /// Returns the archive of this node, for reading the timeline of its cluster.
    pub fn reader(&self) -> Result<Archive, MonitorError> {
        let place = self.0.place();
        let mut archive = self.0.settings.clone().ok_or_else(|| MonitorError::Refused(self.0.lacks_setting()))?;
        archive.folder = place.folder;
        Ok(archive.timeline(place.timeline))
    }

    /// Returns the timelines of all clusters in the archive, the oldest first.
    pub fn list(&self) -> BoxFuture<'_, Result<Vec<TimelineReport>, MonitorError>> {
        async move {
            let mut archive = self.reader()?;
            archive.folder.clear();
            archive.timeline = None;
            Ok(archive.list().await?)
        }
        .boxed()
    }

    /// Returns the names of the other clusters in the archive. They may be copies of this cluster, whose data no drop reaches.
    pub fn other_clusters(&self) -> BoxFuture<'_, Result<Vec<String>, MonitorError>> {
        async move {
            let mut names: BTreeSet<_> = self.list().await?.into_iter().map(|timeline| timeline.cluster).collect();
            names.remove(&self.0.place().folder);
            Ok(names.into_iter().collect())
        }
        .boxed()
    }

    /// Returns whether the store may keep the bytes of deleted objects, as a bucket with versioning does. That includes a store that does
    /// not tell within five seconds.
    pub fn may_keep_versions(&self) -> BoxFuture<'_, bool> {
        async move {
            let (Some(settings), Some(state)) = (&self.0.settings, self.0.state()) else { return false };
            let path = self.0.place().path(Name::Head(state.progress.last));
            let asked = timeout(VERSIONS_WAIT, async { settings.open()?.keeps_versions(&path).await }).await;
            !matches!(asked, Ok(Ok(false)))
        }
        .boxed()
    }

    /// Makes a point that has all writes which were committed before the call.
    ///
    /// # Errors
    ///
    /// Fails if the archive cannot restore such a point within 30 seconds.
    pub fn point(&self) -> BoxFuture<'_, Result<Point, MonitorError>> {
        self.0.order(Order::Point).boxed()
    }

    /// Makes a point, and returns a report that knows of all earlier deletions. The report in the status can lag behind them.
    pub fn report(&self) -> BoxFuture<'_, Result<ArchiveReport, MonitorError>> {
        async move {
            let point = self.point().await?;
            let mut state = self.0.state.subscribe();
            let applied = state.wait_for(|state| state.as_ref().is_some_and(|it| it.progress.last.id >= point.id));
            if timeout(POINT_WAIT_MAX, applied).await.is_err() {
                let why = "cannot report on the archive: this node is behind the meta group; ask another node";
                return Err(MonitorError::Unavailable(why.to_owned()));
            }
            self.0.report().ok_or_else(|| MonitorError::Refused(self.0.lacks_setting()))
        }
        .boxed()
    }

    /// Writes a base, and returns its first point. That point and the later ones need no earlier object.
    pub fn base(&self) -> BoxFuture<'_, Result<Point, MonitorError>> {
        async move {
            // The first point of a base also has the entries since the point before, which may have data that is to be erased.
            self.point().await?;
            self.0.order(Order::Base).await
        }
        .boxed()
    }

    /// Deletes the objects that only points before `at` need, and returns the oldest point that remains: the first one of its base.
    pub fn drop_before(&self, at: At) -> BoxFuture<'_, Result<Point, MonitorError>> {
        async move {
            let dropped = self.reader()?.list_at(at).await?.chain(at)?.base.id.number;
            self.point().await?;
            let first = self.0.order(Order::Review { dropped }).await?;
            if first.id.number < dropped {
                return Err(MonitorError::Refused(format!(
                    "cannot drop the points from {first} on; see `casty status`"
                )));
            }
            // A listing removes the unfinished files of the dropped points.
            self.reader()?.list().await?;
            Ok(first)
        }
        .boxed()
    }

    /// Deletes all objects of another timeline of a cluster with this name, unless that cluster still writes points.
    pub fn drop_timeline(&self, id: TimelineId) -> BoxFuture<'_, Result<(), MonitorError>> {
        async move {
            let refused = |why| Err(MonitorError::Refused(format!("cannot drop the timeline {id}: {why}")));
            if id == self.0.place().timeline {
                return refused("it is that of this cluster; use `--before`");
            }
            // The old timeline may be the only one that restores anything.
            self.point().await?;
            let archive = self.reader()?;
            let (objects, catalog) = archive.catalog().await?;
            let timeline = catalog.timelines.into_iter().find(|it| it.place.timeline == id);
            let mut timeline =
                timeline.ok_or_else(|| MonitorError::NotFound(format!("the timeline {id} of this cluster")))?;
            if timeline.points().next_back().is_some_and(|last| last.fresh_until_ms() > self.0.now_ms()) {
                return refused(
                    "it has just got a point; stop its cluster, and wait a minute, or two of its intervals",
                );
            }
            let names = timeline.take_below(u64::MAX);
            tracing::info!(
                target: "casty::node::ops::restore::archive::handle",
                items = names.len(),
                timeline = %line(&id),
                "deleting a timeline of the archive"
            );
            objects.delete(&timeline.place, &names).await?;
            self.0.order(Order::Review { dropped: 0 }).await.map(drop)
        }
        .boxed()
    }

    /// Writes a point as a backup below the node's `data_dir`, or else into the temporary folder. A node has one at a time. The id of a
    /// point may also be one of an earlier timeline.
    pub fn unpack(&self, at: At) -> BoxFuture<'_, Result<UnpackedPoint, MonitorError>> {
        async move {
            let turn = self.0.unpacking.clone().lock_owned().await;
            let timeline = self.timeline_at(at).await?;
            let parent = self.0.data_dir.clone().unwrap_or_else(std::env::temp_dir);
            let (point, scratch) = self.reader()?.unpack_listed(&timeline, at, parent).await?;
            Ok(UnpackedPoint { point, scratch, _turn: turn })
        }
        .boxed()
    }

    /// Makes a point, and calls [`Archive::written`]. `from` may also be the id of a point of an earlier timeline.
    pub fn written<'a>(
        &'a self,
        entity_type: &'a str,
        from: At,
        to: At,
    ) -> BoxFuture<'a, Result<Writes, MonitorError>> {
        async move {
            // The last writes are in no point yet.
            self.point().await?;
            let timeline = self.timeline_at(from).await?;
            Ok(self.reader()?.written_in(&timeline, entity_type, from, to).await?)
        }
        .boxed()
    }

    /// Returns the timeline of this cluster for a time, and any timeline for the id of a point.
    async fn timeline_at(&self, at: At) -> Result<Timeline, MonitorError> {
        let (_, mut catalog) = self.reader()?.catalog().await?;
        let own = if let At::Point(_) = at { None } else { Some(self.0.place().timeline) };
        let error = match catalog.position_at(at, own) {
            Ok(position) => return Ok(catalog.timelines.swap_remove(position)),
            Err(error) => error,
        };
        match catalog.position_at(at, None).and_then(|other| catalog.timelines[other].chain(at)) {
            Ok(chain) => Err(MonitorError::Refused(format!(
                "cannot read {at}: only another timeline has that time; name its point {}",
                chain.last.point()
            ))),
            Err(_) => Err(error.into()),
        }
    }

    /// Tells the status that [`Archive::verify`] has succeeded for this cluster's timeline, or has had this failure.
    pub fn note_verification(&self, failure: Option<&str>) -> BoxFuture<'_, Result<(), MonitorError>> {
        let failure = failure.map(|failure| line(&failure).to_string());
        async move {
            self.change(Change::Verified(Verified { time_ms: self.0.now_ms(), failure })).await?;
            // An object may have been put back or lost since the last listing. The archiver reports its failures itself.
            let archiving = self.0.clone();
            self.0.core.tasks().spawn(async move { drop(archiving.order(Order::Review { dropped: 0 }).await) });
            Ok(())
        }
        .boxed()
    }

    /// Lets the status stop expecting points, after the setting was removed from the nodes. No object is deleted.
    pub fn retire(&self) -> BoxFuture<'_, Result<(), MonitorError>> {
        async move {
            if self.0.settings.is_some() {
                let why =
                    "cannot retire the archive: this node has the setting `archive`; remove it from all nodes first";
                return Err(MonitorError::Refused(why.to_owned()));
            }
            self.change(Change::Retired).await
        }
        .boxed()
    }

    async fn change(&self, change: Change) -> Result<(), MonitorError> {
        self.0.check_level().await?;
        match self.0.agree(change).await {
            Some(Verdict::Agreed) => Ok(()),
            Some(_) => Err(MonitorError::NotFound("an archive of this cluster".to_owned())),
            None => Err(MonitorError::Unknown("the meta group has not answered; try again".to_owned())),
        }
    }
}

impl fmt::Debug for ClusterArchive {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ClusterArchive").field(&self.0.settings).finish()
    }
}

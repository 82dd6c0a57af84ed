//! Reads an archive without its cluster. A [replay] turns a point into an ordinary backup, which a recovery or an export then reads.

mod replay;
mod scratch;
mod verify;
mod written;

use std::path::PathBuf;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;

pub(crate) use self::scratch::Scratch;
pub use self::verify::Verification;
pub use self::written::{Writes, WrittenEntity};
use crate::base::line;
use crate::storage::archive::catalog::Catalog;
use crate::storage::archive::objects::Objects;
use crate::storage::archive::timeline::Timeline;
use crate::storage::archive::{Archive, ArchiveError, At, Point, TimelineReport};

impl Archive {
    /// Returns the timelines, the oldest first. It reads only the names of the objects.
    pub fn list(&self) -> BoxFuture<'_, Result<Vec<TimelineReport>, ArchiveError>> {
        async move {
            let (_, catalog) = self.catalog().await?;
            let reports = catalog.timelines.iter().map(Timeline::report);
            Ok(reports.filter(|report| self.timeline.is_none_or(|only| report.id == only)).collect())
        }
        .boxed()
    }

    pub(crate) async fn catalog(&self) -> Result<(Objects, Catalog), ArchiveError> {
        let objects = self.open()?;
        let catalog = Catalog::read(&objects, &self.folder).await?;
        Ok((objects, catalog))
    }

    /// Returns the timeline that has a time or a point.
    pub(crate) async fn list_at(&self, at: At) -> Result<Timeline, ArchiveError> {
        let (_, mut catalog) = self.catalog().await?;
        let position = catalog.position_at(at, self.timeline)?;
        Ok(catalog.timelines.swap_remove(position))
    }

    /// Writes a point as a backup into a new folder below `parent`.
    pub(crate) async fn unpack_below(&self, at: At, parent: PathBuf) -> Result<(Point, Scratch), ArchiveError> {
        self.unpack_listed(&self.list_at(at).await?, at, parent).await
    }

    /// Does the same with a timeline that is listed already.
    pub(crate) async fn unpack_listed(
        &self,
        timeline: &Timeline,
        at: At,
        parent: PathBuf,
    ) -> Result<(Point, Scratch), ArchiveError> {
        let mut chain = timeline.chain(at)?;
        loop {
            let point = chain.last.point();
            let base = chain.base;
            let longer = timeline.longer(&chain);
            let error = match replay::unpack(self.open()?, timeline.place.clone(), chain, parent.clone()).await {
                Ok(scratch) => return Ok((point, scratch)),
                Err(error) => error,
            };
            // The base before leads to the same point.
            let is_of_base = base.objects().any(|name| error.unreadable_object() == Some(&timeline.place.path(name)));
            if !is_of_base {
                return Err(error);
            }
            let Some(longer) = longer else { return Err(error) };
            tracing::warn!(
                target: "casty::node::ops::restore::offline::archive",
                error = %line(&error),
                "cannot read a base of the archive; using the one before"
            );
            chain = longer;
        }
    }
}

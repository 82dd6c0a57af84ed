//! The systems outside of the cluster that keep a copy of its entities.

mod batch;
mod outdated;
mod position;
#[cfg(all(feature = "postgres", feature = "export"))]
mod postgres;
mod source;

use std::fmt;
use std::future::ready;
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;

pub use self::batch::{Batch, Change, MapHeader, Row};
pub(crate) use self::outdated::{OutdatedViews, SharedViews};
pub use self::position::Position;
#[cfg(all(feature = "postgres", feature = "export"))]
pub use self::postgres::PostgresSink;
pub use self::source::{Field, MapSchema, Source, TypeSchema, ValueKind};
use crate::base::{BoxError, debug_as_display, label};

/// The future of a call to a [`Sink`]. Make one with `Box::pin(async move { … })`.
pub type SinkFuture<'a, T> = Pin<Box<dyn Future<Output = Result<T, SinkError>> + Send + 'a>>;

/// A system that keeps the rows of a [mirror](crate::mirror).
///
/// Each entity belongs to one *part* of the cluster, for good. The leader of each group sends the changes of its parts, one [`Batch`] at a
/// time, so several nodes call their sinks at once. casty drops a call after 30 seconds, and gives the next one more time. It sends the rows
/// of a failed batch again, with their newest values and in smaller batches. A call must not block its thread.
///
/// A *checked* sink stores a [`Position`] for each part, and implements [`positions`](Self::positions) and [`reset`](Self::reset). Its rows
/// never go back, and casty notices if it was restored. Any other sink can get a late batch of a replaced leader. It should ignore a batch
/// whose [number](Position::number) is below the last one of these parts.
pub trait Sink: Send + Sync + 'static {
    /// Applies the [rows](Batch::rows) of a batch in their order, or its [sweep](Batch::sweep). The future completes when that is durable.
    ///
    /// In the same transaction, a checked sink locks and [checks](Batch::check) the positions of the batch's [parts](Batch::parts), and then
    /// gives each of them the new [position](Batch::position).
    ///
    /// # Errors
    ///
    /// Return [`SinkError::refused`] for a row that cannot be stored. Any other error holds the whole batch back.
    fn write<'a>(&'a self, batch: &'a Batch) -> SinkFuture<'a, ()>;

    /// Returns the stored position of each of these parts that has one, in any order. The default returns `None`: the sink is not checked.
    fn positions<'a>(&'a self, _source: &'a Source, _parts: Range<i32>) -> SinkFuture<'a, Option<Vec<Position>>> {
        Box::pin(ready(Ok(None)))
    }

    /// Deletes the positions of these parts, and keeps the rows. casty calls this when an operator lets a new copy overwrite the sink.
    fn reset<'a>(&'a self, _source: &'a Source, _parts: Range<i32>) -> SinkFuture<'a, ()> {
        Box::pin(ready(Ok(())))
    }

    /// Returns the statements that create or replace the sink's views, for `casty mirror views`. The default has none.
    fn views(&self, _source: &Source) -> Option<String> {
        None
    }
}

impl<S: Sink + ?Sized> Sink for Arc<S> {
    fn write<'a>(&'a self, batch: &'a Batch) -> SinkFuture<'a, ()> {
        (**self).write(batch)
    }

    fn positions<'a>(&'a self, source: &'a Source, parts: Range<i32>) -> SinkFuture<'a, Option<Vec<Position>>> {
        (**self).positions(source, parts)
    }

    fn reset<'a>(&'a self, source: &'a Source, parts: Range<i32>) -> SinkFuture<'a, ()> {
        (**self).reset(source, parts)
    }

    fn views(&self, source: &Source) -> Option<String> {
        (**self).views(source)
    }
}

/// Why a call to a [`Sink`] has failed. Operators see the texts, so they should have no values and no passwords.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum SinkError {
    /// The sink cannot be used now. The call may have taken effect or not.
    #[error(transparent)]
    Unavailable(BoxError),
    /// The sink cannot store these rows, each given by its index in the batch and a cause. A checked sink has changed nothing. casty
    /// sends the batch again without them, and tries them later.
    #[error("the sink refuses {} rows of a batch", .0.len())]
    Refused(Vec<(usize, String)>),
    /// The sink cannot delete some rows of a [sweep](Batch::sweep), for this cause. It may have deleted the others, and keeps its positions.
    #[error("the sink refuses to delete outdated rows: {0}")]
    Unswept(String),
    /// The sink has other positions than the batch expects, and has changed nothing.
    #[error("another batch has reached the sink first")]
    Conflict,
    /// The sink has the rows of the cluster with this name.
    #[error("the sink belongs to the cluster `{}`", label(.0))]
    OtherCluster(String),
}

debug_as_display!(SinkError);

impl SinkError {
    /// Returns [`Unavailable`](Self::Unavailable) with this cause.
    pub fn unavailable(cause: impl Into<BoxError>) -> Self {
        Self::Unavailable(cause.into())
    }

    /// Returns [`Refused`](Self::Refused) for the row with this index.
    pub fn refused(row: usize, cause: impl fmt::Display) -> Self {
        Self::Refused(vec![(row, cause.to_string())])
    }
}

//! Finds the entities that were written between two points. It only reads the records, and applies none.

use std::collections::BTreeMap;

use futures_util::future::BoxFuture;
use futures_util::{FutureExt, TryStreamExt};
use serde::{Deserialize, Serialize};

use super::replay::read_cut;
use crate::codec::fields::DELETE;
use crate::codec::tag;
use crate::entity::table::{Command, Record, decode_command};
use crate::ledger::millis;
use crate::storage::Payload;
use crate::storage::archive::content::Item;
use crate::storage::archive::name::{Head, Kind, Place};
use crate::storage::archive::timeline::Timeline;
use crate::storage::archive::{Archive, ArchiveError, At, Point};

/// The most entities that one question lists.
const WRITTEN_ENTITIES_MAX: usize = 1_000_000;

/// The result of [`Archive::written`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Writes {
    /// The last point that has none of these writes.
    pub after: Point,
    /// The first point that has all of them.
    pub through: Point,
    /// The entities, in the order of their ids.
    pub entities: Vec<WrittenEntity>,
}

/// An entity whose fields or maps were written.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct WrittenEntity {
    /// Its id.
    pub id: String,
    /// The number of its writes. It can include one that its group has refused as a repetition.
    pub writes: u64,
    /// The first point that has one of them.
    pub first: Point,
    /// The first point that has all of them.
    pub last: Point,
    /// Whether the last one has deleted the entity.
    pub is_deleted: bool,
}

impl Archive {
    /// Lists the entities of a type that were written between two times or points. It reads from the last point at or before `from` to
    /// the first one at or after `to`, or else to the latest.
    ///
    /// # Errors
    ///
    /// Fails if the archive has a gap there, or if more than a million entities were written.
    pub fn written<'a>(
        &'a self,
        entity_type: &'a str,
        from: At,
        to: At,
    ) -> BoxFuture<'a, Result<Writes, ArchiveError>> {
        async move { self.written_in(&self.list_at(from).await?, entity_type, from, to).await }.boxed()
    }

    /// Does the same with a timeline that is listed already.
    pub(crate) async fn written_in(
        &self,
        timeline: &Timeline,
        entity_type: &str,
        from: At,
        to: At,
    ) -> Result<Writes, ArchiveError> {
        let after = timeline.find(from)?;
        timeline.check_clock(to)?;
        let later = match to {
            At::Time(time) => {
                let later =
                    timeline.points().filter(|point| point.time_ms >= millis(time)).min_by_key(|point| point.time_ms);
                later.map_or(At::Latest, |point| At::Point(point.id))
            }
            other => other,
        };
        let through = timeline.find(later)?;
        if through.id.number < after.id.number {
            return Err(ArchiveError::invalid("the end of the time is before its beginning; swap them"));
        }
        let is_between = |point: &&Head| point.id.number > after.id.number;
        let mut points: Vec<_> = timeline.line(through.id).take_while(is_between).copied().collect();
        points.reverse();
        let is_linked = points.first().map_or(through.id, Head::linked) == after.id;
        let unlinked = (!is_linked).then(|| points.first().unwrap_or(&through));
        if let Some(gap) = unlinked.or_else(|| points.iter().find(|point| point.kind == Kind::Gap)) {
            return Err(ArchiveError::Gap { before: gap.point() });
        }
        let entities = self.entities_in(&timeline.place, points, tag(entity_type)).await?;
        Ok(Writes { after: after.point(), through: through.point(), entities })
    }

    /// Counts the deletes of entities that the archive has after a point. A restore undoes them, which matters for erasures.
    pub fn deletes_after(&self, point: Point) -> BoxFuture<'_, Result<u64, ArchiveError>> {
        async move {
            let timeline = self.list_at(point.into()).await?;
            let later = timeline.points().filter(|later| later.id.number > point.id.number).copied().collect();
            let mut deletes = 0;
            let mut count = |_, record: &Record<'_>| {
                deletes += u64::from(record.change == Some(DELETE));
                Ok(())
            };
            self.scan(&timeline.place, later, &mut count).await?;
            Ok(deletes)
        }
        .boxed()
    }

    async fn entities_in(
        &self,
        place: &Place,
        points: Vec<Head>,
        entity_type: u32,
    ) -> Result<Vec<WrittenEntity>, ArchiveError> {
        let mut entities = BTreeMap::new();
        let mut add = |point, record: &Record<'_>| {
            if record.entity_type == entity_type && record.change.is_some() {
                let new = WrittenEntity { id: String::new(), writes: 0, first: point, last: point, is_deleted: false };
                let entity = entities.entry(record.entity.to_owned()).or_insert(new);
                entity.writes += 1;
                entity.last = point;
                entity.is_deleted = record.change == Some(DELETE);
            }
            if entities.len() > WRITTEN_ENTITIES_MAX {
                return Err(ArchiveError::invalid(format_args!(
                    "more than {WRITTEN_ENTITIES_MAX} entities were written; ask for a shorter time"
                )));
            }
            Ok(())
        };
        self.scan(place, points, &mut add).await?;
        Ok(entities.into_iter().map(|(id, entity)| WrittenEntity { id, ..entity }).collect())
    }

    /// Calls `visit` with each record in these points.
    async fn scan(&self, place: &Place, points: Vec<Head>, visit: Visit<'_>) -> Result<(), ArchiveError> {
        let Some(first) = points.first() else { return Ok(()) };
        let objects = self.open()?;
        let (_, charter) = read_cut(&objects, place, *first).await?;
        let mut points = objects.read(place, points);
        while let Some((head, _, items)) = points.try_next().await? {
            for item in items {
                let Item::Entries(group, entries) = item else { continue };
                if !group.is_data(charter.groups) {
                    continue;
                }
                for entry in &entries {
                    if let Payload::Command(command) = &entry.payload
                        && let Ok(Command::Batch(records, _)) = decode_command(command)
                    {
                        records.iter().try_for_each(|record| visit(head.point(), record))?;
                    }
                }
            }
            // A store that answers at once must not let this keep a worker.
            tokio::task::yield_now().await;
        }
        Ok(())
    }
}

type Visit<'a> = &'a mut (dyn FnMut(Point, &Record<'_>) -> Result<(), ArchiveError> + Send);

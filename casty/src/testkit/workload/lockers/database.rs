//! The content of the sink, and the checks of each batch.

use std::collections::BTreeMap;
use std::ops::Range;

use futures_util::FutureExt;
use serde_json::Value;

use super::journal::{Content, Journal};
use super::plan::Plan;
use super::type_of;
use crate::storage::mirror::{Batch, Change, Position, Row, Sink, SinkError, SinkFuture, Source};
use crate::testkit::MemorySink;

#[derive(Default)]
pub(super) struct Database {
    sink: MemorySink,
    /// The part of each locker, and the state from which its next one must follow. Only the copy of an operator lifts that.
    floors: BTreeMap<u64, (i32, u64)>,
}

impl Database {
    pub(super) fn backup(&self) -> Self {
        Self { sink: self.sink.backup(), floors: self.floors.clone() }
    }

    pub(super) fn positions(&self, source: &Source, parts: Range<i32>) -> Result<Option<Vec<Position>>, SinkError> {
        at_once(self.sink.positions(source, parts))
    }

    pub(super) fn reset(&mut self, source: &Source, parts: Range<i32>) -> Result<(), SinkError> {
        self.floors.retain(|_, (part, _)| !parts.contains(part));
        at_once(self.sink.reset(source, parts))
    }

    pub(super) fn write(&self, batch: &Batch) -> Result<(), SinkError> {
        at_once(self.sink.write(batch))
    }

    /// Checks that a written batch has taken no locker back, or to another history. If it `is_whole`, its lockers must have all entries.
    pub(super) fn check_written(&mut self, batch: &Batch, is_whole: bool, journal: &Journal) -> Result<(), String> {
        for row in batch.rows() {
            let locker = locker_of(row);
            let floor = self.floors.get(&locker).map(|(_, stamp)| *stamp);
            let stamp = match (&row.change, floor) {
                (Change::Entity { maps, .. }, _) => {
                    let stamp = self.stamp(locker).unwrap_or_default();
                    if let Some(floor) = floor
                        && !journal.leads_to(floor, stamp)
                    {
                        return Err(format!(
                            "the state {stamp} of locker {locker} overwrites {floor}, and does not follow it"
                        ));
                    }
                    if is_whole {
                        let names: Vec<_> = maps.iter().map(|map| map.name).collect();
                        self.compare_maps(locker, journal.content(locker, stamp)?, &names)?;
                    }
                    stamp
                }
                (Change::Deleted, Some(floor)) => delete_after(locker, floor, journal)?,
                _ => continue,
            };
            self.floors.insert(locker, (row.part, stamp));
        }
        Ok(())
    }

    /// Checks that a sweep has removed only lockers that were deleted.
    pub(super) fn check_swept(&self, journal: &Journal) -> Result<(), String> {
        for (&locker, &(_, floor)) in &self.floors {
            if self.stamp(locker).is_none() {
                delete_after(locker, floor, journal)?;
            }
        }
        Ok(())
    }

    /// Checks that a locker has the state `answered`, or a later one.
    pub(super) fn check_has(&self, locker: u64, answered: u64, plan: &Plan, journal: &Journal) -> Result<(), String> {
        match self.stamp(locker) {
            None => delete_after(locker, answered, journal).map(drop),
            Some(stamp) if stamp < answered => {
                Err(format!("locker {locker} has the state {stamp} instead of {answered}"))
            }
            // A deploy may be adding the third map.
            Some(stamp) if journal.is_last(locker, answered) => {
                self.compare_maps(locker, journal.content(locker, stamp)?, &plan.shown_maps(1))
            }
            Some(_) => Ok(()),
        }
    }

    /// Checks that the sink has these lockers, and no other row.
    pub(super) fn compare(&self, lockers: &BTreeMap<u64, Content>, version: u32, plan: &Plan) -> Result<(), String> {
        let maps = plan.shown_maps(version);
        let mut rows = 0;
        for (&locker, content) in lockers {
            let fields = self.fields(locker).unwrap_or_default();
            if fields != content.fields(version) {
                return Err(format!("locker {locker} has {fields} instead of {}", content.fields(version)));
            }
            self.compare_maps(locker, content, &maps)?;
            rows += 1 + maps.iter().map(|name| content.map(name).len()).sum::<usize>();
        }
        if self.sink.rows() != rows {
            return Err(format!("the sink has {} rows instead of {rows}", self.sink.rows()));
        }
        Ok(())
    }

    fn compare_maps(&self, locker: u64, content: &Content, names: &[&str]) -> Result<(), String> {
        for name in names {
            let entries = self.sink.entries(type_of(locker), &locker.to_string(), name);
            let number = |value: &Value| value.as_u64().unwrap_or(u64::MAX);
            let found: BTreeMap<_, _> = entries.iter().map(|(key, value)| (number(key), number(value))).collect();
            if found != *content.map(name) {
                return Err(format!("the map `{name}` of locker {locker} has {found:?}, but its state is {content:?}"));
            }
        }
        Ok(())
    }

    fn fields(&self, locker: u64) -> Option<Value> {
        self.sink.fields(type_of(locker), &locker.to_string())
    }

    fn stamp(&self, locker: u64) -> Option<u64> {
        self.fields(locker)?["stamp"].as_u64()
    }
}

/// Checks that the rows of each locker are of one committed state, and have nothing that is hidden.
pub(super) fn check_values(batch: &Batch, plan: &Plan, journal: &mut Journal) -> Result<(), String> {
    if let Some(row) = batch.rows().iter().find(|row| !batch.parts().contains(&row.part)) {
        return Err(format!("{row:?} belongs to another group"));
    }
    for rows in batch.rows().chunk_by(|one, next| one.id == next.id) {
        // If the fields were refused, the first attempt had the same entries.
        let Change::Entity { version, fields, maps } = &rows[0].change else { continue };
        let fields: Value = serde_json::from_str(fields).map_err(|error| format!("{fields}: {error}"))?;
        let stamp = fields["stamp"].as_u64().unwrap_or_default();
        journal.commit(stamp)?;
        let content = journal.content(locker_of(&rows[0]), stamp)?;
        let value_of = |map: i64, key: &str| {
            let header = maps.iter().find(|header| header.id == map)?;
            content.map(header.name).get(&key.parse::<u64>().ok()?).map(u64::to_string)
        };
        for row in rows {
            let fits = match &row.change {
                Change::Entity { .. } => {
                    let found: BTreeMap<_, _> = maps.iter().map(|map| (map.name, map.len as usize)).collect();
                    let shown = plan.shown_maps(*version).into_iter().map(|name| (name, content.map(name).len()));
                    fields == content.fields(*version) && found == shown.collect()
                }
                Change::Entry { map, key, value } => value_of(*map, key).as_ref() == Some(value),
                Change::EntryRemoved { map, key } => value_of(*map, key).is_none(),
                Change::MapDropped { .. } => true,
                Change::Deleted => false,
            };
            if !fits {
                return Err(format!("{row:?} does not fit {content:?}"));
            }
        }
    }
    Ok(())
}

pub(super) fn locker_of(row: &Row) -> u64 {
    row.id.as_str().parse().unwrap_or(u64::MAX)
}

fn delete_after(locker: u64, stamp: u64, journal: &Journal) -> Result<u64, String> {
    journal
        .delete_after(stamp)
        .ok_or_else(|| format!("the sink lacks locker {locker}, but no delete follows its state {stamp}"))
}

fn at_once<T>(call: SinkFuture<'_, T>) -> Result<T, SinkError> {
    call.now_or_never().unwrap_or_else(|| Err(SinkError::unavailable("a sink in memory has waited")))
}

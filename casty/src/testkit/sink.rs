//! A sink of a mirror, in memory.

use std::collections::BTreeMap;
use std::fmt;
use std::future::ready;
use std::ops::Range;
use std::sync::Arc;

use parking_lot::Mutex;
use serde_json::Value;

use crate::base::EntityId;
use crate::storage::mirror::{Batch, Change, MapHeader, Position, Row, Sink, SinkError, SinkFuture, Source};

/// A checked [`Sink`] in memory, for tests of one [mirror](crate::mirror). Its clones share the rows.
///
/// Requires the feature `export`.
///
/// In a [`TestCluster`](super::TestCluster), it is current after `settle`, or after [`caught_up`](crate::mirror::Mirror::caught_up).
#[derive(Clone, Default)]
pub struct MemorySink(Arc<Mutex<Content>>);

/// The name of an entity type, and an id.
type Name = (Arc<str>, EntityId);

#[derive(Clone, Default)]
struct Content {
    cluster: Option<String>,
    positions: BTreeMap<i32, Position>,
    entities: BTreeMap<Name, Stored<(Value, Vec<MapHeader>)>>,
    /// The entries of each entity, by their map and the text of their key.
    entries: BTreeMap<Name, BTreeMap<(i64, String), Stored<Value>>>,
}

#[derive(Clone)]
struct Stored<T> {
    value: T,
    part: i32,
    copy: i64,
}

impl MemorySink {
    /// Creates an empty sink.
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the ids of a type's entities, in their order.
    pub fn ids(&self, entity_type: &str) -> Vec<EntityId> {
        self.0.lock().entities.keys().filter(|(name, _)| **name == *entity_type).map(|(_, id)| id.clone()).collect()
    }

    /// Returns the fields of an entity as a JSON object, without its maps.
    pub fn fields(&self, entity_type: &str, id: &str) -> Option<Value> {
        self.0.lock().entities.get(&(entity_type.into(), id.into())).map(|stored| stored.value.0.clone())
    }

    /// Returns the keys and values of an entity's map. Integer keys are in their order, and others in that of their JSON.
    pub fn entries(&self, entity_type: &str, id: &str, map: &str) -> Vec<(Value, Value)> {
        let content = self.0.lock();
        let name = (entity_type.into(), id.into());
        let header = content.entities.get(&name).and_then(|stored| stored.value.1.iter().find(|it| it.name == map));
        let mut entries = Vec::new();
        for ((of_map, key), stored) in content.entries.get(&name).into_iter().flatten() {
            if header.is_some_and(|header| header.id == *of_map) {
                entries.push((parse(key), stored.value.clone()));
            }
        }
        entries.sort_by_key(|(key, _)| key.as_number().and_then(serde_json::Number::as_i128));
        entries
    }

    /// Returns the number of all entities and entries.
    pub fn rows(&self) -> usize {
        let content = self.0.lock();
        content.entities.len() + content.entries.values().map(BTreeMap::len).sum::<usize>()
    }

    /// Returns a separate sink with the present rows and positions.
    pub fn backup(&self) -> Self {
        Self(Arc::new(Mutex::new(self.0.lock().clone())))
    }

    /// Replaces the rows and positions by those of another sink, as the restore of a database does.
    pub fn restore(&self, backup: &Self) {
        let content = backup.0.lock().clone();
        *self.0.lock() = content;
    }
}

impl Content {
    fn positions(&self, source: &Source, parts: Range<i32>) -> Result<Vec<Position>, SinkError> {
        match &self.cluster {
            Some(other) if *other != source.cluster => Err(SinkError::OtherCluster(other.clone())),
            _ => Ok(self.positions.range(parts).map(|(_, position)| *position).collect()),
        }
    }

    fn write(&mut self, batch: &Batch) -> Result<(), SinkError> {
        batch.check(&self.positions(batch.source(), batch.parts())?)?;
        self.cluster = Some(batch.source().cluster.clone());
        self.positions.extend(batch.parts().map(|part| (part, batch.position())));
        for row in batch.rows() {
            self.apply(row, batch.copy());
        }
        if let Some(parts) = batch.sweep() {
            let is_kept = |part, copy| copy == batch.copy() || !parts.contains(&part);
            self.entities.retain(|_, stored| is_kept(stored.part, stored.copy));
            for entries in self.entries.values_mut() {
                entries.retain(|_, stored| is_kept(stored.part, stored.copy));
            }
        }
        Ok(())
    }

    fn apply(&mut self, row: &Row, copy: i64) {
        let name = (row.entity_type.clone(), row.id.clone());
        let part = row.part;
        match &row.change {
            Change::Entity { fields, maps, .. } => {
                self.entities.insert(name, Stored { value: (parse(fields), maps.clone()), part, copy });
            }
            Change::Deleted => {
                self.entities.remove(&name);
                self.entries.remove(&name);
            }
            Change::MapDropped { map } => self.entries.entry(name).or_default().retain(|(of_map, _), _| of_map != map),
            Change::Entry { map, key, value } => {
                let stored = Stored { value: parse(value), part, copy };
                self.entries.entry(name).or_default().insert((*map, key.clone()), stored);
            }
            Change::EntryRemoved { map, key } => {
                self.entries.entry(name).or_default().remove(&(*map, key.clone()));
            }
        }
    }
}

/// JSON that is nested too deeply for a `Value` stays a text.
fn parse(json: &str) -> Value {
    serde_json::from_str(json).unwrap_or_else(|_| json.into())
}

impl Sink for MemorySink {
    fn write<'a>(&'a self, batch: &'a Batch) -> SinkFuture<'a, ()> {
        Box::pin(ready(self.0.lock().write(batch)))
    }

    fn positions<'a>(&'a self, source: &'a Source, parts: Range<i32>) -> SinkFuture<'a, Option<Vec<Position>>> {
        Box::pin(ready(self.0.lock().positions(source, parts).map(Some)))
    }

    fn reset<'a>(&'a self, _: &'a Source, parts: Range<i32>) -> SinkFuture<'a, ()> {
        self.0.lock().positions.retain(|part, _| !parts.contains(part));
        Box::pin(ready(Ok(())))
    }
}

impl fmt::Debug for MemorySink {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemorySink").field("rows", &self.rows()).finish()
    }
}

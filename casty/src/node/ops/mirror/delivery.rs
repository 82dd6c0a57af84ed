//! Turns the entities of one read into the rows of a batch, and notes which of them are refused.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};

use super::program::{Program, RenderError};
use crate::base::{bucket_of, label, line};
use crate::entity::EntityTypes;
use crate::entity::table::mirrors::{Mark, Marked, ReadEntity, RowRefusal, Settled};
use crate::storage::mirror::{Change, Row, SinkError};

/// The longest cause of a refusal that is stored.
const CAUSE_BYTES: usize = 400;

pub(super) struct Delivery {
    entities: Vec<ReadEntity>,
    /// For each row of the batch: the index of its entity, and the stored row from which it stems.
    origins: Vec<(usize, Marked)>,
    refusals: BTreeMap<(usize, Marked), RowRefusal>,
}

impl Delivery {
    /// Decodes entities of the family that begins with this part, and returns the rows for the sink.
    pub(super) fn render(
        entities: Vec<ReadEntity>,
        program: &Program,
        types: &EntityTypes,
        first_part: i32,
    ) -> (Self, Vec<Row>) {
        let mut delivery = Self { entities, origins: Vec::new(), refusals: BTreeMap::new() };
        let mut rows = Vec::new();
        for index in 0..delivery.entities.len() {
            let entity = &delivery.entities[index];
            // The marks of a type that only another program mirrors are dropped. A copy follows each change of the program.
            let Some((name, mirrored)) = program.types.get(&entity.entity_type) else { continue };
            let rendered = match &entity.state {
                Some(state) => catch_unwind(AssertUnwindSafe(|| mirrored.render(types, entity, state)))
                    .unwrap_or(Err(RenderError::Panicked)),
                None => Ok(vec![(Marked::Fields, Ok(Change::Deleted))]),
            };
            let changes = match rendered {
                Ok(changes) => changes,
                Err(why) => {
                    delivery.refuse_entity(index, &why.to_string());
                    continue;
                }
            };
            let part = first_part + i32::from(bucket_of(entity.entity_type, entity.id.as_str()));
            for (origin, change) in changes {
                match change {
                    Ok(change) => {
                        rows.push(Row { entity_type: name.clone(), id: entity.id.clone(), part, change });
                        delivery.origins.push((index, origin));
                    }
                    Err(refusal) => {
                        delivery.refusals.insert((index, origin), refusal);
                    }
                }
            }
        }
        (delivery, rows)
    }

    /// Removes the rows that a sink has refused. Fails unless that is at least one row of the batch.
    pub(super) fn refuse(&mut self, rows: &mut Vec<Row>, refused: &[(usize, String)]) -> Result<(), SinkError> {
        if refused.is_empty() || refused.iter().any(|(index, _)| *index >= rows.len()) {
            return Err(SinkError::unavailable("`SinkError::Refused` names no row, or one outside of the batch"));
        }
        for (index, why) in refused {
            let mut why = line(why).to_string();
            why.truncate(why.floor_char_boundary(CAUSE_BYTES));
            let origin = self.origins[*index].clone();
            let entry = match &rows[*index].change {
                Change::Entity { .. } => None,
                Change::Entry { map, key, .. } | Change::EntryRemoved { map, key } => {
                    Some(format!("{}[{}]", name_of_map(&rows[..=*index], *map).unwrap_or_default(), label(key)))
                }
                // A removal that succeeds later would also take the entries that have followed it.
                Change::Deleted | Change::MapDropped { .. } => {
                    self.refuse_entity(origin.0, &why);
                    continue;
                }
            };
            self.refusals.insert(origin, RowRefusal { entry, why });
        }
        let all = std::mem::take(rows).into_iter().zip(std::mem::take(&mut self.origins));
        (*rows, self.origins) = all.filter(|(_, origin)| !self.refusals.contains_key(origin)).unzip();
        Ok(())
    }

    fn refuse_entity(&mut self, index: usize, why: &str) {
        for row in self.entities[index].rows.keys().chain([&Marked::Fields]) {
            self.refusals.insert((index, row.clone()), RowRefusal { entry: None, why: why.to_owned() });
        }
    }

    /// Returns the rows that the confirmation has to name.
    pub(super) fn settled(mut self, is_copy: bool) -> Vec<Settled> {
        let mut settled = Vec::new();
        for (index, entity) in self.entities.into_iter().enumerate() {
            for row in entity.rows.into_keys().chain([Marked::Fields]) {
                let refusal = self.refusals.remove(&(index, row.clone()));
                // Few rows of a copy have a mark, and sending one again does no harm, unless it is a drop.
                if !is_copy || refusal.is_some() || matches!(row, Marked::Drop(_)) {
                    let mark = Mark { entity_type: entity.entity_type, entity: entity.id.clone(), row };
                    settled.push(Settled { mark, seen: entity.seen, refusal });
                }
            }
        }
        settled
    }
}

/// Returns the field that has a map of the entity with the last of these rows, unless its fields are refused too.
fn name_of_map(rows: &[Row], map: i64) -> Option<&'static str> {
    let own = rows.chunk_by(|one, next| one.id == next.id && one.entity_type == next.entity_type).next_back()?;
    let Change::Entity { maps, .. } = &own.first()?.change else { return None };
    maps.iter().find(|header| header.id == map).map(|header| header.name)
}

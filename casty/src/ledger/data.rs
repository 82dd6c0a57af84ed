//! Turns the [maps](super::maps) and the [indexed values](super::indexes) of an entity into the operations of its records.
//!
//! They depend on the fields of the actor, whose context has the ledger. So the cell keeps them beside the ledger.

use super::indexes::{Excess, Indexes, Stored};
use super::maps::{EachMap, MapChanges, Maps};
use super::{Ledger, OWNER_ID_BYTES_MAX, Operation, Payload, Refusal, Unsealed};
use crate::base::Level;
use crate::codec::fields::is_whole;
use crate::state::{Declared, IndexValues, Layout, Restoring};

/// The largest effect of one handler, in bytes: the entity's state, its id and the reply. They become one record of a
/// log.
pub(crate) const EFFECT_BYTES_MAX: usize = 3 << 20;

/// The maps and the indexed values of an entity. A cell also has this without any, if another version has stored some for it.
pub(crate) struct Data {
    maps: Maps,
    indexes: Indexes,
    /// The part of the next record. It is set when nothing can fail any more.
    next: Option<Prepared>,
}

/// The effects of a handler on maps and indexes.
pub(crate) struct Prepared {
    /// `None` if the record says nothing about the maps.
    maps: Option<MapChanges>,
    indexed: Stored,
    /// The indexed values, if they exceed a limit. [`Data::admit`] refuses them, or sets `indexed`.
    excess: Option<Box<Excess>>,
    /// Whether the row of indexed values is written.
    writes_indexed: bool,
}

impl Prepared {
    /// Returns the most bytes that the operations take in a log entry.
    pub(crate) fn bytes(&self) -> usize {
        let indexed = self.indexed.as_ref().map_or(0, |indexed| Operation::HEADER_BYTES + indexed.len());
        self.maps.as_ref().map_or(0, |maps| maps.bytes) + indexed
    }
}

impl Data {
    /// Creates the data of an entity whose stored state has the maps `stored` of this program or an earlier one, and the `held` ones.
    pub(crate) fn new(
        ledger: &mut Ledger,
        declared: &Declared,
        layout: &Layout,
        stored: Vec<u64>,
        held: Vec<u64>,
    ) -> Self {
        let maps = Maps::new(ledger, declared.maps, stored, held);
        let ids = declared.index_ids(layout).into_iter().map(|id| ledger.group.index_id(id)).collect();
        Self { maps, indexes: Indexes::new(ids), next: None }
    }

    /// Lets the maps that this thread restores read the entries of this entity.
    pub(crate) fn restoring(&self) -> Restoring {
        self.maps.restoring()
    }

    /// Notes the maps that an instance has loaded. Returns whether they are those of `state`, which `after_restore` may have changed.
    pub(crate) fn loaded(&mut self, each_map: EachMap<'_>, state: &[u8]) -> bool {
        self.maps.loaded(each_map, state)
    }

    pub(crate) fn has_indexes(&self) -> bool {
        !self.indexes.is_empty()
    }

    /// Takes the indexed values, and the changes of the maps for a record of the state's `version`. [`admit`](Self::admit) has to follow.
    /// After an error, the instance has to be restored.
    pub(crate) fn prepare(
        &mut self,
        values: IndexValues,
        each_map: EachMap<'_>,
        version: u32,
        level: u16,
    ) -> Result<Prepared, Unsealed> {
        let maps = self.maps.prepare(each_map, version)?;
        let mut prepared = Prepared { maps: Some(maps), indexed: None, excess: None, writes_indexed: false };
        match self.indexes.row_of(values, level) {
            Ok(row) => prepared.indexed = row,
            Err(excess) => prepared.excess = Some(excess),
        }
        Ok(prepared)
    }

    /// Fails unless the table can take prepared effects. Notes whether they change the indexed values.
    pub(crate) fn admit(&mut self, prepared: &mut Prepared, has_state: bool, ledger: &Ledger) -> Result<(), Refusal> {
        if let Some(excess) = prepared.excess.take() {
            prepared.indexed = self.indexes.row_without(*excess, has_state, ledger)?;
        }
        let bytes = prepared.bytes();
        if bytes > 0 {
            Refusal::check_size(Payload::MapChanges, bytes, EFFECT_BYTES_MAX)?;
            Refusal::check_size(Payload::EntityId, ledger.id().as_str().len(), OWNER_ID_BYTES_MAX)?;
            ledger.group.rows().map_err(Refusal::NoData)?;
            if ledger.group.level() < Level::DATA {
                return Err(Refusal::DataBelowLevel);
            }
        }
        prepared.writes_indexed = self.indexes.differs(&prepared.indexed, ledger)?;
        Ok(())
    }

    /// Adds prepared effects to the next record, which has this change of the state.
    pub(crate) fn accept(&mut self, mut prepared: Prepared, change: Option<&[u8]>) {
        // Without a change, no map has changed either. The state may still be that of an earlier version, and have its maps.
        let Some(change) = change else { return };
        // The table takes a whole state without indexed values for that of a program without indexes.
        prepared.writes_indexed |= prepared.indexed.is_some() && is_whole(change);
        self.next = Some(prepared);
    }

    /// Adds prepared effects to the next record, which builds an index. So it has the indexed values also if they are unchanged.
    pub(crate) fn accept_rewrite(&mut self, mut prepared: Prepared) {
        prepared.writes_indexed |= prepared.indexed.is_some();
        self.next = Some(prepared);
    }

    /// Has the next record drop all maps and indexed values, because it deletes the entity.
    pub(crate) fn delete(&mut self, ledger: &Ledger) -> Result<(), Refusal> {
        let writes_indexed = self.indexes.differs(&None, ledger)?;
        self.next =
            Some(Prepared { maps: Some(self.maps.prepare_deletion()), indexed: None, excess: None, writes_indexed });
        Ok(())
    }

    /// Has the next record remove the indexed values, whether the entity has any or not.
    pub(crate) fn remove_indexed_values(&mut self) {
        self.next = Some(Prepared { maps: None, indexed: None, excess: None, writes_indexed: true });
    }

    /// Adds the operations of the next record.
    pub(super) fn take(&mut self, operations: &mut Vec<Operation>) {
        let Some(prepared) = self.next.take() else { return };
        if let Some(maps) = prepared.maps {
            self.maps.take(maps, operations);
        }
        if prepared.writes_indexed {
            self.indexes.take(prepared.indexed, operations);
        }
    }
}

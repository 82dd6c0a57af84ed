//! Entities in an external store. The region loads an entity before its cell starts. After a change it saves the whole
//! row, instead of proposing a record to the group.
//!
//! A row is saved by compare-and-swap on its revision. A node that has lost its leadership can still save a row, until the
//! next leader saves the same row. If the next leader has loaded the row before that late save, its own save fails, and it
//! loads the entity again.
//!
//! A successful save therefore does not prove that this node still leads. So the region waits for a read index that starts
//! after the save, and only then sends the answers. The read index confirms that this node still leads, so every later
//! leader loads the saved row.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{CellKey, Change, Completion, Location, Save};
use crate::base::{BoxError, NodeKey, RequestId, SessionId, StableMap, label};
use crate::entity::external::{Loaded, SaveError};
use crate::entity::protocol::Outcome;
use crate::entity::table::ExternalRow;

/// An entity whose row has this many bytes of answers accepts no requests until callers have confirmed some answers.
/// All answers are saved with each change.
const ANSWER_BYTES_MAX: usize = 1 << 20;

/// The rows of the running entities that are in external stores.
#[derive(Default)]
pub(super) struct External {
    rows: StableMap<CellKey, Stored>,
    /// The rows that may have something to save.
    touched: BTreeSet<CellKey>,
}

/// The row of one entity, and the results that wait for its store.
pub(super) struct Stored {
    location: Arc<Location>,
    /// The revision of the row in the store.
    revision: u64,
    /// The row, including changes that are not saved yet.
    row: ExternalRow,
    /// The results that the running save includes.
    saving: Vec<Completion>,
    /// The results since that save began, in order.
    later: Vec<Completion>,
}

/// The next step for a row.
pub(super) enum Step {
    Save(Save),
    /// These results have changed nothing, and the state that they saw is saved.
    Saved(Vec<Completion>),
    Failed(SaveError),
}

impl External {
    pub(super) fn insert(&mut self, key: CellKey, location: Arc<Location>, (revision, row): Loaded) {
        self.rows.insert(key, Stored { location, revision, row, saving: Vec::new(), later: Vec::new() });
    }

    pub(super) fn get(&mut self, key: CellKey) -> Option<&mut Stored> {
        self.rows.get_mut(&key)
    }

    /// Adds a result, and its change if it has a record. The row is unchanged if this fails.
    pub(super) fn push(&mut self, change: Option<&Change<'_>>, completion: Completion) -> Result<(), BoxError> {
        let stored = self.rows.get_mut(&completion.cell).ok_or("its row is not loaded")?;
        change.map(|change| stored.row.apply(&completion.record(change))).transpose()?;
        self.touched.insert(completion.cell);
        stored.later.push(completion);
        Ok(())
    }

    /// Returns the rows that may have a [next step](Stored::next).
    pub(super) fn take_touched(&mut self) -> BTreeSet<CellKey> {
        std::mem::take(&mut self.touched)
    }

    /// Records that a save has succeeded, and returns its results. Changes that handlers have made meanwhile are saved next.
    pub(super) fn saved(&mut self, key: CellKey) -> Vec<Completion> {
        let Some(stored) = self.rows.get_mut(&key) else { return Vec::new() };
        self.touched.insert(key);
        stored.revision += 1;
        std::mem::take(&mut stored.saving)
    }

    /// Removes a row. Returns its location, the results in the running save, and the later ones.
    pub(super) fn remove(&mut self, key: CellKey) -> Option<(Arc<Location>, Vec<Completion>, Vec<Completion>)> {
        self.rows.remove(&key).map(|stored| (stored.location, stored.saving, stored.later))
    }

    /// Returns whether no result waits for a store.
    pub(super) fn is_saved(&self) -> bool {
        self.rows.values().all(|stored| stored.saving.is_empty() && stored.later.is_empty())
    }

    /// Iterates over the origins of the requests whose answers the rows keep.
    pub(super) fn origins(&self) -> impl Iterator<Item = NodeKey> {
        self.rows.values().flat_map(|stored| stored.row.origins())
    }

    #[cfg(any(test, feature = "sim-core"))]
    pub(super) fn completions(&self) -> impl Iterator<Item = &Completion> {
        self.rows.values().flat_map(|stored| stored.saving.iter().chain(&stored.later))
    }
}

impl Stored {
    /// Returns the answer to a request, if the row has it.
    pub(super) fn recorded(&self, id: RequestId) -> Option<Outcome> {
        self.row.recorded(id).map(Outcome::from)
    }

    /// Returns whether the row has no room for another answer.
    pub(super) fn is_full(&self) -> bool {
        self.row.answer_bytes() >= ANSWER_BYTES_MAX
    }

    /// Drops the answers that no caller asks for any more: those below these floors, and those of refused origins.
    pub(super) fn prune(&mut self, floor: impl Fn(SessionId) -> Option<u64>, refused: impl Fn(NodeKey) -> bool) {
        self.row.prune(floor, refused);
    }

    /// Returns the next step, unless a save is running.
    pub(super) fn next(&mut self, cell: CellKey) -> Option<Step> {
        if !self.saving.is_empty() {
            return None;
        }
        if self.later.iter().all(|completion| completion.version.is_none()) {
            return Some(Step::Saved(std::mem::take(&mut self.later)));
        }
        Some(match self.row.encode() {
            Ok(row) => {
                self.saving = std::mem::take(&mut self.later);
                Step::Save(Save { cell, location: self.location.clone(), revision: self.revision, row })
            }
            Err(error) => {
                Step::Failed(SaveError::Unavailable(format!("cannot save `{}`: {error}", label(&self.location.key))))
            }
        })
    }
}

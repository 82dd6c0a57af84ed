//! Counts the entities of a table, and finds the largest ones.

use std::io;

use serde::{Deserialize, Serialize};

use super::row::row_key;
use super::{IdRange, Row, SharedState};
use crate::entity::ranking::{Ranked, Ranking};
use crate::state::headers_in;

/// A page ends after this many bytes of state.
const SIZED_BYTES_MAX: usize = 8 << 20;

/// The sizes of some entities of one type.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Sizes {
    pub(crate) entities: u64,
    /// The size of their states, events and maps.
    pub(crate) bytes: u64,
    pub(crate) largest: Vec<Ranked>,
}

impl Sizes {
    pub(crate) fn add(&mut self, other: Self) {
        self.entities = self.entities.saturating_add(other.entities);
        self.bytes = self.bytes.saturating_add(other.bytes);
        let mut largest = Ranking::default();
        for ((entity_type, id), bytes) in self.largest.iter().chain(&other.largest) {
            largest.raise(*entity_type, id, *bytes);
        }
        self.largest = largest.top();
    }
}

impl SharedState {
    /// Returns the sizes of one page of a type's entities, whose ids begin at `from`, and where the next page begins. This may take
    /// milliseconds, and does not hold the table meanwhile.
    pub(crate) fn sizes(&self, entity_type: u32, from: Vec<u8>) -> io::Result<(Sizes, Option<Vec<u8>>)> {
        let page = self.ids(entity_type, &IdRange { prefix: String::new(), from, limit: usize::MAX })?;
        let rows = self.lock().rows.clone();
        let mut sizes = Sizes::default();
        let mut largest = Ranking::default();
        let mut next = page.next;
        let mut read = 0;
        for id in page.ids {
            if read >= SIZED_BYTES_MAX {
                next = Some(id.into_bytes());
                break;
            }
            // Without the lock, a new snapshot may remove the events of a row between two reads.
            let row = Row::read(&*rows, &row_key(entity_type, &id)).or_else(|_| self.row(entity_type, &id))?;
            // The entity may have been deleted since it was listed.
            let Some(Row { state: Some(state), events, .. }) = row else { continue };
            let own = state.len() + events.iter().map(|events| events.len()).sum::<usize>();
            let bytes = own as u64 + headers_in(&state).map(|(_, header)| header.bytes).sum::<u64>();
            read += own;
            sizes.entities += 1;
            sizes.bytes += bytes;
            largest.raise(entity_type, &id.into(), bytes);
        }
        sizes.largest = largest.top();
        Ok((sizes, next))
    }
}

//! Reads from a table what an operator sees of one entity.

use std::io;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{Row, RowName, SharedState, rows_prefix};
use crate::actor::stored::{Space, StoredReminder, unpack};

/// The most bytes of state and events that are read for an operator.
const LOOK_BYTES_MAX: usize = 12 << 20;

/// The committed rows of an entity that has state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Committed {
    pub(crate) records: u64,
    /// The size of the state and the events.
    pub(crate) bytes: u64,
    /// The state and the events after it, unless they are too large.
    pub(crate) state: Option<(Bytes, Vec<Bytes>)>,
    /// The name of each reminder, when it is due in milliseconds, and whether it repeats.
    pub(crate) reminders: Vec<(String, u64, bool)>,
}

impl Committed {
    /// Returns `None` if the row has no state.
    pub(crate) fn of(Row { version, state, events }: Row) -> Option<Self> {
        let state = state?;
        let bytes = state.len() + events.iter().map(Bytes::len).sum::<usize>();
        let state = (bytes <= LOOK_BYTES_MAX).then_some((state, events));
        Some(Self { records: version, bytes: bytes as u64, state, reminders: Vec::new() })
    }
}

impl SharedState {
    /// Returns the rows of an entity, if it has state. This may read a disk.
    pub(crate) fn look(&self, entity_type: u32, id: &str) -> io::Result<Option<Committed>> {
        let mut reminders = Vec::new();
        self.visit_keys(&rows_prefix(Space::Reminders, Some((entity_type, Some(id)))), &mut |key| {
            let name = RowName::of_key(Space::Reminders, key).ok_or(io::ErrorKind::InvalidData)?;
            if let Some(row) = self.entity_row(&name)? {
                let StoredReminder { when, planned, .. } = unpack(&row.content).map_err(io::Error::other)?;
                reminders.push((String::from_utf8_lossy(&name.name).into_owned(), planned, when.repeats()));
            }
            Ok(true)
        })?;
        // The state is read last, so that it has the changes of each firing whose reminder is gone.
        let row = self.lock().row(entity_type, id)?;
        Ok(row.and_then(Committed::of).map(|committed| Committed { reminders, ..committed }))
    }
}

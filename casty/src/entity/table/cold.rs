//! Reads rows that may be only on the disk. Nobody holds the lock of the table while a disk is read, because the region and `apply` need it.

use std::io;

use bytes::Bytes;

use super::entity_rows::is_timed;
use super::record::{Command, Step, decode_command};
use super::row::{Row, row_key};
use super::{RowName, SharedState};
use crate::base::{ThreadRng, disk_wait};
use crate::codec::fields::ChangeBytes;
use crate::ledger::Space;
use crate::raft::Read;
use crate::storage::StateStore;

/// A row that a log entry needs.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Needed {
    Row(Vec<u8>),
    /// The main row of an entity with its snapshot and its events, all of which the entry removes.
    Entity(Vec<u8>),
}

impl SharedState {
    /// Returns whether reads have had to wait for a disk lately.
    pub(crate) fn reads_slowly(&self) -> bool {
        self.lock().rows.reads_slowly()
    }

    /// Reads rows. If that waits for a disk, the other tasks of this thread continue.
    pub(super) fn read<T>(&self, read: impl FnOnce(&dyn StateStore) -> T) -> T {
        let rows = self.lock().rows.clone();
        disk_wait::allow(|| read(&*rows))
    }

    /// Brings rows into the cache with several reads at a time, if reads are slow.
    pub(crate) fn read_ahead(&self, names: &mut dyn Iterator<Item = RowName>) {
        // A simulation allows no other thread.
        if !self.reads_slowly() || ThreadRng::is_seeded() {
            return;
        }
        self.read(|rows| {
            let keys: Vec<_> = names.map(|name| name.key()).filter(|key| !rows.is_in_memory(key)).collect();
            // A single read gains nothing from a thread. An error is left to the later read of the same row.
            if keys.len() > 1 {
                disk_wait::read_all(keys.len(), &|position| drop(rows.get(&keys[position])));
            }
        });
    }

    /// Returns the row of an entity, or `None` if the entity has never changed.
    pub(crate) fn row(&self, entity_type: u32, id: &str) -> io::Result<Option<Row>> {
        // An entity can have several rows, which fit each other only under the lock. So the first read only fills the cache.
        if self.reads_slowly() {
            let _ = self.read(|rows| Row::read(rows, &row_key(entity_type, id)));
        }
        self.lock().row(entity_type, id)
    }

    /// Returns the reads that bring the rows into the cache which these log entries need.
    pub(super) fn reads_for(&self, commands: &[Bytes]) -> Vec<Read> {
        let mut needed = Vec::new();
        for command in commands {
            if let Ok(command) = decode_command(command) {
                add_needed(&command, &mut needed);
                let marks = match &command {
                    Command::Batch(records, steps) => self.lock().keys_of_marks(records, steps),
                    Command::Mirror(step) => self.lock().keys_of_step(step),
                    _ => Vec::new(),
                };
                needed.extend(marks.into_iter().map(Needed::Row));
            }
        }
        needed.sort_unstable();
        needed.dedup();
        let rows = self.lock().rows.clone();
        let mut reads: Vec<Read> = Vec::new();
        // An error is left to `apply`, which reads the same rows.
        for needed in needed {
            let rows = rows.clone();
            match needed {
                Needed::Row(key) if rows.is_in_memory(&key) => {}
                Needed::Row(key) => reads.push(Box::new(move || drop(rows.get(&key)))),
                Needed::Entity(key) => reads.push(Box::new(move || drop(Row::read(&*rows, &key)))),
            }
        }
        reads
    }
}

/// Adds the rows that `apply` reads for a command.
fn add_needed(command: &Command<'_>, needed: &mut Vec<Needed>) {
    let Command::Batch(records, steps) = command else { return };
    for record in records {
        let key = row_key(record.entity_type, record.entity);
        needed.push(match record.change.map(ChangeBytes::decode) {
            Some(Ok(ChangeBytes::Whole(_) | ChangeBytes::Snapshot(_) | ChangeBytes::Delete)) => Needed::Entity(key),
            _ => Needed::Row(key),
        });
    }
    for step in steps {
        match step {
            Step::Of(position, operation) => {
                if let Some(record) = records.get(*position as usize)
                    && let Some((space, name, _)) = operation.row()
                    // The other rows are written without a look at the old ones.
                    && (is_timed(space) || space == Space::Indexed)
                {
                    let row = RowName {
                        space,
                        entity_type: record.entity_type,
                        entity: record.entity.into(),
                        name: name.clone(),
                    };
                    needed.push(Needed::Row(row.key()));
                }
            }
            Step::Move(step) => needed.push(Needed::Row(step.row.key())),
            Step::Complete { .. } => {}
        }
    }
}

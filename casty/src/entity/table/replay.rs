//! Applies the log of a stopped node to the rows of its snapshot, to show its entities and the posts that it has handled.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::record::{Command, Step, decode_command, is_split};
use super::{GroupState, RowInfo, SharedState, describe_row};
use crate::base::BoxError;
use crate::ledger::Operation;
use crate::raft::Machine;
use crate::storage::{Change, FrozenRows, MemoryState};

/// The entities that the entries after a snapshot change. Only their rows are held in memory.
pub(crate) struct Replay<'a> {
    commands: &'a [(u64, Bytes)],
    changed: BTreeSet<(u32, &'a str)>,
    rows: Vec<(Vec<u8>, Vec<u8>)>,
}

impl<'a> Replay<'a> {
    /// Takes the commands after the snapshot, with their indexes.
    pub(crate) fn new(commands: &'a [(u64, Bytes)]) -> Self {
        let mut changed = BTreeSet::new();
        for (_, command) in commands {
            if let Ok(Command::Batch(records, _)) = decode_command(command) {
                changed.extend(records.iter().map(|record| (record.entity_type, record.entity)));
            }
        }
        Self { commands, changed, rows: Vec::new() }
    }

    /// Takes a row of the snapshot. Shows it now if no command changes it.
    pub(crate) fn add(&mut self, key: &[u8], row: &[u8], show: &mut dyn FnMut(RowInfo<'_>)) {
        let Some(info) = describe_row(key, row) else { return };
        if self.changed.contains(&(info.entity_type, info.id)) {
            self.rows.push((key.to_vec(), row.to_vec()));
        } else {
            show(info);
        }
    }

    /// Returns the highest term in the numbers of the posts that the snapshot with this head or the commands have handled.
    pub(crate) fn highest_handled_term(&self, head: Option<&[u8]>) -> Result<u64, BoxError> {
        let mut table = SharedState::new(GroupState::new(Box::new(MemoryState::default())));
        if let Some(head) = head {
            table.restore(head, None)?;
        }
        let mut highest = table.lock().highest_handled_term();
        for (_, command) in self.commands {
            let Ok(Command::Batch(_, steps)) = decode_command(command) else { continue };
            for step in steps {
                if let Step::Of(_, Operation::Handled(range)) = step {
                    highest = highest.max(range.number.term);
                }
            }
        }
        Ok(highest)
    }

    /// Applies the commands after the snapshot with this head, and shows the other rows.
    pub(crate) fn finish(self, head: Option<&[u8]>, show: &mut dyn FnMut(RowInfo<'_>)) -> Result<(), BoxError> {
        let mut table = SharedState::new(GroupState::new(Box::new(MemoryState::default())));
        head.map(|head| table.restore(head, None)).transpose()?;
        table.lock().rows.write(&self.rows.iter().map(|(key, row)| Change::Put(key, row)).collect::<Vec<_>>())?;
        // The file may have no child of these splits, and its entities then count as those of the parent.
        for (index, command) in self.commands.iter().filter(|(_, command)| !is_split(command)) {
            table.apply(*index, command)?;
        }
        let FrozenRows::Here(mut rows) = table.lock().rows.freeze()? else {
            return Err("the rows are not in memory".into());
        };
        rows.read(usize::MAX)?.iter().filter_map(|(key, row)| describe_row(key, row)).for_each(show);
        Ok(())
    }
}

//! The replicated state machine of a group.

use bytes::Bytes;

use crate::base::BoxError;
use crate::storage::{FrozenRows, StagedRows};

/// The state that a group replicates. Every replica applies the same commands in the same order, each exactly once.
///
/// The state consists of a *head* and, if the machine has a table, of rows. The head is always written and sent whole.
/// Of the rows, only the changed ones are written.
pub trait Machine: Send + Sync + 'static {
    /// Applies a committed command and returns the output for the caller that proposed it on this node. The result must
    /// depend only on the commands so far. `index` is the position of the command in the log. Indexes increase, but not
    /// every index belongs to a command.
    ///
    /// Return an error only if this replica cannot keep the state, for example because its disk is full. The group then
    /// stops on this node. An invalid command is not an error: report it in the output, which is the same on every
    /// replica.
    fn apply(&mut self, index: u64, command: &Bytes) -> Result<Bytes, BoxError>;

    /// Returns whether [`apply`](Self::apply) would wait for a disk, unless its rows are read ahead.
    fn wants_read_ahead(&self) -> bool {
        false
    }

    /// Returns the reads that prepare for the next commands. They run at the same time, and end before the first command is applied.
    fn read_ahead(&self, _commands: &[Bytes]) -> Vec<Read> {
        Vec::new()
    }

    /// Returns the whole current state. Called when a follower needs entries that are no longer in the log, before a
    /// log on disk is compacted, and after many changes.
    fn snapshot(&self) -> Result<MachineSnapshot, BoxError>;

    /// Prepares to receive rows from another node. When all rows have arrived, they are passed to [`Machine::restore`].
    /// Returns `None` if the machine has no table.
    fn stage(&self) -> Result<Option<Box<dyn StagedRows>>, BoxError> {
        Ok(None)
    }

    /// Replaces the whole state with a snapshot from another node, or with the state that this node has saved earlier.
    /// `rows` is `None` if the machine has no table, or if its table already has the rows. After an error the group
    /// stops, because the state is then undefined.
    fn restore(&mut self, head: &[u8], rows: Option<Box<dyn StagedRows>>) -> Result<(), BoxError>;

    /// Returns the size of the changed rows that are only in memory until the next snapshot, in bytes.
    fn unsaved_bytes(&self) -> u64 {
        0
    }
}

/// A read that brings rows into a cache. It may block.
pub type Read = Box<dyn FnOnce() + Send>;

/// The state of a machine at one moment.
pub struct MachineSnapshot {
    /// The state without the rows.
    pub head: Bytes,
    /// The rows, if the machine has a table.
    pub rows: Option<FrozenRows>,
}

impl From<Vec<u8>> for MachineSnapshot {
    fn from(head: Vec<u8>) -> Self {
        Self { head: head.into(), rows: None }
    }
}

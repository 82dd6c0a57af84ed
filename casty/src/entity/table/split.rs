//! Divides a table when its group splits.

use std::io;

use bytes::Bytes;

use super::{GroupState, SharedState, snapshot};
use crate::storage::StateStore;

/// The first state of a group that is split off. It has all recorded answers and handled posts of its parent, so no request runs twice.
pub(crate) struct Child {
    pub(crate) first: u8,
    pub(crate) end: u8,
    pub(crate) head: Bytes,
    /// `None` if the rows are on a disk, where both groups share them.
    pub(crate) rows: Option<Box<dyn StateStore>>,
}

impl GroupState {
    /// Applies a split. One at or above the end does nothing.
    pub(super) fn split(&mut self, first: u8, creates: bool) -> io::Result<()> {
        if first >= self.end {
            return Ok(());
        }
        let mirrors = self.mirrors.split_off(first);
        let head = snapshot::encode_head_with(self, 0, &mirrors).map_err(io::Error::other)?;
        let (end, rows) = (std::mem::replace(&mut self.end, first), self.rows.split_off(first));
        self.child = creates.then_some(Child { first, end, head, rows });
        Ok(())
    }
}

impl SharedState {
    /// Returns the bucket after the last one of the table.
    pub(crate) fn end(&self) -> u8 {
        self.lock().end
    }

    /// Returns the bucket after the last one that the table has, or keeps for a child that is about to be created.
    pub(crate) fn reach(&self) -> u8 {
        let state = self.lock();
        state.child.as_ref().map_or(state.end, |child| child.end)
    }

    pub(crate) fn can_split(&self) -> bool {
        self.lock().rows.can_split()
    }

    /// Takes the child of the split that was just applied, if it has one.
    pub(crate) fn take_child(&self) -> Option<Child> {
        self.lock().child.take()
    }

    /// Returns whether the rows have more than about this many bytes. This may take long, and does not hold the table meanwhile.
    pub(crate) fn is_larger_than(&self, bytes: u64) -> io::Result<bool> {
        let rows = self.lock().rows.clone();
        rows.is_larger_than(bytes)
    }
}

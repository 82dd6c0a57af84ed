//! Gives the groups that share a generation after splits rows of their own.
//!
//! One group stays in the generation. The writer copies the rows of the others to new generations in small steps, and a checkpoint also
//! changes the rows that are copied already. One transaction then *switches* their snapshots to the copies, and a sweep removes the old
//! rows. Until the switch, a copy is a generation without an owner, which each release removes when it starts.
//!
//! This module has the state that the transactions share. The [planner](super::separation_planner) chooses the steps.

use std::sync::Arc;

use parking_lot::{Mutex, RwLock};

use super::rows::Generation;
use crate::base::{Buckets, GroupId};
use crate::storage::SeparationState;
use crate::storage::bucket::owns;

/// The work of one transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SeparationStep {
    /// Reads about this many bytes of the shared generation, and adds them to the copies.
    Copy(usize),
    /// Makes the complete copies the rows of their groups.
    Switch,
    /// Removes the rows without an owner among about this many bytes of a generation.
    Sweep(Generation, usize),
}

/// The separation of a file's rows. Only the writer changes it.
#[derive(Default)]
pub(super) struct Separation {
    state: Mutex<SeparationState>,
    pass: Mutex<Option<CopyPass>>,
    /// The generations that have old rows or useless copies.
    unswept: Mutex<Vec<Generation>>,
    pub(super) moved: Arc<MovedRows>,
}

/// One walk through a shared generation.
#[derive(Clone)]
pub(super) struct CopyPass {
    pub(super) source: Generation,
    /// The first key that is not copied yet. `None` if the copies are complete.
    pub(super) next: Option<Vec<u8>>,
    /// Never empty. Snapshots in `source` own all their buckets.
    pub(super) copies: Vec<RowCopy>,
}

/// A generation with all rows that some buckets have before the next key of the pass.
#[derive(Clone, Copy)]
pub(super) struct RowCopy {
    pub(super) buckets: Buckets,
    pub(super) target: Generation,
}

/// The switches since the file was opened, oldest first. There is at most one for each split.
///
/// A table keeps naming the generation with which it began, and so does its queued work. They look up here where the rows are now.
#[derive(Default)]
pub(super) struct MovedRows(RwLock<Vec<RowMove>>);

struct RowMove {
    group: GroupId,
    from: Generation,
    to: Generation,
}

impl Separation {
    pub(super) fn state(&self) -> SeparationState {
        *self.state.lock()
    }

    pub(super) fn set_state(&self, state: SeparationState) {
        *self.state.lock() = state;
    }

    pub(super) fn pass(&self) -> Option<CopyPass> {
        self.pass.lock().clone()
    }

    pub(super) fn start_pass(&self, source: Generation, copies: Vec<RowCopy>) {
        *self.pass.lock() = Some(CopyPass { source, next: Some(Vec::new()), copies });
    }

    pub(super) fn advance(&self, next: Option<Vec<u8>>) {
        if let Some(pass) = &mut *self.pass.lock() {
            pass.next = next;
        }
    }

    pub(super) fn take_pass(&self) -> Option<CopyPass> {
        self.pass.lock().take()
    }

    /// Returns whether a generation is a copy that is being filled. It has no owner yet, but must not be swept.
    pub(super) fn is_copy(&self, generation: Generation) -> bool {
        self.pass.lock().as_ref().is_some_and(|pass| pass.copies.iter().any(|copy| copy.target == generation))
    }

    /// Gives up the copies of a generation that have a bucket in `mask`, and has them swept.
    pub(super) fn abandon(&self, source: Generation, mask: u128) {
        let mut current = self.pass.lock();
        let Some(pass) = current.as_mut().filter(|pass| pass.source == source) else { return };
        for copy in pass.copies.extract_if(.., |copy| copy.buckets.mask() & mask != 0) {
            self.add_unswept(copy.target);
        }
        if pass.copies.is_empty() {
            *current = None;
        }
    }

    pub(super) fn unswept(&self) -> Vec<Generation> {
        self.unswept.lock().clone()
    }

    pub(super) fn add_unswept(&self, generation: Generation) {
        self.unswept.lock().push(generation);
    }

    pub(super) fn set_swept(&self, generation: Generation) {
        self.unswept.lock().retain(|unswept| *unswept != generation);
    }
}

impl CopyPass {
    /// Returns the copy that has to follow a change of this row.
    pub(super) fn target_of(&self, key: &[u8]) -> Option<Generation> {
        if self.next.as_deref().is_some_and(|next| next <= key) {
            return None;
        }
        self.copies.iter().find(|copy| owns(copy.buckets, key)).map(|copy| copy.target)
    }
}

impl MovedRows {
    /// Returns the generation that now has the rows which a group had in `generation`.
    pub(super) fn current(&self, group: GroupId, mut generation: Generation) -> Generation {
        for moved in &*self.0.read() {
            if moved.group == group && moved.from == generation {
                generation = moved.to;
            }
        }
        generation
    }

    /// Leads reads to a copy. An earlier transaction must have completed it, because they do not wait for the commit of this one.
    pub(super) fn add(&self, group: GroupId, from: Generation, to: Generation) {
        self.0.write().push(RowMove { group, from, to });
    }
}

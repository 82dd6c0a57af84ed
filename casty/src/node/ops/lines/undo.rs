//! The states that an import may overwrite, because a point of the archive has them.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use crate::base::EntityId;
use crate::storage::archive::Point;

/// A point of the archive that undoes an import into some entities. [`Monitor::undo_point`](crate::monitor::Monitor::undo_point) makes it,
/// and [`JsonLines::unless_changed_since`](super::JsonLines::unless_changed_since) takes it.
#[derive(Clone)]
pub struct UndoPoint {
    pub(crate) point: Point,
    /// It lacks the entities that were written while the point was made.
    pub(crate) fingerprints: Arc<BTreeMap<EntityId, Fingerprint>>,
}

impl UndoPoint {
    /// Returns the point.
    pub fn point(&self) -> Point {
        self.point
    }
}

impl fmt::Debug for UndoPoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("UndoPoint").field("point", &self.point).finish_non_exhaustive()
    }
}

/// A hash of the state, the events and the entries of an entity.
#[derive(PartialEq, Eq)]
pub(crate) struct Fingerprint(pub(crate) u128);

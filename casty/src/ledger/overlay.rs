//! The rows of an entity's uncommitted records. They lie on top of the table.
//!
//! Only the entity's cell puts these rows. So a read is right whether or not the table has applied an uncommitted record.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

use super::{Number, Operation, PostRange, Source, Space};
use crate::base::Span;

/// An idle entity keeps the rows of its last records only below this number and size. Otherwise it wakes once more, to drop them.
const IDLE_ROWS: usize = 16;
const IDLE_ROW_BYTES: usize = 2 << 10;

/// The spaces whose rows a cell reads before their commit. It never reads a post again, reads a page only in a later firing, and
/// remembers its indexed values and its dropped maps itself.
const SPACES: [Space; 4] = [Space::Reminders, Space::Keys, Space::Entries, Space::Queued];

#[derive(Default)]
pub(super) struct Overlay {
    /// The rows of each of the [`SPACES`], by their names. The box keeps the first node of a tree small.
    rows: [BTreeMap<Bytes, Box<Uncommitted>>; SPACES.len()],
    /// Each change as its version, the position of its space and its name, in the order of the records.
    order: VecDeque<(u64, usize, Bytes)>,
    /// The posts that the records have handled, each with its version.
    handled: VecDeque<(u64, PostRange)>,
    /// The version of the last record with many bytes of rows, until it is committed.
    large: Option<u64>,
}

struct Uncommitted {
    change: Change,
    /// The last record that has changed the row.
    version: u64,
    /// The last record that has put or removed it.
    replaced_in: u64,
}

/// How a row differs from that in the table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Change {
    /// The row is new, and has no number yet.
    Put {
        due: u64,
        content: Bytes,
    },
    /// Only the content differs.
    Amended(Bytes),
    Removed,
}

impl Change {
    /// Returns the change of a row after one more operation on it.
    pub(super) fn after(before: Option<Self>, operation: &Operation) -> Option<Self> {
        match (operation, before) {
            (Operation::Put { due, content, .. }, _) => Some(Self::Put { due: *due, content: content.clone() }),
            (Operation::Remove { .. }, _) => Some(Self::Removed),
            (Operation::Amend { content, .. }, Some(Self::Put { due, .. })) => {
                Some(Self::Put { due, content: content.clone() })
            }
            (Operation::Amend { content, .. }, Some(Self::Amended(_)) | None) => Some(Self::Amended(content.clone())),
            // The table amends no row that is gone.
            (Operation::Amend { .. } | Operation::Handled(_) | Operation::MapMoved, before) => before,
        }
    }

    pub(super) fn content(&self) -> Option<&Bytes> {
        match self {
            Self::Put { content, .. } | Self::Amended(content) => Some(content),
            Self::Removed => None,
        }
    }
}

fn position(space: Space) -> Option<usize> {
    SPACES.iter().position(|kept| *kept == space)
}

impl Overlay {
    /// Returns whether a later read may depend on an operation.
    pub(super) fn keeps(operation: &Operation) -> bool {
        operation.row().is_none_or(|(space, ..)| position(space).is_some())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.order.is_empty() && self.handled.is_empty()
    }

    /// Adds the operations of the record with this version.
    pub(super) fn add(&mut self, version: u64, operations: &[Operation]) {
        debug_assert!(self.order.back().is_none_or(|(last, ..)| *last < version), "records are added in their order");
        let mut bytes = 0;
        for operation in operations {
            if let Operation::Handled(range) = operation {
                self.handled.push_back((version, *range));
            } else if let Some((space, name, content)) = operation.row()
                && let Some(position) = position(space)
            {
                bytes += name.len() + content.map_or(0, Bytes::len);
                self.change(version, position, name, operation);
            }
        }
        if bytes >= IDLE_ROW_BYTES || self.order.len() > IDLE_ROWS {
            self.large = Some(version);
        }
    }

    fn change(&mut self, version: u64, position: usize, name: &Bytes, operation: &Operation) {
        let rows = &mut self.rows[position];
        let amended = if matches!(operation, Operation::Amend { .. }) { rows.remove(name) } else { None };
        let replaced_in = amended.as_ref().map_or(version, |before| before.replaced_in);
        if let Some(change) = Change::after(amended.map(|before| before.change), operation) {
            rows.insert(name.clone(), Box::new(Uncommitted { change, version, replaced_in }));
            self.order.push_back((version, position, name.clone()));
        }
    }

    /// Forgets the changes that the table has, because the records up to this version are committed.
    pub(super) fn committed(&mut self, committed: u64) {
        while self.handled.pop_front_if(|(version, _)| *version <= committed).is_some() {}
        while let Some((_, position, name)) = self.order.pop_front_if(|(version, ..)| *version <= committed) {
            let rows = &mut self.rows[position];
            let Some(row) = rows.get_mut(&name) else { continue };
            if row.version <= committed {
                rows.remove(&name);
            } else if row.replaced_in <= committed
                && let Change::Put { content, .. } = &row.change
            {
                // A later record has amended the row. The table has its number now, and a firing with that number must find it.
                row.change = Change::Amended(content.clone());
            }
        }
        if self.large.take_if(|version| *version <= committed).is_some() {
            self.order.shrink_to_fit();
        }
    }

    pub(super) fn large_record(&self) -> Option<u64> {
        self.large
    }

    pub(super) fn get(&self, space: Space, name: &[u8]) -> Option<&Change> {
        self.rows[position(space)?].get(name).map(|row| &row.change)
    }

    /// Iterates over the changed rows in a span of names.
    pub(super) fn range(&self, space: Space, names: &Span) -> impl DoubleEndedIterator<Item = (&[u8], &Change)> {
        let rows = position(space).map(|position| self.rows[position].range::<[u8], _>(names.bounds()));
        rows.into_iter().flatten().map(|(name, row)| (&**name, &row.change))
    }

    pub(super) fn has_handled(&self, source: Source, number: Number) -> bool {
        self.handled.iter().any(|(_, range)| range.has(source, number))
    }
}

//! The part of a table that its mirrors need. `docs/internals/mirrors.md` describes the whole.
//!
//! The table [marks] each row that changes. The leader [reads](read) the marked rows, and records its progress with [steps](step) in the log.

mod marks;
mod read;
mod size;
mod step;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tokio::sync::watch;

pub(crate) use self::marks::{List, Mark, MarkCounts, Marked, RowRefusal};
pub(crate) use self::read::{Cursor, ReadEntity, Walk};
pub(crate) use self::size::BatchSize;
pub(crate) use self::step::{Action, MirrorStep, Settled};
use super::SharedState;
use crate::storage::mirror::Position;

/// The most mirrors of a cluster.
pub(crate) const MIRRORS_MAX: usize = 4;

/// The section of a table's head with its mirrors.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Mirrors {
    /// Gives marks their stamps, and heads their revisions.
    counter: u64,
    heads: Vec<Head>,
    /// The names with which no program may begin a mirror without an operator.
    retired: Vec<String>,
}

/// The state of one mirror in one group. It stays true for both halves of a split.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Head {
    name: String,
    /// Stands for the name in the keys of marks.
    slot: u8,
    /// Changes with each step, and with a split.
    revision: u64,
    /// The id of the cluster that has begun the copy. A restored cluster has another one.
    pub(crate) cluster: u64,
    pub(crate) shape: Shape,
    /// It is `false` after the marks have used up their space, and for a retired mirror.
    pub(crate) is_marking: bool,
    /// The last position that the sink is known to have had, and the later ones that may have reached it.
    confirmed: Option<Position>,
    announced: Vec<Position>,
    /// The highest number of all these.
    pub(crate) last_number: u64,
    /// How many announcements in a row were the last step of their leader. Their rows may have crashed it.
    pub(crate) unanswered: u8,
    pub(crate) copy: i64,
    /// Where the copy continues, until it is complete.
    pub(crate) cursor: Option<Cursor>,
    /// The number of rows that the copy has read.
    pub(crate) copied: u64,
    /// Whether the sink would differ even after this copy and all marks.
    pub(crate) needs_copy: bool,
    /// The first stamp since the begin of the copy at which a map may have moved into a hidden field, or out of one.
    pub(crate) moved_at: Option<u64>,
    /// Whether changes have got no marks, and no later copy is complete.
    pub(crate) has_gap: bool,
    /// The sink has all changes before this time. The next leader continues with that lag.
    pub(crate) behind_since_ms: Option<u64>,
    pub(crate) waiting: MarkCounts,
    pub(crate) refused: MarkCounts,
}

/// A mirror as the program of a leader has it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Shape {
    /// Differs between programs that would send other rows for the same entities.
    pub(crate) fingerprint: u64,
    pub(crate) types: BTreeMap<u32, MapsOfType>,
    /// The space for the marks of each list.
    pub(crate) bytes_max: u64,
}

/// Which maps of an entity type a mirror has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum MapsOfType {
    None,
    Some,
    All,
}

/// All that a table knows of one mirror, at one moment.
#[derive(Clone, Debug)]
pub(crate) struct View {
    pub(crate) head: Option<Head>,
    /// It is 0 without a head.
    pub(crate) revision: u64,
    /// No mark has a higher stamp.
    pub(crate) counter: u64,
    pub(crate) is_retired: bool,
    pub(crate) has_free_slot: bool,
    /// The bucket after the last one of the table.
    pub(crate) end: u8,
}

impl Head {
    /// Returns whether this history of the group has sent the batch with this position, and has confirmed no later one.
    pub(crate) fn knows(&self, position: Position) -> bool {
        // The head of a restored cluster keeps the positions of the earlier cluster until its first batch.
        position.cluster == self.cluster && (self.confirmed == Some(position) || self.announced.contains(&position))
    }

    /// Returns whether the sink lacks changes, apart from the refused ones.
    pub(crate) fn is_behind(&self) -> bool {
        self.waiting.rows() > 0 || self.has_gap
    }

    /// Returns whether each row that differs in the sink has a mark.
    pub(crate) fn is_complete(&self) -> bool {
        self.is_marking && self.cursor.is_none() && !self.awaits_copy()
    }

    /// Returns whether a copy has ended, and another one has to follow.
    pub(crate) fn awaits_copy(&self) -> bool {
        self.cursor.is_none() && (self.needs_copy || self.moved_at.is_some())
    }

    /// Returns whether no change up to this stamp waits for a copy that can run.
    pub(crate) fn is_copied_through(&self, stamp: u64) -> bool {
        let needs_copy = self.needs_copy || self.moved_at.is_some_and(|moved_at| moved_at <= stamp);
        self.is_marking && self.cursor.is_none() && !(needs_copy && self.has_room_for_refusals())
    }

    pub(crate) fn has_room_for_refusals(&self) -> bool {
        self.refused.bytes() < self.shape.bytes_max
    }
}

impl Mirrors {
    pub(super) fn is_unused(&self) -> bool {
        *self == Self::default()
    }

    /// Returns whether a sink may have deleted entities of this type that no mark names. Only the end of a copy removes those.
    pub(super) fn may_have_stale_rows(&self, entity_type: u32) -> bool {
        let mut heads = self.heads.iter().filter(|head| head.shape.types.contains_key(&entity_type));
        heads.any(|head| !head.is_marking || head.has_gap || head.needs_copy || head.cursor.is_some())
    }

    pub(super) fn has_heads(&self) -> bool {
        !self.heads.is_empty()
    }

    /// Keeps the buckets below `first`, and returns the section of the group that gets the others.
    pub(super) fn split_off(&mut self, first: u8) -> Self {
        for head in &mut self.heads {
            // A batch that was read during the split would take the entities of the other half for deleted.
            head.revision = next(&mut self.counter);
        }
        let mut child = self.clone();
        for (lower, upper) in self.heads.iter_mut().zip(&mut child.heads) {
            upper.waiting = lower.waiting.split_off(first);
            upper.refused = lower.refused.split_off(first);
            upper.copied = 0;
        }
        child
    }
}

fn next(counter: &mut u64) -> u64 {
    *counter = counter.wrapping_add(1);
    *counter
}

impl SharedState {
    pub(crate) fn mirror(&self, name: &str) -> View {
        let state = self.lock();
        let Mirrors { counter, heads, retired } = &state.mirrors;
        let head = heads.iter().find(|head| head.name == name);
        View {
            head: head.cloned(),
            revision: head.map_or(0, |head| head.revision),
            counter: *counter,
            is_retired: retired.iter().any(|retired| retired == name),
            has_free_slot: heads.len() < MIRRORS_MAX,
            end: state.end,
        }
    }

    /// Returns the names of the mirrors that have a head.
    pub(crate) fn mirror_names(&self) -> Vec<String> {
        self.lock().mirrors.heads.iter().map(|head| head.name.clone()).collect()
    }

    /// Returns a receiver that changes with each step of a mirror, and when one without waiting marks gets a mark.
    pub(crate) fn watch_mirrors(&self) -> watch::Receiver<()> {
        self.lock().mirror_news.subscribe()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_of_a_restored_cluster_knows_no_position_of_the_earlier_one() {
        let confirmed = Position { cluster: 1, number: 6, token: 60 };
        let announced = Position { cluster: 1, number: 7, token: 70 };
        let earlier = Head { cluster: 1, confirmed: Some(confirmed), announced: vec![announced], ..Head::default() };
        assert!(earlier.knows(confirmed) && earlier.knows(announced));
        let restored = Head { cluster: 2, ..earlier };
        assert!(!restored.knows(confirmed) && !restored.knows(announced));
    }
}

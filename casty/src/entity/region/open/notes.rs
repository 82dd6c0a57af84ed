//! The [subscriptions](crate::entity::subscribe) that wait for the next record of an entity, and the callers that wait for the end of a run.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

use super::Outbox;
use crate::base::{EntityId, NodeKey, StableMap, stable_hash_parts};
use crate::entity::orders::Watch;
use crate::entity::protocol::RouterMessage;

/// The most notes in a group.
const NOTES_MAX: usize = 65_536;

/// How long a note lasts unless its feed renews it.
const NOTE_LIFETIME: Duration = Duration::from_secs(30);

#[derive(Default)]
pub(super) struct Notes {
    /// By their subject, and then by origin and feed.
    notes: StableMap<Subject, StableMap<(NodeKey, u64), Note>>,
    count: usize,
    /// The runs that uncommitted records end, each with the number of its batch.
    ending: VecDeque<(u64, Subject)>,
}

struct Note {
    round: u64,
    peer: NodeKey,
    until: Instant,
}

/// The hash of an entity or of a run. If two have the same hash, their feeds read once too often.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Subject(u64);

impl Subject {
    pub(super) fn of_entity(entity_type: u32, entity: &EntityId) -> Self {
        Self(stable_hash_parts(&[&entity_type.to_le_bytes(), entity.as_str().as_bytes()]))
    }

    /// Returns the subject of the run whose row has this name.
    pub(super) fn of_run(entity_type: u32, entity: &EntityId, name: &[u8]) -> Self {
        Self(stable_hash_parts(&[&entity_type.to_le_bytes(), entity.as_str().as_bytes(), name]))
    }
}

impl Notes {
    /// Makes or renews the note of a feed that `peer` reaches. Returns whether it is renewed, or `None` if there is no room.
    pub(super) fn watch(
        &mut self,
        now: Instant,
        subject: Subject,
        origin: NodeKey,
        peer: NodeKey,
        watch: Watch,
    ) -> Option<bool> {
        let key = (origin, watch.feed);
        let known = self.notes.get(&subject).and_then(|notes| notes.get(&key)).map(|note| note.round);
        if known.is_none() && self.count == NOTES_MAX {
            return None;
        }
        self.count += usize::from(known.is_none());
        let round = known.filter(|round| *round == watch.last).unwrap_or(watch.next);
        self.notes.entry(subject).or_default().insert(key, Note { round, peer, until: now + NOTE_LIFETIME });
        Some(known == Some(watch.last))
    }

    /// Notifies the feeds of an entity, and removes their notes.
    #[inline]
    pub(super) fn changed(&mut self, entity_type: u32, entity: &EntityId, out: &mut Outbox) {
        if self.count > 0 {
            self.notify(Subject::of_entity(entity_type, entity), out);
        }
    }

    /// Notes that a record in this batch ends a run. A feed may ask for that run until the commit.
    pub(super) fn ends_in(&mut self, batch: u64, run: Subject) {
        self.ending.push_back((batch, run));
    }

    /// Notifies the feeds of the runs that have ended, because the batches up to this one are committed.
    #[inline]
    pub(super) fn committed(&mut self, committed: u64, out: &mut Outbox) {
        while let Some((_, run)) = self.ending.pop_front_if(|(batch, _)| *batch <= committed) {
            self.notify(run, out);
        }
    }

    fn notify(&mut self, subject: Subject, out: &mut Outbox) {
        for ((_, feed), note) in self.notes.remove(&subject).into_iter().flatten() {
            self.count -= 1;
            out.entry(note.peer).or_default().push(RouterMessage::Changed { feed });
        }
    }

    /// Removes the notes that were not renewed.
    pub(super) fn expire(&mut self, now: Instant) {
        self.notes.values_mut().for_each(|notes| notes.retain(|_, note| note.until > now));
        self.notes.retain(|_, notes| !notes.is_empty());
        self.count = self.notes.values().map(StableMap::len).sum();
    }
}

#[cfg(test)]
mod tests;

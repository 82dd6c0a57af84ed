//! The [subscriptions](crate::entity::subscribe) that wait for the next record of an entity.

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
    /// By the hash of the entity, and then by origin and feed. If two entities have the same hash, their feeds read once too often.
    notes: StableMap<u64, StableMap<(NodeKey, u64), Note>>,
    count: usize,
}

struct Note {
    round: u64,
    peer: NodeKey,
    until: Instant,
}

fn hash_of(entity_type: u32, entity: &EntityId) -> u64 {
    stable_hash_parts(&[&entity_type.to_le_bytes(), entity.as_str().as_bytes()])
}

impl Notes {
    /// Makes or renews the note of a feed that `peer` reaches. Returns whether it is renewed, or `None` if there is no room.
    pub(super) fn watch(
        &mut self,
        now: Instant,
        entity: (u32, &EntityId),
        origin: NodeKey,
        peer: NodeKey,
        watch: Watch,
    ) -> Option<bool> {
        let (entity, key) = (hash_of(entity.0, entity.1), (origin, watch.feed));
        let known = self.notes.get(&entity).and_then(|notes| notes.get(&key)).map(|note| note.round);
        if known.is_none() && self.count == NOTES_MAX {
            return None;
        }
        self.count += usize::from(known.is_none());
        let round = known.filter(|round| *round == watch.last).unwrap_or(watch.next);
        self.notes.entry(entity).or_default().insert(key, Note { round, peer, until: now + NOTE_LIFETIME });
        Some(known == Some(watch.last))
    }

    /// Notifies the feeds of an entity, and removes their notes.
    #[inline]
    pub(super) fn changed(&mut self, entity_type: u32, entity: &EntityId, out: &mut Outbox) {
        if self.count == 0 {
            return;
        }
        for ((_, feed), note) in self.notes.remove(&hash_of(entity_type, entity)).into_iter().flatten() {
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

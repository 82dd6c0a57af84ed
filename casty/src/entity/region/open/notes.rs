//! The [subscriptions](crate::entity::subscribe) that wait for the next record of an entity, and the callers that wait for the end of a run.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

use super::Outbox;
use crate::base::{EntityId, NodeKey, StableMap, stable_hash_parts};
use crate::entity::orders::{Awaited, Watch};
use crate::entity::protocol::RouterMessage;
use crate::entity::scan::answer_of_ended;
use crate::ledger::RunKey;

/// The most notes in a group.
const NOTES_MAX: usize = 65_536;

/// How long a note lasts unless its feed renews it.
const NOTE_LIFETIME: Duration = Duration::from_secs(30);

/// The largest row of an ended run whose outcome travels with the news of its end. Larger ones are read, so that the
/// limits on replies apply.
const NEWS_BYTES_MAX: usize = 4 << 10;

#[derive(Default)]
pub(super) struct Notes {
    /// By their subject, and then by origin and feed.
    notes: StableMap<Subject, StableMap<(NodeKey, u64), Note>>,
    count: usize,
    /// The runs that uncommitted records end, each with the number of its batch and the content of its row.
    ending: VecDeque<(u64, Run, Bytes)>,
}

struct Note {
    round: u64,
    peer: NodeKey,
    until: Instant,
    /// The run whose outcome its feed takes. The hash in a subject would not rule out the outcome of another run.
    outcome_of: Option<Box<Run>>,
}

/// A run, with its entity.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Run {
    pub(super) entity_type: u32,
    pub(super) entity: EntityId,
    pub(super) key: RunKey,
}

/// The hash of an entity or of a run. If two have the same hash, their feeds read once too often.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Subject(u64);

impl Subject {
    fn of_entity(entity_type: u32, entity: &EntityId) -> Self {
        Self(stable_hash_parts(&[&entity_type.to_le_bytes(), entity.as_str().as_bytes()]))
    }

    fn of_run(Run { entity_type, entity, key }: &Run) -> Self {
        Self(stable_hash_parts(&[&entity_type.to_le_bytes(), entity.as_str().as_bytes(), key.name().as_bytes()]))
    }
}

impl Notes {
    /// Makes or renews the note of a feed that `peer` reaches. Returns whether it is renewed, or `None` if there is no room.
    pub(super) fn watch(
        &mut self,
        now: Instant,
        (entity_type, entity): (u32, &EntityId),
        awaited: Awaited,
        origin: NodeKey,
        peer: NodeKey,
        watch: Watch,
    ) -> Option<bool> {
        let run = |key| Run { entity_type, entity: entity.clone(), key };
        let (subject, outcome_of) = match awaited {
            Awaited::Change => (Subject::of_entity(entity_type, entity), None),
            Awaited::End(key) => (Subject::of_run(&run(key)), None),
            Awaited::Outcome(key) => (Subject::of_run(&run(key)), Some(Box::new(run(key)))),
        };

        let key = (origin, watch.feed);
        let known = self.notes.get(&subject).and_then(|notes| notes.get(&key)).map(|note| note.round);
        if known.is_none() && self.count == NOTES_MAX {
            return None;
        }
        self.count += usize::from(known.is_none());
        let round = known.filter(|round| *round == watch.last).unwrap_or(watch.next);
        self.notes
            .entry(subject)
            .or_default()
            .insert(key, Note { round, peer, until: now + NOTE_LIFETIME, outcome_of });
        Some(known == Some(watch.last))
    }

    /// Notifies the feeds of an entity, and removes their notes.
    #[inline]
    pub(super) fn changed(&mut self, entity_type: u32, entity: &EntityId, out: &mut Outbox) {
        if self.count > 0 {
            self.notify(Subject::of_entity(entity_type, entity), None, out);
        }
    }

    /// Notifies all feeds, and removes their notes.
    pub(super) fn all_changed(&mut self, out: &mut Outbox) {
        for subject in self.notes.keys().copied().collect::<Vec<_>>() {
            self.notify(subject, None, out);
        }
    }

    /// Notes that a record in this batch ends a run. A feed may ask for that run until the commit.
    pub(super) fn ends_in(&mut self, batch: u64, run: Run, content: Bytes) {
        self.ending.push_back((batch, run, content));
    }

    /// Notifies the feeds of the runs that have ended, because the batches up to this one are committed.
    #[inline]
    pub(super) fn committed(&mut self, committed: u64, out: &mut Outbox) {
        while let Some((_, run, content)) = self.ending.pop_front_if(|(batch, ..)| *batch <= committed) {
            let ended = (content.len() <= NEWS_BYTES_MAX).then_some((&run, &*content));
            self.notify(Subject::of_run(&run), ended, out);
        }
    }

    /// Removes the notes of a subject, and notifies their feeds. Those that wait for the `ended` run get its outcome.
    fn notify(&mut self, subject: Subject, ended: Option<(&Run, &[u8])>, out: &mut Outbox) {
        for ((_, feed), note) in self.notes.remove(&subject).into_iter().flatten() {
            self.count -= 1;
            let awaited = ended.filter(|(run, _)| note.outcome_of.as_deref() == Some(*run));
            let news = match awaited.and_then(|(_, content)| answer_of_ended(content)) {
                Some(answer) => RouterMessage::Ended { feed, answer },
                None => RouterMessage::Changed { feed },
            };
            out.entry(note.peer).or_default().push(news);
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

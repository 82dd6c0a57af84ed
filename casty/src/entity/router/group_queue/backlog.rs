//! Keeps an overloaded entity from working only for callers that give up.
//!
//! An entity handles its requests in order, and skips those that have timed out. With a lasting backlog, the next request is therefore
//! always one that is about to time out, and no caller gets an answer. So the router withdraws the asks to such an entity early. It still
//! waits for them: a handler that has begun is answered, and the others are refused.

use std::time::Duration;

use tokio::time::Instant;

use super::GroupQueue;
use crate::base::{EntityId, StableMap};

/// An ask to an entity with a backlog has to begin before the last `1 / RESERVE_SHARE` of its timeout.
const RESERVE_SHARE: u32 = 3;

/// The most entities with a backlog that the queue of a group remembers.
const BACKLOGS_MAX: usize = 64;

/// The entities whose asks have been late, by type and id.
#[derive(Default)]
pub(super) struct Backlogs(StableMap<(u32, EntityId), Backlog>);

struct Backlog {
    /// From now on, it counts as lasting. The asks that one stall makes late have all ended by then.
    lasts_from: Instant,
    /// It is forgotten at this time, unless another ask is late.
    ends_at: Instant,
    is_lasting: bool,
}

impl Backlogs {
    /// Notes that an ask with this timeout has timed out at its leader, or was withdrawn in time.
    pub(super) fn note_late(&mut self, entity_type: u32, entity: &EntityId, timeout: Duration, now: Instant) {
        let Some(ends_at) = now.checked_add(timeout) else { return };
        let key = (entity_type, entity.clone());
        if let Some(backlog) = self.0.get_mut(&key) {
            backlog.is_lasting |= backlog.lasts_from <= now;
            backlog.ends_at = ends_at;
        } else if self.0.len() < BACKLOGS_MAX {
            self.0.insert(key, Backlog { lasts_from: ends_at, ends_at, is_lasting: false });
        }
    }

    pub(super) fn expire(&mut self, now: Instant) {
        self.0.retain(|_, backlog| now < backlog.ends_at);
    }
}

impl GroupQueue {
    /// Tells the leader to skip the asks that an entity with a lasting backlog would answer too late.
    pub(super) fn withdraw_late_asks(&mut self, now: Instant) {
        let Some(leader) = self.leader else { return };
        if !self.backlogs.0.values().any(|backlog| backlog.is_lasting) {
            return;
        }
        for (id, session) in self.sessions.iter_mut().filter(|(_, session)| session.open.is_some()) {
            for (sequence, slot) in session.slots() {
                let Some(pending) = slot.filter(|it| it.call.is_some() && it.reply.is_some() && !it.is_withdrawn)
                else {
                    continue;
                };
                let backlog = || self.backlogs.0.get(&(id.entity_type, pending.entity.clone()));
                if pending.deadline <= now + pending.timeout / RESERVE_SHARE
                    && backlog().is_some_and(|it| it.is_lasting)
                {
                    pending.is_withdrawn = true;
                    self.arrivals.add(leader.leader.node, *id, sequence);
                }
            }
        }
    }
}

//! The window of a group: it bounds the requests in flight, and queues the others.

use std::collections::VecDeque;
use std::collections::hash_map::Entry;
use std::task::Waker;
use std::time::Duration;

use tokio::time::Instant;

use super::calls::CountedCall;
use super::request::NewRequest;
use crate::base::{EntityId, StableMap};

/// One entity may use `1 / ENTITY_SHARE` of a group's window.
const ENTITY_SHARE: usize = 8;

/// Requests from inside a handler may exceed the window by `1 / NESTED_SHARE`. Beyond that they fail, because they must
/// never wait.
const NESTED_SHARE: usize = 8;

/// The smallest window while the leader has too much work.
const NARROW: usize = 4;

/// The window is halved at most once in this time.
const STEP: Duration = Duration::from_millis(200);

/// If there was no reason to halve the window for this time, it grows by a quarter in each [`STEP`].
const CALM: Duration = Duration::from_secs(3);

/// How long a report of too much work counts.
const REPORTED_FOR: Duration = Duration::from_secs(1);

/// While requests compete for a narrow window, one is sent only if it has this many times as long as requests usually take.
/// Otherwise, it would cost the leader time, and its caller would not see the answer.
const SPARE: u32 = 3;

/// A request that has waited for at most `1 / FRESH_SHARE` of its timeout is always sent, so that a slow leader still gets requests.
const FRESH_SHARE: u32 = 10;

/// How long a caller may take to withdraw its request after the deadline. Then the window removes it.
const WITHDRAWN_WITHIN: Duration = Duration::from_millis(10);

/// The window of one group.
///
/// It is halved while the leader reports [too much work](crate::ledger::Refusal::TooMuchWork): with fewer requests in flight, it
/// finishes them in time. The window then grows again with the answers, and with time.
///
/// Requests wait in one queue for the window, or in a queue per entity when that entity has used up its share. So the
/// requests to a busy entity do not block others. Both queues are first in, first out.
pub(in crate::entity) struct Window {
    limit: usize,
    /// The largest limit.
    limit_max: usize,
    /// The answers since the limit has changed.
    answers: usize,
    /// When the limit may be halved again.
    halves_from: Instant,
    /// When the limit grows by itself.
    grows_at: Instant,
    /// When the leader has last reported too much work.
    reported_at: Option<Instant>,
    /// How long requests usually take after they were sent.
    latency: Duration,
    in_flight: usize,
    /// The number of requests in flight to each entity.
    loads: StableMap<Key, usize>,
    /// Requests that wait for a place in the window.
    queue: VecDeque<Waiting>,
    /// Requests that wait for the share of their entity.
    blocked: StableMap<Key, VecDeque<Waiting>>,
    /// The wakers of the waiting requests, by ticket. A ticket that is missing here no longer waits, even if it is
    /// still in a queue.
    wakers: StableMap<u64, Waiter>,
    next_ticket: u64,
}

type Key = (u32, EntityId);

/// The caller of a request that waits.
pub(super) struct Waiter {
    waker: Waker,
    pub(super) call: Option<CountedCall>,
}

struct Waiting {
    ticket: u64,
    request: NewRequest,
    /// Whether it has been the first in the queue for the window. It returns to the front, because later requests of its entity may be there.
    was_first: bool,
}

impl Window {
    /// Creates a window of `limit` places.
    pub(super) fn new(limit: usize) -> Self {
        Self {
            limit,
            limit_max: limit,
            answers: 0,
            halves_from: Instant::now(),
            grows_at: Instant::now(),
            reported_at: None,
            latency: Duration::ZERO,
            in_flight: 0,
            loads: StableMap::default(),
            queue: VecDeque::new(),
            blocked: StableMap::default(),
            wakers: StableMap::default(),
            next_ticket: 0,
        }
    }

    /// Returns an empty window whose tickets differ from the earlier ones of this window.
    pub(super) fn sibling(&self) -> Self {
        Self { next_ticket: self.next_ticket, ..Self::new(self.limit_max) }
    }

    /// Moves the places and the waiting requests of some entities to a [sibling](Self::sibling), in their order.
    pub(super) fn move_to(&mut self, other: &mut Self, moves: &dyn Fn(u32, &str) -> bool) {
        other.loads = self.loads.extract_if(|key, _| moves(key.0, key.1.as_str())).collect();
        other.in_flight = other.loads.values().sum();
        self.in_flight -= other.in_flight;
        other.blocked = self.blocked.extract_if(|key, _| moves(key.0, key.1.as_str())).collect();
        let is_moved = |it: &Waiting| moves(it.request.entity_type, it.request.entity.as_str());
        (other.queue, self.queue) = std::mem::take(&mut self.queue).into_iter().partition(is_moved);
        let tickets = other.blocked.values().flatten().chain(&other.queue).map(|it| it.ticket);
        other.wakers = tickets.filter_map(|ticket| self.wakers.remove_entry(&ticket)).collect();
    }

    /// Returns whether requests are in flight or waiting.
    pub(super) fn is_busy(&self) -> bool {
        self.in_flight > 0 || !self.wakers.is_empty()
    }

    /// Takes a place for `request` if one is free and no other request waits for it.
    pub(super) fn enter(&mut self, request: &NewRequest) -> bool {
        let key = request.key();
        if request.nested {
            return self.in_flight < self.limit_max + self.limit_max / NESTED_SHARE && self.take(key);
        }
        self.queue.is_empty() && self.in_flight < self.limit && self.has_share(&key) && self.take(key)
    }

    /// Queues `request`. Returns its ticket; lower tickets are served first.
    pub(super) fn wait(&mut self, request: NewRequest, waker: Waker) -> u64 {
        let (ticket, key) = (self.next_ticket, request.key());
        self.next_ticket += 1;
        self.wakers.insert(ticket, Waiter { waker, call: CountedCall::of(&request) });
        let waiting = Waiting { ticket, request, was_first: false };
        if self.has_share(&key) {
            self.queue.push_back(waiting);
        } else {
            self.blocked.entry(key).or_default().push_back(waiting);
        }
        ticket
    }

    /// Frees a place. The next request that waits for the share of the same entity moves to the queue for the window.
    pub(super) fn leave(&mut self, entity_type: u32, entity: &EntityId) {
        self.in_flight = self.in_flight.saturating_sub(1);
        let key = (entity_type, entity.clone());
        self.unblock(&key);
        if let Entry::Occupied(mut load) = self.loads.entry(key) {
            *load.get_mut() -= 1;
            if *load.get() == 0 {
                load.remove();
            }
        }
    }

    /// Moves the next request that waits for the share of an entity to the queue for the window. This has to follow each request that
    /// leaves the window or that queue, because it may have been the last one of its entity there.
    fn unblock(&mut self, key: &Key) {
        if !self.blocked.is_empty()
            && let Some(blocked) = self.blocked.get_mut(key)
        {
            while let Some(next) = blocked.pop_front() {
                if self.wakers.contains_key(&next.ticket) {
                    let earlier = self.queue.iter().take_while(|it| it.was_first && it.ticket < next.ticket);
                    self.queue.insert(if next.was_first { earlier.count() } else { self.queue.len() }, next);
                    break;
                }
            }
            if blocked.is_empty() {
                self.blocked.remove(key);
            }
        }
    }

    /// Admits the next waiting request if a place is free. The request then has the place. Asks that would be too late are added to
    /// `refused`.
    pub(super) fn admit(
        &mut self,
        now: Instant,
        refused: &mut Vec<(NewRequest, Waker)>,
    ) -> Option<(NewRequest, Waker)> {
        while self.in_flight < self.limit {
            let next = self.queue.pop_front()?;
            let key = next.request.key();
            if !self.wakers.contains_key(&next.ticket) {
                self.unblock(&key);
                continue;
            }
            if self.is_narrow() && next.request.open.is_none() {
                let timeout = next.request.timeout;
                // If all waiting requests fit, this one takes the place of no other.
                let spare = if self.in_flight + self.wakers.len() <= self.limit { 1 } else { SPARE };
                let needed = (spare * self.latency).min(timeout - timeout / FRESH_SHARE);
                if next.request.deadline < now + needed {
                    refused.extend(self.wakers.remove(&next.ticket).map(|it| (next.request, it.waker)));
                    self.unblock(&key);
                    continue;
                }
            }
            let load = self.loads.get(&key).copied().unwrap_or(0);
            let has_earlier =
                || self.blocked.get(&key).and_then(VecDeque::front).is_some_and(|it| it.ticket < next.ticket);
            if load >= self.entity_limit() || load > 0 && has_earlier() {
                // Other requests of its entity were admitted since it was queued here. It returns to the queue of its
                // entity, ordered by ticket.
                let blocked = self.blocked.entry(key).or_default();
                let place = blocked.partition_point(|other| other.ticket < next.ticket);
                blocked.insert(place, Waiting { was_first: true, ..next });
                continue;
            }
            // The share grows with a window that was narrow.
            if load + 1 < self.entity_limit() {
                self.unblock(&key);
            }
            self.take(key);
            let waker = self.wakers.remove(&next.ticket)?.waker;
            return Some((next.request, waker));
        }
        None
    }

    /// Records that the leader has reported too much work, and halves the window.
    pub(super) fn too_much_work(&mut self, now: Instant) {
        self.reported_at = Some(now);
        self.timed_out(now);
    }

    /// Halves the window, because requests in flight have timed out. Their handlers may only have waited for something, so this does
    /// nothing unless the leader has reported too much work.
    pub(super) fn timed_out(&mut self, now: Instant) {
        if self.halves_from <= now && self.reported_at.is_some_and(|at| now < at + REPORTED_FOR) {
            self.limit = (self.limit.min(self.in_flight) / 2).max(NARROW).min(self.limit_max);
            (self.answers, self.halves_from, self.grows_at) = (0, now + STEP, now + CALM);
        }
    }

    /// Learns how long a request took after it was sent, and whether it was answered. With each window of answers, the window grows by a
    /// sixteenth.
    pub(super) fn ended(&mut self, took: Duration, was_answered: bool) {
        self.latency = (self.latency * 7 + took) / 8;
        self.answers += usize::from(was_answered);
        if self.is_narrow() && self.answers >= self.limit {
            self.grow(16);
        }
    }

    /// Grows by a quarter if the leader has not had too much work for a while. Requests that take long could hold all places.
    pub(super) fn tick(&mut self, now: Instant) {
        if self.is_narrow() && self.grows_at <= now {
            self.grow(4);
            self.grows_at = now + STEP;
        }
    }

    fn grow(&mut self, part: usize) {
        self.limit = (self.limit + self.limit.div_ceil(part)).min(self.limit_max);
        self.answers = 0;
    }

    fn is_narrow(&self) -> bool {
        self.limit < self.limit_max
    }

    /// Removes all waiting requests.
    pub(super) fn drain(&mut self) -> Vec<(NewRequest, Waker)> {
        let all = self.queue.drain(..).chain(self.blocked.drain().flat_map(|(_, blocked)| blocked));
        let mut drained = Vec::new();
        for Waiting { ticket, request, .. } in all {
            drained.extend(self.wakers.remove(&ticket).map(|it| (request, it.waker)));
        }
        drained
    }

    /// Removes the waiting asks whose deadline has passed, and cleans up cancelled ones.
    pub(super) fn overdue(&mut self, now: Instant) -> Vec<(NewRequest, Waker)> {
        let Self { queue, blocked, wakers, .. } = self;
        let (mut overdue, mut left_queue) = (Vec::new(), Vec::new());
        for (queue, is_for_window) in blocked.values_mut().map(|blocked| (blocked, false)).chain([(queue, true)]) {
            let mut place = 0;
            while let Some(waiting) = queue.get(place) {
                let cancelled = !wakers.contains_key(&waiting.ticket);
                let NewRequest { open, deadline, .. } = &waiting.request;
                if !cancelled && (open.is_some() || *deadline + WITHDRAWN_WITHIN > now) {
                    place += 1;
                } else if let Some(Waiting { ticket, request, .. }) = queue.remove(place) {
                    left_queue.extend(is_for_window.then(|| request.key()));
                    overdue.extend(wakers.remove(&ticket).map(|it| (request, it.waker)));
                }
            }
        }
        blocked.retain(|_, queue| !queue.is_empty());
        left_queue.iter().for_each(|key| self.unblock(key));
        overdue
    }

    /// Returns `true` once the holder of `ticket` no longer waits. Until then `waker` replaces its waker.
    pub(in crate::entity) fn poll(&mut self, ticket: u64, waker: &Waker) -> bool {
        match self.wakers.get_mut(&ticket) {
            Some(waiter) => {
                waiter.waker.clone_from(waker);
                false
            }
            None => true,
        }
    }

    /// Cancels a ticket. Returns its caller if it was still waiting.
    pub(super) fn cancel(&mut self, ticket: u64) -> Option<Waiter> {
        self.wakers.remove(&ticket)
    }

    fn entity_limit(&self) -> usize {
        (self.limit / ENTITY_SHARE).max(1)
    }

    /// Returns whether the share of the entity has room, and no request waits for it.
    fn has_share(&self, key: &Key) -> bool {
        let is_below = |load: usize| load < self.entity_limit();
        !self.blocked.contains_key(key)
            && (is_below(self.in_flight) || is_below(self.loads.get(key).copied().unwrap_or(0)))
    }

    fn take(&mut self, key: Key) -> bool {
        *self.loads.entry(key).or_insert(0) += 1;
        self.in_flight += 1;
        true
    }
}

#[cfg(test)]
mod tests;

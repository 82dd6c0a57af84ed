//! Detection of handlers that would wait for each other forever.
//!
//! While the handler of an actor is polled, a thread-local variable identifies the actor. If the handler waits for another actor, for
//! a reply, for room in its mailbox or for its end, it adds an edge to that actor for as long as it waits. Each actor handles
//! one message at a time, so a cycle of edges is a deadlock. The wait that would close the cycle is refused. (The wait-for graph of Holt,
//! "Some Deadlock Properties of Computer Systems", 1972, section 2.)
//!
//! An actor also waits while its children end, its siblings restart, or an actor that it has spawned starts. Such a *lifecycle wait* cannot
//! be refused. If it closes a cycle, a handler in the cycle checks again and is refused. Lifecycle waits are in a second graph, which has no
//! edges of asks: the restart continues when the ask has reached its deadline, and the next instance may still handle the message.

use std::cell::Cell;
use std::collections::hash_map::Entry;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

use crate::base::StableMap;

/// The edges are split into this many parts, so that callers on many threads do not wait for one lock.
const PARTS: usize = 16;

thread_local! {
    static CURRENT: Cell<u64> = const { Cell::new(NO_ACTOR) };
}

/// A number that no actor has.
pub(in crate::actor) const NO_ACTOR: u64 = 0;

/// This bit is set in keys that stand for the restart of a group of siblings, and not for an actor.
pub(in crate::actor) const GROUP_RESTART: u64 = 1 << 63;

/// Returns the actor whose handler is being polled on this thread, or [`NO_ACTOR`].
#[inline]
pub(in crate::actor) fn current() -> u64 {
    CURRENT.try_with(Cell::get).unwrap_or(NO_ACTOR)
}

/// Marks this thread as polling the given actor until it is dropped.
pub(in crate::actor) struct Entered(u64);

impl Entered {
    #[inline]
    pub(in crate::actor) fn new(actor: u64) -> Self {
        Self(CURRENT.try_with(|current| current.replace(actor)).unwrap_or(NO_ACTOR))
    }
}

impl Drop for Entered {
    #[inline]
    fn drop(&mut self) {
        let _ = CURRENT.try_with(|current| current.set(self.0));
    }
}

/// Which actor waits for which in one system. It has one entry for each actor that waits.
#[derive(Default)]
pub(crate) struct Waits {
    /// All waits of handlers.
    handlers: [Mutex<StableMap<u64, Callees>>; PARTS],
    /// The waits without a deadline: lifecycle waits, and those of handlers for room or for the end of an actor.
    unlimited: [Mutex<StableMap<u64, Vec<Awaited>>>; PARTS],
    /// Notifies the handlers that wait for the end of an actor that they have to check for a cycle again.
    pub(in crate::actor) check_again: Notify,
}

/// The actors of one wait without a deadline, in the order in which they were spawned.
pub(in crate::actor) type Awaited = Arc<[u64]>;

/// The actors that one actor waits for.
struct Callees {
    first: u64,
    /// Usually empty, because most handlers have one ask at a time.
    others: Vec<u64>,
}

impl Waits {
    /// Adds an edge, because `caller` is about to wait for `callee`. If that would close a cycle, no edge is added, and the
    /// error contains the path of waiting actors from `callee` to `caller`.
    pub(in crate::actor) fn enter(&self, caller: u64, callee: u64) -> Result<(), Vec<u64>> {
        match part(&self.handlers, caller).entry(caller) {
            Entry::Occupied(entry) => entry.into_mut().others.push(callee),
            Entry::Vacant(entry) => _ = entry.insert(Callees { first: callee, others: Vec::new() }),
        }
        // Each of two threads searches after it has added its own edge. So if both close a cycle at the same time, at least
        // one of them sees the edge of the other. Usually the callee waits for no actor, and the search is not needed.
        if callee != caller && !part(&self.handlers, callee).contains_key(&callee) {
            return Ok(());
        }
        path(callee, caller, &|actor| self.callees(actor)).map_or(Ok(()), |path| {
            self.leave(caller, callee);
            Err(path)
        })
    }

    /// Removes an edge, because `caller` no longer waits for `callee`.
    pub(in crate::actor) fn leave(&self, caller: u64, callee: u64) {
        let mut part = part(&self.handlers, caller);
        let Entry::Occupied(mut entry) = part.entry(caller) else { return };
        let waits = entry.get_mut();
        if waits.first != callee {
            if let Some(at) = waits.others.iter().position(|other| *other == callee) {
                waits.others.swap_remove(at);
            }
            return;
        }
        match waits.others.pop() {
            Some(other) => waits.first = other,
            None => drop(entry.remove()),
        }
    }

    /// Adds a wait without a deadline.
    pub(in crate::actor) fn enter_unlimited(&self, waiter: u64, awaited: Awaited) {
        part(&self.unlimited, waiter).entry(waiter).or_default().push(awaited);
    }

    /// Removes a wait without a deadline, if it still exists.
    pub(in crate::actor) fn leave_unlimited(&self, waiter: u64, awaited: &Awaited) {
        let mut part = part(&self.unlimited, waiter);
        let Entry::Occupied(mut entry) = part.entry(waiter) else { return };
        entry.get_mut().retain(|other| !Arc::ptr_eq(other, awaited));
        if entry.get().is_empty() {
            entry.remove();
        }
    }

    /// Returns a path of waits without a deadline, including both ends.
    pub(in crate::actor) fn unlimited_path(&self, from: u64, to: u64) -> Option<Vec<u64>> {
        let waits = part(&self.unlimited, from).contains_key(&from);
        waits.then(|| path(from, to, &|actor| self.awaited(actor, to)))?
    }

    /// Returns the actors for which those handlers wait that `waiter` waits for without a deadline, directly or not.
    pub(in crate::actor) fn callees_behind(&self, waiter: u64) -> Vec<u64> {
        let reached = search(waiter, NO_ACTOR, &|actor| self.awaited(actor, NO_ACTOR));
        let mut callees: Vec<u64> = reached.into_keys().flat_map(|actor| self.callees(actor)).collect();
        callees.sort_unstable();
        callees.dedup();
        callees
    }

    /// Returns the actors for which the handler of `actor` waits.
    fn callees(&self, actor: u64) -> Vec<u64> {
        let part = part(&self.handlers, actor);
        part.get(&actor).map_or_else(Vec::new, |Callees { first, others }| [others, &[*first][..]].concat())
    }

    /// Returns the actors for which `actor` waits without a deadline. If `sought` is among them, the others are left out, because each of
    /// thousands of children may search for itself.
    fn awaited(&self, actor: u64, sought: u64) -> Vec<u64> {
        let part = part(&self.unlimited, actor);
        let waits = part.get(&actor).map_or(&[][..], Vec::as_slice);
        if waits.iter().any(|awaited| awaited.binary_search(&sought).is_ok()) { vec![sought] } else { waits.concat() }
    }
}

/// Locks the part with the edges of `actor`.
#[inline]
fn part<T>(parts: &[Mutex<T>; PARTS], actor: u64) -> MutexGuard<'_, T> {
    parts[(actor % PARTS as u64) as usize].lock()
}

/// Returns a path along the edges, including both ends.
fn path(from: u64, to: u64, edges: &dyn Fn(u64) -> Vec<u64>) -> Option<Vec<u64>> {
    let reached = Some(search(from, to, edges)).filter(|reached| reached.contains_key(&to))?;
    let back = std::iter::successors(Some(to), |actor| reached.get(actor).copied());
    let mut path: Vec<u64> = back.take_while(|actor| *actor != NO_ACTOR).collect();
    path.reverse();
    Some(path)
}

/// Follows the edges until it reaches `to`. Returns each actor that was reached, with the actor from which it was reached.
fn search(from: u64, to: u64, edges: &dyn Fn(u64) -> Vec<u64>) -> StableMap<u64, u64> {
    let mut reached = StableMap::from_iter([(from, NO_ACTOR)]);
    let mut open = vec![from];
    while let Some(actor) = open.pop().filter(|_| !reached.contains_key(&to)) {
        for next in edges(actor) {
            if let Entry::Vacant(vacant) = reached.entry(next) {
                vacant.insert(actor);
                open.push(next);
            }
        }
    }
    reached
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ask_that_would_close_a_cycle_is_refused_and_leaves_no_edge() {
        let waits = Waits::default();
        waits.enter(1, 2).unwrap();
        waits.enter(2, 3).unwrap();
        waits.enter(2, 4).unwrap();
        assert_eq!(waits.enter(3, 1), Err(vec![1, 2, 3]));
        assert_eq!(waits.enter(4, 4), Err(vec![4]));
        waits.enter(3, 5).unwrap();
        waits.leave(1, 2);
        waits.enter(3, 1).unwrap();
        for (caller, callee) in [(2, 3), (2, 4), (3, 5), (3, 1)] {
            waits.leave(caller, callee);
        }
        assert!(waits.handlers.iter().all(|part| part.lock().is_empty()));
    }

    #[test]
    fn a_path_without_a_deadline_has_no_asks() {
        let (waits, children, room) = (Waits::default(), Awaited::from([2, 3]), Awaited::from([4]));
        waits.enter_unlimited(1, children.clone());
        waits.enter_unlimited(3, room.clone());
        for (caller, callee) in [(3, 4), (2, 5), (6, 7)] {
            waits.enter(caller, callee).unwrap();
        }
        assert_eq!(waits.callees_behind(1), [4, 5]);
        assert_eq!([2, 4, 5].map(|to| waits.unlimited_path(1, to)), [Some(vec![1, 2]), Some(vec![1, 3, 4]), None]);
        waits.leave_unlimited(1, &children);
        waits.leave_unlimited(3, &room);
        assert!(waits.unlimited.iter().all(|part| part.lock().is_empty()));
    }

    #[test]
    fn two_asks_of_one_handler_to_one_actor_are_two_edges() {
        let waits = Waits::default();
        waits.enter(1, 2).unwrap();
        waits.enter(1, 2).unwrap();
        waits.leave(1, 2);
        assert!(waits.enter(2, 1).is_err());
    }
}

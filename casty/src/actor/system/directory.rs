//! The running actors of a system, by number, name and type.

use std::any::TypeId;
use std::borrow::Borrow;
use std::collections::HashSet;
use std::hash::{BuildHasherDefault, Hash, Hasher};
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};

use parking_lot::Mutex;

use crate::actor::life::cell::AnyCell;
use crate::base::{StableHasher, StableMap};

/// The actors are split into this many parts, so that spawning on many threads does not wait for one lock.
const PARTS: usize = 16;

/// The running actors of one system. Its size is proportional to their number.
#[derive(Default)]
pub(in crate::actor) struct Directory {
    parts: [Mutex<Part>; PARTS],
    claims: Mutex<Claims>,
    /// The number of the first actor.
    first: u64,
    next: AtomicU64,
    /// An [`Admission`] as a number.
    admission: AtomicU8,
}

/// The names and types that running actors have claimed. Each belongs to one actor only.
#[derive(Default)]
struct Claims {
    names: StableMap<Arc<str>, Arc<dyn AnyCell>>,
    types: StableMap<TypeId, Arc<dyn AnyCell>>,
}

/// Which new actors are admitted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::actor) enum Admission {
    /// All actors. This is the initial state.
    All,
    /// Only actors with a running parent. Their number is limited by what their parents still have to do.
    Children,
    /// No actors.
    Closed,
}

/// The cells by number. A set of cells uses less memory than a map from numbers to cells.
type Part = HashSet<ByNumber, BuildHasherDefault<StableHasher>>;

/// A cell that is compared and hashed by its number.
struct ByNumber(Arc<dyn AnyCell>);

impl Borrow<u64> for ByNumber {
    fn borrow(&self) -> &u64 {
        self.0.number()
    }
}

impl Hash for ByNumber {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.number().hash(state);
    }
}

impl PartialEq for ByNumber {
    fn eq(&self, other: &Self) -> bool {
        self.0.number() == other.0.number()
    }
}

impl Eq for ByNumber {}

/// Why an actor was not added.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::actor) enum NotAdded {
    /// A running actor has the name.
    NameTaken,
    /// A running actor of the same type can already be found by its type.
    TypeTaken,
    /// The system is shutting down.
    Closed,
}

impl Directory {
    /// Creates a directory whose first actor gets the number `first`.
    pub(in crate::actor) fn counting_from(first: u64) -> Self {
        Self { first, next: AtomicU64::new(first), ..Self::default() }
    }

    /// Returns the number of the first actor.
    pub(in crate::actor) fn first(&self) -> u64 {
        self.first
    }

    /// Returns whether an actor of the system has or had this number.
    pub(in crate::actor) fn has_assigned(&self, number: u64) -> bool {
        (self.first..self.next.load(Ordering::Relaxed)).contains(&number)
    }

    /// Returns a number that no other actor of the system has or had.
    pub(in crate::actor) fn number(&self) -> u64 {
        self.next.fetch_add(1, Ordering::Relaxed)
    }

    /// Adds an actor, and claims its name and, if it is unique, its type.
    pub(in crate::actor) fn add(&self, cell: Arc<dyn AnyCell>) -> Result<(), NotAdded> {
        let (name, unique) = (cell.name().cloned(), cell.unique());
        if name.is_none() && unique.is_none() {
            return self.add_unclaimed(cell);
        }
        let mut claims = self.claims.lock();
        if name.as_ref().is_some_and(|name| claims.names.contains_key(name)) {
            return Err(NotAdded::NameTaken);
        }
        if unique.is_some_and(|unique| claims.types.contains_key(&unique)) {
            return Err(NotAdded::TypeTaken);
        }
        self.add_unclaimed(Arc::clone(&cell))?;
        claims.names.extend(name.map(|name| (name, Arc::clone(&cell))));
        claims.types.extend(unique.map(|unique| (unique, cell)));
        Ok(())
    }

    /// Removes an actor that has stopped, and releases its name and type.
    pub(in crate::actor) fn remove(&self, cell: &dyn AnyCell) {
        let (name, unique, number) = (cell.name(), cell.unique(), *cell.number());
        let mut released = (None, None);
        if name.is_some() || unique.is_some() {
            let mut claims = self.claims.lock();
            released.0 = name.and_then(|name| claims.names.remove(name));
            released.1 = unique.and_then(|unique| claims.types.remove(&unique));
        }
        let removed = self.part(number).lock().take(&number);
        drop((released, removed));
    }

    /// Returns the actor with this name.
    pub(in crate::actor) fn named(&self, name: &str) -> Option<Arc<dyn AnyCell>> {
        self.claims.lock().names.get(name).map(Arc::clone)
    }

    /// Returns the unique actor of this type.
    pub(in crate::actor) fn unique(&self, actor: TypeId) -> Option<Arc<dyn AnyCell>> {
        self.claims.lock().types.get(&actor).map(Arc::clone)
    }

    /// Returns the actor with this number.
    pub(in crate::actor) fn numbered(&self, number: u64) -> Option<Arc<dyn AnyCell>> {
        self.part(number).lock().get(&number).map(|one| Arc::clone(&one.0))
    }

    /// Restricts which new actors are admitted. A restriction cannot be lifted.
    pub(in crate::actor) fn admit(&self, admission: Admission) {
        self.admission.fetch_max(admission as u8, Ordering::AcqRel);
    }

    /// Returns all running actors. After a call of [`admit`](Self::admit), the result includes every actor that was added
    /// before the restriction took effect, because `add` checks the admission under the lock that this function takes.
    pub(in crate::actor) fn all(&self) -> Vec<Arc<dyn AnyCell>> {
        self.parts
            .iter()
            .flat_map(|part| part.lock().iter().map(|one| Arc::clone(&one.0)).collect::<Vec<_>>())
            .collect()
    }

    fn add_unclaimed(&self, cell: Arc<dyn AnyCell>) -> Result<(), NotAdded> {
        let strictest = if cell.is_child() { Admission::Children } else { Admission::All };
        let mut part = self.part(*cell.number()).lock();
        if self.admission.load(Ordering::Acquire) > strictest as u8 {
            return Err(NotAdded::Closed);
        }
        part.insert(ByNumber(cell));
        Ok(())
    }

    fn part(&self, number: u64) -> &Mutex<Part> {
        &self.parts[(number % PARTS as u64) as usize]
    }
}

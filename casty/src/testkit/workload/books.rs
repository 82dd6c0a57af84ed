//! The records of a run's clients.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};

use super::entries::Change;
use super::objects::{AccountInput, AccountOutput};
use crate::base::CollectTree;
use crate::testkit::history::{History, Operation};
use crate::testkit::linearizability::models::{
    AppendListInput, AppendListOutput, CounterInput, RegisterInput, RegisterOutput,
};

/// The histories of all objects of one type, by object id.
pub(super) struct Histories<I, O> {
    by_id: Mutex<BTreeMap<String, History<I, O>>>,
    journal: Option<Arc<Listener<I, O>>>,
}

type Listener<I, O> = dyn Fn(Change<I, O>) + Send + Sync;

/// The records of a run's clients. All clones share the same records.
#[derive(Clone, Default)]
pub struct Books {
    pub(super) inner: Arc<Inner>,
}

#[derive(Default)]
pub(super) struct Inner {
    pub(super) registers: Histories<RegisterInput, RegisterOutput>,
    pub(super) counters: Histories<CounterInput, u64>,
    pub(super) lists: Histories<AppendListInput, AppendListOutput>,
    pub(super) accounts: Histories<AccountInput, AccountOutput>,
    pub(super) notes: Mutex<Notes>,
}

/// Errors that the clients noticed and that are not part of the history of an object.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Notes {
    /// Replies that belong to another ask.
    pub strange_replies: Vec<String>,
    /// Asks that ended after their deadlines. Each has the request, its timeout, and the time that it took.
    pub late: Vec<(String, Duration, Duration)>,
}

/// The content of [`Books`], which can be stored, sent and checked.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recording {
    /// The operations on registers, by register id.
    pub registers: BTreeMap<String, Vec<Operation<RegisterInput, RegisterOutput>>>,
    /// The operations on counters, by counter id.
    pub counters: BTreeMap<String, Vec<Operation<CounterInput, u64>>>,
    /// The operations on lists, by list id.
    pub lists: BTreeMap<String, Vec<Operation<AppendListInput, AppendListOutput>>>,
    /// The operations on accounts, by account id.
    pub accounts: BTreeMap<String, Vec<Operation<AccountInput, AccountOutput>>>,
    /// Errors that are not part of the history of an object.
    pub notes: Notes,
}

impl Books {
    /// Creates empty books.
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns everything that was recorded up to now.
    pub fn recording(&self) -> Recording {
        let Inner { registers, counters, lists, accounts, .. } = &*self.inner;
        Recording {
            registers: registers.operations(),
            counters: counters.operations(),
            lists: lists.operations(),
            accounts: accounts.operations(),
            notes: self.notes().clone(),
        }
    }

    pub(super) fn notes(&self) -> MutexGuard<'_, Notes> {
        self.inner.notes.lock()
    }
}

impl Recording {
    /// Adds the recording of another process.
    pub fn merge(&mut self, other: Self) {
        merge(&mut self.registers, other.registers);
        merge(&mut self.counters, other.counters);
        merge(&mut self.lists, other.lists);
        merge(&mut self.accounts, other.accounts);
        self.notes.strange_replies.extend(other.notes.strange_replies);
        self.notes.late.extend(other.notes.late);
    }
}

fn merge<I, O>(into: &mut BTreeMap<String, Vec<Operation<I, O>>>, from: BTreeMap<String, Vec<Operation<I, O>>>) {
    for (id, operations) in from {
        let all = into.entry(id).or_default();
        all.extend(operations);
        all.sort_by_key(|operation| operation.call);
    }
}

impl<I, O> Histories<I, O> {
    /// Returns the history of an object.
    pub(super) fn of(&self, id: &str) -> History<I, O>
    where
        I: Clone + 'static,
        O: Clone + 'static,
    {
        self.by_id.lock().entry(id.to_owned()).or_insert_with(|| self.begin(id)).clone()
    }

    fn begin(&self, id: &str) -> History<I, O>
    where
        I: Clone + 'static,
        O: Clone + 'static,
    {
        let (Some(journal), object) = (self.journal.clone(), id.to_owned()) else { return History::new() };
        History::journaled(move |place, operation| {
            journal(Change { object: object.clone(), place, operation: operation.cloned() });
        })
    }

    fn operations(&self) -> BTreeMap<String, Vec<Operation<I, O>>>
    where
        I: Clone,
        O: Clone,
    {
        self.by_id.lock().iter().map(|(id, history)| (id.clone(), history.operations())).collect_tree()
    }
}

impl<I, O> Histories<I, O> {
    pub(super) fn journaled(journal: impl Fn(Change<I, O>) + Send + Sync + 'static) -> Self {
        Self { by_id: Mutex::default(), journal: Some(Arc::new(journal)) }
    }
}

impl<I, O> Default for Histories<I, O> {
    fn default() -> Self {
        Self { by_id: Mutex::default(), journal: None }
    }
}

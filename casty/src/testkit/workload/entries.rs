//! The changes of the books as single entries. A process that may be killed writes them to persistent storage.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::books::{Books, Histories, Inner, Recording};
use super::objects::{AccountInput, AccountOutput};
use crate::base::CollectTree;
use crate::testkit::history::Operation;
use crate::testkit::linearizability::models::{
    AppendListInput, AppendListOutput, CounterInput, RegisterInput, RegisterOutput,
};

/// One change of a process's books.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Entry {
    /// A change in the history of a register.
    Register(Change<RegisterInput, RegisterOutput>),
    /// A change in the history of a counter.
    Counter(Change<CounterInput, u64>),
    /// A change in the history of a list.
    List(Change<AppendListInput, AppendListOutput>),
    /// A change in the history of an account.
    Account(Change<AccountInput, AccountOutput>),
}

/// One change in the history of an object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change<I, O> {
    /// The id of the object.
    pub object: String,
    /// The position of the operation in the history of the object.
    pub place: usize,
    /// The current value of the operation. `None` if it was withdrawn.
    pub operation: Option<Operation<I, O>>,
}

impl Books {
    /// Creates empty books that pass each change to `journal`. The journal gets an ask before the client sends it.
    pub fn journaled(journal: impl Fn(Entry) + Send + Sync + 'static) -> Self {
        let journal = Arc::new(journal);
        let [registers, counters, lists, accounts] = [0; 4].map(|_| journal.clone());
        let inner = Inner {
            registers: Histories::journaled(move |change| registers(Entry::Register(change))),
            counters: Histories::journaled(move |change| counters(Entry::Counter(change))),
            lists: Histories::journaled(move |change| lists(Entry::List(change))),
            accounts: Histories::journaled(move |change| accounts(Entry::Account(change))),
            notes: Mutex::default(),
        };
        Self { inner: Arc::new(inner) }
    }
}

/// Creates a recording from the entries of one process, in their original order. Operations that never ended have an unknown
/// outcome.
impl FromIterator<Entry> for Recording {
    fn from_iter<T: IntoIterator<Item = Entry>>(entries: T) -> Self {
        let (mut registers, mut counters) = (OperationsByPlace::new(), OperationsByPlace::new());
        let (mut lists, mut accounts) = (OperationsByPlace::new(), OperationsByPlace::new());
        for entry in entries {
            match entry {
                Entry::Register(change) => apply_change(&mut registers, change),
                Entry::Counter(change) => apply_change(&mut counters, change),
                Entry::List(change) => apply_change(&mut lists, change),
                Entry::Account(change) => apply_change(&mut accounts, change),
            }
        }
        Self {
            registers: operations(registers),
            counters: operations(counters),
            lists: operations(lists),
            accounts: operations(accounts),
            ..Self::default()
        }
    }
}

/// The operations of each object, by their positions.
type OperationsByPlace<I, O> = BTreeMap<String, BTreeMap<usize, Operation<I, O>>>;

fn apply_change<I, O>(places: &mut OperationsByPlace<I, O>, change: Change<I, O>) {
    let Change { object, place, operation } = change;
    let places = places.entry(object).or_default();
    match operation {
        Some(operation) => drop(places.insert(place, operation)),
        None => drop(places.remove(&place)),
    }
}

fn operations<I, O>(places: OperationsByPlace<I, O>) -> BTreeMap<String, Vec<Operation<I, O>>> {
    places.into_iter().map(|(object, places)| (object, places.into_values().collect())).collect_tree()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_recording_made_from_entries_equals_the_recording_of_the_books() {
        let (entries, now) = (Arc::new(Mutex::new(Vec::new())), Duration::from_millis(5));
        let journal = entries.clone();
        let books = Books::journaled(move |entry| journal.lock().push(entry));
        let counter = books.inner.counters.of("counter-1");
        let (answered, withdrawn) =
            (counter.call(1, now, CounterInput::Add(1)), counter.call(2, now, CounterInput::Read));
        drop(books.inner.lists.of("list-1").call(3, now, AppendListInput::Append(7)));
        withdrawn.withdraw();
        answered.returned(now * 2, 1);
        let written: Recording = entries.lock().drain(..).collect();
        assert_eq!(written, books.recording());
        assert_eq!((written.counters["counter-1"].len(), written.lists["list-1"].len()), (1, 1));
    }
}

//! The reads of the workload.

use std::ops::Range;
use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::asking::{AskParams, Outcome};
use super::client::Client;
use super::objects::{AccountInput, AccountOutput, Balance, Read, Tokens, Total};
use super::{Books, Objects, Pace, Surroundings};
use crate::testkit::linearizability::models::{
    AppendListInput, AppendListOutput, CounterInput, RegisterInput, RegisterOutput,
};

/// The timeouts of a client that only reads, in milliseconds.
const READER_TIMEOUT_MS: Range<u64> = 10..60;

/// Runs a client that only reads, until [`Surroundings::goes_on`] returns `false`.
///
/// On a leader that is cut off, other clients wait for their writes. This one keeps reading while the next leader answers writes.
pub(in crate::testkit) async fn run_reader(objects: &Objects, books: &Books, surroundings: impl Surroundings) {
    let pace = &Pace { timeout_ms: READER_TIMEOUT_MS, ..Pace::default() };
    let mut client = Client { objects, books, pace, surroundings, ask_count: 0, token_count: 0 };
    while client.surroundings.goes_on() {
        let object = client.surroundings.random(0..pace.objects);
        match client.surroundings.random(0..2) {
            0 => _ = client.read_counter(&format!("counter-{object}")).await,
            _ => _ = client.read_account(&format!("account-{object}")).await,
        }
        sleep(Duration::from_millis(client.surroundings.random(pace.pause_ms.clone()))).await;
    }
}

/// How long a subscription may take to show the last state. It is less than the time after which it would ask by itself.
const CATCH_UP_MAX: Duration = Duration::from_secs(7);

/// Subscribes to a counter until [`Surroundings::goes_on`] returns `false`. The items count as reads.
///
/// # Errors
///
/// Fails if the subscription does not reach the last state.
pub(in crate::testkit) async fn run_subscriber(
    objects: &Objects,
    books: &Books,
    surroundings: &mut impl Surroundings,
) -> Result<(), String> {
    let id = format!("counter-{}", surroundings.random(0..Pace::default().objects));
    let (mut totals, history) = (objects.counters.subscribe(&*id, Total { ask: 0 }), books.inner.counters.of(&id));
    let number = surroundings.number();
    let begin = |now| history.call(number, now, CounterInput::Read);
    let (mut last, mut read, mut behind_since) = (None, begin(surroundings.now()), None);
    loop {
        match timeout(Duration::from_millis(100), totals.next()).await {
            Ok(None) => return Ok(()),
            Ok(Some(item)) => {
                (last, behind_since) = (item.ok().map(|(_, total)| total), None);
                match last {
                    Some(total) => read.returned(surroundings.now(), total),
                    None => read.withdraw(),
                }
                read = begin(surroundings.now());
            }
            Err(_) if surroundings.goes_on() => {}
            Err(_) => {
                // The read below can take seconds on a slow link, and an item that arrives meanwhile is not late.
                let polled_at = surroundings.ran();
                match objects.counters.entity(&*id).total(Total { ask: 0 }).await {
                    Ok((_, total)) if last != Some(total) => {
                        if polled_at > *behind_since.get_or_insert(surroundings.ran()) + CATCH_UP_MAX {
                            return Err(format!("{id} is {total}, and its subscription shows {last:?}"));
                        }
                    }
                    _ => return Ok(()),
                }
            }
        }
    }
}

impl<S: Surroundings> Client<'_, S> {
    pub(super) async fn read_register(&mut self, id: &str) -> Outcome<RegisterOutput> {
        let params @ AskParams { ask, time } = self.next_ask();
        let (register, history) = (self.objects.registers.entity(id), self.books.inner.registers.of(id));
        let value = |(of, value)| (of, RegisterOutput::Value(value));
        let reply = async { register.read(Read { ask }).timeout(time).await.map(value) };
        self.ask(params, &history, RegisterInput::Read, reply).await
    }

    pub(super) async fn read_counter(&mut self, id: &str) -> Outcome<u64> {
        let params @ AskParams { ask, time } = self.next_ask();
        let (counter, history) = (self.objects.counters.entity(id), self.books.inner.counters.of(id));
        let reply = async { counter.total(Total { ask }).timeout(time).await };
        self.ask(params, &history, CounterInput::Read, reply).await
    }

    pub(super) async fn read_list(&mut self, id: &str) -> Outcome<AppendListOutput> {
        let params @ AskParams { ask, time } = self.next_ask();
        let (list, history) = (self.objects.lists_of(id).entity(id), self.books.inner.lists.of(id));
        let tokens = |(of, tokens)| (of, AppendListOutput::Tokens(tokens));
        let reply = async { list.tokens(Tokens { ask }).timeout(time).await.map(tokens) };
        self.ask(params, &history, AppendListInput::Read, reply).await
    }

    pub(super) async fn read_account(&mut self, id: &str) -> Outcome<AccountOutput> {
        let params @ AskParams { ask, time } = self.next_ask();
        let (account, history) = (self.objects.accounts.entity(id), self.books.inner.accounts.of(id));
        let balance = |(of, balance)| (of, AccountOutput::Balance(balance));
        let reply = async { account.balance(Balance { ask }).timeout(time).await.map(balance) };
        self.ask(params, &history, AccountInput::Balance, reply).await
    }

    /// Reads one object of each type. Returns the ids of the objects that did not reply.
    pub(super) async fn final_read(&mut self, object: u64) -> Vec<String> {
        let [register, counter, list, early, account] = Objects::KINDS.map(|kind| format!("{kind}-{object}"));
        let answered = [
            matches!(self.read_register(&register).await, Outcome::Replied(_)),
            matches!(self.read_counter(&counter).await, Outcome::Replied(_)),
            matches!(self.read_list(&list).await, Outcome::Replied(_)),
            matches!(self.read_list(&early).await, Outcome::Replied(_)),
            matches!(self.read_account(&account).await, Outcome::Replied(_)),
        ];
        let all = [register, counter, list, early, account].into_iter().zip(answered);
        all.filter(|(_, answered)| !answered).map(|(id, _)| id).collect()
    }
}

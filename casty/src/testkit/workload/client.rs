//! A client that sends random requests one after the other and records their results.

use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::{sleep, timeout};

use super::asking::{AskParams, Outcome};
use super::books::Books;
use super::objects::{
    AccountInput, AccountOutput, Add, Append, CompareAndSet, Deposit, Objects, Overdrawn, Withdraw, Write,
};
use super::{Pace, Surroundings, token};
use crate::actor::{AskError, SendError};
use crate::testkit::linearizability::models::{
    AppendListInput, AppendListOutput, CounterInput, RegisterInput, RegisterOutput,
};

/// The number of different register values. It is small, so that a compare-and-set often finds the expected value.
const VALUES: u64 = 5;
/// The upper bound of a single deposit or withdrawal.
const AMOUNTS: u64 = 100;

/// Runs one client until [`Surroundings::goes_on`] returns `false`.
pub async fn run(objects: &Objects, books: &Books, pace: &Pace, surroundings: impl Surroundings) {
    let mut client = Client { objects, books, pace, surroundings, ask_count: 0, token_count: 0 };
    while client.surroundings.goes_on() {
        client.step().await;
        let pause = client.surroundings.random(pace.pause_ms.clone());
        sleep(Duration::from_millis(pause)).await;
    }
}

pub(super) struct Client<'a, S> {
    pub(super) objects: &'a Objects,
    pub(super) books: &'a Books,
    pub(super) pace: &'a Pace,
    pub(super) surroundings: S,
    pub(super) ask_count: u64,
    pub(super) token_count: u64,
}

impl<S: Surroundings> Client<'_, S> {
    async fn step(&mut self) {
        let object = self.surroundings.random(0..self.pace.objects);
        match self.surroundings.random(0..15) {
            0 | 1 => self.register(&format!("register-{object}")).await,
            2 | 3 => self.counter(&format!("counter-{object}")).await,
            4..=6 => self.list(&format!("list-{object}")).await,
            7 | 8 => self.account(&format!("account-{object}")).await,
            9 | 10 => self.list(&format!("{}-{object}", Objects::EARLY)).await,
            11 | 12 => self.pay_by_post().await,
            13 => self.set_alarm(object).await,
            _ => self.transfer(object).await,
        }
    }

    async fn register(&mut self, id: &str) {
        let (params, value) = (self.next_ask(), self.surroundings.random(0..VALUES));
        let AskParams { ask, time } = params;
        let (register, history) = (self.objects.registers.entity(id), self.books.inner.registers.of(id));
        match self.surroundings.random(0..4) {
            0 => {
                self.read_register(id).await;
            }
            3 => self.look_for_register(id, params, value % 2 == 0).await,
            1 => {
                let reply = async {
                    register.write(Write { ask, value }).timeout(time).await.map(|of| (of, RegisterOutput::Written))
                };
                self.ask(params, &history, RegisterInput::Write(value), reply).await;
            }
            _ => {
                let expected = self.surroundings.random(0..VALUES);
                let request = CompareAndSet { ask, expected, new: value };
                let swapped = |(of, swapped)| (of, RegisterOutput::Swapped(swapped));
                let reply = async { register.compare_and_set(request).timeout(time).await.map(swapped) };
                self.ask(params, &history, RegisterInput::CompareAndSet { expected, new: value }, reply).await;
            }
        }
    }

    /// Asks whether a register exists. The answer says as much as a compare-and-set from 0 to 0.
    async fn look_for_register(&mut self, id: &str, params: AskParams, lists: bool) {
        let (registers, history) = (&self.objects.registers, self.books.inner.registers.of(id));
        let exists = async {
            match lists {
                true => Ok(registers.ids(id).next().await.transpose()?.is_some_and(|first| first.as_str() == id)),
                false => registers.exists(id).await,
            }
        };
        let reply = async {
            match timeout(params.time, exists).await {
                Ok(Ok(exists)) => Ok((params.ask, RegisterOutput::Swapped(!exists))),
                _ => Err(AskError::<()>::Unavailable { reason: "the scan has failed".to_owned() }),
            }
        };
        self.ask(params, &history, RegisterInput::CompareAndSet { expected: 0, new: 0 }, reply).await;
    }

    async fn counter(&mut self, id: &str) {
        let (params, amount) = (self.next_ask(), self.surroundings.random(1..4));
        let AskParams { ask, time } = params;
        let (counter, history) = (self.objects.counters.entity(id), self.books.inner.counters.of(id));
        if self.surroundings.random(0..3) == 0 {
            self.read_counter(id).await;
            return;
        }
        let reply = async { counter.add(Add { ask, amount }).timeout(time).await };
        self.ask(params, &history, CounterInput::Add(amount), reply).await;
    }

    async fn list(&mut self, id: &str) {
        let params @ AskParams { ask, time } = self.next_ask();
        let (list, history) = (self.objects.lists_of(id).entity(id), self.books.inner.lists.of(id));
        let what = self.surroundings.random(0..5);
        if what == 0 {
            self.read_list(id).await;
            return;
        }
        self.token_count += 1;
        let token = token(self.surroundings.number(), self.token_count);
        if what == 1 {
            let pending =
                history.call(self.surroundings.number(), self.surroundings.now(), AppendListInput::Append(token));
            match list.send(Append { ask, token }).await {
                Ok(()) | Err(SendError::Lost { .. }) => pending.unknown(),
                Err(_) => pending.withdraw(),
            }
        } else if what == 2 {
            self.append_with_key(id, params, token).await;
        } else {
            let length = |(of, length)| (of, AppendListOutput::Length(length));
            let reply = async { list.append(Append { ask, token }).timeout(time).await.map(length) };
            self.ask(params, &history, AppendListInput::Append(token), reply).await;
        }
    }

    /// Makes three requests with one key, at random times. They count as one operation.
    async fn append_with_key(&mut self, id: &str, params: AskParams, token: u64) {
        let (AskParams { ask, time }, lists, books) = (params, self.objects.lists_of(id), self.books);
        let delays = [1, 8, time.as_millis() as u64 / 8]
            .map(|most| Duration::from_millis(self.surroundings.random(0..most.max(1))));
        let attempt = async |delay| {
            sleep(delay).await;
            lists.keyed(id, token.to_string()).append(Append { ask, token }).timeout(time.saturating_sub(delay)).await
        };
        let reply = async {
            let ends = join_all(delays.map(attempt)).await;
            let mut replies = ends.iter().flatten();
            let Some(&(of, length)) = replies.next() else {
                let is_refused =
                    |end: &Result<_, _>| matches!(end, Err(AskError::Unavailable { .. } | AskError::MailboxFull));
                return Err(if ends.iter().all(is_refused) { AskError::<()>::MailboxFull } else { AskError::Stopped });
            };
            // No append returns 0, so replies that differ break the history.
            Ok((
                of,
                AppendListOutput::Length(
                    replies.fold(length, |first, (_, other)| if *other == first { first } else { 0 }),
                ),
            ))
        };
        self.ask(params, &books.inner.lists.of(id), AppendListInput::Append(token), reply).await;
    }

    async fn account(&mut self, id: &str) {
        let amount = self.surroundings.random(1..AMOUNTS);
        match self.surroundings.random(0..3) {
            0 => {
                self.read_account(id).await;
            }
            1 => {
                self.deposit(id, amount).await;
            }
            _ => {
                self.withdraw(id, amount).await;
            }
        }
    }

    /// Moves money from one account to another with two separate requests.
    async fn transfer(&mut self, from: u64) {
        let amount = self.surroundings.random(1..AMOUNTS);
        let to = (from + 1) % self.pace.objects;
        let taken = self.withdraw(&format!("account-{from}"), amount).await;
        if matches!(taken, Outcome::Replied(AccountOutput::Balance(_))) {
            self.deposit(&format!("account-{to}"), amount).await;
        }
    }

    async fn deposit(&mut self, id: &str, amount: u64) -> Outcome<AccountOutput> {
        let params @ AskParams { ask, time } = self.next_ask();
        let (account, history) = (self.objects.accounts.entity(id), self.books.inner.accounts.of(id));
        let balance = |(of, balance)| (of, AccountOutput::Balance(balance));
        let reply = async { account.deposit(Deposit { ask, amount }).timeout(time).await.map(balance) };
        self.ask(params, &history, AccountInput::Deposit(amount), reply).await
    }

    async fn withdraw(&mut self, id: &str, amount: u64) -> Outcome<AccountOutput> {
        let params @ AskParams { ask, time } = self.next_ask();
        let (account, history) = (self.objects.accounts.entity(id), self.books.inner.accounts.of(id));
        let reply = async {
            match account.withdraw(Withdraw { ask, amount }).timeout(time).await {
                Ok((of, balance)) => Ok((of, AccountOutput::Balance(balance))),
                Err(AskError::Handler(Overdrawn { ask, balance })) => Ok((ask, AccountOutput::Overdrawn(balance))),
                Err(error) => Err(error),
            }
        };
        self.ask(params, &history, AccountInput::Withdraw(amount), reply).await
    }
}

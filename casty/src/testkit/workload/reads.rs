//! The reads of the workload.

use super::asking::{AskParams, Outcome};
use super::client::Client;
use super::objects::{AccountInput, AccountOutput, Balance, Read, Tokens, Total};
use super::{Objects, Surroundings};
use crate::testkit::linearizability::models::{
    AppendListInput, AppendListOutput, CounterInput, RegisterInput, RegisterOutput,
};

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

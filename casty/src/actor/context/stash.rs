//! Messages that an actor stashes until it is ready to handle them.

use std::collections::VecDeque;

use crate::actor::{Actor, Handles};

/// The stashed messages of one actor.
pub(in crate::actor) struct Stash<A: Actor> {
    /// The types of the messages that are currently stashed.
    types: Vec<&'static str>,
    stashed: VecDeque<A::Msg>,
    /// Unstashed messages. They are handled before all others. The next one is the last.
    ready: Vec<A::Msg>,
}

impl<A: Actor> Default for Stash<A> {
    fn default() -> Self {
        Self { types: Vec::new(), stashed: VecDeque::new(), ready: Vec::new() }
    }
}

impl<A: Actor> Stash<A> {
    /// Stashes messages of type `M` from now on.
    pub(in crate::actor) fn begin<M>(&mut self)
    where
        A: Handles<M>,
    {
        if !self.types.contains(&A::message_type()) {
            self.types.push(A::message_type());
        }
    }

    /// Stops stashing. The stashed messages are handled next, in the order of their arrival.
    pub(in crate::actor) fn end(&mut self) {
        self.types.clear();
        self.ready.extend(self.stashed.drain(..).rev());
    }

    /// Returns the collection that has the next message: the unstashed messages or the batch.
    pub(in crate::actor) fn source<'a>(&'a mut self, batch: &'a mut Vec<A::Msg>) -> &'a mut Vec<A::Msg> {
        if self.ready.is_empty() { batch } else { &mut self.ready }
    }

    /// Stashes the message if its type is stashed. Otherwise returns it.
    pub(in crate::actor) fn stash_if_needed(&mut self, msg: A::Msg) -> Option<A::Msg> {
        if self.types.is_empty() || !self.types.contains(&A::message_name(&msg)) {
            return Some(msg);
        }
        self.stashed.push_back(msg);
        None
    }

    /// Returns the number of stashed messages.
    pub(in crate::actor) fn len(&self) -> usize {
        self.stashed.len()
    }

    /// Removes and returns the newest stashed message.
    pub(in crate::actor) fn pop_newest(&mut self) -> Option<A::Msg> {
        self.stashed.pop_back()
    }

    /// Moves all messages to the front of the batch. The next message of a batch is the last one.
    pub(in crate::actor) fn unstash_into(&mut self, batch: &mut Vec<A::Msg>) {
        self.end();
        batch.append(&mut self.ready);
    }
}

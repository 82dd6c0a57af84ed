//! Messages that an actor stashes until it is ready to handle them.

use super::{Ctx, Home, warn_of_unsupported};
use crate::actor::{Actor, Handles};

impl<A: Actor> Ctx<A> {
    /// Stashes all messages of type `M` from now on, until [`unstash_all`](Self::unstash_all) is called. Use it when an
    /// actor is not ready for these messages yet. It can be called for several types.
    ///
    /// The stash holds as many messages as the mailbox. When it is full, new messages of these types go to dead letters, and
    /// their callers get `AskError::MailboxFull`. After a restart, the stashed messages are handled first, and nothing is
    /// stashed any more. Entities cannot stash messages: the call only logs a warning.
    pub fn stash<M>(&mut self)
    where
        A: Handles<M>,
    {
        match &self.home {
            Home::Local(_) => self.extras().deferred().stash.begin::<M>(),
            Home::Entity(entity) => warn_of_unsupported(A::NAME, entity.ledger.id(), "stash"),
        }
    }

    /// Stops stashing. The stashed messages are handled next, in the order of their arrival.
    pub fn unstash_all(&mut self) {
        if let Some(deferred) = self.extras.as_mut().and_then(|extras| extras.deferred_if_any()) {
            deferred.concrete().stash.end();
        }
    }

    /// Returns the number of stashed messages.
    pub fn stashed(&mut self) -> usize {
        let deferred = self.extras.as_mut().and_then(|extras| extras.deferred_if_any());
        deferred.map_or(0, |deferred| deferred.concrete().stash.len())
    }
}

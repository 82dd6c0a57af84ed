//! A payment provider that pays once for each idempotency key. It is a file, so it outlives kills and restores.

use std::io;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::{append, records};

/// One piece of work that moves money.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Payment {
    /// The number of the purchase, or else of the payee.
    pub(super) number: u32,
    pub(super) cause: Cause,
}

/// The way in which a payment gets its key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Cause {
    KeyedRequest,
    AttemptUndo,
    Reminder,
    Post,
    /// A handler begins two runs with equal messages.
    Twin,
    Child,
    ChildUndo,
    Item(u8),
    /// All items of the fan-out have the same undo message.
    ItemUndo,
    Unsolvable(History),
}

/// A history in which no derivation gives the right key after a restore.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum History {
    /// The same step reads another payee from the state.
    PayeeFromState,
    /// A message names its work only by a counter that the restore rewinds.
    RewoundCounter,
    /// The lost time has voided the key.
    VoidedKey,
    /// A message contains a time or a random value.
    NewValue,
    /// A request without a key begins the work.
    PlainAsk,
    /// The period of a request key ends before the request is repeated.
    EndedPeriod,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Request {
    Pay { key: String, payment: Payment },
    Void { key: String },
}

#[derive(Clone, Debug)]
pub(crate) struct Provider(PathBuf);

impl Provider {
    pub(crate) fn in_folder(folder: &Path) -> Self {
        Self(folder.join("provider.jsonl"))
    }

    pub(super) async fn pay(self, key: String, payment: Payment) -> io::Result<()> {
        append(&self.0, &Request::Pay { key, payment })
    }

    pub(super) async fn void(self, key: String) -> io::Result<()> {
        append(&self.0, &Request::Void { key })
    }

    /// Returns all requests in the order of their arrival. Only the first one with each key has moved money.
    pub(crate) fn requests(&self) -> io::Result<Vec<Request>> {
        records(&self.0)
    }
}

//! The messages, replies and state of a program as a file, so that every change of them shows in review.
//!
//! This is for clusters that run several versions of a program. A test compares the program with the file:
//!
//! ```no_run
//! #[test]
//! fn the_contract_has_not_changed() -> Result<(), casty::contract::ContractError> {
//!     casty::contract::check("casty.contract")
//! }
//! ```
//!
//! The test fails if the program differs from the file. The error lists the changes, and which of them break
//! compatibility. With `CASTY_CONTRACT=write`, the test writes the file instead. `casty contract OLD NEW` compares two
//! files.
//!
//! The contract contains the actors that the linker put into the program. The actors of an unused crate are missing.

mod changes;
mod error;
mod parse;
mod text;

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

pub use self::changes::ContractChange;
pub use self::error::ContractError;
use crate::actor::registration::{Registration, Registry};
use crate::base::{CollectTree, stable_hash_parts};
use crate::state::Reader;

/// The environment variable, and its value, that makes [`check`] write the file.
const WRITE: (&str, &str) = ("CASTY_CONTRACT", "write");

/// The messages, replies and state of a program.
///
/// Its text has one line for each message and each field. Each of these lines has a fingerprint of the encoding. If two
/// programs have the same fingerprint, they use the same encoding.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Contract {
    actors: BTreeMap<String, ActorContract>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct ActorContract {
    /// The messages by wire name and version.
    messages: BTreeMap<(String, u32), MessageContract>,
    state: Option<StateContract>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct MessageContract {
    fingerprint: u64,
    message_shape: String,
    reply_shape: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct StateContract {
    reader: Reader,
    /// The shapes of the fields, as text.
    shapes: BTreeMap<String, String>,
    /// The shape of the events, if the state has events.
    events: Option<String>,
}

impl Contract {
    /// Returns the contract of the running program, without the actors of casty's test kit.
    pub fn of_this_program() -> Result<Self, ContractError> {
        let registry = Registry::get_or_load();
        if let Some(conflict) = registry.conflicts().next() {
            return Err(conflict.clone().into());
        }
        let of_casty = |actor: &&Registration| (actor.rust_name)().starts_with("casty::");
        let actors = registry.all().filter(|actor| !of_casty(actor));
        Ok(Self { actors: actors.map(|actor| (actor.name.to_owned(), ActorContract::of(actor))).collect_tree() })
    }

    /// Reads a contract from a file.
    pub fn read(path: impl AsRef<Path>) -> Result<Self, ContractError> {
        let path = path.as_ref();
        let text = fs::read_to_string(path).map_err(|source| ContractError::File { path: path.to_owned(), source })?;
        text.parse().map_err(|error| match error {
            ContractError::Line { line, text } => ContractError::LineOf { path: path.to_owned(), line, text },
            error => error,
        })
    }
}

impl ActorContract {
    fn of(actor: &Registration) -> Self {
        let messages = actor.messages.iter().map(|message| {
            let (message_shape, reply_shape) = ((message.shape)().to_string(), (message.reply)().to_string());
            let fingerprint = stable_hash_parts(&[message_shape.as_bytes(), reply_shape.as_bytes()]);
            ((message.name.to_owned(), message.version), MessageContract { fingerprint, message_shape, reply_shape })
        });
        let state = actor.entity.and_then(|entity| entity.layout()).map(|layout| StateContract {
            reader: layout.reader(),
            shapes: layout
                .fields
                .iter()
                .map(|field| (field.name.to_owned(), (field.shape)().to_string()))
                .collect_tree(),
            events: layout.events.map(|events| (events.shape)().to_string()),
        });
        Self { messages: messages.collect_tree(), state }
    }
}

/// Compares the contract of this program with the file at `path`. For use in tests. A relative path starts at the
/// directory of the package.
///
/// If the environment contains `CASTY_CONTRACT=write`, this writes the file instead.
pub fn check(path: impl AsRef<Path>) -> Result<(), ContractError> {
    let (path, ours) = (path.as_ref(), Contract::of_this_program()?);
    if std::env::var_os(WRITE.0).is_some_and(|value| value == WRITE.1) {
        let written = fs::write(path, ours.to_string());
        return written.map_err(|source| ContractError::File { path: path.to_owned(), source });
    }
    let stored = Contract::read(path)?;
    match stored == ours {
        true => Ok(()),
        false => Err(ContractError::Differs { path: path.to_owned(), changes: stored.changes_to(&ours) }),
    }
}

#[cfg(test)]
mod tests;

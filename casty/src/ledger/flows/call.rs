//! The calls of flows, and the answers to their steps. All are stored messages with reserved names. A withdrawal and its answer belong to
//! level 3, and the others to level 2.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::base::EntityId;
use crate::codec::{DecodeError, decode_prefix, encode_into};
use crate::ledger::{InvocationId, StoredMessage};

/// Precedes the wire name in a call. No wire name has a space.
const CALL: &str = "casty.call ";

/// The name of an answer.
const ANSWER: &str = "casty.answer ";

/// The name of the message that a runner delivers in place of a call. Its body is the [`Caller`].
const WITHDRAWAL: &str = "casty.withdrawal ";

/// The name of the answer to a withdrawal. The handler of the call has not run, and never will.
const UNMADE: &str = "casty.unmade ";

/// The step for which an answer is meant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StepAddress {
    /// The name of the run's reminder.
    pub(crate) name: String,
    pub(crate) run: InvocationId,
    /// The number of steps before this one.
    pub(crate) place: u16,
}

/// Precedes the message in the body of a call.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Caller {
    pub(crate) entity_type: String,
    pub(crate) entity: EntityId,
    pub(crate) step: StepAddress,
}

/// Precedes the value in the body of an answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Answer {
    pub(crate) step: StepAddress,
    /// Whether the handler of a call has returned `Err`.
    pub(crate) is_err: bool,
}

impl StoredMessage {
    /// Turns the message into a call, whose reply is posted back.
    pub(crate) fn called_by(self, caller: &Caller) -> Self {
        Self { name: [CALL, &self.name].concat(), body: joined(caller, &self.body), ..self }
    }

    /// Returns the answer to a step, with a value of this schema.
    pub(crate) fn answering(answer: &Answer, schema: &str, value: &[u8]) -> Self {
        Self { name: ANSWER.to_owned(), version: 1, schema: schema.to_owned(), body: joined(answer, value) }
    }

    /// Returns the message that takes the place of this caller's call.
    pub(crate) fn withdrawing(caller: &Caller) -> Self {
        Self { name: WITHDRAWAL.to_owned(), version: 1, schema: String::new(), body: joined(caller, &[]) }
    }

    /// Returns the answer to a withdrawal.
    pub(crate) fn unmade(step: StepAddress) -> Self {
        Self { name: UNMADE.to_owned(), ..Self::answering(&Answer { step, is_err: true }, "", &[]) }
    }

    /// Returns the wire name that the user's program knows.
    pub(crate) fn wire_name(&self) -> &str {
        self.name.strip_prefix(CALL).unwrap_or(&self.name).trim_end()
    }

    pub(crate) fn is_answer(&self) -> bool {
        self.name == ANSWER || self.is_unmade()
    }

    pub(super) fn is_unmade(&self) -> bool {
        self.name == UNMADE
    }

    pub(crate) fn is_withdrawal(&self) -> bool {
        self.name == WITHDRAWAL
    }

    /// Returns the caller if this is a call or a withdrawal, and the body for the handler.
    pub(crate) fn caller(&self) -> Result<(Option<Caller>, Bytes), DecodeError> {
        if !self.name.starts_with(CALL) && !self.is_withdrawal() {
            return Ok((None, self.body.clone()));
        }
        let (caller, length) = decode_prefix(&self.body)?;
        Ok((Some(caller), self.body.slice(length..)))
    }

    /// Returns the parts of [an answer](Self::is_answer). The second one is the value.
    pub(crate) fn answer(&self) -> Result<(Answer, &[u8]), DecodeError> {
        let (answer, length) = decode_prefix(&self.body)?;
        Ok((answer, &self.body[length..]))
    }
}

fn joined(head: &impl Serialize, rest: &[u8]) -> Bytes {
    let mut body = Vec::with_capacity(96 + rest.len());
    // The heads have only numbers and texts.
    let _ = encode_into(head, &mut body);
    body.extend_from_slice(rest);
    body.into()
}

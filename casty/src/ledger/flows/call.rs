//! The calls of flows, and the answers to their steps. All are stored messages with reserved names. A call and its answer belong to
//! level 2, and the others to level 3.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::runs::{RunKey, shortened};
use crate::base::EntityId;
use crate::codec::own::encode_into;
use crate::codec::{DecodeError, decode_prefix};
use crate::ledger::{InvocationId, StoredMessage};

/// Precedes the wire name in a call. No wire name has a space.
const CALL: &str = "casty.call ";

/// Precedes the wire name in the undo of a `#[flow]`, which is a call too.
const UNDO: &str = "casty.undo ";

/// Precedes the wire name in a call whose answer is the outcome of the run that it begins.
const CHILD: &str = "casty.child ";

/// The name of the message that cancels such a run. Its body is the [`StepAddress`] of that call.
const CANCEL_CHILD: &str = "casty.cancel-child ";

/// The name of an answer that has a [`Failure`] before its value.
const FAILED: &str = "casty.failed ";

/// The name of an answer.
const ANSWER: &str = "casty.answer ";

/// The name of the message that a runner delivers in place of a call. Its body is the [`Caller`], and the text of a refusal.
const WITHDRAWAL: &str = "casty.withdrawal ";

/// The name of the answer to a withdrawal. The handler of the call has not run, and never will. Its value is that text.
const UNMADE: &str = "casty.unmade ";

/// The step for which an answer is meant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StepAddress {
    /// The name of the run's row. In a fan-out, a slash and the number of the item follow.
    pub(crate) name: String,
    pub(crate) run: InvocationId,
    /// The number of steps before this one, or the [place](super::RunRow::place) of an undo.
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

/// Why a call, an attempt or an undo of a `#[flow]` has not succeeded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Failure {
    pub(crate) error: String,
    /// The milliseconds after which an attempt is made again.
    pub(crate) retry_in: Option<u64>,
}

impl StepAddress {
    /// Returns the name of the run's row.
    pub(crate) fn row(&self) -> &str {
        self.parts().map_or(&self.name, |(row, _)| row)
    }

    pub(super) fn item(&self) -> Option<u16> {
        self.parts().map(|(_, item)| item)
    }

    pub(crate) fn of_item(self, item: u16) -> Self {
        Self { name: format!("{}/{item}", self.name), ..self }
    }

    fn parts(&self) -> Option<(&str, u16)> {
        let (row, item) = self.name.rsplit_once('/')?;
        // The name of a reminder may have a slash too.
        RunKey::of_name(row.as_bytes())?;
        Some((row, item.parse().ok()?))
    }

    /// Returns the key of the run, if that belongs to a `#[flow]`.
    pub(crate) fn key(&self) -> Option<RunKey> {
        RunKey::of_name(self.row().as_bytes())
    }
}

impl Failure {
    pub(crate) fn new(error: &str, retry_in: Option<u64>) -> Self {
        Self { error: shortened(error).to_owned(), retry_in }
    }
}

impl StoredMessage {
    /// Turns the message into the undo of a `#[flow]`.
    pub(crate) fn undone_by(self, caller: &Caller) -> Self {
        Self { name: [UNDO, &self.name].concat(), body: joined(caller, &self.body), ..self }
    }

    /// Marks the message of a `#[flow]` as one whose outcome its caller awaits.
    pub(crate) fn into_child(self) -> Self {
        Self { name: [CHILD, &self.name].concat(), ..self }
    }

    /// Adds its caller to the message of [a child](Self::into_child).
    pub(crate) fn awaited_by(self, caller: &Caller) -> Self {
        Self { body: joined(caller, &self.body), ..self }
    }

    /// Returns the message that cancels the child for which this step waits.
    pub(crate) fn cancelling(step: &StepAddress) -> Self {
        Self::new(CANCEL_CHILD, 1, "", joined(step, &[]))
    }

    /// Returns the step whose child this message [cancels](Self::cancelling).
    pub(crate) fn cancelled_step(&self) -> Result<Option<StepAddress>, DecodeError> {
        if self.name != CANCEL_CHILD {
            return Ok(None);
        }
        decode_prefix(&self.body).map(|(step, _)| Some(step))
    }

    pub(crate) fn is_child(&self) -> bool {
        self.name.starts_with(CHILD)
    }

    /// Returns the answer to a step that has not succeeded. A call that its handler has refused has a value.
    pub(crate) fn failing(step: StepAddress, failure: &Failure, schema: &str, value: &[u8]) -> Self {
        let body = joined(&(Answer { step, is_err: true }, failure), value);
        Self::new(FAILED, 1, schema, body)
    }

    /// Turns the message into a call, whose reply is posted back.
    pub(crate) fn called_by(self, caller: &Caller) -> Self {
        Self { name: [CALL, &self.name].concat(), body: joined(caller, &self.body), ..self }
    }

    /// Returns the answer to a step, with a value of this schema.
    pub(crate) fn answering(answer: &Answer, schema: &str, value: &[u8]) -> Self {
        Self::new(ANSWER, 1, schema, joined(answer, value))
    }

    /// Returns the message that takes the place of this caller's call.
    pub(crate) fn withdrawing(caller: &Caller, refusal: &str) -> Self {
        let body = joined(caller, shortened(refusal).as_bytes());
        Self::new(WITHDRAWAL, 1, "", body)
    }

    /// Returns the answer to a withdrawal.
    pub(crate) fn unmade(step: StepAddress, refusal: &[u8]) -> Self {
        Self { name: UNMADE.to_owned(), ..Self::answering(&Answer { step, is_err: true }, "", refusal) }
    }

    /// Returns the wire name that the user's program knows.
    pub(crate) fn wire_name(&self) -> &str {
        [CALL, UNDO, CHILD].iter().find_map(|prefix| self.name.strip_prefix(prefix)).unwrap_or(&self.name).trim_end()
    }

    pub(crate) fn is_answer(&self) -> bool {
        self.name == ANSWER || self.name == FAILED || self.is_unmade()
    }

    pub(crate) fn is_failure(&self) -> bool {
        self.name == FAILED
    }

    pub(crate) fn is_undo(&self) -> bool {
        self.name.starts_with(UNDO)
    }

    pub(super) fn is_unmade(&self) -> bool {
        self.name == UNMADE
    }

    pub(crate) fn is_withdrawal(&self) -> bool {
        self.name == WITHDRAWAL
    }

    /// Returns the caller if this is a call or a withdrawal, and the body for the handler.
    pub(crate) fn caller(&self) -> Result<(Option<Caller>, Bytes), DecodeError> {
        if !self.name.starts_with(CALL) && !self.is_undo() && !self.is_child() && !self.is_withdrawal() {
            return Ok((None, self.body.clone()));
        }
        let (caller, length) = decode_prefix(&self.body)?;
        Ok((Some(caller), self.body.slice(length..)))
    }

    /// Returns the parts of [an answer](Self::is_answer). The second one is the value.
    pub(crate) fn answer(&self) -> Result<(Answer, &[u8]), DecodeError> {
        if self.name == FAILED {
            let ((answer, _), length) = decode_prefix::<(Answer, Failure)>(&self.body)?;
            return Ok((answer, &self.body[length..]));
        }
        let (answer, length) = decode_prefix(&self.body)?;
        Ok((answer, &self.body[length..]))
    }

    /// Returns the failure in an answer, if it has one.
    pub(crate) fn failure(&self) -> Result<Option<Failure>, DecodeError> {
        if self.name != FAILED {
            return Ok(None);
        }
        decode_prefix::<(Answer, Failure)>(&self.body).map(|((_, failure), _)| Some(failure))
    }
}

fn joined(head: &impl Serialize, rest: &[u8]) -> Bytes {
    let mut body = Vec::with_capacity(96 + rest.len());
    // The heads have only numbers and texts.
    let _ = encode_into(head, &mut body);
    body.extend_from_slice(rest);
    body.into()
}

//! Shows stored messages and the results of runs to operators. Only the user's program can decode them.

use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use bytes::Bytes;

use super::runs::RunDetails;
use crate::actor::Env;
use crate::codec::{Format, Shape, stack, tag, tag_of_version};
use crate::ledger::{FlowOf, Input, MessageOf, SHOWN_MESSAGE_BYTES_MAX};
use crate::state::masked;

/// Decodes a value for the message with this tag, and shows it. Returns whether it could.
pub(crate) type ShowValue<'a> = &'a mut dyn FnMut(u32, &[u8]) -> bool;

/// The encoded input of a run, and the schema and the bytes of its result. `Debug` leaves them out.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct RunValues(Box<(Input, Option<(String, Bytes)>)>);

/// Why a value cannot be shown. The error of a decoder is left out, because it may quote the value.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Unshown {
    #[error("this program lacks its type")]
    NoType,
    #[error("the stored bytes are damaged")]
    Damaged,
    #[error("this program cannot decode it")]
    Undecodable,
    #[error("a finished run keeps it only with `#[flow(keep_input)]`")]
    NotKept,
    #[error("it has more than {} KiB", SHOWN_MESSAGE_BYTES_MAX >> 10)]
    TooLarge,
    #[error("inputs are only read and kept once the upgrade to casty 0.1.4 is finalized")]
    BelowLevel,
}

/// Runs the user's decoder and `Serialize` on a value, whose hidden parts are masked.
pub(super) fn show_masked(env: &Arc<Env>, tag: u32, bytes: &[u8], show: ShowValue<'_>) -> Result<(), Unshown> {
    let shown = stack::on_large(|| {
        let _inside = env.enter();
        catch_unwind(AssertUnwindSafe(|| masked(|| show(tag, bytes)).0))
    });
    if matches!(shown, Ok(true)) { Ok(()) } else { Err(Unshown::Undecodable) }
}

/// Returns whether a type reads the values of a schema. Another type could show a hidden field under another name.
fn reads(shape: fn() -> Shape, schema: &str) -> bool {
    let format = Format::of(shape);
    schema == format.schema() || format.reads_value(schema)
}

impl RunValues {
    pub(super) fn new(input: Input, result: Option<(String, Bytes)>) -> Self {
        Self(Box::new((input, result)))
    }
}

impl RunDetails {
    /// Shows the input, as an actor with these messages reads it.
    pub(crate) fn show_input(
        &self,
        env: &Arc<Env>,
        messages: &[MessageOf],
        show: ShowValue<'_>,
    ) -> Result<(), Unshown> {
        let (input, _) = &*self.values.0;
        let input = match input {
            Input::Kept(input) => input,
            Input::NotKept => {
                // A message without fields needs no bytes, so nothing of it is missing.
                let tag = tag_of_version(&self.flow, self.version);
                return show_masked(env, tag, &[], show).map_err(|_| Unshown::NotKept);
            }
            Input::TooLarge => return Err(Unshown::TooLarge),
            Input::Unknown => return Err(Unshown::BelowLevel),
        };

        // These are the two ways in which a run can continue with a changed message.
        let is_same_value = |message: &MessageOf| message.tag == input.tag() && reads(message.shape, &input.schema);
        if !messages.iter().any(is_same_value) && input.tag_in("", messages).is_err() {
            return Err(Unshown::NoType);
        }
        show_masked(env, input.tag(), &input.body, show)
    }

    /// Shows the result, if there is one, as an actor with these flows reads it.
    pub(crate) fn show_result(&self, env: &Arc<Env>, flows: &[FlowOf], show: ShowValue<'_>) -> Result<(), Unshown> {
        let (_, Some((schema, value))) = &*self.values.0 else { return Ok(()) };

        // The version of the run may be gone, while a later one returns the same type.
        let own = flows.iter().find(|flow| flow.name == self.flow && flow.version == self.version);
        match own.or_else(|| FlowOf::newest(flows, tag(&self.flow))) {
            Some(&FlowOf { tag, outcome: Some(shape), .. }) if reads(shape, schema) => {
                show_masked(env, tag, value, show)
            }
            _ => Err(Unshown::NoType),
        }
    }

    /// Returns whether its flow has returned a value, which [`Monitor::show_result`](crate::monitor::Monitor::show_result)
    /// shows. The undos may still be running.
    pub fn has_result(&self) -> bool {
        let (_, result) = &*self.values.0;
        result.is_some()
    }
}

impl fmt::Debug for RunValues {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("..")
    }
}

//! Accessors for the recorded operations of lists.

use std::time::Duration;

use crate::testkit::history::{End, Operation};
use crate::testkit::linearizability::models::{AppendListInput, AppendListOutput};
use crate::testkit::workload::{Objects, Recording};

type Op = Operation<AppendListInput, AppendListOutput>;

/// Returns the lists that are answered after a majority has the change. The others may lose their last answered appends.
pub(super) fn durable(recording: &Recording) -> impl Iterator<Item = (&String, &Vec<Op>)> {
    recording.lists.iter().filter(|(id, _)| !id.starts_with(Objects::EARLY))
}

/// Returns all reads of a list, each with the time of its call and the tokens that it returned.
pub(super) fn reads(operations: &[Op]) -> impl Iterator<Item = (Duration, &[u64])> {
    operations.iter().filter_map(|operation| match &operation.end {
        End::Returned { output: AppendListOutput::Tokens(tokens), .. } => Some((operation.call, tokens.as_slice())),
        _ => None,
    })
}

/// Returns all acknowledged appends, each with its token, the time of the reply, and the length of the list in the reply.
pub(super) fn answered(operations: &[Op]) -> impl Iterator<Item = (u64, Duration, u64)> {
    operations.iter().filter_map(|operation| match (&operation.input, &operation.end) {
        (AppendListInput::Append(token), End::Returned { at, output: AppendListOutput::Length(length) }) => {
            Some((*token, *at, *length))
        }
        _ => None,
    })
}

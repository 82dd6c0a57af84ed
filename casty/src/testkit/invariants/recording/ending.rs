//! A model of a list whose final content is known. It makes the linearizability check of lists fast.

use std::collections::BTreeSet;

use super::lists::{answered, reads};
use crate::base::CollectTree;
use crate::testkit::history::{End, Operation};
use crate::testkit::linearizability::Model;
use crate::testkit::linearizability::models::{AppendListInput, AppendListOutput};

type Op = Operation<AppendListInput, AppendListOutput>;

/// A model of a list that follows the list's longest read. The state is the length of the list, or `None` once the list differs
/// from that read.
pub(super) struct LongestReadModel {
    tokens: Vec<u64>,
}

impl LongestReadModel {
    /// Returns the model of the longest read, and all operations except appends that no read has seen.
    ///
    /// Returns `None` if the longest read does not have the token of an acknowledged append, because the append came later or was
    /// lost. Otherwise all acknowledged appends precede this read. An append of unknown outcome that is not in this read then has
    /// had no visible effect.
    pub(super) fn of(operations: &[Op]) -> Option<(Self, Vec<Op>)> {
        let (_, tokens) = reads(operations).max_by_key(|(_, tokens)| tokens.len())?;
        let known: BTreeSet<_> = tokens.iter().copied().collect_tree();
        if answered(operations).any(|(token, ..)| !known.contains(&token)) {
            return None;
        }
        let has_no_effect = |operation: &&Op| match (&operation.input, &operation.end) {
            (AppendListInput::Append(token), End::Unknown) => !known.contains(token),
            _ => false,
        };
        let relevant = operations.iter().filter(|operation| !has_no_effect(operation)).cloned().collect();
        Some((Self { tokens: tokens.to_vec() }, relevant))
    }
}

impl Model for LongestReadModel {
    type State = Option<usize>;
    type Input = AppendListInput;
    type Output = AppendListOutput;

    fn start(&self) -> Option<usize> {
        Some(0)
    }

    fn apply(&self, length: &Option<usize>, input: &AppendListInput) -> (Option<usize>, AppendListOutput) {
        let fits = |length: &usize, token| self.tokens.get(*length) == Some(token);
        match (length, input) {
            (Some(length), AppendListInput::Append(token)) if fits(length, token) => {
                (Some(length + 1), AppendListOutput::Length(*length as u64 + 1))
            }
            (Some(length), AppendListInput::Read) => {
                (Some(*length), AppendListOutput::Tokens(self.tokens[..*length].to_vec()))
            }
            _ => (None, AppendListOutput::Length(0)),
        }
    }

    fn is_read(&self, input: &AppendListInput) -> bool {
        matches!(input, AppendListInput::Read)
    }

    fn may_yet_return(&self, length: &Option<usize>, input: &AppendListInput, output: &AppendListOutput) -> bool {
        match (length, input, output) {
            (Some(length), AppendListInput::Append(_), AppendListOutput::Length(returned)) => {
                *length < *returned as usize
            }
            (Some(length), AppendListInput::Read, AppendListOutput::Tokens(seen)) => {
                *length <= seen.len() && self.tokens.starts_with(seen)
            }
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::testkit::history::History;
    use crate::testkit::linearizability::{Limits, Verdict, check};

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    /// Returns the history of a list to which two clients append. All appends of the second client have an unknown outcome, and
    /// every third of them takes effect.
    fn history(appends: u64) -> History<AppendListInput, AppendListOutput> {
        let (history, mut tokens) = (History::new(), Vec::new());
        for number in 0..appends {
            let (acknowledged, unknown) = (number, 1_000_000 + number);
            history.call(2, ms(10 * number), AppendListInput::Append(unknown)).unknown();
            if number % 3 == 0 {
                tokens.push(unknown);
            }
            let append = history.call(1, ms(10 * number + 1), AppendListInput::Append(acknowledged));
            tokens.push(acknowledged);
            append.returned(ms(10 * number + 2), AppendListOutput::Length(tokens.len() as u64));
        }
        let read = history.call(1, ms(10 * appends), AppendListInput::Read);
        read.returned(ms(10 * appends + 1), AppendListOutput::Tokens(tokens));
        history
    }

    #[test]
    fn many_appends_of_unknown_outcome_are_checked_in_few_steps() {
        let (model, relevant) = LongestReadModel::of(&history(500).operations()).unwrap();
        assert_eq!(check(&model, &relevant, Limits::default()), Verdict::Linearizable);
    }

    #[test]
    fn a_stale_read_is_a_violation() {
        for appends in [3, 100] {
            let history = history(appends);
            // This read misses appends that were acknowledged long before.
            let read = history.call(1, ms(10_000), AppendListInput::Read);
            read.returned(ms(10_001), AppendListOutput::Tokens(vec![1_000_000]));
            let (model, relevant) = LongestReadModel::of(&history.operations()).unwrap();
            assert!(check(&model, &relevant, Limits::default()).is_violation());
        }
    }

    #[test]
    fn there_is_no_model_if_the_longest_read_misses_an_acknowledged_append() {
        let history = history(3);
        history.call(1, ms(100), AppendListInput::Append(7)).returned(ms(101), AppendListOutput::Length(9));
        assert!(LongestReadModel::of(&history.operations()).is_none());
    }
}

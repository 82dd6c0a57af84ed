//! Finds the calls of a run among the posts of a group, and decides whether one of them is withdrawn instead of delivered.

use std::collections::BTreeSet;
use std::io;

use crate::base::stable_hash_parts;
use crate::entity::table::{RowName, SharedState};
use crate::ledger::{Caller, Number, RunRow, Space, StoredMessage};

/// The posts that are calls, by their runs.
#[derive(Default)]
pub(super) struct Calls(BTreeSet<(RunHash, Number)>);

/// The hash of a run's row. If two runs have the same one, the cancel of one only makes the runner read the row of the other.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RunHash(u64);

impl RunHash {
    pub(super) fn of(run: &RowName) -> Self {
        Self(stable_hash_parts(&[&run.entity_type.to_le_bytes(), run.entity.as_str().as_bytes(), &run.name]))
    }
}

impl Calls {
    pub(super) fn add(&mut self, run: RunHash, post: Number) {
        self.0.insert((run, post));
    }

    pub(super) fn remove(&mut self, run: RunHash, post: Number) {
        self.0.remove(&(run, post));
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn of(&self, run: RunHash) -> Vec<Number> {
        let calls = self.0.range((run, Number::default())..).take_while(|(of, _)| *of == run);
        calls.map(|(_, post)| *post).collect()
    }
}

/// Returns the row of the run that has made the post with this row.
pub(super) fn run_of(post: &RowName, caller: &Caller) -> RowName {
    RowName { space: Space::Reminders, name: caller.step.row().to_owned().into(), ..post.clone() }
}

/// Returns the message that takes the place of a post, if that is a call which its run withdraws. `refusal` says why its target has refused
/// it for good.
pub(super) fn withdrawal(
    post: &RowName,
    message: &StoredMessage,
    refusal: Option<&str>,
    table: &SharedState,
) -> io::Result<Option<StoredMessage>> {
    let Ok((Some(caller), _)) = message.caller() else { return Ok(None) };
    let name = run_of(post, &caller);
    let run = table.entity_row(&name)?.and_then(|row| RunRow::of(&row.content).ok()?);
    let withdraws = match run.filter(|run| run.awaits(&caller.step)) {
        Some(run) if run.withdraws() => true,
        Some(_) if refusal.is_none() => false,
        // The row of a `#[flow]` says enough, and the transcript of a fan-out is long.
        Some(run) if run.course().is_some() => run.may_give_up(&[]),
        Some(run) => table.transcript(&name, &run)?.is_some_and(|transcript| run.may_give_up(&transcript)),
        // An operator has skipped the answer to this call. The calls of a `#[message(flow)]` outlive the discard of their run.
        None => caller.step.key().is_some(),
    };
    Ok(withdraws.then(|| StoredMessage::withdrawing(&caller, refusal.unwrap_or_default())))
}

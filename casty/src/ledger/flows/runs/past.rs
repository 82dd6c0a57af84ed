//! Reads the ended steps of a transcript, each with its note, its items and its undo.

use serde::{Deserialize, Serialize};

use super::course::Ending;
use super::{StepEnd, Undo};
use crate::codec::decode;
use crate::codec::plain::Cursor;
use crate::ledger::flows::{Entry, Kind, StepName};

/// The value of a [`Kind::Note`] or a [`Kind::Undone`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::ledger) struct Note {
    /// The place of the step.
    pub(super) place: u16,
    pub(super) since: u64,
    pub(super) until: u64,
    pub(super) failures: u32,
    pub(super) error: String,
    /// An undo that is skipped has [`StepEnd::Cut`].
    pub(super) end: StepEnd,
    pub(super) undo: Undo,
    /// Whether the step follows an `added`, so that a function without it may pass it.
    pub(in crate::ledger) is_added: bool,
}

/// A step in a transcript.
pub(super) struct PastStep<'a> {
    pub(super) entry: Entry<'a>,
    /// The entries between the step before and this one. A fan-out has its items there.
    pub(super) part: &'a [u8],
    /// The encoded message that takes it back.
    pub(super) undo: Option<&'a [u8]>,
    /// Only the steps of a `#[flow]` have notes.
    pub(super) note: Option<Note>,
    /// The note of its undo, and the entries that this undo has added before.
    pub(super) undone: Option<(Note, &'a [u8])>,
}

/// Returns the steps of a transcript that have ended, and the entries that belong to the open step or undo.
pub(super) fn past_steps(transcript: &[u8]) -> (Vec<PastStep<'_>>, &[u8]) {
    let mut steps: Vec<PastStep<'_>> = Vec::new();
    let mut undo = None;
    let mut rest = Cursor(transcript);
    // The entries from here on belong to no ended step or undo.
    let mut loose = transcript;
    loop {
        let part = &loose[..loose.len() - rest.0.len()];
        let Some(entry) = Entry::read(&mut rest) else { return (steps, loose) };
        match entry.step.kind {
            Kind::Undo => undo = Some(entry.value),
            Kind::Note | Kind::Undone => {
                loose = rest.0;
                let Ok(note) = decode::<Note>(entry.value) else { continue };
                let Some(step) = steps.get_mut(usize::from(note.place)) else { continue };
                if entry.step.kind == Kind::Note {
                    step.note = Some(note);
                } else {
                    step.undone = Some((note, part));
                }
            }
            kind if kind.is_step() => {
                loose = rest.0;
                steps.push(PastStep { entry, part, undo: undo.take(), note: None, undone: None });
            }
            _ => {}
        }
    }
}

impl Note {
    /// Returns whether a run with this ending makes the undo of the step.
    pub(super) fn is_undone_by(&self, ending: Ending) -> bool {
        matches!(self.undo, Undo::Message | Undo::Function) && ending.undoes(self.end)
    }
}

/// Returns the first step of a transcript whose undo a cancel would make.
pub(in crate::ledger) fn step_with_undo(transcript: &[u8]) -> Option<StepName<'_>> {
    let has_undo = |step: &PastStep<'_>| step.note.as_ref().is_some_and(|note| note.is_undone_by(Ending::Cancelled));
    past_steps(transcript).0.into_iter().find(has_undo).map(|step| step.entry.step)
}

//! Steps that are added in place. A run may have made one that this program lacks, and may have passed the place of one that it has.

use super::{Halt, Replay};
use crate::base::line;
use crate::codec::decode;
use crate::codec::plain::Cursor;
use crate::ledger::flows::runs::Note;
use crate::ledger::flows::{Entry, StepName};
use crate::ledger::refusal::{FlowFault, StepFault};

/// Whether the source of a function has a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Listed {
    No,
    /// It has a step whose name it does not show.
    Maybe,
    Yes,
}

impl Listed {
    fn of(step: StepName<'_>, listed: &[&str]) -> Self {
        let quoted = format!("{:?}", String::from_utf8_lossy(step.name));
        let judge = |(kind, name): (&str, &str)| {
            let is_message = step.kind.has_target() && kind != "added" && name.starts_with(char::is_uppercase);
            if kind == "await" {
                Self::Maybe
            } else if kind != "added" && kind != step.kind.name() {
                Self::No
            } else if name == quoted || step.is_named(name.trim_matches('"')) {
                Self::Yes
            } else if is_message || name.starts_with('"') {
                Self::No
            } else {
                Self::Maybe
            }
        };
        listed.iter().filter_map(|text| text.split_once(' ')).map(judge).max().unwrap_or(Self::No)
    }
}

/// Returns whether the source of a function has a step whose name it does not show.
pub(super) fn hides_steps(listed: &[&str]) -> bool {
    listed.iter().filter_map(|text| text.split_once(' ')).any(|(kind, name)| match kind {
        "await" => true,
        "undo" | "again" => false,
        "call" | "child" => !name.starts_with(char::is_uppercase),
        _ => !name.starts_with('"'),
    })
}

impl Replay {
    /// Returns whether the run makes the added step with this name: it has made that step here, or has not come further yet.
    pub(crate) fn added(&mut self, name: &str) -> bool {
        while self.halt.is_none()
            && let Some((stored, end)) = self.next_added().filter(|(stored, _)| !stored.is_named(name))
        {
            match Listed::of(stored, self.listed) {
                // It is a later step of this function, so the run has passed this place.
                Listed::Yes => break,
                // A later program has added it before this place.
                Listed::No => self.pass_unknown(end),
                // A wrong guess would skip a step, or make one twice.
                Listed::Maybe => self.halt = Some(self.differs(stored, format_args!("added {name}"))),
            }
        }
        let is_made = self.next_stored().is_none_or(|stored| stored.is_named(name));
        if is_made {
            self.added = Some(name.to_owned());
        }
        is_made
    }

    /// Fails unless a step has the name of an `added` exactly if it follows that. The macro cannot see the steps of other functions.
    pub(super) fn check_name(&self, step: StepName<'_>, added: Option<&str>) -> Option<Halt> {
        let mut names = self.listed.iter().filter_map(|text| text.strip_prefix("added \"")?.strip_suffix('"'));
        match added {
            Some(name) if !step.is_named(name) => {
                let name = line(&name).to_string();
                Some(Halt::Fails(FlowFault::NotAdded { flow: self.flow(), name, step: step.to_string() }))
            }
            None if names.any(|name| step.is_named(name)) => Some(self.failure(step, StepFault::NameOfAdded)),
            _ => None,
        }
    }

    /// Fails if the next stored step has followed an `added`, and has the name of a step that this source does not show. The source of
    /// an added step shows it, so these may be two steps, and a rollback would take one for the other.
    pub(super) fn check_twin(&self, step: StepName<'_>) -> Option<Halt> {
        let course = self.run.row.course()?;
        if !self.hides_steps || self.next_stored()? != step {
            return None;
        }
        let is_open = self.entry_at(self.passed_bytes).is_none();
        let is_added = if is_open { course.is_added } else { self.next_added().is_some() };
        let is_twin = is_added && Listed::of(step, self.listed) == Listed::Maybe;
        is_twin.then(|| self.failure(step, StepFault::TwinOfAdded))
    }

    /// Passes the ended steps that a later program has added before this step, or before the end of the function.
    pub(super) fn pass_added(&mut self, step: Option<StepName<'_>>) {
        // A step with the same name and another target is no other step, but a mistake.
        let is_other =
            |stored: StepName<'_>| step.is_none_or(|step| step.kind != stored.kind || step.name != stored.name);
        while let Some((_, end)) = self.next_added().filter(|(stored, _)| is_other(*stored)) {
            self.pass_unknown(end);
        }
    }

    /// Returns the next stored step and the end of its entry, if it has ended and has followed an `added`.
    fn next_added(&self) -> Option<(StepName<'_>, usize)> {
        self.run.row.course()?;
        let mut rest = Cursor(&self.run.transcript[self.passed_bytes..]);
        let stored = Entry::read_step(&mut rest)?;
        let end = self.run.transcript.len() - rest.0.len();
        let note: Note = decode(Entry::read(&mut rest)?.value).ok()?;
        note.is_added.then_some((stored.step, end))
    }

    fn pass_unknown(&mut self, end: usize) {
        self.pass(end);
        self.present = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ledger::flows::Kind;

    #[test]
    fn only_a_name_that_the_source_shows_is_certain() {
        let log = StepName::new(Kind::With, "log");
        let call = StepName::new(Kind::Call, "shop::Hold");
        for (step, listed, expected) in [
            (log, &["added \"fee\"", "with \"fee\"", "sleep \"log\"", "call ?"][..], Listed::No),
            (log, &["with NAME"], Listed::Maybe),
            (log, &["await helper"], Listed::Maybe),
            (log, &["added \"log\"", "await helper"], Listed::Yes),
            (call, &["call Release", "undo Hold"], Listed::No),
            (call, &["call ?"], Listed::Maybe),
            (call, &["call Hold"], Listed::Yes),
        ] {
            assert_eq!(Listed::of(step, listed), expected, "{listed:?}");
        }
    }
}

//! Finds the `with` steps whose changes a cancel would keep, while it takes back or prevents the steps that belong to them.
//!
//! A firing is one record, so no cancel comes between its steps. The question is only how the firing leaves its run.

use bytes::Bytes;

use super::Replay;
use crate::ledger::flows::runs::step_with_undo;
use crate::ledger::flows::{Entry, FlowFiring, Kind, StepName, Undo};
use crate::ledger::{Ledger, listed_step};

/// The `with` steps of a firing that have no `undo_nothing`.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct UnmarkedWiths {
    /// Has a bit for each of the firing's last `with` steps. The lowest one is that of the latest.
    bits: u64,
}

impl UnmarkedWiths {
    pub(super) fn add(&mut self) {
        self.bits = self.bits << 1 | 1;
    }

    pub(crate) fn mark_latest(&mut self) {
        self.bits &= !1;
    }

    /// Returns these steps, the latest first. The transcript is the one after their firing.
    fn steps_in(self, transcript: &[u8]) -> Vec<StepName<'_>> {
        let withs: Vec<_> = Entry::all(transcript).filter(|entry| entry.step.kind == Kind::With).collect();
        let mut steps = Vec::new();
        for (bit, entry) in (0..u64::BITS).zip(withs.iter().rev()) {
            if self.bits >> bit & 1 == 1 {
                steps.push(entry.step);
            }
        }
        steps
    }
}

/// A firing that has made unmarked `with` steps, and leaves its run in a step at which a cancel can stop it.
pub(in crate::ledger) struct CancellableFiring {
    withs: UnmarkedWiths,
    transcript: Bytes,
    /// Whether the open step changes another entity or system.
    opens_effect: bool,
    /// Whether a closure has asked for a post, a reminder or a run.
    has_asked: bool,
    /// Whether the record stores the state only because it was not stored yet.
    keeps_state: bool,
}

impl Replay {
    /// Returns the facts of this firing, if it may deserve the warning. Only its record shows whether it has changed anything.
    pub(super) fn cancellable_firing(&self) -> Option<CancellableFiring> {
        if self.unmarked.bits == 0 {
            return None;
        }
        let course = self.run.row.course().filter(|course| course.bound_by.is_none())?;
        let is_wait = matches!(self.run.row.waits_for()?, Kind::Until | Kind::Sleep);

        Some(CancellableFiring {
            withs: self.unmarked,
            transcript: self.run.transcript.clone(),
            opens_effect: !is_wait && course.undo != Undo::Needless,
            has_asked: self.has_asked,
            keeps_state: false,
        })
    }
}

impl Ledger {
    /// Returns whether the next record is that of a [`CancellableFiring`].
    #[inline]
    pub(crate) fn fires_cancellable_with(&self) -> bool {
        self.flow_firing().is_some_and(|firing| firing.cancellable.is_some())
    }

    /// Notes that the `with` steps of that firing have changed no field, although its record may store the state.
    pub(crate) fn note_state_is_kept(&mut self) {
        if let Some(FlowFiring { cancellable: Some(cancellable), .. }) = self.flow_firing_mut() {
            cancellable.keeps_state = true;
        }
    }

    /// Reports the unmarked `with` steps of the next record, if it has a change that a cancel could part from other steps.
    pub(in crate::ledger) fn warn_of_unmarked_withs(&self, stores_state: bool) {
        let Some(FlowFiring { flow: Some(flow), cancellable: Some(firing), .. }) = self.flow_firing() else { return };
        let has_written = firing.has_asked || stores_state && !firing.keeps_state;
        if !has_written {
            return;
        }

        let loses_step = firing.opens_effect || step_with_undo(&firing.transcript).is_some();
        for step in firing.withs.steps_in(&firing.transcript) {
            let name = String::from_utf8_lossy(step.name);
            if loses_step || lists_later_effect(flow.steps, &name) {
                self.group.warn_of_unmarked_with(flow, &name);
            }
        }
    }
}

/// Returns whether the source of a flow has a step with an effect behind the step that this `with` has led to.
fn lists_later_effect(listed: &[&str], with: &str) -> bool {
    let is_this = |step: &&str| step.starts_with("with ") && listed_step(step, "with", with).is_some();
    let Some(position) = listed.iter().position(is_this) else { return false };

    // The run itself shows whether the first step that waits has an effect. The source would not show a call that only reads.
    let mut rest = listed[position..].iter().skip_while(|step| step.starts_with("with ") || step.starts_with("added "));
    rest.next();

    let mut rest = rest.peekable();
    while let Some(step) = rest.next() {
        let may_have_effect =
            matches!(step.split_once(' '), Some(("call" | "calls" | "child" | "children" | "attempt", _)));
        if may_have_effect && rest.peek() != Some(&&"undo nothing") {
            return true;
        }
    }
    false
}

//! Runs in the states that tests of the runner need.

use super::{Cancel, CancelCause, Course, RunKey};
use crate::ledger::flows::{Form, Kind, RunRow, StepName};

impl RunRow {
    /// Turns a run into one of a `#[flow]` that is cancelled during an attempt.
    pub(crate) fn cancelled_in_attempt(self, since: u64, until: u64) -> Self {
        let course = Course { key: RunKey(300, 1 << 56, 7), has_turn: true, ..Course::default() };
        let open = Some(StepName::new(Kind::Attempt, "hold").opened(since, until));
        let mut run = Self { form: Form::Run(Box::new(course)), open, ..self };
        run.take_cancel(&Cancel::by(CancelCause::Refused("why".to_owned())));
        run
    }
}

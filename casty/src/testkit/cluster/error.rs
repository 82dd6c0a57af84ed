//! The error of a test cluster whose work does not end.

use std::fmt;

use crate::base::debug_as_display;
use crate::entity::Stuck;

/// The most reminders and posts that the text of an error lists.
const LINES_MAX: usize = 20;

/// The work of a [`TestCluster`](super::TestCluster) has failed, or does not end. `Display` and `Debug` list it.
#[derive(Clone)]
pub struct StuckError {
    cause: Cause,
    work: Vec<Stuck>,
}

#[derive(Clone, Copy)]
pub(super) enum Cause {
    Failed,
    /// Work is left after the time for settling, including this number of sends, and of reads by streams.
    Unfinished {
        sends: u64,
        reads: usize,
    },
    Endless,
}

impl StuckError {
    pub(super) fn new(cause: Cause, work: Vec<Stuck>) -> Self {
        Self { cause, work }
    }

    /// Returns the reminders and posts that are stuck. It is empty if only sends or streams are.
    pub fn work(&self) -> &[Stuck] {
        &self.work
    }
}

impl fmt::Display for StuckError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.cause {
            Cause::Failed => "the last attempt of this work has failed",
            Cause::Unfinished { .. } => "this work has not ended within an hour",
            Cause::Endless => {
                "work causes more work while no time passes; look for a ring of posts or sends, for a reminder that sets itself for now, and for a subscriber that always writes"
            }
        })?;
        for stuck in self.work.iter().take(LINES_MAX) {
            write!(f, "\n  {stuck}")?;
        }
        if self.work.len() > LINES_MAX {
            write!(f, "\n  and {} more", self.work.len() - LINES_MAX)?;
        }
        if let Cause::Unfinished { sends: sends @ 1.., .. } = self.cause {
            write!(f, "\n  sends that are not handled: {sends}")?;
        }
        if let Cause::Unfinished { reads: reads @ 1.., .. } = self.cause {
            write!(f, "\n  streams whose read is not answered: {reads}")?;
        }
        Ok(())
    }
}

debug_as_display!(StuckError);

impl std::error::Error for StuckError {}

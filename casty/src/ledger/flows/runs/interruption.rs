//! Marks a run as interrupted. The runner then signals its attempts.

use super::RunKey;
use crate::base::Level;
use crate::ledger::flows::RunRow;
use crate::ledger::refusal::FlowFault;
use crate::ledger::{Ledger, Operation, Refusal, Space};

impl RunRow {
    /// Returns whether the attempts of the current round get the signal.
    pub(crate) fn is_interrupted(&self) -> bool {
        self.course().is_some_and(|course| course.is_interrupted)
    }

    /// Marks the run as interrupted. Returns whether that has changed it.
    pub(in crate::ledger) fn interrupt(&mut self) -> bool {
        self.course_mut().is_some_and(|course| !std::mem::replace(&mut course.is_interrupted, true))
    }
}

impl Ledger {
    /// Interrupts a run, unless it has ended.
    pub(crate) fn interrupt_run(&mut self, key: RunKey) -> Result<(), Refusal> {
        self.allow_interruptions()?;
        let name = key.name();
        if let Some(firing) = self.flow_firing_mut().filter(|firing| firing.name == name) {
            // One of its own steps is running. The replay has the current row, and marks it after that step.
            firing.is_interrupted = true;
        } else if let Some(mut run) = self.run(&name)? {
            if run.interrupt() {
                // An amended row keeps its number, so the future of its attempt continues.
                self.push(Operation::amend(&name, run.pack()));
            }
        } else if let Some(mut run) = self.queued_run(key)?
            && run.interrupt()
        {
            self.push(Operation::put(Space::Queued, &name, 0, run.pack()));
        }
        Ok(())
    }

    /// Interrupts the open runs of the flow with this [tag](RunKey::flow).
    pub(crate) fn interrupt_flow(&mut self, flow: u32) -> Result<(), Refusal> {
        self.allow_interruptions()?;
        for key in self.open_runs(flow)? {
            self.interrupt_run(key)?;
        }
        Ok(())
    }

    /// Returns whether the running handler continues a run that is interrupted.
    pub(crate) fn fires_interrupted_run(&self) -> bool {
        self.flow_firing().is_some_and(|firing| firing.is_interrupted)
    }

    fn allow_interruptions(&self) -> Result<(), Refusal> {
        self.allow_runs()?;
        if self.group.level() < Level::INTERRUPTIONS {
            return Err(FlowFault::InterruptionsBelowLevel.into());
        }
        Ok(())
    }
}

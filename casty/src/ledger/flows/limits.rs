//! The limits of one run. They rise with level 3, because an earlier release could not continue a larger run.

use crate::base::Level;
use crate::codec::EncodeError;
use crate::ledger::Refusal;
use crate::ledger::refusal::StepFault;

/// The most steps of one run.
const STEPS_MAX: u16 = 4_096;

/// A run makes no further step when its arguments, values and undos have this many bytes.
pub(super) const RUN_BYTES_MAX: u64 = 8 << 20;

/// The largest value of a step, and the largest undo, in bytes.
pub(super) const STEP_VALUE_BYTES_MAX: usize = 1 << 20;

/// The same three limits below level 3.
const EARLIER_STEPS_MAX: u16 = 256;
const EARLIER_RUN_BYTES_MAX: u64 = 1 << 20;
const EARLIER_VALUE_BYTES_MAX: usize = 64 << 10;

#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    pub(super) steps: u16,
    pub(super) run_bytes: u64,
    pub(super) value_bytes: usize,
}

impl Limits {
    pub(super) fn at(level: u16) -> Self {
        if level >= Level::RUNS {
            Self { steps: STEPS_MAX, run_bytes: RUN_BYTES_MAX, value_bytes: STEP_VALUE_BYTES_MAX }
        } else {
            Self { steps: EARLIER_STEPS_MAX, run_bytes: EARLIER_RUN_BYTES_MAX, value_bytes: EARLIER_VALUE_BYTES_MAX }
        }
    }

    /// Returns the encoded value of a step, if it can be stored.
    pub(super) fn checked(self, value: Result<Vec<u8>, EncodeError>) -> Result<Vec<u8>, StepFault> {
        let value = value.map_err(Refusal::other)?;
        self.check_size(&value)?;
        Ok(value)
    }

    pub(super) fn check_size(self, value: &[u8]) -> Result<(), StepFault> {
        if value.len() > self.value_bytes {
            return Err(StepFault::ValueTooLarge { bytes: value.len(), max: self.value_bytes });
        }
        Ok(())
    }
}

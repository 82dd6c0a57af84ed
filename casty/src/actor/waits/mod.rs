//! The graph of who waits for whom, which detects deadlocks between actors.

pub(super) mod cycles;
pub(super) mod waiting;

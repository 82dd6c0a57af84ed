//! Combines the figures of all nodes.

pub(crate) mod canary;
pub(super) mod past;
mod report;
mod room;
pub(super) mod sampler;
mod surveyor;

//! Keeps what one node observes by itself. Nothing here asks another node.

pub(crate) mod charts;
mod failures;
pub(super) mod history;
pub(super) mod meters;
pub(super) mod process;
pub(crate) mod traffic;
pub(super) mod variants;
pub(super) mod versions;

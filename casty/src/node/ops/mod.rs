//! The code for operators. `ARCHITECTURE.md` has its layers, and `tests/quick/architecture/node.rs` enforces them.

pub(crate) mod handle;
#[cfg(feature = "export")]
pub(crate) mod lines;
pub(super) mod meters;
#[cfg_attr(not(feature = "export"), allow(dead_code, reason = "only `export` has entity types for a mirror"))]
pub(crate) mod mirror;
pub(crate) mod monitor;
pub(crate) mod repairs;
pub(crate) mod report;
pub(crate) mod restore;

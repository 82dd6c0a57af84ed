//! Tests of custom state machines, which the cluster replicates.

mod apply;
mod backlog;
mod copies;
pub(crate) mod store;

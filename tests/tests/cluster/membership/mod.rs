//! Tests of nodes that join, leave, crash and return, and of the placement of groups.

mod events;
pub(crate) mod joining;
mod leaving;
mod replacing;
mod reunions;
mod roles;
mod rolling;
mod votes;
mod zones;

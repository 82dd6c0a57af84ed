//! Tests persistent state: which fields belong to it, how much of it is logged, how events change it, and how state
//! from earlier programs is read.

mod by_hand;
pub(crate) mod counted;
mod events;
mod files;
mod large;
mod layouts;
mod limits;
mod start;

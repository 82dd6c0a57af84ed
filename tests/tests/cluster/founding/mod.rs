//! Tests of the bootstrap of a cluster.

mod declarations;
mod lost;
mod preempted;
mod regained;
mod start;
mod stopped;
mod waiting;

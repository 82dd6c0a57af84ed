//! Tests of the bootstrap of a cluster.

mod declarations;
mod errors;
mod first;
mod lost;
mod preempted;
mod quiet;
mod regained;
mod restored;
mod start;
mod stopped;
mod waiting;

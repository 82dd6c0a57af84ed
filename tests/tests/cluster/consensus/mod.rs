//! Tests of the consensus groups of a cluster through its public interface.

mod delays;
mod elections;
mod log;
mod many_groups;
mod reads;
mod regions;
mod round_trips;
mod slow_links;

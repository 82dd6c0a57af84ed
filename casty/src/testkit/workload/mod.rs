//! A mixed workload that exercises every guarantee of casty and records all replies.
//!
//! The same workload runs in simulations and in real processes. [`run`] runs one client. [`Surroundings`] is its environment: the
//! clock, the random numbers and the signal to stop. The clients write to shared [`Books`], and the checks of
//! [`invariants`](super::invariants) use [`Books::recording`].
//!
//! [`MapsAndFlows`] adds maps, indexes, flows and rollouts to real processes. The agents, the clerks, the diaries, the idle callers, the lockers and the rush only run in
//! simulations, because their checks have to know whether anything has failed.

mod agents;
mod asking;
mod baskets;
mod books;
mod clerks;
mod client;
mod couriers;
mod deployed;
mod diaries;
mod entries;
mod idle_callers;
pub(super) mod large_values;
mod lockers;
mod objects;
pub(super) mod on_call;
mod pace;
mod probe;
mod progress;
mod reads;
mod runs;
mod rush;
mod shelves;
pub(super) mod steady_calls;
mod surroundings;
mod tellers;
mod true_delays;
mod witness;

pub(super) use agents::Agents;
pub use books::{Books, Notes, Recording};
pub(super) use clerks::Clerks;
pub use client::run;
pub use couriers::check_couriers;
pub use deployed::MapsAndFlows;
pub(super) use diaries::Diaries;
pub use entries::{Change, Entry};
pub(super) use idle_callers::{check_first_sends, connect_idle_caller};
pub(super) use lockers::Lockers;
pub use objects::{AccountInput, AccountModel, AccountOutput, Objects};
pub use pace::Pace;
pub use probe::read_all;
pub(super) use reads::{run_reader, run_subscriber};
pub(super) use runs::Runs;
pub(super) use rush::Rush;
pub(super) use shelves::Shelves;
pub use surroundings::Surroundings;
pub(super) use tellers::Tellers;
pub(super) use true_delays::TrueDelays;
use witness::Witness;

/// The number of bits in a token for the client's own count. The upper bits hold the number of the client.
const COUNT_BITS: u32 = 32;

/// Combines the number of a client and its own count into a token that is unique in the run.
fn token(client: u64, count: u64) -> u64 {
    (client << COUNT_BITS) + count
}

/// Returns the client that created a token.
pub(in crate::testkit) fn client_of(token: u64) -> u64 {
    token >> COUNT_BITS
}

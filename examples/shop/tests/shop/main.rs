//! Visitors use the shop while its nodes fail. Afterwards, money and seats add up.
#![cfg(test)]

mod audit;
mod backups;
#[cfg(unix)]
#[allow(dead_code, unreachable_pub, reason = "the tests of casty-http use the rest")]
#[path = "../../../../casty-http/tests/api/client.rs"]
mod client;
mod entities;
#[cfg(unix)]
#[allow(dead_code, unreachable_pub, reason = "the tests of the stores use the rest")]
#[path = "../../../../tests/src/postgres.rs"]
mod postgres;
#[cfg(unix)]
mod process;
#[cfg(unix)]
mod processes;
#[cfg(unix)]
mod reports;
#[cfg(unix)]
mod service;
mod simulated;
#[cfg(unix)]
#[allow(unreachable_pub, reason = "the other tests import it from a library")]
#[path = "../../../../tests/src/skips.rs"]
mod skips;
#[cfg(unix)]
mod systemd;
mod visitor;

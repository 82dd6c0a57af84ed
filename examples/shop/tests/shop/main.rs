//! Visitors use the shop while its nodes fail. Afterwards, money and seats add up.
#![cfg(test)]

mod audit;
mod backups;
#[allow(dead_code, unreachable_pub, reason = "the tests of casty-http use the rest")]
#[path = "../../../../casty-http/tests/api/client.rs"]
mod client;
mod entities;
#[allow(dead_code, unreachable_pub, reason = "the tests of the stores use the rest")]
#[path = "../../../../tests/src/postgres.rs"]
mod postgres;
mod process;
mod processes;
mod reports;
mod service;
mod simulated;
#[allow(unreachable_pub, reason = "the other tests import it from a library")]
#[path = "../../../../tests/src/skips.rs"]
mod skips;
mod systemd;
mod visitor;

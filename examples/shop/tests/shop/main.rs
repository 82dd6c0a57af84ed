//! Visitors use the shop while its nodes fail. Afterwards, money and seats add up.
#![cfg(test)]

mod audit;
mod backups;
#[allow(dead_code, unreachable_pub, reason = "the tests of casty-http use the rest")]
#[path = "../../../../casty-http/tests/api/client.rs"]
mod client;
mod entities;
mod process;
mod processes;
mod service;
mod simulated;
mod visitor;

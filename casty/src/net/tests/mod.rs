//! Tests with whole nodes. They use the sockets of this machine, or a network in memory with simulated time.

mod callers;
mod clients;
#[cfg(feature = "lz4")]
mod compression;
mod dialling;
mod forged;
mod joining;
mod lanes;
mod leaving;
mod links;
mod neighbours;
#[path = "../../../../tests/src/open_files.rs"]
mod open_files;
#[cfg(feature = "dns-srv")]
mod srv;
mod strangers;
pub(crate) mod support;

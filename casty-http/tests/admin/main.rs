//! `Admin`, through real sockets.

#![allow(clippy::expect_used, clippy::panic, clippy::unwrap_used, missing_docs, unreachable_pub)]

mod access;
mod archive;
mod audit;
mod backups;
mod bank;
mod certificates;
#[allow(dead_code, reason = "the tests of `Api` use the rest")]
#[path = "../api/client.rs"]
mod client;
mod data;
mod entities;
// Windows does not report the size of the disk.
#[cfg(unix)]
mod fixtures;
mod health;
mod left_out;
#[path = "../api/log.rs"]
mod log;
mod mirrors;
#[path = "../../../tests/src/open_files.rs"]
mod open_files;
mod runs;
mod stuck;

//! The tutorial and the recipes have the code that is compiled, and their commands print what the pages say.

#[allow(dead_code, reason = "the tests of casty-http use the rest")]
#[path = "../../../../casty-http/tests/api/client.rs"]
mod client;
mod code;
// The replay uses an address of its own in 127.0.0.0/8, which other systems do not route.
#[cfg(target_os = "linux")]
mod commands;
mod page;
#[cfg(target_os = "linux")]
#[allow(dead_code, reason = "the tests of the stores use the rest")]
#[path = "../../../../tests/src/postgres.rs"]
mod postgres;
mod recipes;
mod schemas;
#[cfg(target_os = "linux")]
#[path = "../../../../tests/src/skips.rs"]
mod skips;

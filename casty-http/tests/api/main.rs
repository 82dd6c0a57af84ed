//! `Api` and `Server`, through real sockets.

#![allow(clippy::expect_used, clippy::panic, clippy::unwrap_used, missing_docs, unreachable_pub)]

mod access;
mod bank;
mod calls;
mod client;
mod contexts;
mod endpoints;
mod flows;
mod following;
mod http2;
mod keys;
mod log;
mod look_ups;
mod openapi;
mod server;
mod sockets;
mod standards;
mod streams;
mod transient;
mod views;

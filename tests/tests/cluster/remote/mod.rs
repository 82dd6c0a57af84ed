//! Tests the use of actors from other nodes.

mod basics;
mod bytes;
mod ends;
mod formats;
mod linking;
mod loss;
mod order;
mod recipients;
mod spawning;
mod streams;
mod support;
mod topics;
mod watching;

//! Tests of the decoders for bytes from the network. A decoder must refuse a body, or return a value that is the same after
//! another round trip of encoding and decoding. The test decoders check this themselves.

#![cfg(test)]

mod damaged;
mod decoding;
mod foreign;
mod pinned;
mod support;

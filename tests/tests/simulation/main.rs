//! Tests the simulator, and casty in simulations.

#![cfg(test)]

mod determinism;
mod findings;
mod mixed;
mod remote;
mod restarts;

//! Checks each flow of the examples and the docs against a cancel, a deadline and a delete at each step.
//!
//! Each module includes the copy of an example that `build.rs` has made, and says what must be true however its run is upset.

#![cfg(test)]
#![allow(dead_code, unused_imports, unused_variables, unreachable_pub, reason = "the rest of each example uses these")]
#![allow(unfulfilled_lint_expectations, reason = "tests may print and panic anyway")]

mod chat;
mod coverage;
mod fan_out;
mod guide;
#[path = "../../src/log.rs"]
mod log;
mod mistaken_names;
mod readme;
mod result;
mod shop;
mod travel;
mod trial;
mod tutorial;
mod unique_names;

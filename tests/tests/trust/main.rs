//! Tests which nodes are admitted to a cluster. Real nodes run on loopback, with certificates that the tests create.

#![cfg(test)]

mod callers;
mod certificates;
mod expiry;
mod outsiders;
mod pairs;
mod recorded;
mod reload;
mod watch;

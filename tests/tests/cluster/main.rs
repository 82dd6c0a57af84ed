//! Tests of clusters of real nodes in one process. They are one program, so that tests that wait run beside others.

#![cfg(test)]

mod archive;
mod backups;
mod clients;
mod consensus;
mod disks;
mod durable;
mod entities;
mod founding;
mod machines;
mod membership;
mod names;
mod overrides;
mod remedies;
mod remote;
mod singletons;
mod splits;
mod state;
mod support;

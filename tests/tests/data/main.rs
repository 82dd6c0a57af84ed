//! Maps and indexes. Several actors of this test program have one wire name, so it is a program of its own.

#![cfg(test)]

mod clusters;
mod diffs;
mod earlier;
mod edits;
mod exactness;
mod failover;
mod following;
mod hooks;
mod imports;
mod indexes;
mod keys;
mod left_out;
mod library;
mod maps;
mod repairs;
mod rows;
mod shapes;
mod versions;
mod wallet;

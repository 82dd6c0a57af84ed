//! Flows. Several actors of this test program have one wire name, so it is a program of its own.

#![cfg(test)]

mod callers;
mod clusters;
mod edits;
mod handovers;
mod hiccups;
mod interruptions;
mod names;
mod open_work;
mod overdue;
mod runs;
mod stage;
mod steps;
mod stopping;
mod stories;
mod stranded;

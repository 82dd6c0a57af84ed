//! Visitors use the shop while its nodes fail. Afterwards, money and seats add up.
#![cfg(test)]

mod audit;
mod processes;
mod simulated;
mod visitor;

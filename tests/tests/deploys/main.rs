//! Deploys programs and undoes them. Several actors of this test program have one wire name, so it is a program of its own.

#![cfg(test)]

mod added;
mod bank;
mod canaries;
mod health;
mod keepers;
mod recipes;
mod rollouts;
mod variants;

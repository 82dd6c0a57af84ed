//! Tests of clients, which are programs that call a cluster without being nodes.

mod actors;
mod calls;
mod clones;
mod connecting;
mod crowds;
mod deadly;
mod direct;
mod endless;
mod gateways;
mod large;
#[cfg(unix)]
mod open_files;
mod refounded;
mod runtimes;
mod sleeping;
pub(crate) mod support;

//! A network that fails on command.

mod frames;
mod gate;
mod net;
mod pace;
mod stream;

pub use net::PORT;
pub(crate) use net::net_of_paused_test;
pub use net::{FaultNet, Network};

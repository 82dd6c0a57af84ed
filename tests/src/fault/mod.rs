//! A network that fails on command.

mod frames;
mod gate;
mod memory;
mod net;
mod pace;
mod stream;

pub(crate) use memory::MemoryNet;
pub use memory::PORT;
pub use net::{FaultNet, Network};

//! Clusters of real processes that can be killed, paused and partitioned. Each process has its own address.
//!
//! [`Network`] determines where the nodes run: on loopback, or in network namespaces of the kernel. Namespaces are connected
//! by a bridge, or by a switch that delays and loses frames. [`Processes`] starts the [node program](node) there and injects
//! faults.
//!
//! The name of everything that the harness creates contains the id of the harness process. It is removed when the harness is
//! dropped. If a harness was killed, the next harness removes its leftovers.

mod clock;
mod command;
mod disk;
mod error;
mod etcd;
mod folder;
mod leftovers;
mod network;
pub mod node;
mod process;
mod run;
mod slots;

pub use clock::Clock;
pub use disk::Disk;
pub use error::{HarnessError, Log};
pub use etcd::EtcdMember;
pub use leftovers::sweep;
pub use network::{Network, Partition, Quality, unavailable};
pub use process::Process;
pub use run::Run;
pub use slots::{Processes, Setup};

//! Shared test support: actors, clusters of nodes within one process, a network that fails on command, and clusters of
//! real processes with failing disks and networks.

pub mod assistant;
pub mod bank;
pub mod bulk;
pub mod cabinet;
#[cfg(target_os = "linux")]
pub mod chaos;
pub mod cluster;
pub mod damage;
pub mod desk;
pub mod fault;
pub mod fixtures;
pub mod gates;
pub mod growth;
pub mod health;
pub mod invoice;
pub mod journal;
pub mod letter;
pub mod load;
pub mod log;
pub mod meter;
mod open_files;
#[cfg(target_os = "linux")]
pub mod overload;
#[cfg(target_os = "linux")]
pub mod payments;
#[cfg(unix)]
pub mod postgres;
#[cfg(target_os = "linux")]
pub mod processes;
pub mod readers;
pub mod rows;
pub mod skips;
pub mod thorough;

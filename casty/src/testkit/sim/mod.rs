//! A deterministic simulator that runs a whole cluster in one thread, with simulated time, network and disks.
//!
//! The nodes run the same code as in production. Only the clock, the network and the disks are replaced. Time is tokio's
//! paused clock, so simulated seconds take milliseconds. The simulator delays and breaks connections, kills and pauses
//! processes, moves clocks forward, and makes disks slow or lets them fail. One seed determines everything: the same seed gives
//! the same run in every process, down to the last byte that is delivered.
//!
//! A test defines the clients that run on the nodes and the conditions that must hold at the end, after the faults are over
//! and the cluster has healed. In addition, the simulator checks the guarantees of casty itself all the time
//! ([`invariants`](super::invariants)).
//!
//! ```
//! # use casty::prelude::*;
//! # #[message] pub struct Deposit { pub amount: u64 }
//! # #[message] pub struct GetBalance;
//! # #[persistent] pub struct Account { balance: u64 }
//! # #[actor] impl Account {
//! #     fn new(_id: EntityId) -> Self { Self { balance: 0 } }
//! #     #[handler] fn deposit(&mut self, msg: Deposit) -> u64 { self.balance += msg.amount; self.balance }
//! #     #[handler] fn balance(&self, _: GetBalance) -> u64 { self.balance }
//! # }
//! use std::time::Duration;
//! use casty::testkit::sim::{Client, Faults, Sim};
//!
//! # fn main() {
//! // In a project, this is the body of a `#[test]`.
//! Sim::new(3).faults(Faults::all()).lasting(Duration::from_secs(4)).run(0..2, |run| {
//!     run.client(|mut client: Client| async move {
//!         let Ok(accounts) = client.node().entities::<Account>("account").start().await else { return };
//!         while client.goes_on() {
//!             let user = format!("user-{}", client.random(0..5));
//!             // Requests may fail during faults, but a reply must never be wrong.
//!             let _ = accounts.ask(user, Deposit { amount: 1 }).await;
//!         }
//!     });
//!     run.finally("every account answers", |client| async move {
//!         let accounts = client.node().entities::<Account>("account").start().await.map_err(|e| e.to_string())?;
//!         for user in 0..5 {
//!             accounts.ask(format!("user-{user}"), GetBalance).await.map_err(|e| e.to_string())?;
//!         }
//!         Ok(())
//!     });
//! });
//! # }
//! ```
//!
//! A run that fails prints the seed, the events before the failure, and the command that repeats the run:
//! `CASTY_SIM_SEED=17 cargo test …`. To check the replies that clients received, use
//! [`History`](super::history::History) and [`linearizability`](super::linearizability).
//!
//! # Your real program
//!
//! [`Scenario::configure`] changes the configuration of each node, and [`Scenario::setup`] runs the start of your program on it, also
//! after each restart. Clients get its result:
//!
//! ```no_run
//! # use casty::prelude::*;
//! # use casty::testkit::sim::Sim;
//! # struct Payments;
//! # struct Shop;
//! # impl Shop {
//! #     async fn start(_: &Node) -> Result<Self, BoxError> { Ok(Self) }
//! #     async fn buy(&self) {}
//! # }
//! Sim::new(3).run(0..10, |run| {
//!     run.configure(|_node, config| config.provide(Payments));
//!     run.setup(|client| async move { Shop::start(client.node()).await });
//!     run.client(|client| async move { client.program::<Shop>().buy().await });
//! });
//! ```
//!
//! # Requirements
//!
//! - The feature `sim` or `sim-core` in the dev-dependencies.
//! - `--cfg tokio_unstable` for the build, because tokio's random choices can be seeded only under this flag. In
//!   `.cargo/config.toml`: `[build]`, `rustflags = ["--cfg", "tokio_unstable"]`. Without it, every run fails with an error that
//!   names this setting.
//! - Actors and clients that behave deterministically. They take the time from [`Ctx::now`](crate::Ctx::now) or `tokio::time`, and random numbers from
//!   [`Client::random`], start no threads, and do not depend on the order of a `HashMap` with its random hasher.
//!
//! # Computations
//!
//! Code takes no simulated time, however long it runs. [`hold_thread`] stands for a computation: other nodes go on meanwhile.
//!
//! # Disks
//!
//! By default, nodes hold their state in memory. A node that crashes then comes back as a new node, and a run crashes at most a
//! minority of each group's replicas.
//!
//! With [`Sim::durable`], each node has a simulated disk and comes back with its data. [`Faults::with_disks`] then adds disks
//! that fail, and power failures of all machines at once. No answered write is lost, unless you add [`FaultKind::LostWrites`].
//!
//! # Deploys, long outages and restores
//!
//! [`Scenario::deploys`] rolls out several versions of your actors among the faults. [`Faults::orderly`] has only the events of a healthy cluster, such as rolling restarts. [`Sim::long_fault`] adds a cut or an outage of
//! minutes. [`Sim::restore`] takes a backup among the faults, and restores the cluster from it.

mod archive;
mod backup;
mod client;
mod clock;
mod cluster;
mod damage_plan;
mod disk;
mod early_stop;
mod failure;
mod fault;
mod faults_on;
mod held;
mod host;
mod log;
mod long_fault;
mod losses;
#[cfg(feature = "sim")]
mod mixed;
mod net;
mod pace;
mod panics;
mod plan;
mod rollouts;
mod scenario;
#[expect(clippy::module_inception, reason = "the file has the name of the type `Sim`")]
mod sim;
mod simulation;
mod splits;
mod stalls;
#[cfg(test)]
mod tests;
mod trace;

pub use client::Client;
#[cfg(feature = "sim")]
pub(crate) use client::Restore;
pub use cluster::Cluster;
pub(crate) use cluster::{ClusterGroup, Replica};
pub use failure::{Failure, Passed};
pub use fault::{FaultKind, Faults};
pub use held::hold_thread;
pub use scenario::Scenario;
pub use sim::Sim;
pub use trace::{Fingerprint, Line};

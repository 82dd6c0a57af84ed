//! Tests of entities, of actors, and of whole clusters. [The guide](crate::guide::testing) compares the three.
//!
//! With the feature `testkit`, a [`TestCluster`] runs entities on tokio's paused clock. It can also deploy another [`Program`].
//!
//! The same feature has tools for other actors. A [`TestKit`] creates [probes](Probe), which receive the messages that
//! actors send, [stubs](Stub), which replace actors of any type, and [test actors](TestActor), whose state a test can read.
//! Every expectation has a timeout. If it is not met, it returns an [`Unmet`] that says what happened instead. With tokio's
//! paused time, waiting for a timeout takes no real time.
//!
//! The feature `sim` is for clusters. It has a simulator that injects faults and replays every run from its seed, and checks
//! for the guarantees that casty gives. `sim-core` is the same without the workload with which casty tests itself, and compiles faster.

#[cfg(feature = "cluster")]
mod cluster;
#[cfg(feature = "sim")]
#[doc(hidden)]
pub mod decoders;
#[cfg(feature = "sim-core")]
pub mod history;
#[cfg(feature = "sim-core")]
pub mod invariants;
#[cfg(feature = "sim-core")]
pub mod linearizability;
mod local;
#[cfg(feature = "cluster")]
mod program;
#[cfg(feature = "sim-core")]
pub mod sim;
#[cfg(feature = "export")]
mod sink;
#[cfg(feature = "sim")]
#[doc(hidden)]
pub mod stranger;
#[cfg(feature = "sim")]
#[doc(hidden)]
pub mod workload;

#[cfg(feature = "cluster")]
pub use cluster::{StartTestCluster, StuckError, TestCluster};
pub use local::{Catcher, CatcherHandle, Probe, Received, Stub, TestActor, TestKit, Unmet};
#[cfg(feature = "cluster")]
pub use program::Program;
#[cfg(feature = "export")]
pub use sink::MemorySink;

// The tests of casty itself run clusters on this network.
#[cfg(feature = "cluster")]
#[doc(hidden)]
pub use crate::net::MemoryNet;

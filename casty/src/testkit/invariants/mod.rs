//! The guarantees that casty gives, as checks. Each guarantee has its own file.
//!
//! The checks of consensus and replication inspect a simulated cluster every few milliseconds ([`Invariant`]). The checks of entities
//! inspect the recorded history of the clients (`judge`, with the feature `sim`), in simulations and with real processes.

mod alarms;
mod committed;
mod entries;
mod leaders;
mod marks;
mod matching;
mod neighbours;
#[cfg(feature = "sim")]
mod recording;
mod repairs;
mod tables;
mod votes;

use std::time::Duration;

use super::sim::Cluster;

#[cfg(feature = "sim")]
pub use recording::{Report, judge, judge_without_failures};
#[cfg(feature = "sim")]
pub(crate) use recording::{judge_despite_losses, rewind};

/// A condition that must always hold in a simulation.
pub trait Invariant: Send {
    /// Returns the condition as a sentence, for example "a term has one leader".
    fn name(&self) -> &str;

    /// Checks the condition.
    ///
    /// # Errors
    ///
    /// Returns an explanation if the condition does not hold.
    fn check(&mut self, cluster: &Cluster<'_>) -> Result<(), String>;
}

/// A custom invariant, made of a name and a function.
impl<F: FnMut(&Cluster<'_>) -> Result<(), String> + Send> Invariant for (&'static str, F) {
    fn name(&self) -> &str {
        self.0
    }

    fn check(&mut self, cluster: &Cluster<'_>) -> Result<(), String> {
        (self.1)(cluster)
    }
}

/// How often the invariants of casty itself are checked. A state that violates one of them lasts longer, and checks after each step
/// would take a quarter of the time of a simulation.
const PERIOD: Duration = Duration::from_millis(5);

/// An invariant that is checked once in each [`PERIOD`].
struct Periodic<I>(I);

impl<I: Invariant> Invariant for Periodic<I> {
    fn name(&self) -> &str {
        self.0.name()
    }

    fn check(&mut self, cluster: &Cluster<'_>) -> Result<(), String> {
        let is_due = cluster.now().as_millis().is_multiple_of(PERIOD.as_millis());
        if is_due { self.0.check(cluster) } else { Ok(()) }
    }
}

/// Returns the invariants of consensus and replication.
pub(super) fn of_every_cluster() -> Vec<Box<dyn Invariant>> {
    vec![
        Box::new(Periodic(leaders::OneLeaderPerTerm::default())),
        Box::new(Periodic(matching::LogsMatch::default())),
        Box::new(Periodic(committed::CommittedEntriesNeverChange::default())),
        Box::new(Periodic(tables::TablesAgree::default())),
        Box::new(Periodic(marks::MarksAreBounded::default())),
        Box::new(Periodic(votes::VotesAreOdd)),
        Box::new(Periodic(neighbours::ClustersStayApart)),
        Box::new(Periodic(alarms::SoundDisksRaiseNoAlarm)),
        // A leader may change its voters and be killed within a period.
        Box::new(repairs::RepairsKeepCopies::default()),
    ]
}

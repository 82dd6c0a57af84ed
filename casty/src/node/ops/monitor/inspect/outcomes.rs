//! Counts how the kept runs of each flow have ended.

use serde::Serialize;

use super::Inspectors;
use crate::base::{SmallMap, line};
use crate::entity::table::{Place, RunCount, RunCounts};
use crate::ledger::RunState;
use crate::node::ops::report::MonitorError;

/// The ended runs of all entity types.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct OutcomeList {
    /// Their numbers, by type and flow.
    pub outcomes: Vec<OutcomeCount>,
    /// Why the runs of some types are missing.
    pub errors: Vec<String>,
}

/// The ended runs that one `#[flow]` keeps, in all its versions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct OutcomeCount {
    /// The type of their entities.
    #[serde(rename = "type")]
    pub entity_type: String,
    /// The wire name of the flow's message.
    pub flow: String,
    /// How many have succeeded.
    pub succeeded: u64,
    /// How many have returned an `Err`.
    pub failed: u64,
    /// How many were cancelled.
    pub cancelled: u64,
    /// How many have left effects that are not undone.
    pub with_left: u64,
    /// How many have ended in the last minute. It is too low if a group has had no room to keep them.
    pub last_minute: u64,
    /// When the earliest one has ended.
    pub since_ms: u64,
}

impl OutcomeCount {
    fn all_of(entity_type: &str, counts: RunCounts) -> impl Iterator<Item = Self> {
        let mut flows = SmallMap::new();
        for ((flow, _, place), RunCount { runs, stuck, earliest: (ended, _) }) in counts.0 {
            let Place::Ended { state, is_recent } = place else { continue };
            let new =
                || Self { entity_type: entity_type.to_owned(), flow: flow.clone(), since_ms: ended, ..Self::default() };
            let count = flows.entry(flow.clone()).or_insert_with(new);
            match state {
                RunState::Succeeded => count.succeeded += runs,
                RunState::Failed => count.failed += runs,
                _ => count.cancelled += runs,
            }
            count.with_left += stuck;
            count.last_minute += if is_recent { runs } else { 0 };
            count.since_ms = count.since_ms.min(ended);
        }
        flows.into_iter().map(|(_, count)| count)
    }
}

impl Inspectors {
    pub(crate) async fn list_outcomes(&self) -> Result<OutcomeList, MonitorError> {
        self.check_level_of_runs()?;
        let mut list = OutcomeList { outcomes: Vec::new(), errors: Vec::new() };
        for inspector in self.in_groups() {
            match inspector.count_outcomes().await {
                Ok(counts) => list.outcomes.extend(OutcomeCount::all_of(&inspector.declaration.name, counts)),
                Err(error) => list.errors.push(line(&error).to_string()),
            }
        }
        Ok(list)
    }
}

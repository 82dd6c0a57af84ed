//! The requests about canaries and pauses.

use std::num::NonZeroUsize;
use std::time::Duration;

use casty::monitor::CanaryGoal;
use serde::Deserialize;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct OfWork {
    pub(super) r#type: String,
    pub(super) flow: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct OfCanary {
    pub(super) node: String,
    groups: Option<NonZeroUsize>,
    #[serde(default)]
    all: bool,
}

impl OfCanary {
    pub(super) fn groups(&self) -> NonZeroUsize {
        self.groups.unwrap_or(if self.all { NonZeroUsize::MAX } else { NonZeroUsize::MIN })
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Goal {
    time_ms: Option<u64>,
    writes: Option<u64>,
    failures: Option<u64>,
}

impl From<Goal> for CanaryGoal {
    fn from(given: Goal) -> Self {
        let mut goal = Self::default();
        goal.time = given.time_ms.map_or(goal.time, Duration::from_millis);
        goal.writes = given.writes.unwrap_or(goal.writes);
        goal.failures = given.failures.unwrap_or(goal.failures);
        goal
    }
}

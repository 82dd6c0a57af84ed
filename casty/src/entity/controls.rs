//! The standing orders of operators: which background work is paused, and which builds lead. The meta group stores them from level 3 on.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::base::{GroupId, NodeKey};
use crate::codec::tag;
use crate::ledger::Refusal;

/// The most pauses of a cluster.
pub(crate) const PAUSES_MAX: usize = 256;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Controls {
    /// Grows by one with each change, so a late copy of a proposal changes nothing.
    pub(crate) revision: u64,
    pub(crate) pauses: Vec<Pause>,
    /// The builds that ran before the present deploy. Without any, all builds are equal.
    pub(crate) settled: BTreeSet<Arc<str>>,
    pub(crate) trial: Option<Trial>,
}

/// Background work that an operator has [paused](crate::monitor::Monitor::pause).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Pause {
    /// The name of the entity type.
    #[serde(rename = "type")]
    pub entity_type: String,
    /// The wire name of the flow. Without one, all reminders and flows of the type wait, and all posts to it.
    pub flow: Option<String>,
    /// When the pause has begun.
    pub since_ms: u64,
}

/// A build that an operator has tried on a canary.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Trial {
    pub(crate) build: Arc<str>,
    pub(crate) stage: Stage,
    pub(crate) node: NodeKey,
    /// The process of that node. A canary that has crashed must not get its groups back.
    pub(crate) process: u64,
    /// The groups that it leads.
    pub(crate) groups: BTreeSet<GroupId>,
    pub(crate) since_ms: u64,
    /// The work of the process before the trial.
    pub(crate) before: Work,
    /// The reminders, posts and runs that were failing already.
    pub(crate) stuck_before: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Stage {
    Running,
    /// All nodes with the build lead their share.
    Accepted,
    /// No group moves to the build for a handler or a type.
    Stopped,
}

/// Counts what the entities of a process have done since its start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Work {
    pub(crate) handled: u64,
    /// The handlers that have changed their entity.
    pub(crate) changed: u64,
    pub(crate) panicked: u64,
    /// The reminders, posts and runs that have begun to fail, or have returned an error to nobody.
    pub(crate) failed_unasked: u64,
}

/// How much a node should lead, because of its build or its settings. The best rank is the lowest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Rank {
    Canary,
    Proven,
    /// It leads only if no other voter can.
    Unproven,
    /// It has the setting `avoid_leading`. Even an unproven build leads before it.
    Avoiding,
}

impl Controls {
    /// Returns whether a whole type is paused, or this flow of it.
    pub(crate) fn pauses(&self, entity_type: u32, flow: Option<&str>) -> bool {
        let covers = |pause: &Pause| pause.flow.is_none() || pause.flow.as_deref() == flow;
        self.pauses.iter().any(|pause| covers(pause) && tag(&pause.entity_type) == entity_type)
    }

    /// Corrects the stored cause of stuck work if a pause holds that work, or may hold it.
    pub(crate) fn explain(&self, why: &mut String, is_paused: bool) {
        // The entity that a run has called may wait for a third one. So any pause may be the cause.
        if !self.pauses.is_empty()
            && let Some(length) = Refusal::length_of_wait(why)
        {
            why.truncate(length);
            if !is_paused {
                *why += "; a pause may hold that answer until `casty resume`; `casty status` lists the pauses";
            }
        }
        if is_paused {
            let earlier = if why.is_empty() { "" } else { "; before the pause: " };
            *why = format!("it is paused until `casty resume`{earlier}{why}");
        }
    }

    pub(crate) fn trial_at(&self, stage: Stage) -> Option<&Trial> {
        self.trial.as_ref().filter(|trial| trial.stage == stage)
    }

    pub(crate) fn has_settled(&self, build: &str) -> bool {
        self.settled.is_empty() || self.settled.contains(build)
    }

    pub(crate) fn has_proven(&self, build: &str) -> bool {
        self.has_settled(build) || self.trial_at(Stage::Accepted).is_some_and(|trial| *trial.build == *build)
    }

    /// Ends a deploy or a rollback that is complete. All nodes that hold replicas together run these builds.
    pub(crate) fn settle(&mut self, running: &BTreeSet<Arc<str>>) {
        // A stopped build stays known, because somebody may deploy it again.
        self.trial.take_if(|trial| trial.stage != Stage::Stopped && !running.contains(&trial.build));
        if self.settled.is_disjoint(running) {
            self.settled.clone_from(running);
            self.trial = None;
        } else if !self.settled.is_subset(running) {
            // The cluster has several programs, and one of them was replaced.
            self.settled.retain(|build| running.contains(build));
            self.settled.extend(self.trial.take_if(|trial| trial.stage == Stage::Accepted).map(|trial| trial.build));
        }
    }

    /// Returns controls with each part.
    #[cfg(any(test, feature = "sim"))]
    pub(crate) fn sample() -> Self {
        let pause = Pause { entity_type: "order".to_owned(), flow: Some("shop::Buy".to_owned()), since_ms: 300 };
        let trial = Trial {
            build: "v2".into(),
            stage: Stage::Accepted,
            node: NodeKey(300),
            process: 7,
            groups: [GroupId(3)].into(),
            since_ms: 300,
            before: Work { handled: 4, changed: 3, panicked: 2, failed_unasked: 1 },
            stuck_before: 5,
        };
        Self { revision: 1, pauses: vec![pause], settled: ["v1".into()].into(), trial: Some(trial) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the settled builds, and whether the accepted trial of `v2` is still there.
    fn after(settled: &[&str], running: &[&str]) -> (String, bool) {
        let set = |builds: &[&str]| builds.iter().map(|build| Arc::from(*build)).collect();
        let mut controls = Controls { settled: set(settled), ..Controls::sample() };
        controls.settle(&set(running));
        (Vec::from_iter(controls.settled).join(" "), controls.trial.is_some())
    }

    #[test]
    fn a_build_settles_when_it_has_replaced_another() {
        assert_eq!(after(&["v1"], &["v1", "v2"]), ("v1".to_owned(), true), "the operator can still stop it");
        assert_eq!(after(&["v1"], &["v2"]), ("v2".to_owned(), false));
        assert_eq!(after(&["v1"], &["v1"]), ("v1".to_owned(), false), "a second deploy needs a second trial");
        assert_eq!(after(&["other", "v1"], &["other", "v2"]), ("other v2".to_owned(), false));
        assert_eq!(after(&["other", "v1"], &["other", "v3"]), ("other".to_owned(), false));
    }
}

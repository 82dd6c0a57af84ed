//! Checks whether a canary has done real work without failing.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::Serialize;

use super::Surveyor;
use super::sampler::Sampler;
use crate::base::{GroupId, NodeId, label};
use crate::entity::controls::{Stage, Trial};
use crate::ledger::millis;
use crate::node::ops::monitor::health::survey::Survey;
use crate::node::ops::monitor::protocol::vitals::Vitals;
use crate::node::ops::monitor::watch::traffic::PERIOD;
use crate::node::ops::report::MonitorError;
use crate::node::ops::report::words::{form, list, span};

/// The evidence that a canary has to give.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CanaryGoal {
    /// How long it has to lead. Default: 30 seconds, in which a call to a handler that hangs times out.
    pub time: Duration,
    /// How many of its handlers have to change their entity. Default: 20.
    pub writes: u64,
    /// How many failures of each kind are tolerated. Default: none.
    pub failures: u64,
}

impl Default for CanaryGoal {
    fn default() -> Self {
        Self { time: Duration::from_secs(30), writes: 20, failures: 0 }
    }
}

/// Whether a canary has reached its [goal](CanaryGoal).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum CanaryVerdict {
    /// It has done enough work, and nothing has failed.
    Passed,
    /// Nothing has failed, but that proves too little so far.
    Undecided,
    /// Work has failed, or its process has ended.
    Failed,
}

/// The work of a canary since it was [started](crate::monitor::Monitor::start_canary).
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct CanaryReport {
    /// The judgement.
    pub verdict: CanaryVerdict,
    /// Its cause, as a sentence.
    pub reason: String,
    /// The node. `None` if the cluster has removed it.
    pub node: Option<NodeId>,
    /// The label of its build.
    pub build: String,
    /// How long it has been the canary.
    pub age_ms: u64,
    /// The groups that it should lead.
    pub groups: Vec<GroupId>,
    /// How many of them it leads now.
    pub leads: usize,
    /// The number of all groups with entities.
    pub all_groups: usize,
    /// The handlers that it has run.
    pub handled: u64,
    /// How many of them have changed their entity.
    pub writes: u64,
    /// How many of them have panicked.
    pub panics: u64,
    /// How many panics the retries of work that was stuck before the trial could explain. So many do not count.
    pub excused_panics: u64,
    /// Its reminders, posts and runs that have begun to fail, or whose handlers have returned an error. It is 0 while a
    /// whole type is paused, because runs then fail only for waiting.
    pub failed_in_background: u64,
    /// The calls that have failed in the whole cluster. They are counted some seconds late.
    pub failed_calls: u64,
    /// The handlers that have panicked in its process, each as the type and the message.
    pub panicking: Vec<String>,
    /// The handlers that other nodes have run, and it has not. The verdict says nothing about them.
    pub untried: Vec<String>,
}

impl CanaryReport {
    /// Judges a canary that has answered.
    fn judge(&self, goal: &CanaryGoal) -> (CanaryVerdict, String) {
        let kinds = [
            (self.panics.saturating_sub(self.excused_panics), "handler has panicked", "handlers have panicked"),
            (self.failed_in_background, "reminder, post or run has failed", "reminders, posts or runs have failed"),
            (self.failed_calls, "call has failed in the cluster", "calls have failed in the cluster"),
        ];
        let failures = kinds.into_iter().filter(|(count, ..)| *count > goal.failures);
        let failures: Vec<_> =
            failures.map(|(count, one, many)| format!("{count} {}", form(count as usize, one, many))).collect();
        if !failures.is_empty() {
            return (CanaryVerdict::Failed, format!("{}.", list(&failures, "and")));
        }

        let age = span(self.age_ms / 1_000);
        let missing = if self.leads == 0 {
            "The canary leads none of its groups.".to_owned()
        } else if self.handled == 0 {
            format!("No work has reached the canary in {age}.")
        } else if self.writes < goal.writes {
            format!("The canary has made {} of {} writes in {age}.", self.writes, goal.writes)
        } else if Duration::from_millis(self.age_ms) < goal.time {
            format!("The canary has run for {age} of {}.", span(goal.time.as_secs()))
        } else {
            let has_failures = kinds.iter().any(|(count, ..)| *count > 0);
            let outcome = match (has_failures, self.panics) {
                (true, _) => "Its failures are within the limit",
                (false, 0) => "Nothing has failed",
                (false, _) => "Work that was stuck before explains its panics",
            };
            let work = format!("{} handlers with {} writes", self.handled, self.writes);
            return (CanaryVerdict::Passed, format!("The canary has run {work} in {age}. {outcome}."));
        };
        (CanaryVerdict::Undecided, missing)
    }
}

/// Returns how often a new leader tries stuck work at most: at once, with delays that double from a second, and then
/// every ten minutes.
fn retries_within(seconds: u64) -> u64 {
    2 + u64::from((seconds + 1).ilog2()) + seconds / 600
}

/// Returns the handlers of a node that have panicked at least this often.
fn handlers(vitals: &Vitals, panics: u64) -> impl Iterator<Item = String> {
    let handlers = vitals.handlers.iter().filter(move |it| it.panics >= panics);
    handlers.map(|it| format!("{} {}", it.entity_type, it.message))
}

impl Surveyor {
    /// Judges the canary by the work of its node, and by the calls in the whole cluster.
    pub(crate) async fn check_canary(
        &self,
        sampler: &Sampler,
        goal: &CanaryGoal,
    ) -> Result<CanaryReport, MonitorError> {
        let controls = self.entity_types.steering().controls();
        let Some(trial) = controls.trial_at(Stage::Running) else {
            let cause = controls.trial.as_ref().map_or("there is none".to_owned(), |trial| {
                format!("the trial of the build {} has ended", label(&trial.build))
            });
            return Err(MonitorError::Refused(format!(
                "cannot check the canary: {cause}; run `casty canary start NODE`"
            )));
        };

        // The first period may have failures from before the trial.
        let chart = sampler.chart(None, trial.since_ms + PERIOD.as_millis() as u64).await;
        let failed_calls = chart.samples.iter().map(|sample| sample.failed).sum();

        let no_cluster = || MonitorError::Unavailable("cannot check the canary: this node is in no cluster".to_owned());
        let topology = self.core.topology().ok_or_else(no_cluster)?;
        Ok(self.report_canary(trial, &self.survey(&topology).await, failed_calls, goal))
    }

    fn report_canary(&self, trial: &Trial, survey: &Survey<'_>, failed_calls: u64, goal: &CanaryGoal) -> CanaryReport {
        let announced = self.entity_types.steering().of(trial.node);
        let is_same_process = announced.as_ref().is_some_and(|it| it.process == trial.process);
        let vitals = if is_same_process { survey.vitals.get(&trial.node) } else { None };
        let work = vitals.map_or(trial.before, |vitals| vitals.troubles.work);
        let tried: BTreeSet<_> = vitals.iter().flat_map(|vitals| handlers(vitals, 0)).collect();
        let panicking: BTreeSet<_> = vitals.iter().flat_map(|vitals| handlers(vitals, 1)).collect();
        let all: BTreeSet<_> = survey.vitals.values().flat_map(|vitals| handlers(vitals, 0)).collect();
        let data_groups = survey.groups.iter().filter(|group| group.id.is_data(survey.topology.families()));
        let age_ms = millis(self.core.env().now()).saturating_sub(trial.since_ms);

        let mut report = CanaryReport {
            verdict: CanaryVerdict::Undecided,
            reason: "The canary has not answered in time.".to_owned(),
            node: self.core.name_of(trial.node),
            build: trial.build.to_string(),
            age_ms,
            excused_panics: trial.stuck_before.saturating_mul(retries_within(age_ms / 1_000)),
            groups: trial.groups.iter().copied().collect(),
            leads: data_groups
                .clone()
                .filter(|it| it.leader == Some(trial.node) && trial.groups.contains(&it.id))
                .count(),
            all_groups: data_groups.count(),
            handled: work.handled.saturating_sub(trial.before.handled),
            writes: work.changed.saturating_sub(trial.before.changed),
            panics: work.panicked.saturating_sub(trial.before.panicked),
            failed_in_background: work.failed_unasked.saturating_sub(trial.before.failed_unasked),
            failed_calls,
            panicking: panicking.into_iter().collect(),
            untried: all.difference(&tried).cloned().collect(),
        };

        if self.entity_types.steering().controls().pauses.iter().any(|pause| pause.flow.is_none()) {
            // Runs that call a paused type fail only because they wait.
            report.failed_in_background = 0;
        }
        if !is_same_process {
            let fate = if announced.is_some() { "has restarted" } else { "is unreachable" };
            report.verdict = CanaryVerdict::Failed;
            report.reason = format!("The canary {fate}. Its log has the cause.");
        } else if vitals.is_some() {
            (report.verdict, report.reason) = report.judge(goal);
        }
        report
    }
}

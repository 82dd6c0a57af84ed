//! The findings about pauses, and about builds that do not lead yet.

use super::survey::Survey;
use crate::base::{SmallMap, label};
use crate::entity::Steering;
use crate::entity::controls::{Pause, Rank, Stage};
use crate::net::Role;
use crate::node::ops::report::words::{argument, form, span};
use crate::node::ops::report::{Finding, FindingKind, Status};

impl Survey<'_> {
    pub(crate) fn control_findings(&self, steering: &Steering) -> Vec<Finding> {
        let controls = steering.controls();
        let mut findings: Vec<_> = controls.pauses.iter().map(|pause| paused(pause, self.now)).collect();

        let mut unproven = SmallMap::<_, Vec<_>>::new();
        for (&node, entry) in self.topology.nodes().iter().filter(|(_, entry)| entry.role == Role::Replica) {
            let Some(build) = steering.build_of(node) else { continue };
            match steering.rank(node, None) {
                Rank::Proven | Rank::Avoiding => {}
                Rank::Unproven => unproven.entry(build).or_default().push(node),
                Rank::Canary => {
                    let text = format!("{} is the canary of the build {}.", label(&entry.id), label(&build));
                    let remedy = "In a deploy, run `casty canary check`, and then `accept` or `stop`. In a rollback, \
                                  restart the other nodes.";
                    findings.push(Finding::new(FindingKind::Canary, Status::Ok, text, remedy));
                }
            }
        }

        for (build, nodes) in unproven {
            let first = argument(self.topology.nodes()[&nodes[0]].id.as_str());
            let subject = format!("{} {}", self.names(nodes.iter().copied(), "and"), form(nodes.len(), "runs", "run"));
            let is_stopped = controls.trial_at(Stage::Stopped).is_some_and(|trial| trial.build == build);
            let kind = if is_stopped { FindingKind::StoppedBuild } else { FindingKind::NewBuild };
            let adjective = if is_stopped { "stopped" } else { "new" };
            let remedy = if is_stopped {
                "Its canary was stopped, and `casty events` says by whom. Roll it back, or deploy a corrected build."
                    .to_owned()
            } else {
                format!("Try it with `casty canary start {first}`, or complete the deploy.")
            };
            let text =
                format!("{subject} the {adjective} build {}, which leads only where no other can.", label(&build));
            findings.push(Finding::new(kind, Status::Ok, text, remedy));
        }
        findings
    }
}

/// Returns the finding of a pause. It degrades the status, because a forgotten pause holds work for good.
fn paused(pause: &Pause, now: u64) -> Finding {
    let entity_type = label(&pause.entity_type);
    let subject = match &pause.flow {
        Some(flow) => format!("The flow `{}` of `{entity_type}`", label(flow)),
        None => format!("The background work of `{entity_type}`"),
    };
    let arguments: Vec<_> = [&pause.entity_type].into_iter().chain(&pause.flow).map(|name| argument(name)).collect();
    Finding::new(
        FindingKind::Paused,
        Status::Degraded,
        format!("{subject} has been paused for {}.", span(now.saturating_sub(pause.since_ms / 1_000))),
        format!("Continue it with `casty resume {}`.", arguments.join(" ")),
    )
}

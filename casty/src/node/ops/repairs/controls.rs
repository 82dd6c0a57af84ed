//! Pauses and resumes background work, and begins and ends the trial of a build.

use std::num::NonZeroUsize;
use std::time::Duration;

use tokio::time::Instant;

use super::Repairs;
use crate::base::{CollectTree, GroupId, Level, NodeKey, SharedSort, label, list};
use crate::entity::Steering;
use crate::entity::controls::{Controls, PAUSES_MAX, Pause, Rank, Stage, Trial};
use crate::ledger::millis;
use crate::node::cluster::meta::{Command, Verdict};
use crate::node::ops::report::{MonitorError, unknown_node};

/// How long the meta group may take to change the controls.
const DECISION_TIME: Duration = Duration::from_secs(6);

/// How long an order then waits for the other nodes. A node that takes longer is frozen or cut off, and has lost its
/// groups.
const SPREAD_TIME: Duration = Duration::from_secs(3);

/// How long an order waits for leaderships to move. With slow handlers, they move later.
const MOVE_TIME: Duration = Duration::from_secs(4);

fn refused(action: &str, why: impl std::fmt::Display) -> MonitorError {
    MonitorError::Refused(format!("cannot {action}: {why}"))
}

impl Repairs {
    fn steering(&self) -> &Steering {
        self.monitoring.own.entity_types().steering()
    }

    /// Has the meta group store a change of the controls, and waits until the nodes obey it. `change` runs again after
    /// a conflict.
    async fn control<T>(
        &self,
        action: &str,
        change: impl Fn(&mut Controls) -> Result<T, MonitorError>,
    ) -> Result<T, MonitorError> {
        if self.core.level() < Level::CONTROLS {
            return Err(refused(
                action,
                "the cluster is below level 3; it rises when all nodes are upgraded and reachable",
            ));
        }

        let steering = self.steering();
        let deadline = Instant::now() + DECISION_TIME;
        loop {
            let mut next = Controls::clone(&steering.controls());
            let result = change(&mut next)?;
            // Also an order that changes nothing is proposed, because this node may have an outdated copy.
            next.revision += 1;
            let revision = next.revision;
            let Some(verdict) = self.proposals.agree(&Command::Control(next.into()), deadline).await else {
                let why = "the meta group has not decided in time, and still may; see `casty status`";
                return Err(MonitorError::Unknown(format!("cannot {action}: {why}")));
            };

            if verdict == Verdict::Agreed {
                let obeys = |node: &NodeKey| steering.of(*node).is_none_or(|it| it.controls.revision >= revision);
                let all_obey = || self.core.topology().is_none_or(|topology| topology.nodes().keys().all(obeys));
                self.core.wait_until(Instant::now() + SPREAD_TIME, all_obey).await;
                self.monitoring.reports.outdate();
                self.monitoring.stuck.outdate();
                return Ok(result);
            }
            // Another change came first, so the next attempt builds on it.
            self.core.wait_until(deadline, || steering.controls().revision >= revision).await;
        }
    }

    pub(crate) async fn pause(&self, entity_type: &str, flow: Option<&str>) -> Result<Pause, MonitorError> {
        let pause = self.pause_of(entity_type, flow)?;
        let add = |Controls { pauses, .. }: &mut Controls| {
            if let Some(earlier) = pauses.iter().find(|it| it.entity_type == entity_type && it.flow == pause.flow) {
                return Ok(earlier.clone());
            }
            if pauses.len() >= PAUSES_MAX {
                return Err(refused("pause", format_args!("the cluster has {PAUSES_MAX} pauses; resume some first")));
            }
            pauses.push(pause.clone());
            Ok(pause.clone())
        };
        self.control("pause", add).await
    }

    pub(crate) async fn resume(&self, entity_type: &str, flow: Option<&str>) -> Result<Vec<Pause>, MonitorError> {
        let pause = self.pause_of(entity_type, flow)?;
        let remove = |Controls { pauses, .. }: &mut Controls| {
            pauses.retain(|it| it.entity_type != entity_type || it.flow != pause.flow);
            Ok(pauses.iter().filter(|it| it.entity_type == entity_type).cloned().collect())
        };
        self.control("resume", remove).await
    }

    /// Returns the pause that an operator means by these names.
    fn pause_of(&self, entity_type: &str, flow: Option<&str>) -> Result<Pause, MonitorError> {
        let types = self.monitoring.own.entity_types();
        let unknown_type = || MonitorError::NotFound(format!("the entity type `{}`", label(&entity_type)));
        let tag = types.named(entity_type).ok_or_else(unknown_type)?.tag();
        let whole = Pause { entity_type: entity_type.to_owned(), flow: None, since_ms: millis(self.core.env().now()) };
        let Some(given) = flow else { return Ok(whole) };

        let controls = self.steering().controls();
        // A paused flow can be resumed after a rollback to a program without it.
        let paused =
            controls.pauses.iter().filter(|it| it.entity_type == entity_type).filter_map(|it| it.flow.as_deref());
        let flows = types.flows(tag).unwrap_or_default();
        let mut names: Vec<_> = paused.collect();
        names.extend(flows.iter().map(|flow| flow.name));
        names.shared_sort();
        names.dedup();

        let is_meant = |name: &&str| {
            name.rsplit([':', '.']).next() == Some(given)
                || flows.iter().any(|it| it.name == *name && it.method == given)
        };
        let meant = if names.contains(&given) { vec![given] } else { names.iter().copied().filter(is_meant).collect() };
        if let [name] = meant[..] {
            return Ok(Pause { flow: Some(name.to_owned()), ..whole });
        }

        let names: Vec<_> = names.iter().map(|name| format!("`{}`", label(name))).collect();
        let known = if names.is_empty() { "none".to_owned() } else { list(&names, "and") };
        let wanted = format!("exactly one flow `{}` of `{}`", label(&given), label(&entity_type));
        Err(MonitorError::NotFound(format!("{wanted}; the program of this node has {known}")))
    }

    pub(crate) async fn start_canary(&self, name: &str, groups_max: NonZeroUsize) -> Result<(), MonitorError> {
        let action = &format!("make {} the canary", label(&name));
        let topology = self.core.topology().ok_or_else(|| unknown_node(name))?;
        let (&node, _) =
            topology.nodes().iter().find(|(_, it)| it.id.as_str() == name).ok_or_else(|| unknown_node(name))?;
        let stuck_before = self.monitoring.stuck.count_failing().await;
        let before = self.monitoring.surveyor.survey(&topology).await.work_of(node);

        let own = topology
            .placements()
            .iter()
            .filter(|(id, at)| id.is_data(topology.families()) && at.replicas.contains(&node));
        let mut own: Vec<_> = own.map(|(id, at)| (at.replicas[0] != node, *id)).collect();
        // The groups that it leads after the deploy come first, so they move only once.
        own.shared_sort();
        let groups: Vec<_> = own.into_iter().take(groups_max.get()).map(|(_, id)| id).collect();

        self.control(action, |controls| {
            let (Some(announced), Some(before)) = (self.steering().of(node), before) else {
                return Err(refused(action, "it does not answer; wait until it is ready"));
            };
            if groups.is_empty() {
                return Err(refused(action, "it has no replica of a group with entities; choose another node"));
            }
            let build = announced.label.ok_or_else(|| refused(action, "its build has no label; set `build`"))?;
            if controls.has_settled(&build) {
                let advice = "choose a node with a new one in `casty status`, or give this release its own `build`";
                return Err(refused(action, format_args!("its build {} is not new; {advice}", label(&build))));
            }
            controls.trial = Some(Trial {
                build,
                stuck_before,
                stage: Stage::Running,
                node,
                process: announced.process,
                groups: groups.iter().copied().collect_tree(),
                since_ms: millis(self.core.env().now()),
                before,
            });
            Ok(())
        })
        .await?;

        let leads = |group: &GroupId| self.core.router().leader(*group).is_some_and(|it| it.leader.node == node);
        self.core.wait_until(Instant::now() + MOVE_TIME, || groups.iter().all(leads)).await;
        Ok(())
    }

    pub(crate) async fn accept_canary(&self) -> Result<String, MonitorError> {
        self.end_trial("accept the canary", Stage::Accepted).await
    }

    pub(crate) async fn stop_canary(&self) -> Result<Vec<GroupId>, MonitorError> {
        self.end_trial("stop the canary", Stage::Stopped).await?;
        self.core.wait_until(Instant::now() + MOVE_TIME, || self.groups_on_stopped_build().is_empty()).await;
        Ok(self.groups_on_stopped_build())
    }

    /// Gives the trial its last stage, and returns the label of its build.
    async fn end_trial(&self, action: &str, stage: Stage) -> Result<String, MonitorError> {
        self.control(action, |controls| {
            let missing = || refused(action, "there is none; `casty canary start NODE` moves groups to a node");
            let trial = controls.trial.as_mut().ok_or_else(missing)?;
            let has_ended = match trial.stage {
                Stage::Running => self.steering().rank(trial.node, None) != Rank::Canary,
                Stage::Accepted => false,
                Stage::Stopped => true,
            };
            if has_ended && stage == Stage::Accepted {
                return Err(refused(action, "it was stopped, has restarted or is unreachable; start it again first"));
            }
            trial.stage = stage;
            Ok(trial.build.to_string())
        })
        .await
    }

    /// Returns the groups that a stopped build leads, and those that have no leader.
    fn groups_on_stopped_build(&self) -> Vec<GroupId> {
        let groups = self.core.router().groups().into_iter();
        groups
            .filter(|it| it.leader.is_none_or(|it| self.steering().is_stopped(it.leader.node)))
            .map(|it| it.group)
            .collect()
    }
}

//! Asks all nodes for their figures, and makes the report of the cluster.

use std::collections::BTreeMap;

use futures_util::future::join;

use super::Surveyor;
use crate::base::{CollectTree, NodeKey, SharedSort, label, line};
use crate::entity::controls::Rank;
use crate::ledger::millis;
use crate::node::cluster::leave::lost_redundancy;
use crate::node::cluster::meta::Stay;
use crate::node::ops::monitor::health::over_limit::work_over_limit;
use crate::node::ops::monitor::health::secrets::refused_by;
use crate::node::ops::monitor::health::survey::Survey;
use crate::node::ops::monitor::inspect::audit::AuditRecord;
use crate::node::ops::monitor::protocol::vitals::Vitals;
use crate::node::ops::monitor::view::{ClusterReport, HandlerReport, Health, NodeReport, NodeState, Stop, TypeReport};
use crate::node::ops::report::{Finding, FindingKind, Status};

impl Surveyor {
    /// Returns the report of a node that has not stopped.
    pub(super) async fn report(&self, audit: &AuditRecord) -> ClusterReport {
        let Some(topology) = self.core.topology_if_admitted() else {
            return self.report_alone().await;
        };

        let (mut survey, stuck) = join(self.survey(&topology), self.stuck.fresh_count()).await;
        survey.over_limit = work_over_limit(&self.stuck.last());
        self.watches.history.record();
        let mut report = self.empty_report(survey.health(stuck.unwrap_or_default()));

        let names = self.entity_types.all_shards().into_iter().map(|(tag, name, _)| (tag, name)).collect_tree();
        let nodes = topology.nodes().keys().map(|node| NodeReport {
            program: survey.program_of(*node, &names),
            ..self.node_report(*node, &survey, report.health.status)
        });
        report.nodes = nodes.collect();
        report.nodes.shared_sort_by(|a, b| a.id.cmp(&b.id));

        let own_events = survey.vitals.values().flat_map(|vitals| vitals.dead_letters.clone()).collect();
        report.events = self.watches.history.report(own_events, audit.change_events());

        report.groups = survey.groups.iter().chain(&survey.unused).map(|group| survey.report_of(group)).collect();
        report.groups.shared_sort_by_key(|group| group.id);
        let declared = self.entity_types.declared().into_iter().map(|declaration| declaration.name);
        report.types = types(declared, &survey.vitals);
        report.calls = survey.calls();
        report.last_backup = self.copies.backups.last();
        report.archive = self.copies.archiving.report();
        report.mirrors = survey.mirrors().iter().map(|(name, figures)| figures.report(name)).collect();
        report.pauses = self.entity_types.steering().controls().pauses.clone();
        report.handlers = handlers(survey.vitals);
        report.stuck = stuck.map(|stuck| stuck.count);
        report.stuck_is_cut = stuck.is_some_and(|stuck| stuck.is_cut);
        report
    }

    fn empty_report(&self, health: Health) -> ClusterReport {
        ClusterReport::empty(self.core.system().name(), self.core.id(), millis(self.core.env().now()), health)
    }

    /// Returns the report of a node that is in no cluster.
    async fn report_alone(&self) -> ClusterReport {
        let details = self.queries.own().vitals().details;
        let member = self.core.links().cluster().map(|cluster| cluster.me().clone());
        let advice = format!("It waits for {}.", line(&details.waits_for.as_deref().unwrap_or("its shutdown")));
        let mut report =
            self.empty_report(Health::unknown(format!("{} is in no cluster.", label(self.core.id())), &advice));

        report.nodes.push(NodeReport {
            id: self.core.id().clone(),
            zone: member.as_ref().and_then(|member| member.zone()).map(str::to_owned),
            address: member.map(|member| member.addr),
            state: NodeState::Up,
            unreachable_since_ms: None,
            removal_ms: None,
            stop: Stop {
                allowed: false,
                groups: Vec::new(),
                reason: "This node is in no cluster. Ask another node.".to_owned(),
            },
            leave_warning: None,
            program: None,
            details: Some(details),
            build: self.entity_types.steering().own().label.map(|label| label.to_string()),
            is_canary: false,
            process: None,
        });

        report.health.findings.extend(refused_by(&self.queries.own().wrong_secrets().dialled, Status::Unknown));
        let name = label(self.core.id()).to_string();
        report.health.findings.extend(self.queries.own().faults().failed_look_ups(&name, "Start them."));
        report.health.findings.extend(self.stalled_cluster().await);
        report
    }

    /// Returns a finding if this node waits for a cluster that cannot decide anything.
    async fn stalled_cluster(&self) -> Option<Finding> {
        let members = self.core.links().members();
        let vitals = self.queries.vitals_of_each(members.iter().map(|member| member.key).collect()).await;
        let is_stalled = |vitals: &Vitals| vitals.concerns.as_ref().is_some_and(|concerns| concerns.is_stalled);
        let member = members.iter().find(|member| vitals.get(&member.key).is_some_and(is_stalled))?;

        Some(Finding::new(
            FindingKind::NoLeader,
            Status::Unknown,
            format!("The cluster of {} has no leader, so it admits no node.", label(&member.id)),
            format!(
                "Start its stopped nodes with their data folders. If these are lost, run `{}`.",
                self.queries.own().recover_command(&member.addr)
            ),
        ))
    }

    fn node_report(&self, node: NodeKey, survey: &Survey<'_>, status: Status) -> NodeReport {
        let entry = &survey.topology.nodes()[&node];
        let member = self.watches.history.last_member(node);
        let member = member.as_ref();
        let state = match entry.stay {
            _ if !survey.reachable.contains(&node) => NodeState::Unreachable,
            Stay::Leaves => NodeState::Leaving,
            Stay::Stays | Stay::Away => NodeState::Up,
        };
        let since = match state {
            NodeState::Unreachable => self.watches.history.unreachable_since_ms(node),
            NodeState::Up | NodeState::Leaving => None,
        };
        let removal = |since: u64| since.checked_add(self.reconciler.remove_after.as_millis().try_into().ok()?);

        NodeReport {
            id: entry.id.clone(),
            address: member.map(|member| member.addr.clone()),
            zone: member.and_then(|member| member.zone()).map(str::to_owned),
            state,
            unreachable_since_ms: since,
            // Without majorities, the cluster replaces no node. Nor does it replace one that others reach.
            removal_ms: if status < Status::Unavailable && !survey.is_reached(node) {
                since.and_then(removal)
            } else {
                None
            },
            stop: survey.stop(node),
            leave_warning: lost_redundancy(survey.topology, node),
            build: self.entity_types.steering().build_of(node).map(|label| label.to_string()),
            is_canary: self.entity_types.steering().rank(node, None) == Rank::Canary,
            program: None,
            details: survey.vitals.get(&node).map(|vitals| vitals.details.clone()),
            process: survey.concerns(node).map(|concerns| concerns.process.clone()).filter(|it| it.cores > 0),
        }
    }
}

fn types(declared: impl Iterator<Item = String>, vitals: &BTreeMap<NodeKey, Vitals>) -> Vec<TypeReport> {
    let mut sums: BTreeMap<String, u64> = declared.map(|name| (name, 0)).collect_tree();
    for TypeReport { name, in_memory } in vitals.values().flat_map(|vitals| &vitals.types) {
        if let Some(sum) = sums.get_mut(name) {
            *sum = sum.saturating_add(*in_memory);
        }
    }
    sums.into_iter().map(|(name, in_memory)| TypeReport { name, in_memory }).collect()
}

fn handlers(vitals: BTreeMap<NodeKey, Vitals>) -> Vec<HandlerReport> {
    let mut all: Vec<_> = vitals.into_values().flat_map(|vitals| vitals.handlers).collect();
    all.shared_sort_by(|a, b| (&a.entity_type, &a.message).cmp(&(&b.entity_type, &b.message)));
    all.dedup_by(|next, sum| {
        let is_same = (&next.entity_type, &next.message) == (&sum.entity_type, &sum.message);
        if is_same {
            sum.panics = sum.panics.saturating_add(next.panics);
            for (sum, count) in sum.time.counts.iter_mut().zip(&next.time.counts) {
                *sum = sum.saturating_add(*count);
            }
        }
        is_same
    });
    all
}

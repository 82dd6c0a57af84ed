//! Combines the figures of all nodes.

pub(crate) mod canary;
pub(super) mod past;
mod report;
pub(super) mod reports;
pub(super) mod room;
pub(super) mod sampler;

use std::collections::BTreeSet;
use std::sync::Arc;

use super::health::survey::Survey;
use super::inspect::stuck::StuckWork;
use super::own::DataCopies;
use super::queries::Queries;
use super::watch::Watches;
use crate::base::{CollectTree, GroupId, NodeKey};
use crate::entity::EntityTypes;
use crate::ledger::{Refusal, millis};
use crate::node::ask::{NoAnswer, check_node};
use crate::node::cluster::meta::Topology;
use crate::node::cluster::placement::Reconciler;
use crate::node::core::Core;
use crate::node::peers::Capability;

/// Asks all nodes for their vitals, and adds what only this node knows. It has no state.
pub(crate) struct Surveyor {
    core: Arc<Core>,
    entity_types: EntityTypes,
    reconciler: Arc<Reconciler>,
    copies: DataCopies,
    watches: Arc<Watches>,
    queries: Arc<Queries>,
    stuck: Arc<StuckWork>,
}

impl Surveyor {
    pub(crate) fn new(
        core: Arc<Core>,
        entity_types: EntityTypes,
        reconciler: Arc<Reconciler>,
        copies: DataCopies,
        watches: Arc<Watches>,
        queries: Arc<Queries>,
        stuck: Arc<StuckWork>,
    ) -> Arc<Self> {
        Arc::new(Self { core, entity_types, reconciler, copies, watches, queries, stuck })
    }

    pub(crate) async fn survey<'a>(&self, topology: &'a Topology) -> Survey<'a> {
        let reachable = || topology.nodes().keys().copied().filter(|node| self.core.reaches(*node));
        let asked: Vec<_> = reachable().collect();
        let mut vitals = self.queries.vitals_of_each(asked.clone()).await;
        // The others may have answered just before that node stopped, and would seem to still reach it.
        if asked.iter().any(|node| !self.core.reaches(*node)) {
            vitals = self.queries.vitals_of_each(reachable().collect()).await;
        }

        // Links may have broken while the nodes were asked.
        let reachable: BTreeSet<_> = reachable().collect_tree();
        let is_older =
            |node: &NodeKey| check_node(&self.core, *node, Capability::Queries) == Err(NoAnswer::EarlierRelease);
        let older = reachable.iter().copied().filter(is_older).collect_tree();
        let mut survey = Survey::new(topology, reachable, older, vitals, &|group| self.core.known_leader(group));
        // A node that has just restarted may not have applied the newer versions of entity types, and would miss their
        // entities.
        if !self.queries.catch_up(survey.decided()).await {
            survey.set_behind(GroupId::META, self.core.me());
        }

        let voters = self.core.host().group(GroupId::META).map(|meta| meta.roster().voters).unwrap_or_default();
        let running = voters.iter().filter(|node| survey.is_reached(**node) || self.core.reaches(**node)).count();
        survey.lacks_logged_voters = 2 * running < voters.len();

        for member in self.core.links().members() {
            let mut nodes = topology.nodes().iter();
            let earlier = nodes.find(|(_, entry)| entry.id == member.id && entry.incarnation < member.incarnation);
            survey.returned.extend(earlier.map(|(node, _)| *node));
            if member.key == self.core.me() {
                survey.recover = self.queries.own().recover_command(&member.addr);
            }
        }
        for &node in topology.nodes().keys() {
            let Some(member) = self.watches.history.last_member(node) else { continue };
            if let Some(zone) = member.zone() {
                survey.zones.insert(node, zone.to_owned());
            }
            survey.addresses.insert(node, member.addr);
        }

        survey.set_versions(self.entity_types.with_versions(), self.reconciler.unfit());
        let stuck = self.stuck.last();
        survey.missing_handler = stuck.iter().find_map(|it| match Refusal::from_sentence(it.reason()) {
            Refusal::NoHandler(missing) => Some(missing.to_string()),
            _ => None,
        });
        survey.archive = survey.archive_findings(&self.copies.archiving);
        survey.disks = self.core.disks().borrow().clone();
        survey.failed_backup = self.copies.backups.failure();
        survey.now = millis(self.core.env().now()) / 1_000;
        survey.controls = survey.control_findings(self.entity_types.steering());
        survey
    }
}

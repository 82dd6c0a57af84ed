//! Asks all nodes for their vitals, and adds what only this node knows.

use std::collections::BTreeSet;

use futures_util::FutureExt;
use futures_util::future::join_all;

use crate::base::{CollectTree, GroupId, NodeKey};
use crate::ledger::{Refusal, millis};
use crate::node::cluster::meta::Topology;
use crate::node::ops::monitor::Monitoring;
use crate::node::ops::monitor::health::survey::Survey;
use crate::node::peers::Capability;

impl Monitoring {
    pub(crate) async fn ask_all<'a>(&self, topology: &'a Topology) -> Survey<'a> {
        let reaches = |node: &NodeKey| self.core.reaches(*node);
        let ask = |&node| self.vitals_of(node).map(move |vitals| Some((node, vitals?))).boxed();
        let vitals = join_all(topology.nodes().keys().filter(|node| reaches(node)).map(ask).collect::<Vec<_>>()).await;
        let reachable: BTreeSet<_> = topology.nodes().keys().copied().filter(reaches).collect_tree();
        let is_older =
            |node: &NodeKey| *node != self.core.me() && !self.core.links().supports(*node, Capability::Queries);
        let older = reachable.iter().copied().filter(is_older).collect_tree();
        let vitals = vitals.into_iter().flatten().collect_tree();
        let mut survey = Survey::new(topology, reachable, older, vitals, &|group| self.known_leader(group));
        // A node that has just restarted may not have applied the newer versions of entity types, and would miss their entities.
        if !self.catch_up(survey.decided()).await {
            survey.set_behind(GroupId::META, self.core.me());
        }
        for member in self.core.links().members() {
            let mut nodes = topology.nodes().iter();
            let earlier = nodes.find(|(_, entry)| entry.id == member.id && entry.incarnation < member.incarnation);
            survey.returned.extend(earlier.map(|(node, _)| *node));
            if member.key == self.core.me() {
                survey.recover = self.recover_command(&member.addr);
            }
        }
        let history = self.history.lock();
        let address = |node: &NodeKey| Some((*node, history.node(*node)?.member.as_ref()?.addr.clone()));
        survey.addresses = topology.nodes().keys().filter_map(address).collect_tree();
        drop(history);
        survey.set_versions(self.entity_types.with_versions(), self.reconciler.unfit());
        let stuck = self.last_stuck();
        survey.missing_handler = stuck.iter().find_map(|it| match Refusal::from_sentence(it.reason()) {
            Refusal::NoHandler(missing) => Some(missing.to_string()),
            _ => None,
        });
        survey.archive = survey.archive_findings(&self.archiving);
        survey.failed_backup = self.backups.failure();
        survey.now = millis(self.core.env().now()) / 1_000;
        survey.controls = self.control_findings(&survey);
        survey
    }
}

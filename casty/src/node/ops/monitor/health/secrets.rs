//! The findings about secrets. Pure.

use std::collections::BTreeSet;

use super::survey::Survey;
use crate::base::{CollectTree, NodeKey, label};
use crate::node::ops::report::words::{form, list};
use crate::node::ops::report::{Finding, FindingKind, Status};

const REMEDY: &str = "Give all nodes the same `secret`. While you change it, each node must accept the other one as \
                      its `second_secret`.";

/// Returns the finding of a node whose secret the nodes at these addresses have refused.
pub(crate) fn refused_by(addresses: &[String], status: Status) -> Option<Finding> {
    let subject = form(addresses.len(), "The node at", "The nodes at");
    let verb = form(addresses.len(), "refuses", "refuse");
    let text = format!("{subject} {} {verb} the secret of this node.", list(addresses.iter().map(label), "and"));
    (!addresses.is_empty()).then(|| Finding::new(FindingKind::SecretsDiffer, status, text, REMEDY))
}

impl Survey<'_> {
    /// Returns whether an unreachable node runs, but has refused the secret of another node.
    pub(super) fn has_other_secret(&self, node: NodeKey) -> bool {
        let Some(address) = self.addresses.get(&node) else { return false };
        let mut all = self.vitals.values().filter_map(|vitals| vitals.concerns.as_ref());
        self.is_down(node) && all.any(|concerns| concerns.wrong_secrets.dialled.contains(address))
    }

    pub(super) fn is_any_secret_refused(&self) -> bool {
        self.vitals
            .values()
            .filter_map(|vitals| vitals.concerns.as_ref())
            .any(|it| !it.wrong_secrets.dialled.is_empty())
    }

    pub(super) fn secrets(&self) -> Vec<Finding> {
        let others = self.nodes(|node| self.has_other_secret(node));
        let mut findings = Vec::new();
        findings.extend(self.finding(
            FindingKind::SecretsDiffer,
            Status::Degraded,
            &others,
            ["has another secret", "have another secret"],
            REMEDY,
        ));

        let all = || self.vitals.values().filter_map(|vitals| vitals.concerns.as_ref()).map(|it| &it.wrong_secrets);
        let mut unnamed: BTreeSet<_> = all().flat_map(|it| &it.dialled).collect_tree();
        unnamed.retain(|address| !self.addresses.values().any(|known| known == *address));
        if !unnamed.is_empty() {
            // This node has never had a link to it, so it may be a seed of another cluster.
            let is_missed = !self.nodes(|node| self.is_down(node)).is_empty();
            let subject = form(unnamed.len(), "The node at", "The nodes at");
            let verb = form(unnamed.len(), "has", "have");
            findings.push(Finding::new(
                FindingKind::SecretsDiffer,
                if is_missed { Status::Degraded } else { Status::Ok },
                format!("{subject} {} {verb} another secret.", list(unnamed.into_iter().map(label), "and")),
                REMEDY,
            ));
        }

        let hosts: BTreeSet<_> = all().flat_map(|it| &it.accepted).collect_tree();
        // Anybody who reaches the port can cause this, so it must not change the status.
        if findings.is_empty() && !hosts.is_empty() {
            findings.push(Finding::new(
                FindingKind::WrongSecretOffered,
                Status::Ok,
                format!("Connections from {} have a wrong secret.", list(hosts.into_iter().map(label), "and")),
                "If a node or a client of this cluster runs there, give it the cluster's secret.",
            ));
        }
        findings.extend(self.finding(
            FindingKind::SecondSecret,
            Status::Ok,
            &self.nodes_concerned(|concerns| concerns.accepts_second_secret),
            ["accepts a second secret", "accept a second secret"],
            "When all nodes and clients use the new secret, remove `second_secret` and `second_client_secret`.",
        ));
        findings
    }
}

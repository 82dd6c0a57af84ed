//! Faults that leave all groups working: types and singletons that do not run, certificates of HTTPS that expire, and failed backups.

use std::collections::{BTreeMap, BTreeSet};
use std::time::SystemTime;

use serde::{Deserialize, Serialize};

use super::meters::{FaultFigures, set_faults};
use super::survey::Survey;
use super::{Monitor, Monitoring};
use crate::base::{CollectTree, NodeKey, label, line};
use crate::codec::tag;
use crate::net::{CertificateState, Role};
use crate::node::ops::report::Finding;
use crate::node::ops::report::Status::{Degraded, Ok};
use crate::node::ops::report::words::span;
use crate::node::ops::restore::backup::BackupReport;
use crate::node::ops::restore::backup::news::{BackupFailure, BackupNews};

/// The most types that a node reports as missing. Each has a sentence, and the answer has to fit into a frame.
const MISSING_TYPES_MAX: usize = 256;

/// The faults that one node knows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Faults {
    /// Why it cannot run these entity types.
    missing: BTreeMap<String, String>,
    /// Its setting `retired_types`.
    retired: Vec<String>,
    /// The singletons of its groups that have not started in time.
    unstarted: Vec<String>,
    /// The certificate of its HTTPS servers that needs renewal first.
    https: Option<CertificateState>,
    pub(super) backup: Option<BackupFailure>,
    /// The addresses whose names it cannot look up.
    pub(super) unresolved: Vec<String>,
    pub(super) discovery_error: Option<String>,
}

fn most_urgent(certificates: impl Iterator<Item = CertificateState>) -> Option<CertificateState> {
    certificates.min_by_key(|certificate| (!certificate.is_due, certificate.expires))
}

impl Monitor {
    /// Reports that a backup has failed at this time, for example because it could not be copied to another machine. The health is
    /// degraded on all nodes until a backup of a later time succeeds. All operators see the cause.
    /// [`backup_cluster`](Self::backup_cluster) reports its own failures.
    pub fn note_failed_backup(&self, time: SystemTime, cause: &str) {
        if let Some(monitoring) = self.monitoring.upgrade() {
            monitoring.backups.note_own_failure(time, &cause);
            monitoring.outdate_report();
        }
    }

    /// Works like [`note_backup`](Self::note_backup) for a backup that any node has written, and whose copy is verified.
    pub fn note_copied_backup(&self, backup: BackupReport) {
        if let Some(monitoring) = self.monitoring.upgrade() {
            monitoring.backups.spread(BackupNews { last: Some(backup), failure: None });
            monitoring.outdate_report();
        }
    }

    /// Sets the chain of certificates, each in DER, that the program serves on a port. The health is degraded from 14 days before one of
    /// them expires, or in the last fifth of its time if that is shorter. An empty chain ends the watch.
    pub fn set_https_certificate(&self, port: u16, chain: &[Vec<u8>]) {
        let Some(monitoring) = self.monitoring.upgrade() else { return };
        let mut chains = monitoring.https_chains.lock();
        if chain.is_empty() {
            chains.remove(&port);
        } else {
            chains.insert(port, chain.to_vec());
        }
    }
}

impl Monitoring {
    pub(super) fn faults(&self) -> Faults {
        let mut unstarted = Vec::new();
        for region in self.replicas.regions().all().into_iter().filter(|region| region.is_open()) {
            unstarted.extend(region.unstarted.late().into_iter().filter_map(|tag| self.entity_types.name(tag)));
        }
        Faults {
            missing: self.entity_types.missing().into_iter().take(MISSING_TYPES_MAX).collect_tree(),
            retired: self.retired_types.clone(),
            unstarted,
            https: most_urgent(self.https_chains.lock().values().flatten().filter_map(|der| CertificateState::of(der))),
            backup: self.backups.failure(),
            unresolved: self.core.links().cluster().map(|cluster| cluster.unresolved()).unwrap_or_default(),
            discovery_error: self.core.links().cluster().and_then(|cluster| cluster.discovery_error()),
        }
    }

    /// Updates the metrics of the faults. It asks no other node.
    pub(crate) fn measure_faults(&self) {
        let faults = self.faults();
        let programs = self.entity_types.programs();
        let mut peers = self.core.links().members();
        peers.retain(|peer| peer.role == Role::Replica && peer.key != self.core.me() && self.core.reaches(peer.key));
        let has_no_node = |name: &String| {
            let lacks = |peer| programs.has_heard(peer) && programs.version_of(peer, tag(name)).is_none();
            faults.missing.contains_key(name) && peers.iter().all(|peer| lacks(peer.key))
        };
        let figures = FaultFigures {
            types: faults.missing.keys().filter(|name| has_no_node(name) && !faults.retired.contains(name)).count(),
            singletons: faults.unstarted.iter().filter(|name| !has_no_node(name)).count(),
            has_failed_backup: faults.backup.is_some(),
            https: faults.https,
        };
        set_faults(self.core.system().name(), &figures);
    }
}

impl Survey<'_> {
    pub(super) fn faults(&self, node: NodeKey) -> Option<&Faults> {
        Some(&self.vitals.get(&node)?.troubles.faults)
    }

    pub(super) fn fault_findings(&self) -> Vec<Finding> {
        let mut findings = self.types_without_node();
        findings.extend(self.unstarted_singletons());
        findings.extend(self.https_certificates());
        findings.extend(self.failed_backup());
        findings
    }

    /// Returns a node and its reason, if no reachable node can run a type. A node that says nothing may run it.
    fn why_no_node_runs(&self, name: &str) -> Option<(NodeKey, &String)> {
        let mut first = None;
        for node in
            self.nodes(|node| self.reachable.contains(&node) && self.topology.nodes()[&node].role == Role::Replica)
        {
            first.get_or_insert((node, self.faults(node)?.missing.get(name)?));
        }
        first
    }

    fn types_without_node(&self) -> Vec<Finding> {
        let all = || self.vitals.values().map(|vitals| &vitals.troubles.faults);
        let retired: BTreeSet<_> = all().flat_map(|faults| &faults.retired).collect_tree();
        let missing: BTreeSet<_> = all().flat_map(|faults| faults.missing.keys()).collect_tree();
        let subject = if self.reachable.len() < self.topology.nodes().len() { "No reachable node" } else { "No node" };
        let mut findings = Vec::new();
        for name in missing.difference(&retired) {
            let Some((node, why)) = self.why_no_node_runs(name) else { continue };
            findings.push(Finding {
                status: Degraded,
                text: format!("{subject} runs the entity type `{}`.", label(name)),
                remedy: format!(
                    "Its calls fail, and its stored work waits. On {}, {}. If the type is gone on purpose, add it to the setting `retired_types`.",
                    self.names([node], "and"),
                    line(why)
                ),
            });
        }
        // A forgotten entry would hide the next loss of the type.
        for name in retired.difference(&missing) {
            if !self.nodes_concerned(|concerns| concerns.program.versions.contains_key(&tag(name))).is_empty() {
                findings.push(Finding {
                    status: Ok,
                    text: format!("The nodes run the entity type `{}`, which is in `retired_types`.", label(name)),
                    remedy: "Remove it from the program, or from the setting.".to_owned(),
                });
            }
        }
        findings
    }

    fn unstarted_singletons(&self) -> Vec<Finding> {
        let mut findings = Vec::new();
        for (node, vitals) in &self.vitals {
            // A singleton that no node runs has the finding of its type, or is retired.
            for name in vitals.troubles.faults.unstarted.iter().filter(|name| self.why_no_node_runs(name).is_none()) {
                let node = self.names([*node], "and");
                findings.push(Finding {
                    status: Degraded,
                    text: format!("The singleton `{}` cannot start on {node}.", label(name)),
                    // The error may quote the state, which not every operator may see.
                    remedy: format!(
                        "The log of {node} has the cause, unless `on_start` still waits. Remove the cause, deploy a corrected program, or \
                         repair the state with `casty import`. The node keeps trying."
                    ),
                });
            }
        }
        findings
    }

    fn https_certificates(&self) -> Vec<Finding> {
        let expiry = |node| self.faults(node)?.https.as_ref().filter(|it| it.is_due).map(|it| it.expires);
        let remedy = "Replace the files of HTTPS with a renewed certificate. The nodes read them without a restart.";
        let expired = self.nodes(|node| expiry(node).is_some_and(|expires| expires < self.now));
        let verbs = ["has a certificate of HTTPS that has expired", "have certificates of HTTPS that have expired"];
        let mut findings = Vec::from_iter(self.finding(Degraded, &expired, verbs, remedy));
        let due = self.nodes(|node| expiry(node).is_some_and(|expires| expires >= self.now));
        if let Some(first) = due.iter().copied().filter_map(expiry).min() {
            let left = span(first - self.now);
            let one = format!("has a certificate of HTTPS that expires in {left}");
            let many = format!("have certificates of HTTPS that expire soon, the first in {left}");
            findings.extend(self.finding(Degraded, &due, [&one, &many], remedy));
        }
        findings
    }

    fn failed_backup(&self) -> Option<Finding> {
        let failure = self.failed_backup.as_ref()?;
        Some(Finding {
            status: Degraded,
            text: "The last backup has failed.".to_owned(),
            remedy: format!(
                "Remove the cause, and make another backup. {} reported {} ago: {}.",
                label(&failure.node),
                span(self.now.saturating_sub(failure.time_ms / 1_000)),
                line(&failure.cause)
            ),
        })
    }
}

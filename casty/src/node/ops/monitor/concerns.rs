//! What an operator has to know of a node, beside its figures.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::Monitoring;
use super::charts::ProcessReport;
use super::program::ProgramState;
use super::traffic::NodeCalls;
use crate::base::{CollectTree, GroupId};
use crate::entity::Build;
use crate::net::{CertificateState, Tls, WrongSecrets};
use crate::node::NodeConfig;
use crate::node::ops::report::words::argument;
use crate::node::ops::restore::backup::BackupReport;

/// The settings and conditions of a node that can cause a finding. Only nodes that can read level 2 send them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Concerns {
    pub(crate) expected_size: u16,
    pub(crate) holds_reminders: bool,
    /// Whether the disk has no space even for the entries of other leaders.
    pub(crate) has_no_space: bool,
    /// Whether the node belongs to a cluster, and knows no leader of its meta group.
    pub(crate) is_stalled: bool,
    pub(crate) certificate: Option<CertificateState>,
    /// Why the program could not start again, as it says itself.
    pub(crate) start_fault: Option<String>,
    /// The address of a node of another cluster with the same name.
    pub(crate) other_cluster: Option<String>,
    /// The groups of the state machines that its program has started.
    pub(crate) machines: BTreeSet<GroupId>,
    pub(crate) program: ProgramState,
    /// The entity types whose indexes are incomplete in groups that it leads.
    pub(crate) builds: BTreeMap<String, Build>,
    pub(crate) calls: Vec<NodeCalls>,
    /// The time that these calls cover.
    pub(crate) calls_span_ms: u64,
    pub(crate) process: ProcessReport,
    /// The newest backup that it knows.
    pub(crate) backup: Option<BackupReport>,
    pub(crate) wrong_secrets: WrongSecrets,
    pub(crate) accepts_second_secret: bool,
    /// The last entry of the meta group that it has applied.
    pub(crate) decided: Option<u64>,
}

/// The settings of this node that findings and remedies mention.
pub(super) struct Setup {
    expected_size: u16,
    holds_reminders: bool,
    tls: Option<Tls>,
    has_secret: bool,
    accepts_second_secret: bool,
}

impl Setup {
    pub(super) fn of(config: &NodeConfig) -> Self {
        Self {
            expected_size: u16::try_from(config.expected_size).unwrap_or(u16::MAX),
            holds_reminders: config.holds_reminders,
            tls: config.tls.clone(),
            has_secret: config.secret.is_some(),
            accepts_second_secret: config.second_secret.is_some() || config.second_client_secret.is_some(),
        }
    }

    /// Returns the options with which `casty recover --running` gets access to this cluster.
    fn access_options(&self) -> String {
        let mut options = Vec::new();
        if self.has_secret {
            options.push("--secret FILE");
        }
        if let Some(tls) = self.tls.as_ref().filter(|tls| !tls.is_insecure()) {
            options.push("--ca FILE --cert FILE --key FILE");
            if tls.has_server_name() {
                options.push("--server-name NAME");
            }
        }
        if options.is_empty() { "--insecure".to_owned() } else { options.join(" ") }
    }
}

impl Monitoring {
    /// Returns the last entry of the meta group that this node has applied.
    pub(super) fn decided(&self) -> Option<u64> {
        self.core.host().group(GroupId::META)?.status().applied
    }

    pub(crate) fn concerns(&self) -> Concerns {
        let topology = self.core.topology_if_admitted();
        let machines = topology.iter().flat_map(|topology| topology.begun_machines()).map(|(_, group)| group);
        let has_peers = topology.as_ref().is_some_and(|topology| topology.nodes().len() > 1);
        let dialled = self.core.links().cluster().filter(|_| has_peers).map(|cluster| cluster.me().addr.clone());
        let mut builds = self.entity_types.builds().by_type();
        let types = if builds.is_empty() { Vec::new() } else { self.entity_types.all_shards() };
        let named_builds = types.into_iter().filter_map(|(tag, name, _)| Some((name, builds.remove(&tag)?)));
        Concerns {
            decided: self.decided(),
            expected_size: self.setup.expected_size,
            holds_reminders: self.setup.holds_reminders,
            has_no_space: self.core.host().group(GroupId::META).is_some_and(|meta| meta.has_no_space()),
            is_stalled: topology.is_some() && self.core.router().leader(GroupId::META).is_none(),
            certificate: self.setup.tls.as_ref().and_then(|tls| tls.certificate_state(dialled.as_deref())),
            start_fault: self.start_fault.lock().clone(),
            other_cluster: self.core.links().cluster().and_then(|cluster| cluster.other_cluster()),
            machines: machines.filter(|group| self.core.host().group(*group).is_some()).collect(),
            builds: named_builds.collect_tree(),
            backup: self.backups.last(),
            wrong_secrets: self.wrong_secrets(),
            accepts_second_secret: self.setup.accepts_second_secret,
            ..Concerns::default()
        }
    }

    pub(super) fn wrong_secrets(&self) -> WrongSecrets {
        self.core.links().cluster().map(|cluster| cluster.wrong_secrets()).unwrap_or_default()
    }

    /// Reads the files of the certificate if a check is due. Otherwise only a new link would notice that they have changed.
    pub(crate) async fn check_certificate(&self) {
        if let Some(tls) = &self.setup.tls {
            tls.check_files().await;
        }
    }

    /// Returns the command that continues the lost groups of this cluster through the node at an address.
    pub(super) fn recover_command(&self, address: &str) -> String {
        let cluster = argument(self.core.system().name());
        format!("casty recover --running {} --cluster {cluster} {}", argument(address), self.setup.access_options())
    }
}

//! Everything that a node reports about itself. These parts keep the formats of their releases. Add new ones to the
//! [sections](super::sections).

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::sections::{DamagedNode, LinkState, Sections};
use crate::base::{GroupId, NodeKey};
use crate::entity::controls::Work;
use crate::entity::ranking::Ranked;
use crate::entity::retention::Loss;
use crate::entity::table::{VariantUsers, VersionCounts};
use crate::entity::{Build, CallCount, LeftOut};
use crate::net::{CertificateState, WrongSecrets};
use crate::node::ops::mirror::status::NodeMirrors;
use crate::node::ops::mirror::views::ViewNotice;
use crate::node::ops::monitor::view::{Event, HandlerReport, NodeDetails, ProcessReport, TypeReport};
use crate::node::ops::restore::archive::status::ArchiverState;
use crate::node::ops::restore::backup::BackupReport;
use crate::node::ops::restore::backup::news::BackupFailure;
use crate::storage::DiskTrouble;

/// All that a node says about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Vitals {
    pub(crate) details: NodeDetails,
    pub(crate) is_stopping: bool,
    pub(crate) is_full: bool,
    /// Whether handlers have held all threads for too long.
    pub(crate) is_blocked: bool,
    pub(crate) led: Vec<LeaderView>,
    pub(crate) types: Vec<TypeReport>,
    pub(crate) handlers: Vec<HandlerReport>,
    /// It also has the events about the failing calls of the node.
    pub(crate) dead_letters: Vec<Event>,
    /// They travel beside the other fields, whose format is that of an earlier release.
    #[serde(skip)]
    pub(crate) concerns: Option<Concerns>,
    #[serde(skip)]
    pub(crate) troubles: Troubles,
    #[serde(skip)]
    pub(crate) notices: Notices,
    #[serde(skip)]
    pub(crate) sections: Sections,
}

impl Vitals {
    /// Returns the damage that `node`, the sender of these vitals, has reported about itself.
    pub(crate) fn own_damage(&self, node: NodeKey) -> Option<&DamagedNode> {
        self.sections.damage.iter().find(|damaged| damaged.node == node)
    }

    /// Returns whether the sender of these vitals has a link to a node. Earlier releases tell that only as leaders.
    pub(crate) fn reaches(&self, node: NodeKey) -> bool {
        self.sections.network.links.iter().any(|link| link.to == node && link.state != LinkState::Missing)
            || self.led.iter().any(|led| led.answering.contains(&node))
    }

    /// Returns whether the program runs without the state machine of a group. That is unknown while it starts or stops.
    pub(crate) fn lacks_machine(&self, group: GroupId) -> bool {
        let runs = !self.is_stopping && self.details.waits_for.is_none();
        runs && self.concerns.as_ref().is_some_and(|concerns| !concerns.machines.contains(&group))
    }
}

/// A group, as its leader sees it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LeaderView {
    pub(crate) group: GroupId,
    pub(crate) term: u64,
    /// One set, or two while the voters change.
    pub(crate) voters: Vec<BTreeSet<NodeKey>>,
    /// The voters that have a link, and have answered lately.
    pub(crate) answering: BTreeSet<NodeKey>,
    /// The voters that lack at most the newest entries.
    pub(crate) caught_up: BTreeSet<NodeKey>,
}

impl LeaderView {
    /// Returns whether a majority still answers. Otherwise the others may have elected another leader, or are about to.
    pub(crate) fn is_followed(&self) -> bool {
        self.voters.iter().all(|set| 2 * set.intersection(&self.answering).count() > set.len())
    }
}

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

/// The program of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ProgramState {
    /// Equal for programs with the same entity types, versions and handlers.
    pub(crate) fingerprint: u32,
    /// The version of each entity type that it can run, by tag.
    pub(crate) versions: BTreeMap<u32, u32>,
    /// The types of which it has run entities. It may have stored them in its version since they were counted.
    pub(crate) used: BTreeSet<u32>,
    /// The entities in the groups that it leads, by group and type. It counts only types that some program is too old
    /// for.
    pub(crate) counts: BTreeMap<(GroupId, u32), VersionCounts>,
}

/// The calls of one node with one message to one type, in the last minute.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct NodeCalls {
    pub(crate) entity_type: String,
    pub(crate) message: String,
    pub(crate) count: CallCount,
    /// All calls and the failed ones, in each of the last three spans of ten seconds.
    pub(crate) latest: [(u64, u64); 3],
}

/// The troubles of a node. Only nodes that can read level 3 send them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Troubles {
    pub(crate) disk: Option<DiskTrouble>,
    /// The nodes of the cluster to which it has no link.
    pub(crate) unreached: BTreeSet<NodeKey>,
    /// Whether it has just started.
    pub(crate) is_linking: bool,
    pub(crate) archive: ArchiverState,
    pub(crate) mirrors: NodeMirrors,
    /// The entities whose handlers have panicked in the last minute.
    pub(crate) panicked: Vec<Ranked>,
    pub(crate) faults: Box<Faults>,
    pub(crate) work: Work,
    pub(crate) variants: NodeVariants,
    pub(crate) left_out: LeftOut,
}

/// The faults that one node knows.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Faults {
    /// Why it cannot run these entity types.
    pub(crate) missing: BTreeMap<String, String>,
    /// Its setting `retired_types`.
    pub(crate) retired: Vec<String>,
    /// The singletons of its groups that have not started in time.
    pub(crate) unstarted: Vec<String>,
    /// The certificate of its HTTPS servers that needs renewal first.
    pub(crate) https: Option<CertificateState>,
    pub(crate) backup: Option<BackupFailure>,
    /// The addresses whose names it cannot look up.
    pub(crate) unresolved: Vec<String>,
    pub(crate) discovery_error: Option<String>,
}

/// The finished counts of the groups that a node leads, by group and entity type.
pub(crate) type NodeVariants = BTreeMap<(GroupId, u32), VariantUsers>;

/// The parts that a node reports from level 4 on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Notices {
    pub(crate) losses: Vec<Loss>,
    pub(crate) slow_links: Vec<SlowLink>,
    /// By the name of their mirror.
    pub(crate) views: BTreeMap<String, ViewNotice>,
    pub(crate) http_limit: Option<HttpLimit>,
}

/// A limit of an HTTP server that has lately turned a caller away.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HttpLimit {
    /// Such as "256 streams on port 8080".
    pub(crate) name: String,
    pub(crate) remedy: String,
}

/// A slow link, as the node at one end measures it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SlowLink {
    pub(crate) to: NodeKey,
    pub(crate) round_trip_ms: u32,
    /// Whether the link is so slow that leaderships avoid it.
    pub(crate) is_avoided: bool,
}

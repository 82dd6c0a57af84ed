//! The report of a cluster.

use std::collections::BTreeMap;
use std::time::SystemTime;

use serde::{Deserialize, Serialize};

use crate::base::{GroupId, NodeId, Tally, label};
use crate::entity::controls::Pause;
use crate::ledger::millis;
use crate::node::ops::mirror::status::MirrorReport;
use crate::node::ops::report::{Finding, MonitorError, Status, unknown_node};
use crate::node::ops::restore::archive::status::ArchiveReport;
use crate::node::ops::restore::backup::BackupReport;

/// A cluster, as one of its nodes sees it.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct ClusterReport {
    /// The name of the cluster.
    pub name: String,
    /// The node that has made the report.
    pub served_by: NodeId,
    /// When it was made.
    pub time_ms: u64,
    /// The judgement.
    pub health: Health,
    /// The nodes, by name.
    pub nodes: Vec<NodeReport>,
    /// The consensus groups, by number.
    pub groups: Vec<GroupReport>,
    /// The entity types, by name.
    pub types: Vec<TypeReport>,
    /// The handlers of entities. The figures are sums over the nodes with [details](NodeReport::details).
    pub handlers: Vec<HandlerReport>,
    /// The calls of the last minute, by type and message.
    pub calls: Vec<CallReport>,
    /// The newest complete backup that any node has written.
    pub last_backup: Option<BackupReport>,
    /// The archive, if the cluster has one.
    pub archive: Option<ArchiveReport>,
    /// The mirrors, by name.
    pub mirrors: Vec<MirrorReport>,
    /// The background work that is paused.
    pub pauses: Vec<Pause>,
    /// The number of stuck reminders and queues of posts. It is counted in the background, so it is `None` at first,
    /// and while a group does not answer.
    pub stuck: Option<usize>,
    /// Whether more may be stuck, because a group has stopped counting.
    pub stuck_is_cut: bool,
    /// The last events, the newest first.
    pub events: Vec<Event>,
    /// The largest duration in each bucket of a [`Histogram`], in microseconds.
    pub bucket_bounds_us: Vec<u64>,
}

impl ClusterReport {
    /// Returns a report without nodes.
    pub(crate) fn empty(name: &str, served_by: &NodeId, time_ms: u64, health: Health) -> Self {
        Self {
            name: name.to_owned(),
            served_by: served_by.clone(),
            time_ms,
            health,
            nodes: Vec::new(),
            groups: Vec::new(),
            types: Vec::new(),
            handlers: Vec::new(),
            calls: Vec::new(),
            last_backup: None,
            archive: None,
            mirrors: Vec::new(),
            pauses: Vec::new(),
            stuck: None,
            stuck_is_cut: false,
            events: Vec::new(),
            bucket_bounds_us: Tally::bounds().collect(),
        }
    }

    /// Returns the report of a node that has stopped.
    pub(crate) fn of_stopped(name: &str, node: &NodeId) -> Self {
        let health = Health::unknown(format!("{} has stopped.", label(node)), "Ask another node.");
        Self::empty(name, node, millis(SystemTime::now()), health)
    }

    /// Returns whether a node may stop.
    pub(crate) fn stop_of(&self, node: &str) -> Result<Stop, MonitorError> {
        if self.health.status == Status::Unknown {
            return Err(MonitorError::Unavailable(format!("cannot tell whether a node may stop: {}", self.health)));
        }
        let found = self.nodes.iter().find(|report| report.id.as_str() == node);
        found.map(|report| report.stop.clone()).ok_or_else(|| unknown_node(node))
    }

    /// Returns a copy whose findings name the entities that are left out of indexes, or use a variant that a node
    /// lacks. A report names none by itself, because ids can be personal data.
    #[must_use]
    pub fn with_ids(&self) -> Self {
        let mut report = self.clone();
        for finding in &mut report.health.findings {
            finding.reveal_ids();
        }
        report
    }
}

/// The health of a cluster. `Display` gives the headline and the advice.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Health {
    /// The worst status of the findings.
    pub status: Status,
    /// The state, such as "node-4 is unreachable. All groups answer."
    pub headline: String,
    /// The consequence, such as "No other node may fail."
    pub advice: String,
    /// How many more nodes may fail, whichever they are, until a group or an entity stops. `None` if one has stopped,
    /// or this is unknown.
    pub may_fail: Option<usize>,
    /// The problems, the worst first. Those with the status [`Ok`](Status::Ok) are notes.
    pub findings: Vec<Finding>,
}

impl Health {
    /// Returns the health that a node reports if it cannot judge its cluster.
    pub(crate) fn unknown(headline: String, advice: &str) -> Self {
        Self { status: Status::Unknown, headline, advice: advice.to_owned(), may_fail: None, findings: Vec::new() }
    }
}

impl std::fmt::Display for Health {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} {}", self.headline, self.advice)
    }
}

/// A node of the cluster.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct NodeReport {
    /// Its name.
    pub id: NodeId,
    /// Its last known address.
    pub address: Option<String>,
    /// Its last known zone.
    pub zone: Option<String>,
    /// Whether it is up.
    pub state: NodeState,
    /// When the reporting node has lost it.
    pub unreachable_since_ms: Option<u64>,
    /// About when the cluster will replace it, unless it returns.
    pub removal_ms: Option<u64>,
    /// Whether it can be stopped, and could start again.
    pub stop: Stop,
    /// How the redundancy falls if it leaves or is removed. `None` if other nodes take its place.
    pub leave_warning: Option<String>,
    /// The label of its [build](crate::cluster::NodeConfig::build). `None` if it is unreachable, or runs a release
    /// before casty 0.1.3.
    pub build: Option<String>,
    /// Whether it is the [canary](crate::monitor::Monitor::start_canary).
    pub is_canary: bool,
    /// Its program. `None` if it has sent no figures, or runs a release before casty 0.1.2.
    pub program: Option<ProgramReport>,
    /// Its own figures. `None` if it is unreachable, runs casty 0.1.0, or has not answered in time.
    pub details: Option<NodeDetails>,
    /// Its process. `None` like its [program](Self::program), and in its first seconds.
    pub process: Option<ProcessReport>,
}

/// The program of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct ProgramReport {
    /// Eight hexadecimal digits. They are equal for programs that run the same entity types with the same versions and
    /// messages.
    pub id: String,
    /// The version of the state of each entity type that it can run.
    pub versions: BTreeMap<String, u32>,
}

/// Whether a node is up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum NodeState {
    /// The reporting node has a link to it.
    Up,
    /// The reporting node has no link to it.
    Unreachable,
    /// Other nodes take over its replicas.
    Leaving,
}

/// Whether all groups continue if a node is stopped now.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct Stop {
    /// The answer.
    pub allowed: bool,
    /// The groups that would stop.
    pub groups: Vec<GroupId>,
    /// The answer and its cause, as sentences.
    pub reason: String,
}

/// The figures of one node. The counts begin at its start.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct NodeDetails {
    /// Its version of casty.
    pub release: String,
    /// When it has started.
    pub started_ms: u64,
    /// The condition that it waits for, until it is ready for the first time, and while its program is not ready.
    pub waits_for: Option<String>,
    /// The entities in its memory.
    pub entities: u64,
    /// The disk of its `data_dir`.
    pub disk: Option<Disk>,
    /// The handlers of entities that it has run.
    pub calls: u64,
    /// Its requests that have ended without an answer, and may have been applied.
    pub unknown_outcomes: u64,
    /// Its requests that were sent once more, because a leader has not answered.
    pub repeated: u64,
    /// Its messages that were not handled.
    pub dead_letters: u64,
    /// How long its proposals took to commit.
    pub commit_time: Histogram,
    /// How long its disk took to sync.
    pub sync_time: Histogram,
}

/// The space on a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Disk {
    /// The bytes of all files on it.
    pub used_bytes: u64,
    /// The used and the free bytes.
    pub total_bytes: u64,
}

/// A distribution of durations.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Histogram {
    /// The number of durations in each [bucket](ClusterReport::bucket_bounds_us), and then the number of longer ones.
    pub counts: Vec<u64>,
}

/// A consensus group.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct GroupReport {
    /// Its number.
    pub id: GroupId,
    /// The kind of its content.
    pub kind: GroupKind,
    /// Its leader.
    pub leader: Option<NodeId>,
    /// How many more of its replicas may fail. It is negative if the group has no majority.
    pub spare: isize,
    /// Whether replicas move to other nodes.
    pub is_moving: bool,
    /// Its replicas, by the name of their node.
    pub replicas: Vec<ReplicaReport>,
}

/// The content of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum GroupKind {
    /// The nodes, the placements and the entity types of the cluster.
    Meta,
    /// Entities. In JSON, this is `entities`.
    // A second item named `Entities` would make the compiler's errors show the handle with its whole path.
    #[serde(rename = "entities")]
    Data,
    /// A state machine of the program.
    Machine,
}

/// A replica of a group.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct ReplicaReport {
    /// Its node.
    pub node: NodeId,
    /// Its state.
    pub state: ReplicaState,
}

/// The state of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum ReplicaState {
    /// It leads the group.
    Leader,
    /// It votes, and has the newest entries.
    Current,
    /// It votes, but lacks entries, or does not answer its leader.
    Behind,
    /// Its node is unreachable.
    Unreachable,
    /// It is being filled, and does not vote yet.
    Learner,
}

/// An entity type.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct TypeReport {
    /// Its name.
    pub name: String,
    /// Its entities in memory.
    pub in_memory: u64,
}

/// The handler of one message in one entity type.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct HandlerReport {
    /// The name of the entity type.
    #[serde(rename = "type")]
    pub entity_type: String,
    /// The name of the message.
    pub message: String,
    /// How often it has panicked.
    pub panics: u64,
    /// How long it ran, without the commit.
    pub time: Histogram,
}

/// A change that a node has seen.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Event {
    /// When the node has seen it, within a second.
    pub time_ms: u64,
    /// How bad it is.
    pub status: Status,
    /// The change.
    pub text: String,
}

/// The calls with one message to one entity type in the last minute, as their callers on all nodes and clients have
/// seen them. It lacks reminders and posts.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[non_exhaustive]
pub struct CallReport {
    /// The name of the entity type.
    #[serde(rename = "type")]
    pub entity_type: String,
    /// The name of the message.
    pub message: String,
    /// The number of calls that have ended.
    pub calls: u64,
    /// Their rate.
    pub per_second: f64,
    /// How many of them have failed. The `Err` of a handler is an answer, and no failure.
    pub failed: u64,
    /// Those by their cause: `timeout`, `overloaded`, `unavailable`, `panicked`, `unknown` or `refused`.
    pub causes: BTreeMap<&'static str, u64>,
    /// Whether at least 5 % have failed throughout the last 30 seconds. That is a finding.
    pub is_failing: bool,
    /// The median of the time until the answer or the failure, in microseconds.
    pub p50_us: u64,
    /// The 99th percentile of that time.
    pub p99_us: u64,
}

/// The figures of a node or of a cluster over the last hour.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct Chart {
    /// The time between two samples. Longer gaps have no figures.
    pub period_ms: u64,
    /// The samples, the oldest first.
    pub samples: Vec<Sample>,
}

/// The figures of one period. For a cluster, percentiles are those of its slowest node, and all other figures are sums.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Sample {
    /// The end of the period.
    pub time_ms: u64,
    /// The number of nodes that have sent figures.
    pub nodes: u32,
    /// The calls to entities that have ended, on the nodes of their callers. Those of a client count on its node.
    pub calls: u64,
    /// How many of them have failed.
    pub failed: u64,
    /// The 99th percentile of their time, in microseconds.
    pub call_p99_us: Option<u64>,
    /// The handlers of entities that have run, also for clients, reminders and posts.
    pub handled: u64,
    /// The 99th percentile of the time of a commit.
    pub commit_p99_us: Option<u64>,
    /// The 99th percentile of the time of a sync of the disk.
    pub sync_p99_us: Option<u64>,
    /// The entities in memory.
    pub entities: u64,
    /// The requests that have ended without an answer, and may have been applied.
    pub unknown_outcomes: u64,
    /// The requests that were sent once more, because a leader has not answered.
    pub repeated: u64,
    /// The processor time of the process, in percent of one core. Only Linux has this figure.
    pub processor_percent: Option<u64>,
    /// The resident memory of the process. Only Linux has this figure.
    pub memory_bytes: Option<u64>,
    /// The bytes of all files on the disk of the `data_dir`.
    pub disk_used_bytes: Option<u64>,
}

/// The process of a node. Only Linux has the optional figures.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ProcessReport {
    /// The number of cores that it may use.
    pub cores: u32,
    /// Its processor time in the last period, in percent of one core.
    pub processor_percent: Option<u64>,
    /// Its resident memory.
    pub memory_bytes: Option<u64>,
    /// The memory of its machine, or the limit of its container if that is lower.
    pub memory_max_bytes: Option<u64>,
}

//! The parts of the cluster report that the commands use. States are texts, so that those of a later release are shown too.

use serde::Deserialize;

use crate::output::{Exit, Text, count, count_of, or_empty, span};

/// The request for the report.
pub(super) const CLUSTER: (&str, &[(&str, &str)]) = ("cluster", &[]);

#[derive(Deserialize)]
pub(super) struct Cluster {
    pub(super) name: Text,
    pub(super) served_by: Text,
    pub(super) time_ms: u64,
    pub(super) health: Health,
    pub(super) nodes: Vec<Node>,
    pub(super) groups: Vec<Group>,
    pub(super) types: Vec<Type>,
    pub(super) backup: Option<Box<serde_json::value::RawValue>>,
    pub(super) last_backup: Option<LastBackup>,
    pub(super) archive: Option<Archive>,
    /// The nodes of releases without mirrors leave this out.
    #[serde(default)]
    pub(super) mirrors: Vec<Mirror>,
}

#[derive(Deserialize)]
pub(super) struct Archive {
    pub(super) summary: Text,
    pub(super) timeline: casty::archive::TimelineId,
    pub(super) first: Option<casty::archive::Point>,
    pub(super) last: Option<casty::archive::Point>,
    #[serde(default)]
    pub(super) beginnings: Vec<casty::archive::PointId>,
    pub(super) verified_ms: Option<u64>,
}

impl Cluster {
    pub(super) fn node(&self, id: &str) -> Option<&Node> {
        self.nodes.iter().find(|node| node.id.0 == id)
    }

    /// Returns the number of groups with a replica on this node.
    pub(super) fn replicas_on(&self, id: &str) -> u64 {
        self.groups.iter().filter(|group| group.replicas.iter().any(|replica| replica.node.0 == id)).count() as u64
    }

    /// Returns the last backup of the serving node, and its JSON.
    pub(super) fn backup(&self) -> Option<(Backup, &str)> {
        let json = self.backup.as_ref()?.get();
        Some((serde_json::from_str(json).ok()?, json))
    }
}

#[derive(Deserialize)]
pub(super) struct Mirror {
    name: Text,
    state: Text,
    cause: Option<Text>,
    lag_ms: u64,
    waiting: u64,
    refused: u64,
    is_complete: bool,
    copied: u64,
}

impl Mirror {
    /// Returns whether it has refused rows, or sends nothing although it should.
    pub(super) fn has_trouble(&self) -> bool {
        self.refused > 0 || !matches!(self.state.0.as_str(), "following" | "copying" | "retired")
    }

    pub(super) fn sentence(&self) -> String {
        let Self { name, state, .. } = self;
        let copy = match state.0.as_str() {
            // No changes are counted, so the figures would say that the sink is current.
            "retired" => return format!("{name}: retired"),
            "copying" => format!("has read {}", count(self.copied, "row")),
            _ if self.is_complete => "is complete".to_owned(),
            _ => "is not complete".to_owned(),
        };
        let lag = span(self.lag_ms);
        let waiting = count_of(self.waiting, "row waits", "rows wait");
        let refused =
            if self.refused == 0 { "none".to_owned() } else { indicatif::HumanCount(self.refused).to_string() };
        let cause = or_empty(self.cause.as_ref().map(|cause| format!("; {cause}")));
        format!("{name}: {state}, {lag} behind, {waiting}, {refused} refused, the copy {copy}{cause}")
    }
}

#[derive(Deserialize)]
pub(super) struct Health {
    pub(super) status: Text,
    headline: Text,
    advice: Option<Text>,
    pub(super) findings: Vec<Finding>,
}

impl Health {
    pub(super) fn sentence(&self) -> String {
        format!("{} {}", self.headline, self.advice.clone().unwrap_or_default()).trim_end().to_owned()
    }

    pub(super) fn exit(&self) -> Exit {
        match self.status.0.as_str() {
            "ok" => Exit::Ok,
            "degraded" => Exit::Refused,
            "unavailable" => Exit::Unavailable,
            _ => Exit::Unknown,
        }
    }
}

#[derive(Deserialize)]
pub(super) struct Finding {
    pub(super) text: Text,
    pub(super) remedy: Option<Text>,
}

#[derive(Deserialize)]
pub(super) struct Node {
    pub(super) id: Text,
    pub(super) address: Option<Text>,
    pub(super) zone: Option<Text>,
    pub(super) state: Text,
    pub(super) unreachable_since_ms: Option<u64>,
    pub(super) removal_ms: Option<u64>,
    pub(super) stop: Stop,
    pub(super) program: Option<Program>,
    pub(super) build: Option<Text>,
    pub(super) details: Option<Details>,
    pub(super) process: Option<Process>,
}

#[derive(Deserialize)]
pub(super) struct Process {
    pub(super) processor_percent: Option<u64>,
    pub(super) memory_bytes: Option<u64>,
}

#[derive(Deserialize)]
pub(super) struct LastBackup {
    pub(super) node: Text,
    pub(super) name: Text,
    pub(super) time_ms: u64,
    pub(super) bytes: u64,
}

#[derive(Deserialize)]
pub(super) struct Program {
    pub(super) id: Text,
}

#[derive(Deserialize)]
pub(super) struct Stop {
    pub(super) allowed: bool,
    pub(super) reason: Option<Text>,
}

#[derive(Deserialize)]
pub(super) struct Details {
    pub(super) release: Text,
    pub(super) started_ms: u64,
    pub(super) waits_for: Option<Text>,
    pub(super) entities: u64,
    pub(super) disk: Option<Disk>,
}

#[derive(Deserialize)]
pub(super) struct Disk {
    pub(super) used_bytes: u64,
    pub(super) total_bytes: u64,
}

#[derive(Deserialize)]
pub(super) struct Group {
    pub(super) id: u64,
    pub(super) kind: Text,
    pub(super) leader: Option<Text>,
    pub(super) spare: Option<i64>,
    pub(super) is_moving: bool,
    pub(super) replicas: Vec<Replica>,
}

#[derive(Deserialize)]
pub(super) struct Replica {
    pub(super) node: Text,
    pub(super) state: Text,
}

#[derive(Deserialize)]
pub(super) struct Type {
    pub(super) name: Text,
    pub(super) in_memory: u64,
}

#[derive(Deserialize)]
pub(super) struct Backup {
    pub(super) state: Text,
    pub(super) name: Text,
    pub(super) groups_done: u64,
    pub(super) groups: u64,
    pub(super) bytes: u64,
    pub(super) pause_ms: Option<f64>,
    pub(super) error: Option<Text>,
    #[serde(default)]
    machines_left_out: Vec<Text>,
}

impl Backup {
    pub(super) fn lacks_machines(&self) -> bool {
        !self.machines_left_out.is_empty()
    }

    pub(super) fn sentence(&self) -> String {
        let Self { name, groups_done, groups, .. } = self;
        let bytes = indicatif::HumanBytes(self.bytes);
        match self.state.0.as_str() {
            "done" => {
                let pause = self.pause_ms.map(|pause| format!(" Writes waited {pause:.1} ms.")).unwrap_or_default();
                let lacks = |machine| format!(" It lacks the state machine {machine}, which no program starts.");
                let lacks: String = self.machines_left_out.iter().map(lacks).collect();
                format!("Backup {name} is complete: {groups} groups, {bytes}.{pause}{lacks}")
            }
            "failed" => format!("Backup {name} failed: {}", self.error.clone().unwrap_or_default()),
            "running" if *groups == 0 => format!("Backup {name} waits for the leaders of all groups."),
            _ => format!("Backup {name} is {}: {groups_done} of {groups} groups, {bytes}.", self.state),
        }
    }
}

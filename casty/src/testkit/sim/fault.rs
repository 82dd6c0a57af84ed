//! The kinds of faults that the simulator injects, and their frequency.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use crate::base::CollectTree;

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum FaultKind {
    /// The process of a node is killed. Its connections close and its memory is lost. It restarts later: with a disk as the same
    /// node, otherwise as a new one.
    Crash,
    /// The machine of a node loses power. The node's peers do not see their connections close. The node restarts later, as after
    /// a [`Crash`](Self::Crash).
    PowerLoss,
    /// All machines lose power at the same moment and restart later. Only a cluster with disks survives this.
    Blackout,
    /// The network splits the nodes into two halves.
    Halves,
    /// The network splits the nodes into two halves, but one node still reaches both.
    Bridge,
    /// One node cannot send to one other node. The opposite direction works.
    OneWay,
    /// A node can send but receives nothing.
    Deaf,
    /// A node receives everything but cannot send.
    Mute,
    /// All traffic between two nodes takes up to half a second longer.
    SlowLink,
    /// All connections between two nodes break.
    BrokenConnections,
    /// A process is paused, as in a debugger. Its clock keeps running.
    Pause,
    /// A machine is paused together with its clock, as during a live migration to another host.
    Freeze,
    /// The clocks of a machine jump forward.
    ClockJump,
    /// Each flush of a node's disk takes up to a quarter of a second.
    SlowDisk,
    /// A node leaves the cluster gracefully. It restarts later as a new node.
    Leave,
    /// The disk of a node fails all further writes and syncs. The node has to stop by itself, and then restarts with a working
    /// disk. Data that was not synced may be partly lost. Only occurs in a cluster with disks.
    FailedDisk,
    /// A machine comes back with a new node id and without its data, like a container of a Kubernetes Deployment. The old node
    /// never returns, so the cluster has to remove it.
    NewName,
    /// A node leaves the cluster gracefully while another one is paused. It restarts later as a new node.
    LeaveDuringPause,
    /// The clocks of the machines differ during the whole run: by up to an hour, and in their speed by up to 1 %. A machine that
    /// restarts may have an earlier clock than before.
    ClockDifference,
    /// A node is killed, and its address is given to a node of another cluster with the same name. The node returns later.
    ReusedAddress,
    /// A node shuts down in order and starts again, as in a rolling restart. With a disk it is the same node, otherwise a new one.
    Restart,
    /// All machines of one zone lose power at the same moment and restart later. Only occurs in a cluster with
    /// [zones](super::Sim::zones).
    ZoneLoss,
    /// The disks of all nodes are slow at the same time, as if they were on the same storage. Each flush takes up to a quarter of a
    /// second.
    SlowDisks,
    /// The process of a node is killed in its next sync: after it has written its journal, and before its file has the transaction. Only
    /// occurs in a cluster with disks.
    KillDuringWrite,
    /// All machines with replicas lose power, and those that do not sync every write lose their latest ones. Observers keep running.
    ///
    /// **Answered writes can be lost**, as the guarantees allow for a majority. With this kind, a sole voter can also lose them in any
    /// other loss of power. Neither [`Faults::all`] nor [`Faults::with_disks`] contains it.
    LostWrites,
    /// Groups split at random buckets, also while other faults last.
    Split,
    /// A node hands the leadership of one of its groups to another voter. The cluster may move it back.
    Move,
    /// The disk of a node is full for a while, or until the node restarts. Only occurs in a cluster with disks.
    FullDisk,
    /// A machine loses power, and a bit flips in an acknowledged frame of its journal. Only occurs in a cluster with disks, and only while
    /// other replicas have all that the node has acknowledged.
    DamagedJournal,
    /// The syncs of a node's disk do not end, for up to three times as long as other faults last. Only occurs in a cluster with disks.
    HungDisk,
    /// In a quarter of the runs, all nodes are killed or shut down between the founding of the cluster and its first rise. Only occurs in a
    /// cluster with disks.
    EarlyStop,
    /// All connections of a machine share 1 to 20 Mbit/s in each direction, and a buffer that delays each of them when it is full.
    NarrowLink,
    /// The name lookups of a machine take seconds, or fail.
    SlowLookups,
    /// The time of day on one, most or all machines is wrong by ten seconds to a year, ahead or behind, and is then corrected. This
    /// lasts up to three times as long as other faults. As in production, keys and outcomes then expire only after ten steady minutes.
    ///
    /// **Reminders can fire early**, as the guarantees allow. Neither [`Faults::all`] nor [`Faults::with_disks`] contains it.
    WrongTime,
}

impl FaultKind {
    /// Iterates over all kinds of faults.
    pub fn each() -> impl Iterator<Item = Self> {
        [
            Self::Crash,
            Self::PowerLoss,
            Self::Blackout,
            Self::Halves,
            Self::Bridge,
            Self::OneWay,
            Self::Deaf,
            Self::Mute,
            Self::SlowLink,
            Self::BrokenConnections,
            Self::Pause,
            Self::Freeze,
            Self::ClockJump,
            Self::SlowDisk,
            Self::Leave,
            Self::FailedDisk,
            Self::NewName,
            Self::LeaveDuringPause,
            Self::ClockDifference,
            Self::ReusedAddress,
            Self::Restart,
            Self::ZoneLoss,
            Self::SlowDisks,
            Self::KillDuringWrite,
            Self::LostWrites,
            Self::Split,
            Self::Move,
            Self::FullDisk,
            Self::DamagedJournal,
            Self::HungDisk,
            Self::EarlyStop,
            Self::NarrowLink,
            Self::SlowLookups,
            Self::WrongTime,
        ]
        .into_iter()
    }

    /// Whether the fault can only occur in, or only be survived by, a cluster with disks.
    fn needs_disks(self) -> bool {
        matches!(
            self,
            Self::Blackout
                | Self::FailedDisk
                | Self::KillDuringWrite
                | Self::LostWrites
                | Self::FullDisk
                | Self::DamagedJournal
                | Self::HungDisk
                | Self::EarlyStop
        )
    }
}

/// The faults that the simulator injects, and their frequency.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Faults {
    pub(super) kinds: BTreeSet<FaultKind>,
    pub(super) every: Duration,
    pub(super) longest: Duration,
    /// Whether a restart, a leave or a move only begins in a cluster that is whole. It is then no failure.
    pub(super) is_orderly: bool,
}

impl Faults {
    /// Returns all kinds of faults that a cluster without disks survives. On average, two faults begin each second. Each lasts up
    /// to three seconds.
    pub fn all() -> Self {
        let kinds =
            FaultKind::each().filter(|kind| !kind.needs_disks() && *kind != FaultKind::WrongTime).collect_tree();
        Self { kinds, every: Duration::from_millis(500), longest: Duration::from_secs(3), is_orderly: false }
    }

    /// Returns all kinds of faults in which a cluster with disks loses nothing, with the frequency and duration of
    /// [`all`](Self::all). Use it with [`Sim::durable`](super::Sim::durable).
    pub fn with_disks() -> Self {
        let each = Self { kinds: FaultKind::each().collect_tree(), ..Self::all() };
        each.without(FaultKind::LostWrites).without(FaultKind::WrongTime)
    }

    /// Returns a configuration without faults. Add kinds with [`with`](Self::with).
    pub fn none() -> Self {
        Self { kinds: BTreeSet::new(), ..Self::all() }
    }

    /// Returns only orderly events: groups split and move, and nodes restart and leave. A node waits until the cluster has recovered
    /// from the last one, as in a rolling restart. Nothing fails, so no handler may run twice.
    pub fn orderly() -> Self {
        let kinds =
            [FaultKind::Split, FaultKind::Move, FaultKind::Restart, FaultKind::Leave].into_iter().collect_tree();
        Self { kinds, is_orderly: true, ..Self::all() }
    }

    /// Adds a kind of fault.
    pub fn with(mut self, kind: FaultKind) -> Self {
        self.kinds.insert(kind);
        self
    }

    /// Removes a kind of fault.
    pub fn without(mut self, kind: FaultKind) -> Self {
        self.kinds.remove(&kind);
        self
    }

    /// Sets the average time between the beginnings of two faults.
    pub fn every(mut self, time: Duration) -> Self {
        self.every = time;
        self
    }

    /// Sets the longest duration of a fault.
    pub fn longest(mut self, time: Duration) -> Self {
        self.longest = time;
        self
    }
}

/// The bytes a second that a link of 1 Mbit/s carries.
pub(super) const MEGABIT: u64 = 125_000;

/// One fault of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    /// These directed links deliver nothing.
    Cut {
        kind: FaultKind,
        links: Vec<(usize, usize)>,
    },
    SlowLink {
        a: usize,
        b: usize,
        by: Duration,
    },
    /// Each round trip between these pairs of nodes takes this much longer.
    Delay {
        pairs: Vec<(usize, usize)>,
        round_trip: Duration,
    },
    NarrowLinks {
        nodes: Vec<usize>,
        megabits: u64,
    },
    /// A lookup that would take more than ten seconds fails.
    SlowLookups {
        nodes: Vec<usize>,
        by: Duration,
    },
    BrokenConnections {
        a: usize,
        b: usize,
    },
    /// The process is killed, or its machine loses power. The machine starts a node again later.
    Crash {
        node: usize,
        power: bool,
    },
    /// All machines lose power. They start their nodes again later.
    Blackout,
    /// The process is paused. Its clock is paused as well if `clock_stops` is set.
    Pause {
        node: usize,
        clock_stops: bool,
    },
    ClockJump {
        node: usize,
        by: Duration,
    },
    /// The time of day on these machines is ahead by this many milliseconds.
    WrongTime {
        nodes: Vec<usize>,
        by_ms: i64,
    },
    SlowDisk {
        node: usize,
        by: Duration,
    },
    /// The duration of a flush for each node.
    SlowDisks {
        by: Vec<Duration>,
    },
    Leave {
        node: usize,
    },
    FailedDisk {
        node: usize,
    },
    FullDisk {
        node: usize,
    },
    HungDisk {
        node: usize,
    },
    DamagedJournal {
        node: usize,
    },
    /// The machine comes back with a new node id and without its data.
    NewName {
        node: usize,
    },
    LeaveDuringPause {
        node: usize,
        paused: usize,
    },
    /// The node is killed, and its address is given to a node of another cluster.
    ReusedAddress {
        node: usize,
    },
    Restart {
        node: usize,
    },
    /// These machines lose power. They start their nodes again later.
    ZoneLoss {
        nodes: Vec<usize>,
    },
    KillDuringWrite {
        node: usize,
    },
    /// These machines lose power and their latest writes. They start their nodes again later.
    LostWrites {
        nodes: Vec<usize>,
    },
    /// `choice` selects one of the groups that the node leads, and its next leader.
    Move {
        node: usize,
        choice: u32,
    },
}

impl Fault {
    /// Whether the nodes cause this themselves, and hand their work over.
    pub(super) fn is_orderly(&self) -> bool {
        matches!(self, Self::Restart { .. } | Self::Leave { .. } | Self::Move { .. })
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cut { kind, links } => {
                let links: Vec<_> = links.iter().map(|(from, to)| format!("{from}->{to}")).collect();
                write!(f, "{kind:?}: no traffic on {}", links.join(" "))
            }
            Self::SlowLink { a, b, by } => write!(f, "traffic between node-{a} and node-{b} takes up to {by:?} longer"),
            Self::Delay { pairs, round_trip } => {
                write!(f, "round trips between the nodes {pairs:?} take {round_trip:?}")
            }
            Self::NarrowLinks { nodes, megabits } => write!(f, "the nodes {nodes:?} have {megabits} Mbit/s"),
            Self::SlowLookups { nodes, by } => write!(f, "the name lookups of the nodes {nodes:?} take {by:?}"),
            Self::BrokenConnections { a, b } => write!(f, "connections between node-{a} and node-{b} break"),
            Self::Crash { node, power: false } => write!(f, "node-{node} is killed"),
            Self::Crash { node, power: true } => write!(f, "node-{node} loses power"),
            Self::Blackout => write!(f, "all nodes lose power"),
            Self::Pause { node, clock_stops: false } => write!(f, "node-{node} is paused"),
            Self::Pause { node, clock_stops: true } => write!(f, "node-{node} is paused together with its clock"),
            Self::ClockJump { node, by } => write!(f, "the clock of node-{node} jumps forward by {by:?}"),
            Self::WrongTime { nodes, by_ms } => write!(f, "the clocks of the nodes {nodes:?} are off by {by_ms} ms"),
            Self::Leave { node } => write!(f, "node-{node} leaves"),
            Self::Move { node, .. } => write!(f, "node-{node} hands a group over"),
            Self::Restart { node } => write!(f, "node-{node} is shut down, and starts again"),
            Self::ZoneLoss { nodes } => {
                let nodes: Vec<_> = nodes.iter().map(|node| format!("node-{node}")).collect();
                write!(f, "a zone loses power: {}", nodes.join(", "))
            }
            Self::KillDuringWrite { node } => write!(f, "node-{node} is killed if it syncs its file"),
            Self::LostWrites { .. } => write!(f, "all nodes with replicas lose power and their latest writes"),
            Self::FailedDisk { node } => write!(f, "the disk of node-{node} fails"),
            Self::FullDisk { node } => write!(f, "the disk of node-{node} is full"),
            Self::HungDisk { node } => write!(f, "the disk of node-{node} hangs"),
            Self::DamagedJournal { node } => write!(f, "node-{node} loses power, and its journal may be damaged"),
            Self::NewName { node } => write!(f, "node-{node} is killed, and comes back with a new name"),
            Self::ReusedAddress { node } => {
                write!(f, "node-{node} is killed, and a node of another cluster gets its address")
            }
            Self::LeaveDuringPause { node, paused } => write!(f, "node-{paused} is paused, and node-{node} leaves"),
            Self::SlowDisk { node, by } => write!(f, "each flush of node-{node} takes {by:?}"),
            Self::SlowDisks { by } => write!(f, "the flushes of the nodes take {by:?}"),
        }
    }
}

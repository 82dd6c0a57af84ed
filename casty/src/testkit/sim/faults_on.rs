//! The active faults, and their effects on the hosts and the network.

use std::time::Duration;

use super::fault::Fault;
use super::host::Host;
use super::net::{Links, Network};

/// The active faults of a run.
pub(super) struct ActiveFaults {
    active: Vec<ActiveFault>,
    /// The extra latency of all links during the whole run.
    distance: Duration,
}

struct ActiveFault {
    fault: Fault,
    until: Duration,
}

impl ActiveFaults {
    /// Returns no faults, on a network with this extra latency.
    pub(super) fn none(distance: Duration, network: &Network) -> Self {
        network.set_links(Links::default().with_distance(distance));
        Self { active: Vec::new(), distance }
    }

    /// Begins a fault.
    pub(super) fn begin(&mut self, fault: Fault, until: Duration, hosts: &mut [Host], network: &Network) {
        match &fault {
            Fault::BrokenConnections { a, b } => return network.break_connections(*a, *b),
            Fault::ClockJump { node, by } => return hosts[*node].jump(*by),
            Fault::Crash { node, power } => crash(hosts, *node, *power),
            Fault::NewName { node } if others_have_all_writes(hosts, *node) => hosts[*node].rename(),
            Fault::NewName { node } => crash(hosts, *node, false),
            Fault::ReusedAddress { node } => hosts[*node].give_away(),
            Fault::LeaveDuringPause { node, paused } => {
                hosts[*paused].pause(false);
                hosts[*node].leave();
            }
            Fault::Blackout => (0..hosts.len()).for_each(|node| crash(hosts, node, true)),
            Fault::ZoneLoss { nodes } => nodes.iter().for_each(|node| crash(hosts, *node, true)),
            Fault::Leave { node } => return hosts[*node].leave(),
            Fault::Restart { node } => return hosts[*node].shut_down(),
            Fault::FailedDisk { node } => return hosts[*node].fail_disk(),
            Fault::Pause { node, clock_stops } => hosts[*node].pause(*clock_stops),
            Fault::SlowDisk { node, by } => slow_disk(&hosts[*node], *by),
            Fault::SlowDisks { by } => hosts.iter().zip(by).for_each(|(host, by)| slow_disk(host, *by)),
            Fault::Cut { .. } | Fault::SlowLink { .. } => {}
        }
        self.active.push(ActiveFault { fault, until });
        network.set_links(self.links());
    }

    /// Ends all faults whose time is over. Returns the hosts that have to restart their nodes.
    pub(super) fn end(&mut self, now: Duration, hosts: &mut [Host], network: &Network) -> Vec<usize> {
        let over: Vec<_> =
            self.active.extract_if(.., |active| active.until <= now).map(|active| active.fault).collect();
        if over.is_empty() {
            return Vec::new();
        }
        network.set_links(self.links());
        let mut to_boot = Vec::new();
        for fault in over {
            if let Fault::ReusedAddress { node } = fault {
                hosts[node].take_back();
            }
            match fault {
                Fault::Crash { node, .. } | Fault::NewName { node } | Fault::ReusedAddress { node }
                    if !self.is_down(node) =>
                {
                    to_boot.push(node);
                }
                Fault::ZoneLoss { nodes } => to_boot.extend(nodes.into_iter().filter(|host| !self.is_down(*host))),
                Fault::Blackout => to_boot.extend((0..hosts.len()).filter(|host| !self.is_down(*host))),
                Fault::Pause { node, .. } | Fault::LeaveDuringPause { paused: node, .. } if !self.is_paused(node) => {
                    hosts[node].resume();
                }
                Fault::SlowDisk { node, .. } => slow_disk(&hosts[node], Duration::ZERO),
                Fault::SlowDisks { .. } => hosts.iter().for_each(|host| slow_disk(host, Duration::ZERO)),
                _ => {}
            }
        }
        to_boot
    }

    /// Whether a host is down because of a crash or a power failure.
    pub(super) fn is_down(&self, host: usize) -> bool {
        let is_down = |fault: &Fault| match fault {
            Fault::Crash { node, .. } | Fault::NewName { node } | Fault::ReusedAddress { node } => *node == host,
            Fault::ZoneLoss { nodes } => nodes.contains(&host),
            Fault::Blackout => true,
            _ => false,
        };
        self.active.iter().any(|active| is_down(&active.fault))
    }

    fn is_paused(&self, host: usize) -> bool {
        let is_paused = |fault: &Fault| match fault {
            Fault::Pause { node, .. } | Fault::LeaveDuringPause { paused: node, .. } => *node == host,
            _ => false,
        };
        self.active.iter().any(|active| is_paused(&active.fault))
    }

    fn links(&self) -> Links {
        let mut links = Links::default().with_distance(self.distance);
        for active in &self.active {
            match &active.fault {
                Fault::Cut { links: cut, .. } => cut.iter().for_each(|(from, to)| links.cut(*from, *to)),
                Fault::SlowLink { a, b, by } => {
                    links.slow(*a, *b, *by);
                    links.slow(*b, *a, *by);
                }
                _ => {}
            }
        }
        links
    }
}

/// Kills a node, or cuts the power of its machine.
fn crash(hosts: &mut [Host], node: usize, power: bool) {
    // A node that has returned with a new name may leave a voter behind that never returns.
    let loses = others_have_all_writes(hosts, node) && !hosts.iter().any(Host::was_renamed);
    let running = hosts[node].incarnation().and_then(|incarnation| incarnation.process.node());
    // A sole voter is a majority, which may lose its latest writes.
    let is_sole_voter = running.is_some_and(|node| node.is_sole_voter());
    hosts[node].crash(power, loses && !is_sole_voter);
}

/// Returns whether all other machines have what their nodes have acknowledged. Otherwise, a loss here could be one too many.
fn others_have_all_writes(hosts: &[Host], node: usize) -> bool {
    hosts.iter().enumerate().all(|(other, host)| other == node || host.has_all_writes())
}

/// Sets how long each flush of a host's disk takes.
fn slow_disk(host: &Host, by: Duration) {
    if let Some(incarnation) = host.incarnation() {
        incarnation.disk.set_delay(by);
    }
}

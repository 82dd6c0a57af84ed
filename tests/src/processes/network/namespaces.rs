//! Connects nodes in network namespaces, and partitions them.
//!
//! Each node's neighbour table contains the hardware addresses of all other nodes, so that no node asks for an address. To
//! cut the direction from one node to another, the entry in the sender's table is replaced by an address that no node has.
//! The sender's frames are then lost, as with a broken cable: the sender gets no error, open connections do not notice, and
//! the other direction works.

use std::fmt::Write;
use std::net::Ipv4Addr;

use super::switch::{Quality, Switch};
use super::{Partition, Run, no_such_fault};
use crate::processes::HarnessError;
use crate::processes::command::{ip_batch, run as run_program};

/// The device that connects the nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Wires {
    /// A bridge of the kernel. It cannot delay frames.
    Bridge,
    /// A process that carries, delays and loses frames.
    Switch,
}

/// The namespaces of a run. They are deleted when this value is dropped.
#[derive(Debug)]
pub(super) struct Namespaces {
    run: Run,
    nodes: usize,
    partition: Partition,
    switch: Option<Switch>,
}

impl Namespaces {
    pub(super) fn create(run: Run, nodes: usize, wires: Wires) -> Result<Self, HarnessError> {
        // If one of the next steps fails, dropping this value removes everything that was created before.
        let mut made = Self { run, nodes, partition: Partition::none(), switch: None };
        let names: String = (0..nodes).map(|node| format!("netns add {}\n", run.namespace(node))).collect();
        ip_batch(None, &names)?;
        match wires {
            Wires::Bridge => ip_batch(None, &made.bridge_lines())?,
            Wires::Switch => {
                made.switch = Some(Switch::start(run, nodes)?);
                // The switch keeps its end of a device when the device moves to another namespace.
                ip_batch(None, &made.tap_lines())?;
            }
        }
        for node in 0..nodes {
            ip_batch(Some(&run.namespace(node)), &made.node_lines(node))?;
        }
        Ok(made)
    }

    pub(super) fn set(&mut self, partition: &Partition) -> Result<(), HarnessError> {
        let run = self.run;
        for node in 0..self.nodes {
            let lines = |wanted: &Partition, before: &Partition, mac: &dyn Fn(usize) -> String| -> String {
                let changed = wanted.not_in(before).filter(|(from, _)| *from == node);
                changed.map(|(_, to)| neighbour(run, to, &mac(to))).collect()
            };
            let cut = lines(partition, &self.partition, &|_| NOBODY.to_owned());
            let healed = lines(&self.partition, partition, &mac);
            let lines = cut + &healed;
            if !lines.is_empty() {
                ip_batch(Some(&run.namespace(node)), &lines)?;
            }
        }
        self.partition = partition.clone();
        Ok(())
    }

    pub(super) fn quality(&mut self, quality: Quality) -> Result<(), HarnessError> {
        let all = (0..self.nodes).flat_map(|from| (0..self.nodes).map(move |to| (from, to))).collect::<Vec<_>>();
        self.switch()?.set(all, quality)
    }

    pub(super) fn quality_of(&mut self, node: usize, quality: Quality) -> Result<(), HarnessError> {
        let pairs = (0..self.nodes).flat_map(|other| [(node, other), (other, node)]).collect::<Vec<_>>();
        self.switch()?.set(pairs, quality)
    }

    pub(super) fn is_switched(&self) -> bool {
        self.switch.is_some()
    }

    fn switch(&mut self) -> Result<&mut Switch, HarnessError> {
        self.switch.as_mut().ok_or(no_such_fault("a bridge", "delay or lose", "Network::switched"))
    }

    fn bridge_lines(&self) -> String {
        let bridge = self.run.bridge();
        let mut lines = format!("link add {bridge} type bridge\nlink set {bridge} up\n");
        for node in 0..self.nodes {
            let (device, namespace, mac) = (self.run.device(node), self.run.namespace(node), mac(node));
            let peer = format!("peer name {DEVICE} address {mac} netns {namespace}");
            let _ = writeln!(lines, "link add {device} type veth {peer}\nlink set {device} master {bridge} up");
        }
        lines
    }

    fn tap_lines(&self) -> String {
        let of = |node| (self.run.device(node), self.run.namespace(node), mac(node));
        let line = |(device, namespace, mac)| {
            format!("link set {device} address {mac}\nlink set {device} name {DEVICE} netns {namespace}\n")
        };
        (0..self.nodes).map(of).map(line).collect()
    }

    fn node_lines(&self, node: usize) -> String {
        let address = ip(self.run, node);
        let up = format!("address add {address}/24 dev {DEVICE}\nlink set {DEVICE} up\nlink set lo up\n");
        let others = (0..self.nodes).filter(|other| *other != node);
        up + &others.map(|other| neighbour(self.run, other, &mac(other))).collect::<String>()
    }
}

impl Drop for Namespaces {
    fn drop(&mut self) {
        self.switch = None;
        for node in 0..self.nodes {
            let _ = run_program("ip", &["link", "delete", &self.run.device(node)], "");
            let _ = run_program("ip", &["netns", "delete", &self.run.namespace(node)], "");
        }
        let _ = run_program("ip", &["link", "delete", &self.run.bridge()], "");
    }
}

/// Returns the reason why namespaces cannot be created on this machine, or `None` if they can.
pub fn unavailable() -> Option<String> {
    let run = Run::next();
    match Namespaces::create(run, 1, Wires::Bridge) {
        Ok(_) => None,
        Err(HarnessError::Failed { command, stderr }) => {
            let why = stderr.lines().next().unwrap_or_default();
            Some(format!("cannot create network namespaces: `{command}` failed: {why}"))
        }
        Err(other) => Some(format!("cannot create network namespaces: {other}")),
    }
}

/// Returns the address of a node. Namespaces are isolated, so runs do not collide even if their addresses are equal.
pub(super) fn ip(run: Run, node: usize) -> Ipv4Addr {
    let [_, middle, low] = run.bytes();
    Ipv4Addr::new(10, middle, low, node as u8 + 1)
}

/// The name of a node's device in its namespace.
pub(super) const DEVICE: &str = "eth0";

/// Returns the hardware address of a node. It is locally administered, and its last byte is the node's number.
fn mac(node: usize) -> String {
    format!("02:63:79:00:00:{node:02x}")
}

/// A hardware address that no node has.
const NOBODY: &str = "02:63:79:ff:ff:ff";

/// Returns the command that adds a permanent entry for another node to a node's neighbour table.
fn neighbour(run: Run, other: usize, mac: &str) -> String {
    format!("neighbour replace {} lladdr {mac} dev {DEVICE} nud permanent\n", ip(run, other))
}

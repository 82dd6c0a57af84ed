//! The network in which the nodes of a run live.

mod links;
mod loopback;
mod namespaces;
mod partition;
mod switch;

use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::process::Command;

pub use namespaces::unavailable;
pub use partition::Partition;
pub use switch::Quality;

use self::namespaces::{Namespaces, Wires};
use super::slots::name;
use super::{HarnessError, Run, sweep};

/// The port on which every node listens.
const PORT: u16 = 7_400;

/// A script that replaces the resolver's settings by those in the folder `$0`, and then runs its arguments.
const WITH_RESOLVER: &str =
    r#"for file in resolv.conf nsswitch.conf; do mount --bind "$0/$file" "/etc/$file"; done; exec "$@""#;

/// The network of a run. It gives each node an address and injects faults between nodes. Nodes are numbered from 0.
#[derive(Debug)]
pub struct Network {
    run: Run,
    kind: Kind,
    /// The folder with the resolver's settings, if the nodes know each other by name.
    resolver: Option<PathBuf>,
}

#[derive(Debug)]
enum Kind {
    Loopback,
    Namespaces(Namespaces),
}

impl Network {
    /// Creates a network in which every node has its own loopback address. It supports no faults, and has no requirements.
    pub fn loopback() -> Self {
        Self { run: Run::next(), kind: Kind::Loopback, resolver: None }
    }

    /// Creates a network in which every node has its own namespace, connected to a common bridge. Needs root and `ip`.
    pub fn bridged(nodes: usize) -> Result<Self, HarnessError> {
        Self::namespaces(nodes, Wires::Bridge)
    }

    /// Creates a network in which every node has its own namespace, connected to a common switch that can delay and lose frames.
    /// Needs root, `ip` and `python3`.
    pub fn switched(nodes: usize) -> Result<Self, HarnessError> {
        Self::namespaces(nodes, Wires::Switch)
    }

    fn namespaces(nodes: usize, wires: Wires) -> Result<Self, HarnessError> {
        sweep();
        let run = Run::next();
        Ok(Self { run, kind: Kind::Namespaces(Namespaces::create(run, nodes, wires)?), resolver: None })
    }

    /// Returns the run to which this network belongs.
    pub fn run(&self) -> Run {
        self.run
    }

    /// Returns the address at which a node listens.
    pub fn address(&self, node: usize) -> String {
        format!("{}:{PORT}", self.ip(node))
    }

    /// Returns the address that other nodes dial. It has a host name if the run has a name server.
    pub fn advertised(&self, node: usize) -> String {
        if self.resolver.is_some() { format!("{}:{PORT}", host_name(node)) } else { self.address(node) }
    }

    pub(super) fn ip(&self, node: usize) -> Ipv4Addr {
        match &self.kind {
            Kind::Loopback => loopback::ip(self.run, node),
            Kind::Namespaces(_) => namespaces::ip(self.run, node),
        }
    }

    /// Makes the programs that start from now on resolve names only at this host. Their settings are kept in `folder`.
    pub(super) fn resolve_at(&mut self, host: usize, folder: &Path) -> Result<(), HarnessError> {
        if matches!(self.kind, Kind::Loopback) {
            return Err(no_such_fault("a loopback network", "have a name server", "Network::bridged"));
        }

        let server = format!("nameserver {}\n", self.ip(host));
        for (file, text) in [("resolv.conf", server.as_str()), ("nsswitch.conf", "hosts: dns\n")] {
            let path = folder.join(file);
            fs::write(&path, text).map_err(|source| HarnessError::File { action: "write", path, source })?;
        }
        self.resolver = Some(folder.to_owned());
        Ok(())
    }

    /// Returns a command that runs a program in the namespace of a node.
    pub fn command(&self, node: usize, program: &Path) -> Command {
        match &self.kind {
            Kind::Loopback => Command::new(program),
            Kind::Namespaces(_) => {
                // `ip` replaces itself with the program, so the process id stays the same.
                let mut command = Command::new("ip");
                command.args(["netns", "exec", &self.run.namespace(node)]);
                if let Some(folder) = &self.resolver {
                    // `ip` gives each program its own mounts, so the machine's files stay as they are.
                    command.args(["sh", "-ec", WITH_RESOLVER]).arg(folder);
                }
                command.arg(program);
                command
            }
        }
    }

    /// Sets the current partition. Frames that it cuts are lost silently.
    pub fn set(&mut self, partition: &Partition) -> Result<(), HarnessError> {
        match &mut self.kind {
            Kind::Loopback => Err(no_such_fault("a loopback network", "be partitioned", "Network::bridged")),
            Kind::Namespaces(namespaces) => namespaces.set(partition),
        }
    }

    /// Ends the current partition.
    pub fn heal(&mut self) -> Result<(), HarnessError> {
        self.set(&Partition::none())
    }

    /// Sets delay and loss between all nodes.
    pub fn quality(&mut self, quality: Quality) -> Result<(), HarnessError> {
        match &mut self.kind {
            Kind::Loopback => Err(no_such_fault("a loopback network", "delay or lose", "Network::switched")),
            Kind::Namespaces(namespaces) => namespaces.quality(quality),
        }
    }

    /// Sets delay and loss for everything that this node sends and receives.
    pub fn quality_of(&mut self, node: usize, quality: Quality) -> Result<(), HarnessError> {
        match &mut self.kind {
            Kind::Loopback => Err(no_such_fault("a loopback network", "delay or lose", "Network::switched")),
            Kind::Namespaces(namespaces) => namespaces.quality_of(node, quality),
        }
    }

    /// Returns whether the network supports partitions.
    pub fn can_part(&self) -> bool {
        matches!(self.kind, Kind::Namespaces(_))
    }

    /// Returns whether the network supports delay and loss.
    pub fn can_delay(&self) -> bool {
        matches!(&self.kind, Kind::Namespaces(namespaces) if namespaces.is_switched())
    }
}

/// Returns the host name of a node.
pub(super) fn host_name(node: usize) -> String {
    format!("{}.casty.test", name(node))
}

fn no_such_fault(network: &'static str, fault: &'static str, instead: &'static str) -> HarnessError {
    HarnessError::NoSuchFault { network, fault, instead }
}

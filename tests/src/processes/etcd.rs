//! Runs etcd in the namespaces of a run, to compare casty with it.

use std::fs::File;
use std::path::Path;

use super::slots::name;
use super::{HarnessError, Processes};

/// The port at which a member serves clients.
const CLIENT_PORT: u16 = 2_379;

/// A member of an etcd cluster. It is killed when this value is dropped.
#[derive(Debug)]
pub struct EtcdMember {
    _process: casty_launcher::Process,
}

impl EtcdMember {
    /// Starts the `etcd` on the `PATH` in place of a node, without waiting until it serves. It has its default settings, and
    /// pre-votes, which are the default from version 3.5 on.
    pub fn start(processes: &Processes, node: usize, members: usize) -> Result<Self, HarnessError> {
        let network = &processes.network;
        let peer_url = |node| format!("http://{}", network.advertised(node));
        let peers: Vec<_> = (0..members).map(|node| format!("{}={}", name(node), peer_url(node))).collect();
        let client_url = format!("http://{}", Self::client_address(processes, node));

        let mut command = network.command(node, Path::new("etcd"));
        command.args(["--name", &name(node), "--pre-vote", "--data-dir"]).arg(processes.data_dir(node));
        command.args(["--listen-peer-urls", &format!("http://{}", network.address(node))]);
        command.args(["--initial-advertise-peer-urls", &peer_url(node), "--initial-cluster", &peers.join(",")]);
        command.args(["--listen-client-urls", &client_url, "--advertise-client-urls", &client_url]);
        // The members reach each other directly, even if the environment names a proxy.
        command.env("NO_PROXY", "*");

        let failed = |source| HarnessError::Process { node: name(node), action: "start", source };
        let log = File::create(processes.folder().join(format!("{}.etcd.log", name(node)))).map_err(failed)?;
        let process = casty_launcher::Process::start(command.stderr(log)).map_err(failed)?;
        Ok(Self { _process: process })
    }

    /// Returns the address at which a member serves clients.
    pub fn client_address(processes: &Processes, node: usize) -> String {
        format!("{}:{CLIENT_PORT}", processes.network.ip(node))
    }
}

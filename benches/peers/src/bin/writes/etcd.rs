//! Three members with the default settings. The callers share one connection to the leader.

use std::net::Ipv4Addr;
use std::path::Path;
use std::process::{Command, Stdio};

use casty_launcher::{Process, free_ports, once_started};
use tokio::net::TcpStream;

use crate::Failure;
use crate::etcd_client::Connection;
use crate::load::{Caller, Load};

impl Caller for Connection {
    async fn write(&mut self, register: usize, value: u64) -> Result<(), Failure> {
        self.put(register as u16, value).await
    }

    async fn read(&mut self, register: usize) -> Result<(), Failure> {
        self.get(register as u16).await
    }
}

pub async fn measure(load: &Load, folder: &Path) -> Result<Vec<String>, Failure> {
    let ports = free_ports::<6>(Ipv4Addr::LOCALHOST)?;
    let url = |port| format!("http://127.0.0.1:{port}");
    let (for_clients, for_peers) = ports.split_at(3);
    let mut links = load.links();
    let reached = links.to(&ports).await?;
    let (by_clients, by_peers) = reached.split_at(3);
    let all: Vec<_> = by_peers.iter().map(|port| format!("{port}={}", url(port))).collect();
    let mut servers = Vec::new();
    for ((client, peer), by_peer) in for_clients.iter().zip(for_peers).zip(by_peers) {
        let mut command = Command::new("etcd");
        command.current_dir(folder).args(["--name", &by_peer.to_string(), "--initial-cluster", &all.join(",")]);
        command.args(["--listen-client-urls", &url(client), "--advertise-client-urls", &url(client)]);
        command.args(["--listen-peer-urls", &url(peer), "--initial-advertise-peer-urls", &url(by_peer)]);
        servers.push(Process::start(command.stderr(Stdio::null()))?);
    }
    let to_leader = once_started(async || {
        for port in by_clients {
            let stream = TcpStream::connect(("127.0.0.1", *port)).await?;
            stream.set_nodelay(true)?;
            let connection = Connection::over(stream).await?;
            if connection.is_to_leader().await? {
                return Ok(connection);
            }
        }
        Err("etcd has no leader".into())
    })
    .await?;
    load.measure(async || Ok(to_leader.clone())).await
}

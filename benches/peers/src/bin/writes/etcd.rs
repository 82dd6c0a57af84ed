//! Three members with the default settings. The callers share one connection to the leader.
//!
//! The gRPC messages are encoded by hand, because the clients of etcd need `protoc` to build.

use std::net::Ipv4Addr;
use std::path::Path;
use std::process::{Command, Stdio};

use bytes::Bytes;
use casty_launcher::{Process, free_ports, once_started};
use h2::client::SendRequest;
use tokio::net::TcpStream;

use crate::Failure;
use crate::load::{Caller, Load};

#[derive(Clone)]
struct Connection(SendRequest<Bytes>);

impl Connection {
    async fn open(port: u16) -> Result<Self, Failure> {
        let stream = TcpStream::connect(("127.0.0.1", port)).await?;
        stream.set_nodelay(true)?;
        let (requests, connection) =
            h2::client::Builder::new().initial_connection_window_size(1 << 24).handshake(stream).await?;
        tokio::spawn(connection);
        Ok(Self(requests))
    }

    /// Sends a message, and returns the answer with its header of five bytes.
    async fn call(&self, method: &str, message: &[u8]) -> Result<Vec<u8>, Failure> {
        let request = http::Request::post(format!("http://127.0.0.1/etcdserverpb.{method}"));
        let request = request.header("content-type", "application/grpc").header("te", "trailers").body(())?;
        let (response, mut out) = self.0.clone().ready().await?.send_request(request, false)?;
        out.send_data([&[0][..], &(message.len() as u32).to_be_bytes(), message].concat().into(), true)?;
        let ((head, mut body), mut answer) = (response.await?.into_parts(), Vec::new());
        while let Some(data) = body.data().await.transpose()? {
            body.flow_control().release_capacity(data.len())?;
            answer.extend(data);
        }
        match body.trailers().await?.unwrap_or(head.headers) {
            end if end.get("grpc-status").is_some_and(|status| status == "0") => Ok(answer),
            end => Err(format!("etcd has refused {method}: {end:?}").into()),
        }
    }

    /// The status has the id of the member, and then that of its leader.
    async fn is_to_leader(&self) -> Result<bool, Failure> {
        let status = self.call("Maintenance/Status", &[]).await?;
        let member = field(status.get(5..).and_then(|status| field(status, 1)).unwrap_or_default(), 2);
        Ok(member.is_some() && member == status.get(5..).and_then(|status| field(status, 4)))
    }
}

/// Returns the bytes of a field of a protobuf message that has only integers and short strings.
fn field(mut message: &[u8], number: u8) -> Option<&[u8]> {
    loop {
        let (tag, rest) = message.split_first()?;
        let value;
        (value, message) = match tag & 7 {
            0 => rest.split_at(rest.iter().position(|byte| *byte < 128)? + 1),
            _ => rest.get(1..)?.split_at_checked(rest[0].into())?,
        };
        if tag >> 3 == number {
            return Some(value);
        }
    }
}

impl Caller for Connection {
    async fn write(&mut self, register: usize, value: u64) -> Result<(), Failure> {
        let put = [&[0x0a, 2][..], &(register as u16).to_be_bytes(), &[0x12, 8], &value.to_be_bytes()].concat();
        self.call("KV/Put", &put).await.map(drop)
    }

    async fn read(&mut self, register: usize) -> Result<(), Failure> {
        self.call("KV/Range", &[[0x0a, 2], (register as u16).to_be_bytes()].concat()).await.map(drop)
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
            let connection = Connection::open(*port).await?;
            if connection.is_to_leader().await? {
                return Ok(connection);
            }
        }
        Err("etcd has no leader".into())
    })
    .await?;
    load.measure(async || Ok(to_leader.clone())).await
}

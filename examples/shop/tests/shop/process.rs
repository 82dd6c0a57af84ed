//! A process of `shop node`.

use std::net::SocketAddr;
use std::path::Path;
use std::process::{Command, Output, Stdio};

use casty_launcher::{Lines, Signal};
use serde_json::Value;

use crate::client::{Response, call, eventually, in_time};

const TOKEN: &str = "0123456789abcdef";

/// Returns a command that has none of the settings of this process.
pub(crate) fn shop() -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_shop"));
    command.env_clear().stderr(Stdio::piped());
    command
}

/// Runs a command that is expected to exit by itself.
pub(crate) async fn output_of(command: Command) -> Output {
    in_time(tokio::process::Command::from(command).kill_on_drop(true).output()).await.unwrap()
}

pub(crate) struct Process {
    child: casty_launcher::Process,
    pub(crate) log: Lines,
    admin: SocketAddr,
    /// The address for nodes and clients.
    pub(crate) address: String,
}

impl Process {
    /// Starts one of three nodes.
    pub(crate) async fn start(folder: &Path, number: usize, others: &[Self], more: &[(&str, &str)]) -> Self {
        std::fs::write(folder.join("tokens"), format!("test operate {TOKEN}")).unwrap();
        let seeds: Vec<_> = others.iter().map(|other| &*other.address).chain(["127.0.0.1:1"]).collect();
        let (name, mut command) = (format!("node-{number}"), shop());
        command.envs(["CASTY_BIND", "CASTY_HTTP_API", "CASTY_HTTP_ADMIN"].map(|variable| (variable, "127.0.0.1:0")));
        command.envs([("CASTY_NODE_ID", &*name), ("CASTY_DATA_DIR", &name), ("CASTY_SEEDS", &seeds.join(","))]);
        command.envs([
            ("CASTY_EXPECTED_SIZE", "3"),
            ("CASTY_TLS_INSECURE", "true"),
            ("CASTY_HTTP_TOKENS_FILE", "tokens"),
        ]);
        command.env("SHOP_PROVIDER_DIR", "provider").envs(more.iter().copied());

        let child = casty_launcher::Process::start(command.current_dir(folder).arg("node")).unwrap();
        let log = child.log.clone();
        let admin = log.after("listening for operators address=").await.parse().unwrap();
        let mut process = Self { child, log, admin, address: String::new() };
        let address = |report: Value| {
            Some(report["nodes"].as_array()?.iter().find(|node| node["id"] == name)?["address"].as_str()?.to_owned())
        };
        process.address = eventually(async || address(process.report().await)).await;
        process
    }

    /// Starts three nodes, and waits until they are ready.
    pub(crate) async fn cluster(folder: &Path, more: &[(&str, &str)]) -> Vec<Self> {
        let mut nodes = Vec::new();
        for number in 0..3 {
            nodes.push(Self::start(folder, number, &nodes, more).await);
        }
        for node in &nodes {
            node.ready().await;
        }
        nodes
    }

    /// Waits until the node is ready, and returns the address of the shop.
    pub(crate) async fn ready(&self) -> SocketAddr {
        let api = self.log.after("listening for calls address=").await.parse().unwrap();
        eventually(async || (self.admin("GET /readyz", "").await.status == 200).then_some(api)).await
    }

    pub(crate) async fn admin(&self, target: &str, body: &str) -> Response {
        call(self.admin, target, &[&format!("authorization: Bearer {TOKEN}"), crate::client::JSON], body).await
    }

    pub(crate) async fn report(&self) -> Value {
        self.admin("GET /api/v1/cluster", "").await.json()
    }

    pub(crate) fn signal(&self, which: Signal) {
        self.child.signal(which).unwrap();
    }

    pub(crate) async fn exit_code(&mut self) -> Option<i32> {
        in_time(self.child.wait()).await.unwrap().code()
    }
}

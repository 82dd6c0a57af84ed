//! A process of `shop node`.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Stdio;

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncRead, BufReader};
use tokio::process::{Child, Command};
use tokio::sync::watch;

use crate::client::{Response, call, eventually, in_time};

const TOKEN: &str = "0123456789abcdef";

/// Returns a command that has none of the settings of this process.
pub(crate) fn shop() -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_shop"));
    command.env_clear().stdout(Stdio::piped()).stderr(Stdio::piped()).kill_on_drop(true);
    command
}

pub(crate) fn signal(process: u32, signal: Signal) {
    kill_process(Pid::from_raw(process as i32).unwrap(), signal).unwrap();
}

/// The lines that a process has printed so far.
pub(crate) struct Lines(watch::Receiver<Vec<String>>);

impl Lines {
    pub(crate) fn of(output: impl AsyncRead + Unpin + Send + 'static) -> Self {
        let ((sender, receiver), mut lines) = (watch::channel(Vec::new()), BufReader::new(output).lines());
        tokio::spawn(async move {
            while let Ok(Some(line)) = lines.next_line().await {
                eprintln!("{line}");
                sender.send_modify(|lines| lines.push(line));
            }
        });
        Self(receiver)
    }

    pub(crate) fn all(&self) -> Vec<String> {
        self.0.borrow().clone()
    }

    /// Waits for a line with this text, and returns the rest of the line.
    pub(crate) async fn after(&self, text: &str) -> String {
        let rest = |lines: &Vec<String>| lines.iter().find_map(|line| Some(line.split_once(text)?.1.to_owned()));
        rest(&in_time(self.0.clone().wait_for(|lines| rest(lines).is_some())).await.expect(text)).unwrap()
    }
}

pub(crate) struct Process {
    pub(crate) child: Child,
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
        let mut child = command
            .env("SHOP_PROVIDER_DIR", "provider")
            .envs(more.iter().copied())
            .current_dir(folder)
            .arg("node")
            .spawn()
            .unwrap();
        let log = Lines::of(child.stderr.take().unwrap());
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
        signal(self.child.id().unwrap(), which);
    }

    pub(crate) async fn exit_code(&mut self) -> Option<i32> {
        in_time(self.child.wait()).await.unwrap().code()
    }
}

//! Nodes that are processes with `casty_http::run`, so that each has its own `/metrics`.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::fs;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use casty_launcher::free_ports;
use casty_tests::cluster::DEADLINE;
use serde_json::Value;
use tempfile::TempDir;
use ureq::Agent;
use ureq::tls::{Certificate, RootCerts, TlsConfig};

use crate::program::VARIANT;
use crate::scrape::{Scrape, Targets};

const TOKEN: &str = "0123456789abcdef0123456789abcdef";

/// A node, which keeps its folder and its addresses when it restarts.
pub(crate) struct Process {
    pub(crate) name: String,
    pub(crate) host: Ipv4Addr,
    pub(crate) bind: String,
    /// The program and the arguments that run the node's program.
    pub(crate) wrapper: &'static [&'static str],
    url: String,
    agent: Agent,
    variables: BTreeMap<&'static str, OsString>,
    /// Declared before the folder, so that the node is killed before its files are removed.
    child: Option<casty_launcher::Process>,
    folder: TempDir,
}

fn agent(tls: TlsConfig) -> Agent {
    Agent::config_builder().proxy(None).timeout_global(Some(DEADLINE)).tls_config(tls).build().new_agent()
}

impl Process {
    /// Prepares a node that founds a cluster of one.
    pub(crate) fn new(number: usize) -> Self {
        static NEXT: AtomicU8 = AtomicU8::new(2);
        let host = Ipv4Addr::new(127, 0, 1, NEXT.fetch_add(1, Ordering::Relaxed));
        let [bind, admin] = free_ports(host).unwrap().map(|port| format!("{host}:{port}"));
        let name = format!("node-{number}");
        let variables = [
            (VARIANT, "plain"),
            ("CASTY_NODE_ID", &name),
            ("CASTY_BIND", &bind),
            ("CASTY_DATA_DIR", "data"),
            ("CASTY_TLS_INSECURE", "true"),
            ("CASTY_HTTP_ADMIN", &admin),
            ("CASTY_HTTP_TOKENS_FILE", "tokens"),
            // A busy machine must not cause elections.
            ("CASTY_ELECTION_TIMEOUT", "1s"),
            ("CASTY_LINK_TIMEOUT", "5s"),
        ];
        let variables = variables.map(|(name, value)| (name, value.into())).into();
        let folder = TempDir::new().unwrap();
        fs::write(folder.path().join("tokens"), format!("test repair {TOKEN}\n")).unwrap();
        let url = format!("http://{admin}");
        Self { name, host, bind, wrapper: &[], url, agent: agent(TlsConfig::default()), variables, child: None, folder }
    }

    /// Starts a cluster of three.
    pub(crate) async fn three() -> [Self; 3] {
        let mut nodes = [1, 2, 3].map(Self::new);
        let seeds = nodes.each_ref().map(|node| node.bind.as_str()).join(",");
        for node in &mut nodes {
            node.set("CASTY_SEEDS", &seeds).set("CASTY_EXPECTED_SIZE", "3").spawn();
        }
        for node in &nodes {
            node.ready().await;
        }
        nodes.showing("casty_losses_tolerated", &[1, 1, 1]).await;
        nodes
    }

    /// Sets a variable for the next start.
    pub(crate) fn set(&mut self, name: &'static str, value: impl AsRef<OsStr>) -> &mut Self {
        self.variables.insert(name, value.as_ref().to_owned());
        self
    }

    pub(crate) fn unset(&mut self, name: &str) -> &mut Self {
        self.variables.remove(name);
        self
    }

    /// Makes all further requests with HTTPS, and trusts this CA.
    pub(crate) fn use_https(&mut self, ca_pem: &str) {
        let roots = RootCerts::new_with_certs(&[Certificate::from_pem(ca_pem.as_bytes()).unwrap()]);
        #[allow(deprecated, reason = "rustls deprecates ring, which casty uses for all TLS")]
        let provider = rustls::crypto::ring::default_provider().into();
        self.agent = agent(TlsConfig::builder().unversioned_rustls_crypto_provider(provider).root_certs(roots).build());
        self.url = self.url.replace("http:", "https:");
    }

    /// Returns the path of a file in the working directory of the node.
    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    /// Starts or restarts the node, and waits until it is ready.
    pub(crate) async fn start(&mut self) {
        self.kill();
        self.spawn();
        self.ready().await;
    }

    /// Starts the node without waiting for it.
    pub(crate) fn spawn(&mut self) {
        let mut words = self.wrapper.iter().map(PathBuf::from).chain([std::env::current_exe().unwrap()]);
        let mut command = Command::new(words.next().unwrap());
        command.args(words).args(["--exact", "program::node", "--nocapture"]).current_dir(&self.folder);
        command.env_clear().envs(std::env::var_os("PATH").map(|path| ("PATH", path))).envs(&self.variables);
        self.child = Some(casty_launcher::Process::start(command.stderr(Stdio::piped())).unwrap());
    }

    async fn ready(&self) {
        self.scrape_with("casty_ready", |scrape| scrape.sum("casty_ready") == 1.0 && self.get("readyz").is_some())
            .await;
    }

    pub(crate) fn kill(&mut self) {
        self.child = None;
    }

    fn get(&self, path: &str) -> Option<String> {
        self.agent.get(format!("{}/{path}", self.url)).call().ok()?.body_mut().read_to_string().ok()
    }

    /// Repeats an order of an operator until the node accepts it.
    pub(crate) async fn order(&self, route: &str, body: Value) {
        let is_accepted = |_: &Scrape| {
            let request = self.agent.post(format!("{}/api/v1/{route}", self.url)).content_type("application/json");
            let answer = request.header("authorization", format!("Bearer {TOKEN}")).send(body.to_string());
            answer.inspect_err(|error| eprintln!("{route}: {error}")).is_ok()
        };
        self.scrape_with("casty_ready", is_accepted).await;
    }
}

impl Targets for [Process] {
    const PERIOD: Duration = Duration::from_millis(200);

    fn scrape(&self) -> Scrape {
        let mut scrape = Scrape::default();
        for node in self {
            scrape.add(&node.name, node.get("metrics").as_deref());
        }
        scrape
    }
}

impl Targets for Process {
    const PERIOD: Duration = <[Self]>::PERIOD;

    fn scrape(&self) -> Scrape {
        std::slice::from_ref(self).scrape()
    }
}

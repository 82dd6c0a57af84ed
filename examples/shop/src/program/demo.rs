//! Runs three nodes of the shop as processes of this machine, and starts each again that the reader has killed.
//!
//! This process is a client of the cluster, and serves the page for customers. So the page and its streams outlive each node.

use std::convert::Infallible;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{ExitCode, Stdio};
use std::time::Duration;
use std::{env, fs, io};

use casty::cluster::{Client, ClientConfig};
use casty::prelude::*;
use casty_http::Server;
use futures_util::future::{join_all, try_join_all};
use tokio::process::{Child, Command};
use tokio::sync::watch;
use tokio::time::{Instant, MissedTickBehavior, interval_at, sleep, timeout};

use super::audit::Audit;
use super::nodes::{self, ShownNode};
use super::traffic::Traffic;
use super::web;
use crate::Shop;

/// The command of the three processes.
pub(super) const CHILD: &str = "node-of-demo";

/// How long a killed node stays down.
const DOWNTIME: Duration = Duration::from_secs(20);

const REPORT_PERIOD: Duration = Duration::from_secs(5);

const AUDIT_TIMEOUT: Duration = Duration::from_secs(15);

/// How long the three nodes may take to found their cluster.
const START_MAX: Duration = Duration::from_secs(60);

/// Each demo is a new cluster, which never overwrites the rows of another one.
const MIRROR_NOTE: &str = "\
The shop is mirrored into the schema `reports`. If that has the rows of an earlier demo, the mirror stops until you remove them:

  psql \"$SHOP_MIRROR\" -c 'drop schema reports cascade'
";

/// The name and the addresses of one node.
struct Place {
    name: String,
    bind: String,
    api: String,
    admin: String,
    /// Whether its process runs.
    runs: watch::Sender<bool>,
}

/// Returns addresses with these ports, or with others if they are in use.
fn addresses(ports: impl Iterator<Item = u16>) -> io::Result<Vec<String>> {
    let bind = |port| TcpListener::bind(("127.0.0.1", port));
    let listeners = ports.map(|port| bind(port).or_else(|_| bind(0))).collect::<io::Result<Vec<_>>>()?;
    listeners.iter().map(|listener| Ok(listener.local_addr()?.to_string())).collect()
}

struct Demo<'a> {
    folder: &'a Path,
    places: Vec<Place>,
    secret: String,
    token: String,
    /// The token in the links of the page. The page has no login, so this token changes nothing.
    page_token: String,
    traffic: Traffic,
}

pub(super) async fn run() -> Result<(), BoxError> {
    let folder = tempfile::Builder::new().prefix("casty-shop-").tempdir()?;
    let addresses = addresses((1..=3).flat_map(|node| [8000 + node, 8080 + node, 9000 + node]))?;
    let place = |([bind, api, admin], number): (&[String; 3], u8)| Place {
        name: format!("node-{number}"),
        bind: bind.clone(),
        api: api.clone(),
        admin: admin.clone(),
        runs: watch::Sender::new(true),
    };
    let (places, random) =
        (addresses.as_chunks().0.iter().zip(1..).map(place).collect(), || format!("{:032x}", rand::random::<u128>()));
    let demo = Demo {
        folder: folder.path(),
        places,
        secret: random(),
        token: random(),
        page_token: random(),
        traffic: Traffic::default(),
    };
    fs::write(
        demo.folder.join("tokens"),
        format!("reader operate {}\nvisitor inspect {}\n", demo.token, demo.page_token),
    )?;
    fs::write(demo.folder.join("token"), &demo.token)?;
    fs::create_dir(demo.provider())?;
    fs::create_dir(demo.archive())?;

    println!("Starting three processes. Their data and logs are in {}.", demo.folder.display());
    let mut children = demo.places.iter().map(|place| demo.spawn(place)).collect::<io::Result<Vec<_>>>()?;
    let processes = [0, 1, 2].map(|node| children[node].id().unwrap_or_default());
    let restarts =
        try_join_all(demo.places.iter().zip(&mut children).map(|(place, child)| demo.keep_running(place, child)));
    let ended = tokio::select! {
        biased;
        interrupted = tokio::signal::ctrl_c() => interrupted.map_err(BoxError::from),
        Err(error) = restarts => Err(error),
        Err(error) = demo.serve_visitors(processes) => Err(error),
    };
    join_all(children.iter_mut().map(Child::kill)).await;
    ended
}

/// Runs one of the three processes. It ends with its parent, which holds its standard input.
pub(super) async fn run_child() -> ExitCode {
    std::thread::spawn(|| {
        drop(io::copy(&mut io::stdin(), &mut io::sink()));
        std::process::exit(1)
    });
    super::node::run().await
}

impl Demo<'_> {
    fn spawn(&self, Place { name, bind, api, admin, .. }: &Place) -> io::Result<Child> {
        let mut command = Command::new(env::current_exe()?);
        for (variable, _) in env::vars_os().filter(|(variable, _)| variable.to_string_lossy().starts_with("CASTY_")) {
            command.env_remove(variable);
        }
        let seeds = self.places.iter().map(|place| &*place.bind).collect::<Vec<_>>().join(",");
        let log = fs::File::options().create(true).append(true).open(self.log_of(name))?;
        command
            .envs([
                ("CASTY_NODE_ID", name),
                ("CASTY_BIND", bind),
                ("CASTY_SEEDS", &seeds),
                ("CASTY_SECRET", &self.secret),
            ])
            .envs([("CASTY_HTTP_API", api), ("CASTY_HTTP_ADMIN", admin)])
            .env("CASTY_EXPECTED_SIZE", "3")
            // So each node leads a group, although the demo keeps none busy.
            .env("CASTY_GROUPS", "3")
            .env("CASTY_DATA_DIR", self.folder.join(name))
            .env("CASTY_ARCHIVE", self.archive())
            .env("SHOP_PROVIDER_DIR", self.provider())
            .env("CASTY_HTTP_TOKENS_FILE", self.folder.join("tokens"))
            .env("CASTY_HTTP_BACKUP_DIR", self.folder.join("backups"));
        if cfg!(debug_assertions) {
            command.envs([("CASTY_ELECTION_TIMEOUT", "1s"), ("CASTY_LINK_TIMEOUT", "5s")]);
        }
        command.arg(CHILD).stdin(Stdio::piped()).stderr(log).kill_on_drop(true).spawn()
    }

    fn provider(&self) -> PathBuf {
        self.folder.join("provider")
    }

    /// Returns the folder of the restore points, which all nodes share.
    fn archive(&self) -> PathBuf {
        self.folder.join("archive")
    }

    fn log_of(&self, name: &str) -> PathBuf {
        self.folder.join(format!("{name}.log"))
    }

    async fn keep_running(&self, place: &Place, child: &mut Child) -> Result<Infallible, BoxError> {
        loop {
            // `wait` would close it.
            let _stdin = child.stdin.take();
            let status = child.wait().await?;
            self.traffic.node_ended();
            place.runs.send_replace(false);
            let log = fs::read_to_string(self.log_of(&place.name))?;
            if let Some(error) = log.lines().last().and_then(|line| line.strip_prefix("error: ")) {
                return Err(format!("{} has failed: {error}", place.name).into());
            }
            println!("{} has ended ({status}). It starts again in {} seconds.", place.name, DOWNTIME.as_secs());
            sleep(DOWNTIME).await;
            *child = self.spawn(place)?;
            place.runs.send_replace(true);
            println!("{} starts again, as process {}.", place.name, child.id().unwrap_or_default());
        }
    }

    /// Opens the shop, and says what the reader can do.
    async fn serve_visitors(&self, [first, second, third]: [u32; 3]) -> Result<Infallible, BoxError> {
        let config =
            ClientConfig::new(self.places.iter().map(|place| &place.bind)).cluster_name("shop").secret(&self.secret);
        let client = Client::connect(config.connect_timeout(START_MAX).ask_timeout(START_MAX)).await?;
        let shop = Shop::find(&client).await?;
        let server = match Server::bind("127.0.0.1:8080").await {
            Ok(server) => server,
            Err(_) => Server::bind("127.0.0.1:0").await?,
        };
        let site = server.local_addr();
        let shown = |place: &Place| ShownNode {
            name: place.name.clone(),
            console: format!("http://{}/#token={}", place.admin, self.page_token),
            runs: place.runs.subscribe(),
        };
        let nodes = nodes::route(self.places.iter().map(shown).collect(), client, site);
        let admin = &self.places[0].admin;
        let token = &self.token;
        let kill = if cfg!(windows) { "taskkill /F /PID" } else { "kill -9" };
        let set = if cfg!(windows) { "$env:" } else { "export " };
        let quote = if cfg!(windows) { "''" } else { r"'\''" };
        let token_file = self.folder.join("token").to_string_lossy().replace('\'', quote);
        println!(
            "
  Shop      http://{site}/
  Console   http://{admin}/#token={token}
  API       http://{site}/openapi.json
  Commands  cargo install --locked --profile quick --path casty --features cli
            {set}CASTY_URL='http://{admin}'
            {set}CASTY_TOKEN_FILE='{token_file}'
            casty status
  Processes node-1 is {first}, node-2 is {second}, node-3 is {third}

Open the shop, and buy a seat. Then kill node-3 in another terminal, and watch the shop and the console:

  {kill} {third}

The other two nodes take over, and no ticket is lost. Ctrl-C ends the shop, and deletes its data.
"
        );
        if super::node::reports_database().is_some() {
            println!("{MIRROR_NOTE}");
        }
        tokio::select! {
            never = self.traffic.run(&shop) => Ok(never),
            never = self.report(&shop) => Ok(never),
            () = server.serve(web::site(&shop).route("/nodes", nodes), std::future::pending()) => Err("the web server has stopped".into()),
        }
    }

    /// Audits the shop again and again, and prints a line each time.
    async fn report(&self, shop: &Shop) -> Infallible {
        let mut period = interval_at(Instant::now() + REPORT_PERIOD, REPORT_PERIOD);
        period.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut sold = 0;
        let mut fault = None;
        loop {
            period.tick().await;
            let tickets = self.traffic.tickets.get();
            let mut verdict = match timeout(AUDIT_TIMEOUT, Audit::read(shop, &self.provider(), tickets)).await {
                Ok(Ok(audit)) => {
                    sold = audit.sold();
                    fault = fault.or(audit.check().err());
                    format!("audit ok: {audit}")
                }
                Ok(Err(error)) => format!("no audit: {error}"),
                Err(_) => "no audit: the shop has not answered in time".to_owned(),
            };
            // The first fault stays, because sales that are under way can hide it from a later audit.
            if let Some(fault) = &fault {
                verdict = format!("AUDIT FAILED: {fault}");
            }
            let failover = match self.traffic.pause() {
                Some(pause) => format!("last failover paused {} ms", pause.as_millis()),
                None => "no failover yet".to_owned(),
            };
            let running = self.places.iter().filter(|place| *place.runs.borrow()).count();
            println!("{sold} tickets sold | {running} of 3 nodes | {failover} | {verdict}");
        }
    }
}

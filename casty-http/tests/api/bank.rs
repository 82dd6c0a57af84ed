//! The entities that the tests call, and their server.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use casty::prelude::*;
use casty_http::{Api, Auth, Routes, Server};
use http::StatusCode;
use schemars::JsonSchema;
use serde_json::Value;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::client::{JSON, Response, call, in_time};

#[message]
#[derive(JsonSchema)]
pub struct Overdrawn {
    missing: u64,
}

#[message]
#[derive(JsonSchema)]
pub struct Label {
    text: String,
    #[serde(default)]
    weight: i32,
}

#[message]
#[derive(JsonSchema)]
pub struct Labels(Vec<Label>);

#[message]
#[derive(JsonSchema)]
pub struct Weigh(Label);

#[message(self_describing)]
#[derive(JsonSchema)]
pub struct Echo(Value);

#[persistent]
pub struct Account {
    id: String,
    cents: u64,
}

#[actor(name = "bank.Account", messages = "bank")]
impl Account {
    fn new(id: EntityId) -> Self {
        Self { id: id.into(), cents: 0 }
    }

    /// Adds money, and returns the new balance.
    #[message(derive(JsonSchema))]
    fn deposit(&mut self, cents: u64) -> u64 {
        self.cents += cents;
        self.cents
    }

    /// Takes a fee of one cent, also if the money does not suffice.
    #[message(derive(schemars::JsonSchema))]
    fn withdraw(&mut self, cents: u64) -> Result<u64, Overdrawn> {
        self.cents = self.cents.saturating_sub(1);
        self.cents = self.cents.checked_sub(cents).ok_or_else(|| Overdrawn { missing: cents - self.cents })?;
        Ok(self.cents)
    }

    #[message(derive(JsonSchema), undo_on_err)]
    fn try_withdraw(&mut self, cents: u64) -> Result<u64, Overdrawn> {
        self.withdraw(cents)
    }

    #[message(derive(JsonSchema))]
    fn clear(&mut self) {
        self.cents = 0;
    }

    #[message(derive(JsonSchema))]
    fn balance(&self) -> u64 {
        self.cents
    }

    #[message(derive(JsonSchema))]
    fn covers(&self, cents: u64) -> Result<bool, Overdrawn> {
        if cents > self.cents { Err(Overdrawn { missing: cents - self.cents }) } else { Ok(true) }
    }

    #[message(derive(JsonSchema))]
    fn describe(&self, prefix: String, repeat: Option<u8>, tags: Vec<u8>) -> String {
        format!("{} {} {tags:?}", prefix.repeat(repeat.unwrap_or(1).into()), self.id)
    }

    #[message(derive(JsonSchema))]
    fn relabel(&self, labels: Labels, #[self_describing] extra: Value) -> Labels {
        drop(extra);
        labels
    }

    #[handler]
    fn weigh(&self, Weigh(label): Weigh) -> i32 {
        label.weight
    }

    #[handler]
    fn echo(&self, Echo(value): Echo) -> Value {
        value
    }

    #[message(derive(JsonSchema))]
    fn crash(&mut self) {
        self.cents += 1;
        panic!("the secret of the handler");
    }

    /// Returns what JSON cannot express.
    #[message(derive(JsonSchema))]
    fn grid(&mut self) -> BTreeMap<(u8, u8), u8> {
        BTreeMap::from([((1, 2), 3)])
    }

    #[message(derive(JsonSchema))]
    async fn hang(&mut self) {
        std::future::pending().await
    }

    #[message(derive(JsonSchema))]
    fn divide(&self, values: Vec<f64>, by: Option<f64>) -> Vec<Option<f64>> {
        values.iter().map(|value| Some(value / by?)).collect()
    }

    #[message(derive(JsonSchema))]
    fn unlisted(&mut self) {}
}

pub fn routes(accounts: &Entities<Account>) -> Routes<Account, Covers> {
    Routes::new(accounts)
        .post::<Deposit>("deposit")
        .post::<Deposit>("pay-in")
        .require_key()
        .post::<Withdraw>("withdraw")
        .post::<TryWithdraw>("try-withdraw")
        .error_status(|error| if error.missing < 100 { StatusCode::CONFLICT } else { StatusCode::OK })
        .post::<Clear>("clear")
        .post::<Relabel>("relabel")
        .post::<Echo>("echo")
        .post::<Crash>("crash")
        .post::<Grid>("grid")
        .post::<Hang>("hang")
        .get::<Balance>("balance")
        .get::<Weigh>("weigh")
        .get::<Describe>("describe")
        .subscribe::<Balance>("balances")
        .subscribe::<Covers>("covers")
}

pub fn config() -> NodeConfig {
    NodeConfig::new("127.0.0.1:0").tls(Tls::insecure())
}

pub async fn start(config: NodeConfig) -> (Node, Entities<Account>) {
    let node = Node::start(config).await.unwrap();
    let accounts = in_time(node.entities::<Account>("account").start()).await.unwrap();
    (node, accounts)
}

/// Starts a cluster of one node, and serves its accounts.
pub async fn open(auth: Auth) -> (Node, Served) {
    let (node, accounts) = start(config()).await;
    (node, serve(Api::new(auth).add(routes(&accounts))).await)
}

pub async fn bind() -> Server {
    Server::bind("127.0.0.1:0").await.unwrap()
}

pub async fn serve(api: Api) -> Served {
    let (server, stop) = (bind().await, CancellationToken::new());
    Served { address: server.local_addr(), task: tokio::spawn(server.serve(api, stop.clone().cancelled_owned())), stop }
}

/// A server that runs.
pub struct Served {
    pub address: SocketAddr,
    pub stop: CancellationToken,
    pub task: JoinHandle<()>,
}

impl Served {
    pub fn new(server: Server, router: axum::Router) -> Self {
        let (address, stop) = (server.local_addr(), CancellationToken::new());
        Self { address, task: tokio::spawn(server.serve(router, stop.clone().cancelled_owned())), stop }
    }

    pub async fn get(&self, path: &str) -> Response {
        call(self.address, &format!("GET {path}"), &[], "").await
    }

    pub async fn post(&self, path: &str, headers: &[&str], body: &str) -> Response {
        call(self.address, &format!("POST {path}"), &[&[JSON], headers].concat(), body).await
    }
}

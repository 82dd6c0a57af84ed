//! Accounts, and nodes that serve `Admin`.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use casty::durable::{Flow, When};
use casty::prelude::*;
use casty_http::{Admin, Server};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tempfile::TempDir;

use crate::client::{JSON, Response, call, eventually};

#[derive(Default, Serialize, Deserialize)]
pub struct Card {
    #[serde(serialize_with = "casty::state::hidden")]
    pub number: String,
    pub expires: String,
}

#[persistent]
#[derive(Default)]
pub struct Account {
    cents: u64,
    pin: u16,
    card: Card,
    holds: BTreeMap<(u8, u8), String>,
}

/// Whether the handler of `audit` panics.
pub struct IsBroken(pub AtomicBool);

#[actor(name = "bank.Account", messages = "bank")]
impl Account {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    #[message]
    pub fn open(&mut self, cents: u64) {
        (self.cents, self.pin) = (cents, 4711);
        self.card = Card { number: "4111-1111".into(), expires: "2029-04".into() };
        self.holds.insert((1, 2), "<script>".into());
    }

    #[message]
    pub fn card_number(&self) -> String {
        self.card.number.clone()
    }

    #[message]
    pub async fn hang(&mut self) {
        self.cents = 0;
        std::future::pending().await
    }

    #[message]
    pub fn break_down(&mut self) {
        panic!("this release is bad");
    }

    #[message]
    pub fn plan(&mut self, name: String, seconds: u64, ctx: &mut Ctx<Self>) {
        ctx.remind(&name, When::after(Duration::from_secs(seconds)), Audit);
    }

    #[message]
    fn audit(&mut self, ctx: &mut Ctx<Self>) {
        assert!(!ctx.provided::<IsBroken>().unwrap().0.load(Ordering::SeqCst), "the audit is broken");
        self.cents += 1;
    }

    #[message(flow)]
    pub async fn close(flow: &mut Flow<'_, Self>) {
        flow.with("pin", |account, _| account.pin).await;
        flow.until("empty", When::after(Duration::MAX), |account| account.cents == 0).await;
    }

    #[message]
    pub fn mend(&self, ctx: &Ctx<Self>) {
        ctx.provided::<IsBroken>().unwrap().0.store(false, Ordering::SeqCst);
    }
}

pub fn config(number: usize) -> NodeConfig {
    NodeConfig::new("127.0.0.1:0").tls(Tls::insecure()).node_id(format!("node-{number}")).provide(IsBroken(true.into()))
}

pub const ROLES: [&str; 5] = ["view", "inspect", "operate", "export", "repair"];

/// Returns the header with the token of a role.
pub fn token(role: &str) -> String {
    format!("authorization: Bearer {role}-0123456789abcdef")
}

/// The `Admin` of a node, with a token for each role.
pub struct Desk {
    pub admin: Admin,
    pub address: SocketAddr,
    pub folder: TempDir,
}

impl Desk {
    pub async fn of(node: &Node) -> Self {
        let (folder, admin) = (tempfile::tempdir().unwrap(), Admin::new(node));
        let roles = ROLES.into_iter().chain(["export-only"]);
        let tokens: Vec<_> = roles.map(|role| format!("{role}er {role} {role}-0123456789abcdef\n")).collect();
        std::fs::write(folder.path().join("tokens"), tokens.concat()).unwrap();
        admin.token_file(folder.path().join("tokens")).unwrap();
        let server = Server::bind("127.0.0.1:0").await.unwrap();
        let address = server.local_addr();
        tokio::spawn(server.serve(admin.clone(), std::future::pending()));
        Self { admin, address, folder }
    }

    pub async fn get(&self, path: &str) -> Response {
        call(self.address, &format!("GET /api/v1/{path}"), &[&token("operate")], "").await
    }

    pub async fn post(&self, path: &str, body: Value) -> Response {
        call(self.address, &format!("POST /api/v1/{path}"), &[&token("repair"), JSON], &body.to_string()).await
    }

    /// Returns the status and the whole body of an answer that may be a stream. With a body, the request is a POST of that type.
    pub async fn download(&self, path: &str, body: Option<(&'static str, Vec<u8>)>) -> (u16, Vec<u8>) {
        let url = format!("http://{}/api/v1/{path}", self.address);
        let request = move || {
            let agent = ureq::Agent::config_builder().proxy(None).http_status_as_error(false).build().new_agent();
            let token = "Bearer repair-0123456789abcdef";
            let mut response = match body {
                Some((content_type, body)) => {
                    agent.post(url).content_type(content_type).header("authorization", token).send(body)
                }
                None => agent.get(url).header("authorization", token).call(),
            }
            .unwrap();
            (response.status().as_u16(), response.body_mut().with_config().limit(1 << 30).read_to_vec().unwrap())
        };
        tokio::task::spawn_blocking(request).await.unwrap()
    }

    /// Waits until an answer fulfils a condition.
    pub async fn until(&self, path: &str, holds: impl Fn(&Value) -> bool) -> Value {
        eventually(async || {
            let answer = self.get(path).await.json();
            answer.get("health").inspect(|health| eprintln!("{health}"));
            holds(&answer).then_some(answer)
        })
        .await
    }
}

/// Starts a cluster of one.
pub async fn alone(config: NodeConfig) -> (Node, Entities<Account>, Desk) {
    let node = Node::start(config).await.unwrap();
    node.ready().await.unwrap();
    let (accounts, desk) = (node.entities("account").start().await.unwrap(), Desk::of(&node).await);
    (node, accounts, desk)
}

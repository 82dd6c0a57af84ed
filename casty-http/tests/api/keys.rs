//! The header `Idempotency-Key`.

use casty::cluster::{Client, ClientConfig, Node, NodeConfig, Tls};
use casty::storage::MemoryEntityStore;
use casty_http::{Admitted, Api, Auth, Call, Endpoint, EndpointError};
use futures_util::future::join_all;
use schemars::JsonSchema;
use serde::Deserialize;

use crate::bank::{self, Account, Deposit, Served, routes};
use crate::client::in_time;

const FIVE: &str = r#"{"cents":5,"note":"a"}"#;
const KEY: &str = "idempotency-key: form-1";

#[tokio::test]
async fn a_repetition_gets_the_first_reply_also_after_a_restart() {
    let folder = tempfile::tempdir().unwrap();
    for (balance, body) in [("6", FIVE), ("7", "{ \"note\": \"\\u0061\",\n \"cents\": 5 }")] {
        let (node, accounts) = bank::start(bank::config().node_id("one").data_dir(folder.path())).await;
        let bank = bank::serve(Api::new(Auth::none()).add(routes(&accounts))).await;
        in_time(node.ready()).await.unwrap();
        for response in join_all((0..8).map(|_| bank.post("/account/ann/deposit", &[KEY], body))).await {
            assert_eq!(response.ok(), "5");
        }
        assert_eq!(bank.post("/account/ann/deposit", &[], r#"{"cents":1}"#).await.ok(), balance);
        assert_eq!(bank.post("/account/ann/deposit", &[KEY], r#"{"cents":6}"#).await.problem(), "422 key-reused no");
        assert_eq!(bank.post("/account/ann/withdraw", &[KEY], FIVE).await.problem(), "422 key-reused no");
        in_time(node.shutdown()).await;
    }
}

#[tokio::test]
async fn each_caller_has_its_own_keys() {
    let auth = Auth::custom(async |call: Call| Ok(call.headers()["user"].to_str().unwrap().to_owned()));
    let (_node, bank) = bank::open(auth).await;
    for (user, balance) in [("user: ann", "5"), ("user: bob", "10"), ("user: ann", "5")] {
        assert_eq!(bank.post("/account/joint/deposit", &[KEY, user], FIVE).await.ok(), balance);
    }
}

#[tokio::test]
async fn a_missing_or_invalid_key_is_refused() {
    let (_node, bank) = bank::open(Auth::none()).await;
    let [longest, long] = [255, 256].map(|bytes| format!("idempotency-key: {}", "k".repeat(bytes)));
    for headers in [&[][..], &["idempotency-key:"], &[&long], &["idempotency-key: ä"], &[KEY, "idempotency-key: b"]] {
        let response = bank.post("/account/ann/pay-in", headers, FIVE).await;
        assert_eq!(response.problem(), "400 bad-request no");
        assert!(response.detail().contains("Idempotency-Key"));
    }
    assert_eq!(bank.post("/account/ann/pay-in", &[&longest], FIVE).await.ok(), "5");
    for nothing in ["", "{}", "null"] {
        bank.post("/account/ann/clear", &[KEY], nothing).await.ok();
        bank.post("/account/ann/deposit", &[], FIVE).await.ok();
    }
    assert_eq!(bank.get("/account/ann/balance").await.ok(), "15");
}

#[tokio::test]
async fn entities_in_a_database_refuse_a_key() {
    let (node, _) = bank::start(bank::config().entity_store("db", MemoryEntityStore::default())).await;
    let of_node = node.entities::<Account>("stored").stored_in("db").start().await.unwrap();
    let client = Client::connect(ClientConfig::new([node.address()]).tls(Tls::insecure())).await.unwrap();
    for (accounts, balance) in [(of_node, "5"), (client.entities("stored").await.unwrap(), "10")] {
        let bank = bank::serve(Api::new(Auth::none()).add(routes(&accounts))).await;
        assert_eq!(bank.post("/stored/ann/deposit", &[KEY], FIVE).await.problem(), "400 bad-request no");
        assert_eq!(bank.post("/stored/ann/deposit", &[], FIVE).await.ok(), balance);
        assert!(!bank.get("/openapi.json").await.ok().contains("Idempotency-Key"));
    }
}

#[derive(Deserialize, JsonSchema)]
struct Payouts {
    to: Vec<(String, u64)>,
}

/// Serves the routes of the accounts, and two endpoints that pay several of them. Only `pay-each` has a key for each write.
async fn payroll(config: NodeConfig) -> (Node, Served) {
    let (node, accounts) = bank::start(config).await;
    let endpoint = |name: &'static str| {
        let accounts = accounts.clone();
        let pay = move |request: Admitted, payouts: Payouts| {
            let accounts = accounts.clone();
            async move {
                for (position, (to, cents)) in payouts.to.into_iter().enumerate() {
                    let key = if name == "pay-each" { request.key_for(position) } else { request.key() };
                    accounts.keyed(to, key.unwrap()).ask(Deposit { cents }).await?;
                }
                Ok::<_, EndpointError>(())
            }
        };
        Endpoint::post("payroll", name, pay).require_key()
    };
    let api = Api::new(Auth::none()).add(routes(&accounts)).endpoint(endpoint("pay")).endpoint(endpoint("pay-each"));
    (node, bank::serve(api).await)
}

#[tokio::test]
async fn one_key_for_two_messages_to_one_entity_is_refused_and_its_parts_serve_both() {
    let (_node, bank) = payroll(bank::config()).await;
    let payouts = r#"{"to":[["ann",100],["bob",50],["ann",7]]}"#;
    for _ in 0..2 {
        assert_eq!(bank.post("/payroll/march/pay", &[KEY], payouts).await.problem(), "422 key-reused unknown");
        assert_eq!(bank.get("/account/ann/balance").await.ok(), "100");
    }
    for _ in 0..2 {
        bank.post("/payroll/march/pay-each", &["idempotency-key: form-2"], payouts).await.ok();
        assert_eq!(bank.get("/account/ann/balance").await.ok(), "207");
    }
}

#[tokio::test]
async fn the_same_key_and_body_on_another_path_are_refused_from_level_3_on() {
    for (level, status) in [(2, 200), (3, 422)] {
        let (_node, bank) = payroll(bank::config().level_max(level)).await;
        let payout = r#"{"to":[["ann",5]]}"#;
        bank.post("/payroll/march/pay", &[KEY], payout).await.ok();
        assert_eq!(bank.post("/payroll/april/pay", &[KEY], payout).await.status, status);
        bank.post("/account/bob/deposit", &[KEY], FIVE).await.ok();
        assert_eq!(bank.post("/account/bob/pay-in", &[KEY], FIVE).await.status, status);
        assert_eq!(bank.get("/account/ann/balance").await.ok(), "5");
    }
}

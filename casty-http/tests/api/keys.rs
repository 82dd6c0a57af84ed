//! The header `Idempotency-Key`.

use casty::cluster::{Client, ClientConfig, Tls};
use casty::storage::MemoryEntityStore;
use casty_http::{Api, Auth, Call};
use futures_util::future::join_all;

use crate::bank::{self, Account, routes};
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

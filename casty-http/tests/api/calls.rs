//! Messages, replies and problems.

use std::time::Duration;

use axum::Router;
use casty::cluster::{Client, ClientConfig, Tls};
use casty_http::{Api, Auth};
use serde_json::json;

use crate::bank::{self, Account, Served, routes};
use crate::client::{Connection, JSON, call, in_time, request};
use crate::log::Log;

#[tokio::test]
async fn a_message_comes_from_a_body_or_a_query_and_its_reply_is_json() {
    let (_node, bank) = bank::open(Auth::none()).await;
    assert_eq!(
        bank.post("/account/ann/deposit", &[], r#"{"cents":18446744073709551614}"#).await.ok(),
        "18446744073709551614"
    );
    let windows = ["content-type: Application/JSON; charset=utf-8"];
    let response = call(bank.address, "POST /account/ann/deposit", &windows, "\u{feff}{\"cents\": 1.0}\r\n").await;
    assert_eq!(response.ok(), "18446744073709551615");
    assert_eq!(response.headers["content-type"], "application/json");
    assert!(!response.headers.keys().any(|name| name.as_str().starts_with("access-control")));
    assert_eq!(bank.get("/account/bob/balance?_=1").await.ok(), "0");
    let described = bank.get("/acc%6Funt/a%2Fb+%C3%A4%20%3F/describe?prefix=x+%26&tags=1&repeat=2&tags=2").await;
    assert_eq!(described.json(), "x &x & a/b+ä ? [1, 2]");
    assert_eq!(bank.post("/account/ann/echo", &[], r#"[1,{"a":null}]"#).await.json(), json!([1, {"a": null}]));
    for nothing in ["", " \n", "{}", "{ }", "null", r#"{"later":1}"#] {
        bank.post("/account/bob/deposit", &[], r#"{"cents":1}"#).await.ok();
        assert_eq!(bank.post("/account/bob/clear", &[], nothing).await.ok(), "null");
        assert_eq!(bank.get("/account/bob/balance").await.ok(), "0");
    }
}

#[tokio::test]
async fn a_wrong_request_gets_a_problem_and_changes_nothing() {
    let (_node, bank) = bank::open(Auth::none()).await;
    let five = r#"{"cents":5}"#;
    let [longest_id, long_id] = [1_024, 1_025].map(|bytes| format!("POST /account/{}/deposit", "x".repeat(bytes)));
    let (deep, long_text) = ("[".repeat(100_000), format!(r#"{{"cents":"{}"}}"#, "x".repeat(100_000)));
    for (target, body, problem, detail) in [
        ("POST /account/ann/deposit", r#"{"cents":-5}"#, "400 bad-request no", "cents: invalid value"),
        (
            "POST /account/ann/relabel",
            r#"{"labels":[{"text":5}]}"#,
            "400 bad-request no",
            "labels[0].text: invalid type",
        ),
        ("POST /account/ann/deposit", r#"{"cents":5.5}"#, "400 bad-request no", "cents: invalid type"),
        ("POST /account/ann/deposit", "{}", "400 bad-request no", "missing field `cents`"),
        ("POST /account/ann/deposit", "", "400 bad-request no", "not a JSON object"),
        ("POST /account/ann/deposit", "[5]", "400 bad-request no", "not a JSON object"),
        ("POST /account/ann/deposit", r#"{"cents":5}{}"#, "400 bad-request no", "trailing characters"),
        ("POST /account/ann/deposit", &long_text, "400 bad-request no", "more bytes)"),
        ("POST /account/ann/clear", "{", "400 bad-request no", "EOF"),
        ("POST /account/ann/clear", "5", "400 bad-request no", "not a JSON object"),
        ("POST /account/ann/echo", &deep, "400 bad-request no", "[0][0]"),
        ("GET /account/ann/describe?prefix=a&repeat=x&tags=1", "", "400 bad-request no", "repeat: "),
        ("GET /account/ann/covers", "", "400 bad-request no", "missing field `cents`"),
        ("POST /account/%FF/deposit", five, "400 bad-request no", "not UTF-8"),
        (&long_id, five, "400 bad-request no", "more than 1024 bytes"),
        ("POST /account/ann/unlisted", "", "404 not-found no", "openapi.json"),
        ("POST /order/ann/deposit", five, "404 not-found no", ""),
        ("POST /account//deposit", five, "404 not-found no", ""),
        ("POST /account/ann/deposit/", five, "404 not-found no", ""),
        ("OPTIONS *", "", "404 not-found no", ""),
        ("GET /account/ann/deposit?cents=5", "", "405 method-not-allowed no", "use POST"),
        ("POST /openapi.json", "", "405 method-not-allowed no", "use GET"),
    ] {
        let response = call(bank.address, target, &[JSON], body).await;
        assert_eq!(response.problem(), problem, "{target}");
        assert!(response.detail().contains(detail), "{response:?}");
        assert_eq!(response.headers.contains_key("allow"), response.status == 405);
    }
    for content_type in [&[][..], &["content-type: text/plain"], &["content-type: text/plain; application/json"]] {
        for (target, body) in [("POST /account/ann/deposit", five), ("POST /account/ann/clear", "")] {
            assert_eq!(call(bank.address, target, content_type, body).await.problem(), "415 unsupported-media-type no");
        }
    }
    assert_eq!(bank.get("/account/ann/balance").await.ok(), "0");
    call(bank.address, &longest_id, &[JSON], five).await.ok();
}

#[tokio::test]
async fn a_body_beyond_the_limit_is_refused_before_its_end() {
    let (_node, bank) = bank::open(Auth::none()).await;
    let padded = |bytes: usize| format!(r#"{{"cents":5}}{}"#, " ".repeat(bytes - 11));
    assert_eq!(bank.post("/account/ann/deposit", &[], &padded(1 << 20)).await.ok(), "5");
    let head = format!("POST /account/ann/deposit HTTP/1.1\r\n{JSON}\r\n");
    for sent in [
        format!("{head}content-length: 1048577\r\n\r\n"),
        format!("{head}transfer-encoding: chunked\r\n\r\n200000\r\n{}", padded(1_048_577)),
        // This client reads only after it has sent everything.
        request("POST /account/ann/deposit", &[JSON], &padded(6 << 20)),
    ] {
        assert_eq!(Connection::open(bank.address).await.call(&sent).await.problem(), "413 too-large no");
    }
}

#[tokio::test]
async fn a_problem_says_whether_the_call_was_applied() {
    let (_node, accounts) = bank::start(bank::config().ask_timeout(Duration::from_secs(3))).await;
    let bank = bank::serve(Api::new(Auth::none()).add(routes(&accounts))).await;
    bank.post("/account/ann/deposit", &[], r#"{"cents":10}"#).await.ok();
    for (name, cents, problem, missing, balance) in [
        ("withdraw", 20, "422 handler-error yes", json!(11), "9"),
        ("try-withdraw", 20, "409 handler-error no", json!(12), "9"),
        ("try-withdraw", 208, "422 handler-error no", json!(200), "9"),
        ("crash", 0, "500 failed no", json!(null), "9"),
        ("grid", 0, "500 failed yes", json!(null), "9"),
    ] {
        let response = bank.post(&format!("/account/ann/{name}"), &[], &format!(r#"{{"cents":{cents}}}"#)).await;
        assert_eq!((&*response.problem(), &response.json()["error"]["missing"]), (problem, &missing));
        assert!(!response.text.contains("secret"));
        assert_eq!(bank.get("/account/ann/balance").await.ok(), balance);
    }
    assert_eq!(bank.post("/account/bob/hang", &[], "").await.problem(), "504 unknown-outcome unknown");
}

#[tokio::test]
async fn a_stopped_node_is_unavailable_which_says_nothing_about_a_key() {
    let (node, bank) = bank::open(Auth::none()).await;
    in_time(node.shutdown()).await;
    let response = bank.post("/account/ann/clear", &[], "").await;
    assert_eq!((&*response.problem(), response.headers.contains_key("retry-after")), ("503 unavailable no", true));
    assert_eq!(bank.post("/account/ann/clear", &["idempotency-key: a"], "").await.problem(), "503 unavailable unknown");
}

#[tokio::test]
async fn a_client_serves_the_routes_inside_a_users_router() {
    let (node, accounts) = bank::start(bank::config()).await;
    let client = Client::connect(ClientConfig::new([node.address()]).tls(Tls::insecure())).await.unwrap();
    let api = Api::new(Auth::none()).add(routes(&client.entities::<Account>("account").await.unwrap()));
    let router =
        Router::new().route("/", axum::routing::get(async || "home")).nest_service("/{tenant}/v1", api.clone());
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (address, stop) = (listener.local_addr().unwrap(), tokio_util::sync::CancellationToken::new());
    let serve = axum::serve(listener, router).with_graceful_shutdown(stop.clone().cancelled_owned());
    let bank = Served { address, stop, task: tokio::spawn(async { serve.await.unwrap() }) };

    assert_eq!(bank.get("/").await.ok(), "home");
    for _ in 0..2 {
        assert_eq!(
            bank.post("/acme/v1/account/a%2Fb/deposit", &["idempotency-key: a"], r#"{"cents":5}"#).await.ok(),
            "5"
        );
    }
    assert_eq!(accounts.entity("a/b").balance().await, Ok(5));
    assert_eq!(bank.get("/acme/v1/openapi.json").await.json()["servers"][0]["url"], ".");
    let mut stream = Connection::open(address).await;
    stream.call(&request("GET /acme/v1/account/a%2Fb/balances", &[], "")).await.ok();
    assert_eq!(stream.event().await.unwrap(), "data: 5\n\n");

    api.close_streams();
    bank.stop.cancel();
    assert_eq!(stream.event().await, None);
    in_time(bank.task).await.unwrap();
}

#[tokio::test]
async fn a_request_has_one_span_without_the_id() {
    let log = Log::get();
    let (node, _) = bank::start(bank::config()).await;
    let accounts = node.entities::<Account>("traced").start().await.unwrap();
    let bank = bank::serve(Api::new(Auth::none()).add(routes(&accounts))).await;
    bank.post("/traced/private-id/crash", &[], "").await.problem();

    let log = log.text();
    let span = concat!(
        r#"request{otel.kind="server" method=POST entity_type=traced message_type="bank::Crash" "#,
        r#"otel.name=POST /traced/{id}/crash http.request.method="POST" http.route=/traced/{id}/crash "#,
        r#"status=500 http.response.status_code=500 otel.status_code="error" error.type="500"}"#,
    );
    assert_eq!(log.matches(span).count(), 1, "{log}");
    assert!(
        log.contains("a call over HTTP failed route=POST /traced/{id}/crash error=") && !log.contains("private-id"),
        "{log}"
    );
}

//! `Auth`.

use casty_http::{Auth, Call, Denied};

use crate::bank;
use crate::client::{JSON, call, eventually};
use crate::log::Log;

const ROUTES: [&str; 3] = ["POST /account/ann/clear", "GET /account/ann/balance", "GET /account/ann/balances"];

#[tokio::test]
async fn each_route_needs_a_token_of_the_file_as_it_is_now() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "\u{feff}# Shops\r\n\r\nshop\t0123456789abcdef\r\n").unwrap();
    let (_node, bank) = bank::open(Auth::token_file(file.path()).unwrap()).await;
    let (old, new) = ("authorization: bearer 0123456789abcdef", "authorization: Bearer fedcba9876543210");
    for target in ROUTES {
        for wrong in
            ["x: y", new, "authorization: Bearer ", "authorization: Basic 0123456789abcdef", &old[..old.len() - 1]]
        {
            let response = call(bank.address, target, &[JSON, wrong], "").await;
            assert_eq!(response.problem(), "401 unauthorized no", "{target} {wrong}");
            let is_unknown = response.detail().contains("the token is unknown");
            assert_eq!(
                response.headers["www-authenticate"],
                if is_unknown { r#"Bearer error="invalid_token""# } else { "Bearer" }
            );
        }
        call(bank.address, target, &[JSON, old, "host: bank.example"], "").await.ok();
    }
    assert_eq!(bank.get("/openapi.json").await.json()["components"]["securitySchemes"]["token"]["scheme"], "bearer");

    let deposit =
        async |token| bank.post("/account/ann/deposit", &[token, "idempotency-key: a"], r#"{"cents":5}"#).await;
    assert_eq!(deposit(old).await.ok(), "5");
    let (log, error) = (Log::get(), format!("cannot use {}:2: ", file.path().display()));
    std::fs::write(&file, "shop fedcba9876543210\nfedcba9876543210").unwrap();
    eventually(async || {
        assert_eq!((deposit(old).await.status, deposit(new).await.status), (200, 401));
        log.text().lines().any(|line| line.contains("ERROR") && line.contains(&error)).then_some(())
    })
    .await;
    assert!(!log.text().contains("fedcba"));

    std::fs::write(&file, "shop fedcba9876543210").unwrap();
    // The key belongs to the name, so it outlives the token.
    assert_eq!(eventually(async || Some(deposit(new).await).filter(|response| response.status != 401)).await.ok(), "5");
    assert_eq!(deposit(old).await.status, 401);
}

#[tokio::test]
async fn without_tokens_only_known_hosts_are_served() {
    let (_node, bank) = bank::open(Auth::none_for_hosts(["bank.example"])).await;
    for target in ROUTES.into_iter().chain(["GET /openapi.json"]) {
        for (hosts, status) in [
            (["localhost:80", "127.0.0.1", "[::1]:8080", "Bank.Example:443"], 200),
            (["other.example", "localhost.example", "127.0.0.1.example", ""], 403),
        ] {
            for host in hosts {
                assert_eq!(
                    call(bank.address, target, &[JSON, &format!("host: {host}")], "").await.status,
                    status,
                    "{host}"
                );
            }
        }
    }
}

#[tokio::test]
async fn a_function_sees_the_call_and_decides() {
    let auth = Auth::custom(async |call: Call| match call.headers().get("user").ok_or(Denied::Unauthorized)? {
        user if user == "later" => Err(Denied::Unavailable),
        user if user == call.id() && call.entity_type() == "account" && call.name() != "clear" => {
            Ok(call.id().to_owned())
        }
        _ => Err(Denied::Forbidden),
    });
    let (_node, bank) = bank::open(auth).await;
    for (path, user, problem) in [
        ("/account/ann/deposit", "x: y", "401 unauthorized no"),
        ("/account/ann/deposit", "user: bob", "403 forbidden no"),
        ("/account/ann/clear", "user: ann", "403 forbidden no"),
        ("/account/ann/deposit", "user: later", "503 unavailable no"),
    ] {
        assert_eq!(bank.post(path, &[user], r#"{"cents":1}"#).await.problem(), problem);
    }
    assert_eq!(bank.post("/account/%61nn/deposit", &["user: ann"], r#"{"cents":5}"#).await.ok(), "5");
}

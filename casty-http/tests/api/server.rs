//! The limits of `Server`, its TLS and its orderly end.

use std::io::Write;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::routing::{MethodRouter, any, get};
use casty_http::{Api, Auth, Server};
use rustls::{ClientConfig, RootCertStore};
use tokio::io::{AsyncReadExt, BufReader};
use tokio::net::TcpStream;
use tokio::sync::Barrier;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::bank::{self, Served, bind, routes};
use crate::client::{Connection, JSON, call, eventually, in_time, request};
use crate::http2;

fn echo() -> Router {
    Router::new().route("/", any(async |body: String| body))
}

#[tokio::test]
async fn an_orderly_end_answers_every_request_on_an_accepted_connection() {
    let gate = Arc::new(Barrier::new(2));
    let in_handler = gate.clone();
    let slow = async move || {
        in_handler.wait().await;
        in_handler.wait().await;
        "slow"
    };
    let served = Served::new(bind().await, echo().route("/slow", get(slow)));
    let post = request("POST /", &[], "hello");
    let mut running = Connection::open(served.address).await;
    running.send(&request("GET /slow", &[], "")).await;
    gate.wait().await;
    // Of its second request, one client has sent nothing, one a part of the headers, and one a part of the body.
    let mut begun = Vec::new();
    for sent in [0, 9, post.len() - 2] {
        let mut connection = Connection::open(served.address).await;
        assert!(!connection.call(&post).await.headers.contains_key("connection"));
        connection.send(&post[..sent]).await;
        begun.push((connection, &post[sent..]));
    }
    let _idle = Connection::open(served.address).await;

    served.stop.cancel();
    eventually(async || TcpStream::connect(served.address).await.err()).await;
    for (connection, rest) in &mut begun {
        connection.send(rest).await;
    }
    for (mut connection, _) in begun {
        let response = connection.response().await;
        assert_eq!((response.ok(), response.headers["connection"].as_bytes()), ("hello", &b"close"[..]));
    }
    assert!(!served.task.is_finished());
    gate.wait().await;
    assert_eq!(running.response().await.ok(), "slow");
    drop(running);
    in_time(served.task).await.unwrap();
}

#[tokio::test]
async fn an_orderly_end_answers_the_requests_in_the_backlog() {
    let server = bind().await;
    let mut waiting = Vec::new();
    for _ in 0..20 {
        let mut socket = std::net::TcpStream::connect(server.local_addr()).unwrap();
        socket.write_all(request("POST /", &[], "hello").as_bytes()).unwrap();
        socket.set_nonblocking(true).unwrap();
        waiting.push(Connection(BufReader::new(TcpStream::from_std(socket).unwrap())));
    }
    let task = tokio::spawn(server.serve(echo(), async {}));
    for mut connection in waiting {
        assert_eq!(connection.response().await.ok(), "hello");
    }
    in_time(task).await.unwrap();
}

/// Returns a route that never answers, and a barrier at which its handler arrives first.
fn hanging_route() -> (MethodRouter, Arc<Barrier>) {
    let gate = Arc::new(Barrier::new(2));
    let in_handler = gate.clone();
    let hang = async move || {
        in_handler.wait().await;
        std::future::pending::<()>().await
    };
    (get(hang), gate)
}

#[tokio::test]
async fn a_request_that_never_ends_does_not_keep_the_server_running() {
    let (hang, gate) = hanging_route();
    let served = Served::new(bind().await, Router::new().route("/", hang));
    let mut connection = Connection::open(served.address).await;
    connection.send(&request("GET /", &[], "")).await;
    gate.wait().await;
    tokio::time::pause();
    served.stop.cancel();
    in_time(served.task).await.unwrap();
}

#[tokio::test]
async fn connections_beyond_the_limit_are_refused_until_one_closes_but_probes_pass() {
    let (hang, gate) = hanging_route();
    let router = echo().route("/hang", hang).route("/livez", get(async || "ok"));
    let served = Served::new(bind().await.connections_max(1), router);
    let mut busy = Connection::open(served.address).await;
    busy.send(&request("GET /hang", &[], "")).await;
    gate.wait().await;
    assert_eq!(served.get("/").await.problem(), "503 unavailable no");
    assert_eq!(served.post("/", &["idempotency-key: a"], "").await.problem(), "503 unavailable unknown");
    let mut silent = Vec::new();
    for _ in 0..40 {
        silent.push(Connection::open(served.address).await);
    }
    assert_eq!(served.get("/livez").await.ok(), "ok");
    drop(busy);
    eventually(async || (served.get("/").await.status == 200).then_some(())).await;
}

#[tokio::test]
async fn only_a_listed_page_can_read_the_refusal_of_its_connection() {
    let (hang, gate) = hanging_route();
    let (_node, accounts) = bank::start(bank::config()).await;
    let api = Api::new(Auth::none()).add(routes(&accounts)).allow_origins(["https://shop.example"]);
    let router = Router::new().route("/hang", hang).fallback_service(api);
    let served = Served::new(bind().await.connections_max(1), router);
    let mut busy = Connection::open(served.address).await;
    busy.send(&request("GET /hang", &[], "")).await;
    gate.wait().await;

    let listed = "origin: https://shop.example";
    for (target, headers, status, is_readable) in [
        ("GET /account/ann/balance", &[listed][..], 503, true),
        ("GET /account/ann/balance", &[listed, "accept: text/event-stream"], 200, true),
        ("POST /account/ann/deposit", &[listed, JSON], 503, true),
        ("OPTIONS /account/ann/deposit", &[listed, "access-control-request-method: POST"], 204, true),
        ("GET /account/ann/balance", &["origin: https://other.example"], 503, false),
    ] {
        let response = call(served.address, target, headers, "").await;
        let has_permission = response.headers.contains_key("access-control-allow-origin");
        assert_eq!((response.status, has_permission), (status, is_readable), "{target} {headers:?}");
    }
}

#[tokio::test]
async fn at_the_limit_a_new_connection_replaces_the_one_that_is_idle_for_longest() {
    let served = Served::new(bind().await.connections_max(2), echo());
    let mut first = Connection::open(served.address).await;
    let mut second = Connection::open(served.address).await;
    for connection in [&mut second, &mut first] {
        connection.call(&request("GET /", &[], "")).await.ok();
    }
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(2)).await;
    tokio::time::resume();
    served.get("/").await.ok();
    first.call(&request("GET /", &[], "")).await.ok();
    assert_eq!(in_time(second.0.read(&mut [0])).await.unwrap(), 0);
}

#[tokio::test]
async fn headers_beyond_the_limit_are_refused() {
    let served = Served::new(bind().await, echo());
    let body = "b".repeat(50_000);
    let with_head = |bytes: usize| {
        let rest = request("POST /", &["x: "], &body).len() - body.len();
        request("POST /", &[&format!("x: {}", "x".repeat(bytes - rest))], &body)
    };
    let mut connection = Connection::open(served.address).await;
    for _ in 0..2 {
        assert!(connection.call(&with_head(32_768)).await.ok() == body);
    }
    assert_eq!(connection.call(&with_head(32_769)).await.problem(), "431 headers-too-large no");
    let long_path = format!("GET /{}", "x".repeat(4 << 20));
    assert_eq!(call(served.address, &long_path, &[], "").await.problem(), "431 headers-too-large no");
}

#[tokio::test]
async fn requests_in_a_pipeline_are_answered_in_order() {
    let served = Served::new(bind().await, echo());
    let mut connection = Connection::open(served.address).await;
    connection.send(&(0..1_000).map(|number| request("POST /", &[], &number.to_string())).collect::<String>()).await;
    for number in 0..1_000 {
        assert_eq!(connection.response().await.ok(), number.to_string());
    }
}

/// Writes a new certificate and its key, and returns a client that trusts only this certificate.
pub fn certify(cert_file: &Path, key_file: &Path) -> TlsConnector {
    let certified = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    std::fs::write(cert_file, format!("\u{feff}{}", certified.cert.pem().replace('\n', "\r\n"))).unwrap();
    // PowerShell writes UTF-16.
    let key = format!("\u{feff}{}", certified.signing_key.serialize_pem());
    std::fs::write(key_file, key.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>()).unwrap();
    let mut roots = RootCertStore::empty();
    roots.add(certified.cert.der().clone()).unwrap();
    #[allow(deprecated, reason = "rustls deprecates ring, which casty uses for all TLS")]
    let builder = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
    Arc::new(builder.with_safe_default_protocol_versions().unwrap().with_root_certificates(roots).with_no_client_auth())
        .into()
}

pub async fn connect(served: &Served, client: &TlsConnector) -> Option<Connection<TlsStream<TcpStream>>> {
    let socket = TcpStream::connect(served.address).await.unwrap();
    Some(Connection(BufReader::new(client.connect("localhost".try_into().unwrap(), socket).await.ok()?)))
}

#[tokio::test]
async fn tls_carries_calls_and_streams_and_its_certificate_can_be_renewed() {
    let folder = tempfile::tempdir().unwrap();
    let [cert, key] = ["cert.pem", "key.pem"].map(|name| folder.path().join(name));
    let client = certify(&cert, &key);
    let (_node, accounts) = bank::start(bank::config()).await;
    let router = Router::new().nest_service("/v1", Api::new(Auth::none()).add(routes(&accounts)));
    let served = Served::new(bind().await.tls(&cert, &key).unwrap(), router);
    let mut stream = connect(&served, &client).await.unwrap();
    stream.call(&request("GET /v1/account/ann/balances", &[], "")).await.ok();
    assert_eq!(stream.event().await.unwrap(), "data: 0\n\n");

    let client = certify(&cert, &key);
    let mut connection = eventually(async || connect(&served, &client).await).await;
    assert_eq!(connection.call(&request("POST /v1/account/ann/deposit", &[JSON], r#"{"cents":5}"#)).await.ok(), "5");
    assert_eq!(stream.event().await.unwrap(), "data: 5\n\n");

    let mut with_http2 = (**client.config()).clone();
    with_http2.alpn_protocols = vec![b"http/1.1".to_vec(), b"h2".to_vec()];
    let io = connect(&served, &Arc::new(with_http2).into()).await.unwrap().0.into_inner();
    assert_eq!(io.get_ref().1.alpn_protocol(), Some(&b"h2"[..]));
    http2::send(&mut http2::client(io).await, "GET", "/v1/account/ann/balance", "").await;
    served.stop.cancel();
    assert_eq!(stream.event().await, None);
}

#[tokio::test]
async fn a_server_that_cannot_start_says_why() {
    let taken = bind().await;
    for address in [taken.local_addr().to_string(), "8080".to_owned()] {
        let error = Server::bind(&address).await.unwrap_err().to_string();
        assert!(error.starts_with(&format!("cannot listen on `{address}`: ")), "{error}");
    }
    let folder = tempfile::tempdir().unwrap();
    let [cert, key, other_cert, other_key, missing] =
        ["cert", "key", "cert2", "key2", "missing"].map(|name| folder.path().join(name));
    let _ = (certify(&cert, &key), certify(&other_cert, &other_key));
    for (cert_file, key_file, cause) in [
        (&missing, &key, "missing: No such file"),
        (&key, &cert, "key: it has no valid certificate"),
        (&cert, &cert, "cert: it has no private key"),
        (&cert, &other_key, "name the key of the first certificate"),
    ] {
        let error = bind().await.tls(cert_file, key_file).unwrap_err().to_string();
        assert!(error.contains(cause), "{error}");
    }
}

//! The shop as a service: `casty_http::run` in real processes.

use std::net::SocketAddr;

use casty_launcher::{Signal, send_signal};
use futures_util::future::join_all;
use serde_json::json;
use tokio::io::BufReader;
use tokio::net::TcpStream;
use tokio::sync::watch;

use crate::client::{Connection, JSON, call, eventually, in_time, request};
use crate::process::{Process, output_of, shop};
use crate::systemd::{NOTIFY, listen};

/// Creates shows until the server has closed its port. Each request that was sent must succeed.
async fn create_shows(api: SocketAddr, caller: usize, created: &watch::Sender<Vec<String>>) {
    let (body, mut number) =
        (json!({"seats": 5, "offer": {"cents": 1, "lasts": {"secs": 1, "nanos": 0}}}).to_string(), 0);
    while let Ok(socket) = TcpStream::connect(api).await {
        let mut connection = Connection(BufReader::new(socket));
        loop {
            number += 1;
            let show = format!("show-{}-{caller}-{number}", api.port());
            let response = connection.call(&request(&format!("POST /show/{show}/create"), &[JSON], &body)).await;
            response.ok();
            created.send_modify(|created| created.push(show));
            if response.headers.get("connection").is_some_and(|value| value == "close") {
                break;
            }
        }
    }
}

/// Runs `stop` while callers use a node, and returns the shows that they have created.
async fn under_load(node: &Process, stop: impl Future<Output = ()>) -> Vec<String> {
    let (api, created) = (node.ready().await, watch::Sender::default());
    let stop = async {
        drop(created.subscribe().wait_for(|created: &Vec<String>| created.len() >= 40).await);
        stop.await;
    };
    in_time(async { tokio::join!(join_all((0..4).map(|caller| create_shows(api, caller, &created))), stop) }).await;
    created.borrow().clone()
}

#[tokio::test]
async fn no_request_fails_when_a_node_is_stopped_or_leaves() {
    let folder = tempfile::tempdir().unwrap();
    let systemd = listen(folder.path());
    // An election among starved processes could refuse a request.
    let settings = [NOTIFY, ("CASTY_ELECTION_TIMEOUT", "2s"), ("CASTY_LINK_TIMEOUT", "10s")];
    let mut nodes = Process::cluster(folder.path(), &settings).await;
    let metrics = nodes[0].admin("GET /metrics", "").await;
    assert!(metrics.ok().contains("casty_commit_seconds_bucket{system=\"shop\",le=\"0.001\"}"), "{metrics:?}");

    let mut stream = Connection::open(nodes[2].ready().await).await;
    stream.call(&request("GET /show/hamlet/live", &[], "")).await.ok();
    let mut shows = under_load(&nodes[2], async { nodes[2].signal(Signal::TERM) }).await;
    while stream.event().await.is_some() {}
    assert_eq!(nodes.remove(2).exit_code().await, Some(0));
    systemd.after("STOPPING=1").await;
    let mut states = systemd.all();
    states.retain(|assignment| !assignment.starts_with("STATUS="));
    assert_eq!(states, ["READY=1", "READY=1", "READY=1", "STOPPING=1"]);

    nodes.push(Process::start(folder.path(), 2, &nodes, &settings).await);
    nodes[2].ready().await;
    let leave = async { assert_eq!(nodes[0].admin("POST /api/v1/leave", r#"{"node": "node-1"}"#).await.status, 202) };
    shows.extend(under_load(&nodes[1], leave).await);
    nodes[1].log.after("this node has left the cluster").await;
    systemd.after("STATUS=Has left the cluster").await;
    let probes = [nodes[1].admin("GET /livez", "").await.status, nodes[1].admin("GET /readyz", "").await.status];
    assert_eq!(probes, [200, 503], "a supervisor must not restart it");
    let two_are_left = "The cluster has 2 of the 3 nodes that `expected_size` asks for. All groups answer.";
    eventually(async || (nodes[0].report().await["health"]["headline"] == two_are_left).then_some(())).await;
    nodes[1].signal(Signal::TERM);
    assert_eq!(nodes[1].exit_code().await, Some(0));

    let api = nodes[2].ready().await;
    for show in shows {
        assert_eq!(call(api, &format!("GET /show/{show}/seats"), &[], "").await.json()["free"], 5, "{show}");
    }
}

#[tokio::test]
async fn a_node_serves_through_its_delay_until_a_second_signal() {
    let folder = tempfile::tempdir().unwrap();
    let alone = [("CASTY_EXPECTED_SIZE", "1"), ("CASTY_SEEDS", ""), ("CASTY_HTTP_SHUTDOWN_DELAY", "1h")];
    let mut node = Process::start(folder.path(), 0, &[], &alone).await;
    let api = node.ready().await;
    node.signal(Signal::TERM);
    eventually(async || (node.admin("GET /readyz", "").await.status == 503).then_some(())).await;
    call(api, "GET /show/hamlet/seats", &[], "").await.ok();
    eventually(async || (node.report().await["health"]["findings"][0]["kind"] == "node_stopping").then_some(())).await;
    node.signal(Signal::INT);
    assert_eq!(node.exit_code().await, Some(1));
    node.log.after("error: stopped at once").await;
}

#[tokio::test]
async fn a_node_says_what_it_waits_for_until_a_signal() {
    let folder = tempfile::tempdir().unwrap();
    let mut node = Process::start(folder.path(), 0, &[], &[]).await;
    let health = node.report().await["health"].clone();
    assert!(
        health["status"] == "unknown" && health["advice"].as_str().unwrap().starts_with("It waits for enough nodes"),
        "{health}"
    );
    assert_eq!([node.admin("GET /livez", "").await.status, node.admin("GET /readyz", "").await.status], [200, 503]);
    for path in ["stuck", "can-stop?node=node-0", "entities?type=show"] {
        assert_eq!(node.admin(&format!("GET /api/v1/{path}"), "").await.status, 503, "{path}");
    }
    node.signal(Signal::TERM);
    assert_eq!(node.exit_code().await, Some(0));
}

#[tokio::test]
async fn the_status_is_degraded_while_a_file_of_tokens_would_prevent_the_next_start() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("api.tokens");
    let valid = "ann 0123456789abcdef0123";
    std::fs::write(&file, valid).unwrap();
    let alone = [("CASTY_EXPECTED_SIZE", "1"), ("CASTY_SEEDS", ""), ("CASTY_SHOP_TOKENS_FILE", "api.tokens")];
    let node = Process::start(folder.path(), 0, &[], &alone).await;
    node.ready().await;
    for (content, status, text) in [("ann", "degraded", "api.tokens:1"), (valid, "ok", "")] {
        std::fs::write(&file, content).unwrap();
        let fits = |health: &serde_json::Value| health["status"] == status && health.to_string().contains(text);
        eventually(async || fits(&node.report().await["health"]).then_some(())).await;
    }
}

#[tokio::test]
async fn a_node_that_the_cluster_has_removed_exits_with_an_error() {
    let folder = tempfile::tempdir().unwrap();
    let alone = [("CASTY_EXPECTED_SIZE", "1"), ("CASTY_SEEDS", ""), ("CASTY_REMOVE_AFTER", "5s")];
    let founder = [Process::start(folder.path(), 0, &[], &alone).await];
    founder[0].ready().await;
    let mut observer = Process::start(folder.path(), 1, &founder, &[alone[0], ("CASTY_OBSERVER", "true")]).await;
    observer.ready().await;
    observer.signal(Signal::STOP);
    founder[0].log.after("command=Remove").await;
    observer.signal(Signal::CONT);
    assert_eq!(observer.exit_code().await, Some(1));
    assert!(observer.log.after("error: ").await.contains("removed"));
}

#[tokio::test]
async fn wrong_settings_are_sentences_and_have_their_own_exit_code() {
    let refusal = async |settings: &[(&str, &str)]| {
        let mut command = shop();
        command
            .arg("node")
            .envs([("CASTY_BIND", "127.0.0.1:0"), ("CASTY_TLS_INSECURE", "true")])
            .env("RUST_LOG", "off");
        command.envs(settings.iter().copied());
        let output = output_of(command).await;
        assert_eq!(output.status.code(), Some(78), "{output:?}");
        String::from_utf8(output.stderr).unwrap()
    };
    let both = refusal(&[("CASTY_REMOVE_AFTER", "600"), ("CASTY_HTTP_BACKUP_KEEP", "all")]).await;
    assert!(
        both.starts_with("error: CASTY_HTTP_BACKUP_KEEP: ")
            && both.contains("\nerror: CASTY_REMOVE_AFTER: cannot read `600`"),
        "{both}"
    );
    assert!(refusal(&[("CASTY_HTTP_API", "8080")]).await.starts_with("error: CASTY_HTTP_API: "));
    assert!(refusal(&[("CASTY_HTTP_CERT_FILE", "cert.pem")]).await.ends_with("set both\n"));
    let missing = refusal(&[("CASTY_HTTP_TOKENS_FILE", "missing")]).await;
    assert!(missing.starts_with("error: CASTY_HTTP_TOKENS_FILE: cannot read the file: "), "{missing}");
}

#[tokio::test]
async fn the_reader_of_the_example_can_kill_a_node_and_watch() {
    let mut demo = casty_launcher::Process::start(&mut shop()).unwrap();
    let output = &demo.stdout;
    let folder = output.after("Their data and logs are in ").await;
    let console = output.after("Console   http://").await;
    let (admin, token) = console.split_once("/#token=").unwrap();
    let (admin, token) = (admin.parse().unwrap(), format!("authorization: Bearer {token}"));
    let report = async || call(admin, "GET /api/v1/cluster", &[&token], "").await.json();
    eventually(async || (report().await["health"]["status"] == "ok").then_some(())).await;

    send_signal(output.after("kill -9 ").await.parse().unwrap(), Signal::KILL).unwrap();
    output.after("node-3 has ended").await;
    eventually(async || {
        (report().await["health"]["headline"] == "node-3 is unreachable. All groups answer.").then_some(())
    })
    .await;
    let pause = output.after("last failover paused ").await;
    assert!(pause.split_once(" ms").unwrap().0.parse::<u64>().is_ok(), "{pause}");
    let sold = async || {
        let audited = |line: &String| line.contains("last failover") && line.contains("audit ok: cards");
        output.all().into_iter().rfind(audited)?.split_once(" tickets sold")?.0.parse::<u64>().ok()
    };
    let before = eventually(async || sold().await).await;
    eventually(async || sold().await.filter(|sold| *sold > before)).await;
    assert!(!output.all().concat().contains("AUDIT FAILED"), "{:#?}", output.all());

    // The provider charges a card, and no wallet gets the money.
    std::fs::write(format!("{}/provider/00.1000000", folder.trim_end_matches('.')), "").unwrap();
    output.after("AUDIT FAILED: customers have spent ").await;

    demo.signal(Signal::INT).unwrap();
    assert!(in_time(demo.wait()).await.unwrap().success());
    assert!(TcpStream::connect(admin).await.is_err() && !std::fs::exists(folder.trim_end_matches('.')).unwrap());
}

//! The tests of the example `traces`. They share its subscriber, so each has traces of its own.
#![allow(clippy::unwrap_used)]

mod durable;

use std::sync::Once;
use std::time::Duration;

use casty::cluster::{Client, ClientConfig};
use opentelemetry::trace::Status;
use tokio::time::timeout;

use super::*;

const PATIENCE: Duration = Duration::from_secs(60);

static SUBSCRIBER: Once = Once::new();

const WHOLE: [&str; 9] = [
    "POST /account/{id}/equal",
    "  ask account/bank::Equal",
    "    serve account/bank::Equal",
    "      handler",
    "        ask account/bank::Balance",
    "          serve account/bank::Balance",
    "            handler",
    "            commit",
    "      commit",
];

async fn cluster(configure: impl Fn(usize, NodeConfig) -> NodeConfig) -> (Vec<Node>, Entities<Account>) {
    SUBSCRIBER.call_once(install_subscriber);
    let (nodes, accounts) =
        start_nodes(|number, config| configure(number, config.election_timeout(Duration::from_secs(2)))).await.unwrap();
    for node in &nodes {
        node.entities::<Account>("account").start().await.unwrap();
    }
    (nodes, accounts)
}

async fn traced(address: SocketAddr, account: &str, trace: u128, spans: usize) -> Vec<String> {
    call(address, account, trace, true).await.unwrap();
    timeout(PATIENCE, tree(trace, spans)).await.unwrap().unwrap()
}

/// Waits until this node leads a group, and returns the id of an account in it.
async fn led_by(node: &Node, accounts: &Entities<Account>) -> String {
    let leads = |id: &String| node.leaders().contains(&(accounts.group_of(id), Some(node.id())));
    let mut attempts = tokio::time::interval(Duration::from_millis(20));
    let found = async {
        loop {
            attempts.tick().await;
            if let Some(id) = (0..200).map(|number| format!("ann-{number}")).find(leads) {
                return id;
            }
        }
    };
    timeout(PATIENCE, found).await.unwrap()
}

async fn client_of(node: &Node) -> (Client, SocketAddr) {
    let client = Client::connect(ClientConfig::new([node.address()]).tls(Tls::insecure()).propagator(OpenTelemetry))
        .await
        .unwrap();
    let address = serve(&client.entities("account").await.unwrap()).await.unwrap();
    (client, address)
}

/// Returns whether all lines of a whole trace are there, in their order. After an election, a request is served twice.
fn is_whole(lines: &[String]) -> bool {
    let mut lines = lines.iter();
    WHOLE.iter().all(|expected| lines.any(|line| line == expected))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_trace_follows_a_request_from_http_to_each_node_and_from_a_client() {
    let (nodes, accounts) = cluster(|_, config| config).await;
    let (address, (_client, through_client)) = (serve(&accounts).await.unwrap(), client_of(&nodes[1]).await);
    for (node, trace) in nodes.iter().zip([100, 110, 120]) {
        let account = led_by(node, &accounts).await;
        call(address, &account, trace + 2, false).await.unwrap();
        for (address, trace) in [(address, trace), (through_client, trace + 1)] {
            let lines = traced(address, &account, trace, WHOLE.len()).await;
            assert!(is_whole(&lines), "{lines:#?}");
        }
    }
    accounts.entity("ann").equal("bob".into()).await.unwrap();
    let spans = SPANS.borrow().clone();
    let of_requests = spans.iter().filter(|span| span.name.contains("account/"));
    for span in of_requests {
        let trace = u128::from_be_bytes(span.span_context.trace_id().to_bytes());
        assert!(trace < 1_000 && trace % 10 != 2, "an unsampled or untraced request has a span: {span:?}");
        assert!(!format!("{:?}", span.attributes).contains("ann"), "the id is recorded: {span:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_request_that_fails_marks_its_span() {
    let (_nodes, accounts) = cluster(|_, config| config).await;
    // The account asks itself, which is refused.
    traced(serve(&accounts).await.unwrap(), "bob", 200, 7).await;
    let is_refused = |span: &SpanData| span.span_context.trace_id() == 200.into() && span.status != Status::Unset;
    let refused: Vec<_> = SPANS.borrow().iter().filter(|span| is_refused(span)).map(|span| span.name.clone()).collect();
    assert_eq!(refused, ["ask account/bank::Balance"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_trace_ends_before_an_older_node_and_the_request_does_not() {
    let (nodes, accounts) = cluster(|number, config| if number == 2 { config.level_newest(0) } else { config }).await;
    let (address, (_client, through_client)) = (serve(&accounts).await.unwrap(), client_of(&nodes[1]).await);
    let account = led_by(&nodes[2], &accounts).await;
    assert_eq!(traced(through_client, &account, 300, 2).await, WHOLE[..2]);
    let lines = traced(address, &account, 301, 2).await;
    // The group may have got another leader meanwhile.
    assert!(
        lines == WHOLE[..2] || !nodes[0].leaders().contains(&(accounts.group_of(&account), Some(nodes[2].id()))),
        "{lines:#?}"
    );
}

//! The health of a cluster, as each of its nodes reports it.

use std::time::Duration;

use casty::prelude::*;
use serde_json::{Value, json};

use crate::bank::{Account, Desk, config};
use crate::client::{call, eventually, in_time};

async fn cluster(size: usize, configure: impl Fn(usize, NodeConfig) -> NodeConfig) -> Vec<Node> {
    let mut nodes: Vec<Node> = Vec::new();
    for number in 1..=size {
        let config = config(number)
            .expected_size(size)
            .groups(3)
            .remove_after(Duration::from_secs(600))
            .seeds(nodes.iter().map(Node::address));
        nodes.push(Node::start(configure(number, config)).await.unwrap());
    }
    for node in &nodes {
        node.ready().await.unwrap();
    }
    nodes
}

fn sentence(report: &Value) -> String {
    ["status", "headline", "advice"].map(|part| report["health"][part].as_str().unwrap()).join(" | ")
}

fn has_event(report: &Value, text: &str) -> bool {
    report["events"].as_array().unwrap().iter().any(|event| event["text"].as_str().unwrap().contains(text))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_report_follows_crashes_and_a_return() {
    let folder = tempfile::tempdir().unwrap();
    let on_disk = |number, config: NodeConfig| config.data_dir(folder.path().join(format!("{number}")));
    let mut nodes = cluster(3, on_disk).await;
    let (desk, accounts) = (Desk::of(&nodes[0]).await, nodes[0].entities::<Account>("account").start().await.unwrap());
    for number in 0..30 {
        accounts.keyed(format!("ann-{number}"), "open").open(1).await.unwrap();
    }
    let is_whole = |report: &Value| {
        sentence(report) == "ok | All 3 nodes are up. | Any 1 node may fail."
            && (0..3)
                .all(|at| report["nodes"][at]["stop"]["allowed"] == true && report["nodes"][at]["details"].is_object())
    };
    let report = desk.until("cluster", is_whole).await;
    let sum = |counts: &Value| counts.as_array().unwrap().iter().map(|count| count.as_u64().unwrap()).sum::<u64>();
    assert!(
        report["handlers"][0]["message"] == "admin::bank::Open" && sum(&report["handlers"][0]["time"]["counts"]) >= 30,
        "{report}"
    );
    let details = &report["nodes"][2]["details"];
    assert!(
        sum(&details["sync_time"]["counts"]) > 0
            && details["disk"]["total_bytes"].as_u64() > details["disk"]["used_bytes"].as_u64()
    );
    assert_eq!((&report["types"][0]["name"], report["groups"].as_array().unwrap().len()), (&json!("account"), 4));

    let address = nodes.pop().unwrap().address();
    let degraded = "degraded | node-3 is unreachable. All groups answer. | No other node may fail.";
    let report =
        desk.until("cluster", |report| sentence(report) == degraded && has_event(report, " leads group")).await;
    let lost = &report["nodes"][2];
    assert_eq!(lost["removal_ms"].as_u64().unwrap() - lost["unreachable_since_ms"].as_u64().unwrap(), 600_000);
    assert!(
        lost["address"] == address && lost["details"].is_null() && has_event(&report, "node-3 became unreachable"),
        "{report}"
    );
    let stop = desk.get("can-stop?node=node-2").await.json();
    assert!(
        stop["allowed"] == false && stop["reason"].as_str().unwrap().starts_with("Stopping node-2 would stop 4 groups"),
        "{stop}"
    );

    let again = || Node::start(on_disk(3, config(3)).expected_size(3).seeds([nodes[0].address()]));
    nodes.push(eventually(async || again().await.ok()).await);
    assert!(has_event(&desk.until("cluster", is_whole).await, "node-3 is reachable again"));

    nodes.truncate(1);
    let unknown = "unknown | This node reaches 1 of 3 nodes and cannot judge the cluster. | Ask another node.";
    let report = desk.until("cluster", |report| sentence(report) == unknown).await;
    assert_eq!(
        (&report["health"]["findings"][0]["kind"], &report["groups"][1]["spare"]),
        (&json!("node_unreachable"), &json!(-1))
    );
    assert_eq!(desk.get("entity?type=account&id=ann-1").await.status, 503);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_older_node_has_no_details_and_only_a_program_that_waits_for_it_leaves() {
    let nodes = cluster(3, |number, config| if number == 3 { config.level_newest(0) } else { config }).await;
    let desk = Desk::of(&nodes[0]).await;
    let has_settled = |report: &Value| {
        let leaders = || report["groups"].as_array().unwrap().iter().map(|group| &group["leader"]);
        report["health"]["status"] == "ok"
            && report["nodes"][1]["details"].is_object()
            && leaders().any(|leader| leader == "node-3")
    };
    let report = desk.until("cluster", has_settled).await;
    assert!(report["nodes"][2]["details"].is_null() && report["health"]["may_fail"] == 1, "{report}");
    // A cluster that has just started may have other notes too.
    let findings = report["health"]["findings"].as_array().unwrap();
    let older = findings.iter().find(|finding| finding["kind"] == "mixed_releases").unwrap();
    assert!(older["text"].as_str().unwrap().starts_with("node-3 "), "{older}");
    assert!(report["nodes"][1]["stop"]["reason"].as_str().unwrap().contains("runs casty 0.1.0"), "{report}");

    for node in ["node-2", "node-3"] {
        let refused = desk.post("leave", json!({"node": node})).await;
        assert!(refused.status == 409 && refused.detail().contains("does not take this request"), "{refused:?}");
    }
    let asked = nodes[1].monitor().asked_to_leave();
    let accepted = desk.post("leave", json!({"node": "node-2"})).await;
    assert!(accepted.status == 202 && format!("{accepted:?}").contains("2 instead of 3 replicas"), "{accepted:?}");
    in_time(asked).await;
}

#[tokio::test]
async fn the_status_is_not_ok_while_the_probe_of_readiness_fails() {
    let nodes = cluster(1, |_, config| config).await;
    let desk = Desk::of(&nodes[0]).await;
    for (is_ready, status, probe) in [(false, "degraded", 503), (true, "ok", 200)] {
        desk.admin.set_ready(is_ready);
        desk.until("cluster", |report| report["health"]["status"] == status).await;
        assert_eq!(call(desk.address, "GET /readyz", &[], "").await.status, probe);
    }
}

#[tokio::test]
async fn the_probe_of_readiness_fails_on_a_node_without_a_majority_and_that_of_liveness_passes() {
    let mut nodes = cluster(3, |_, config| config).await;
    let desk = Desk::of(&nodes[0]).await;
    assert_eq!(call(desk.address, "GET /readyz", &[], "").await.status, 200);

    nodes.truncate(1);
    let mut probes = tokio::time::interval(Duration::from_millis(100));
    in_time(async {
        while call(desk.address, "GET /readyz", &[], "").await.status != 503 {
            probes.tick().await;
        }
    })
    .await;
    assert_eq!(call(desk.address, "GET /livez", &[], "").await.status, 200);
    assert!(nodes[0].is_serving());
}

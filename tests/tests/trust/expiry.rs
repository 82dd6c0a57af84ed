//! The findings about certificates, and their remedy.

use std::time::Duration;

use casty::monitor::{FindingKind, Health, Status};
use casty_tests::cluster::{Cluster, config, node, ready};
use casty_tests::health::{all_is_well, finding_about, health_with};

use crate::certificates::Authority;

/// Starts three nodes with certificates. That of the third one lasts this long.
async fn cluster(ca: &Authority, lasting: Duration) -> Cluster {
    let mut cluster = Cluster::empty().await;
    for number in 1..=3 {
        let name = format!("node-{number}");
        let tls = if number == 3 { ca.short_lived(&name, lasting).0 } else { ca.node(&name) };
        let seeds: Vec<_> = cluster.live().map(|(_, node)| node.address()).collect();
        cluster.add(node(config(number, 3).tls(tls).seeds(seeds)).await);
    }
    for (_, node) in cluster.live() {
        ready(node).await;
    }
    cluster
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_certificate_that_expires_soon_is_renewed_without_a_restart() {
    let ca = Authority::new();
    let cluster = cluster(&ca, Duration::from_secs(3 * 86_400 + 600)).await;
    finding_about(cluster.node(0), Status::Degraded, FindingKind::CertificateExpiring, &["node-3", "3 days"]).await;
    ca.node("node-3");
    all_is_well(cluster.node(0)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_may_not_stop_while_its_links_could_not_open_again() {
    let ca = Authority::new();
    let cluster = cluster(&ca, Duration::from_secs(10)).await;
    let monitor = cluster.node(0).monitor();
    let faults: [(&str, &dyn Fn()); 4] = [
        ("expired", &|| {}),
        ("node-3.key", &|| ca.corrupt_key("node-3")),
        ("only for clients", &|| drop(ca.caller("node-3"))),
        ("other.example.org", &|| drop(ca.for_host("node-3", "other.example.org"))),
    ];
    for (cause, provoke) in faults {
        provoke();
        let names_cause = |health: &Health| health.findings.iter().any(|finding| finding.remedy.contains(cause));
        health_with(cluster.node(0), names_cause).await;
        finding_about(cluster.node(0), Status::Degraded, FindingKind::CertificateInvalid, &["node-3"]).await;
        let stop = monitor.can_stop("node-3").await.unwrap();
        assert!(!stop.allowed && stop.reason.starts_with("node-3 could not start again"), "{stop:?}");
        if cause == "expired" {
            let stop = monitor.can_stop("node-2").await.unwrap();
            assert!(!stop.allowed && stop.reason.starts_with("node-2 could not link to node-3"), "{stop:?}");
        }
        ca.node("node-3");
        all_is_well(cluster.node(0)).await;
    }
}

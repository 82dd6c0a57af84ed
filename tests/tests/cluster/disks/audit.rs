//! Opens the audit log and the `monitor` file that release 0.1.3 wrote.

use std::time::Duration;

use casty::cluster::GroupId;
use casty::monitor::{AuditQuery, AuditedChange};
use casty_tests::cluster::{Cluster, DEADLINE, Folders};
use casty_tests::fixtures::{text, unpack};
use serde_json::{Value, json};
use tokio::time::interval;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_audit_log_and_the_events_of_level_3_open_whole() {
    let folders = Folders::new(1);
    unpack("8e07ee94/audit.redb", &folders.path(0).join("casty.redb"));
    unpack("8e07ee94/audit.monitor", &folders.path(0).join("monitor"));
    let written: Value = serde_json::from_str(&text("8e07ee94/audit.json")).unwrap();
    let cluster = Cluster::start_in_with(&folders, |config| config.build("v3").audit_keep(Duration::MAX)).await;
    let monitor = cluster.node(0).monitor();
    assert_eq!(cluster.status(0, GroupId::META).snapshot_index, Some(17), "the later entries come from the log");

    let mut query = AuditQuery::default();
    assert_eq!(json!(monitor.audit(&query).await.unwrap().entries), written["entries"]);
    // The two imports have only the hash of this id.
    query.id = Some("299".into());
    let imports = monitor.audit(&query).await.unwrap().entries;
    assert!(imports.iter().map(|entry| (entry.number, entry.entities[0].is_certain)).eq([(11, true), (5, true)]));
    assert_eq!(AuditedChange::new(&monitor, "olga", "refund", "").begin().await.unwrap(), Some(13));

    // The node reads the file in the background. Its charts have expired, but it is only accepted if they decode too.
    let mut polls = interval(Duration::from_millis(50));
    let deadline = polls.tick().await + DEADLINE;
    while !monitor.cluster().await.events.iter().any(|event| event.text.contains("v3 instead of v2")) {
        assert!(polls.tick().await < deadline, "the node does not know its earlier build");
    }
    let events: Vec<_> = monitor.cluster().await.events.iter().map(|event| json!(event)).collect();
    for event in written["events"].as_array().unwrap() {
        assert!(events.contains(event), "{event} is not among {events:#?}");
    }
}

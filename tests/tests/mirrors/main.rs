//! Mirrors into a sink in memory. Several actors of this test program have one wire name, so it is a program of its own.

#![cfg(test)]

mod clusters;
mod deploys;
mod faults;
#[path = "../../fixtures/8e07ee94/mirror.rs"]
mod program;
mod progress;
mod restores;
mod rows;
mod sink;

use std::time::Duration;

use casty::cluster::{Entities, Node};
use casty::mirror::{Mirror, MirrorError, MirrorReport, Sink};
use casty::monitor::{ExportSummary, JsonLines};
use casty::testkit::{MemorySink, TestCluster};
use casty_tests::cluster::DEADLINE;
use serde_json::Value;
use tokio::time::{interval, timeout};

use self::program::Account;
use self::sink::Scripted;

const HOUR: Duration = Duration::from_secs(3_600);

fn lines() -> JsonLines {
    JsonLines::of::<Account>("account").except(["pin"])
}

async fn start(node: &Node, sink: impl Sink) -> (Entities<Account>, Mirror) {
    let accounts = node.entities("account").start().await.unwrap();
    (accounts, node.mirror("reports", sink).add(lines()).start().await.unwrap())
}

async fn caught_up(mirror: &Mirror) -> Result<(), MirrorError> {
    timeout(3 * DEADLINE, mirror.caught_up()).await.expect("the mirror does not catch up")
}

/// Waits until the report of the only mirror fulfils a condition.
async fn report_with(node: &Node, condition: impl Fn(&MirrorReport) -> bool) -> MirrorReport {
    let mut looks = interval(Duration::from_millis(200));
    let begun = looks.tick().await;
    loop {
        let reports = node.monitor().cluster().await.mirrors.clone();
        if let Some(report) = reports.iter().find(|report| condition(report)) {
            return report.clone();
        }
        assert!(looks.tick().await < begun + 6 * DEADLINE, "{reports:#?}");
    }
}

/// Asserts that a sink has the rows of an export, and no others.
async fn assert_equal(node: &Node, lines: JsonLines, sink: &MemorySink) {
    let export = node.monitor().export(lines);
    let written = tokio::task::spawn_blocking(move || {
        let mut text = Vec::new();
        export.write_to(&mut text, &mut ExportSummary::default()).unwrap();
        String::from_utf8(text).unwrap()
    });
    let lines: Vec<Value> = written.await.unwrap().lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    for lines in lines.chunk_by(|one, next| one["id"] == next["id"] && one["map"] == next["map"]) {
        let entity_type = lines[0]["type"].as_str().unwrap();
        let id = lines[0]["id"].as_str().unwrap();
        if let Some(map) = lines[0]["map"].as_str() {
            let entries: Vec<_> = lines.iter().map(|line| (line["key"].clone(), line["value"].clone())).collect();
            assert!(sink.entries(entity_type, id, map) == entries, "the map `{map}` of `{id}` differs");
        } else {
            let mut fields = lines[0]["fields"].as_object().unwrap().clone();
            let masked = lines[0]["hidden"].as_object().cloned().unwrap_or_default();
            fields.extend(masked.into_iter().filter(|(_, value)| !value.is_null()));
            assert_eq!(sink.fields(entity_type, id), Some(fields.into()), "{id}");
        }
    }
    assert_eq!(sink.rows(), lines.len());
}

/// A test cluster whose mirror has caught up.
struct Stage {
    cluster: TestCluster,
    accounts: Entities<Account>,
    mirror: Mirror,
    sink: Scripted,
}

impl Stage {
    async fn start() -> Self {
        Self::with_backlog(64 << 20).await
    }

    async fn with_backlog(bytes: u64) -> Self {
        let cluster = TestCluster::start().await;
        let accounts = cluster.entities("account").await;
        let sink = Scripted::default();
        let mirror =
            cluster.node().mirror("reports", sink.clone()).add(lines()).backlog_max(bytes).start().await.unwrap();
        caught_up(&mirror).await.unwrap();
        Self { cluster, accounts, mirror, sink }
    }

    async fn assert_catches_up(&self) {
        caught_up(&self.mirror).await.unwrap();
        assert_equal(self.cluster.node(), lines(), &self.sink.rows).await;
    }
}

//! Tests the command `casty recover`. The tests of `casty::admin` cover the details of recovery from folders.

use std::process::{Command, Output};
use std::time::Duration;

use casty::cluster::{Node, NodeConfig};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

const SECRET: &str = "sixteen bytes or more";

async fn node(number: usize, seed: &str) -> Node {
    let config = NodeConfig::new("127.0.0.1:0").node_id(format!("node-{number}")).expected_size(3);
    Node::start(config.seeds([seed]).secret(SECRET).cluster_name("bank")).await.unwrap()
}

async fn casty(arguments: &[&str]) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_casty-test-command"));
    command.arg("recover").args(arguments);
    spawn_blocking(move || command.output()).await.unwrap().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_last_node_of_three_continues_all_groups() {
    let first = node(1, "127.0.0.1:1").await;
    let address = first.address();
    let others = [node(2, &address).await, node(3, &address).await];
    for node in others.iter().chain([&first]) {
        timeout(Duration::from_secs(20), node.ready()).await.unwrap().unwrap();
    }
    drop(others);
    let folder = tempfile::tempdir().unwrap();
    let secret = folder.path().join("secret");
    std::fs::write(&secret, format!("{SECRET}\n")).unwrap();
    let groups: Vec<String> = first.placements().iter().map(|placement| placement.group.to_string()).collect();
    let mut arguments = vec!["--running", &address, "--cluster", "bank", "--secret", secret.to_str().unwrap()];
    arguments.push("meta");
    let named = casty(&arguments).await;
    arguments.pop();
    let found = casty(&arguments).await;
    assert!(named.status.success() && found.status.success(), "{named:?} {found:?}");
    let said = String::from_utf8_lossy(&[named.stdout, found.stdout].concat()).into_owned();
    assert_eq!(said.lines().count(), groups.len(), "{said}");
    assert!(said.starts_with("group meta: continues on node-1 up to entry "), "{said}");
    arguments.extend(groups.iter().map(String::as_str));
    assert!(
        said.contains(
            "1 of 3 replicas found; THE LAST ACKNOWLEDGED CHANGES MAY BE LOST; removed node-2; removed node-3"
        ),
        "{said}"
    );
    timeout(Duration::from_secs(20), first.ready()).await.unwrap().unwrap();
    let again = casty(&arguments).await;
    assert!(again.status.success(), "{again:?}");
    let said = String::from_utf8_lossy(&again.stdout).into_owned();
    assert!(said.lines().all(|line| line.contains("needs no recovery")), "{said}");

    arguments.push("--json");
    let report: serde_json::Value = serde_json::from_slice(&casty(&arguments).await.stdout).unwrap();
    assert_eq!(report["skipped"].as_array().unwrap().len(), groups.len(), "{report}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_of_the_cluster_is_restored_under_another_name() {
    let node = Node::start(NodeConfig::new("127.0.0.1:0").node_id("node-1").secret(SECRET)).await.unwrap();
    timeout(Duration::from_secs(20), node.ready()).await.unwrap().unwrap();
    let folder = tempfile::tempdir().unwrap();
    let [backup, into] = ["backup", "new"].map(|name| folder.path().join(name).to_str().unwrap().to_owned());
    node.backup_cluster(&backup).await.unwrap();
    let done = casty(&["--into", &into, "--as", "copy", &backup]).await;
    let said = String::from_utf8_lossy(&done.stdout).into_owned();
    assert!(
        done.status.success() && said.starts_with("recovered the cluster \"copy\" with the node node-1"),
        "{done:?}"
    );
    assert_eq!(said.lines().filter(|line| line.ends_with("; complete")).count(), 2, "{said}");
}

#[tokio::test]
async fn wrong_arguments_are_refused_before_anything_is_done() {
    for (arguments, why) in [
        (&["--running", "127.0.0.1:1", "--insecure", "metta"][..], "expected a number, or `meta`"),
        (&["--running", "127.0.0.1:1", "meta"], "secret"),
        (&["--running", "127.0.0.1:1", "--into", "folder", "meta"], "cannot be used with"),
        (&["--running", "127.0.0.1:1", "--insecure", "--paused"], "cannot be used with"),
        (&["folder"], "--into <DIR>"),
    ] {
        let refused = casty(arguments).await;
        assert_eq!(refused.status.code(), Some(2), "{refused:?}");
        assert!(String::from_utf8_lossy(&refused.stderr).contains(why), "{refused:?}");
    }
}

//! Continues a mirror whose tables and views release 0.1.3 wrote.

#[expect(dead_code, reason = "its `main` wrote the fixture")]
#[path = "../../../fixtures/8e07ee94/reports.rs"]
mod fixture;

use std::fs;

use casty_tests::cluster::{Cluster, DEADLINE, Folders};
use casty_tests::fixtures::unpack;
use casty_tests::postgres::Postgres;
use tempfile::NamedTempFile;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_mirror_of_level_3_continues_on_its_dump_without_a_new_copy() {
    let Some(server) = spawn_blocking(Postgres::start).await.unwrap() else { return };
    let sql = |script: &str| -> Vec<String> {
        let printed = server.psql(&format!("\\set ON_ERROR_STOP on\nSET search_path = reports;\n{script}"));
        printed.unwrap().lines().map(str::to_owned).collect()
    };
    let dump = NamedTempFile::new().unwrap();
    unpack("8e07ee94/reports.sql", dump.path());
    let dump = fs::read_to_string(dump).unwrap();
    // An older `psql` does not know the backslash commands of the dump.
    sql(&dump.lines().filter(|line| !line.starts_with('\\')).collect::<Vec<_>>().join("\n"));
    let balances = || sql("SELECT id, cents FROM account ORDER BY id");
    assert_eq!(balances(), ["ann|10", "bob|7", "gone|1"]);
    let last_write_of_bob = || sql("SELECT xmin FROM casty_entities WHERE id = 'bob'");
    let restored = last_write_of_bob();

    let folders = Folders::new(1);
    unpack("8e07ee94/reports.redb", &folders.path(0).join("casty.redb"));
    let cluster = Cluster::start_in(&folders).await;
    let (accounts, mirror) = fixture::start(cluster.node(0), &server).await;
    timeout(DEADLINE, mirror.caught_up()).await.unwrap().unwrap();
    assert_eq!(balances(), ["ann|13", "bob|7", "new|2"]);
    assert_eq!(sql("SELECT id, value FROM account_lines ORDER BY id, key"), ["ann|5", "ann|5", "ann|3"]);
    assert_eq!(sql("SELECT id, value FROM account_past"), ["bob|7"]);
    assert_eq!(last_write_of_bob(), restored);

    accounts.entity("bob").book(4, 1).await.unwrap();
    timeout(DEADLINE, mirror.caught_up()).await.unwrap().unwrap();
    assert_eq!(sql("SELECT id FROM rich ORDER BY id"), ["ann", "bob"]);
}

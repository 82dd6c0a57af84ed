//! Continues a mirror whose tables and views an earlier release wrote.

#[expect(dead_code, reason = "its `main` wrote the fixtures")]
#[path = "../../../fixtures/8e07ee94/reports.rs"]
mod fixture;

use std::fs;

use casty::mirror::ValueKind;
use casty::monitor::{FindingKind, Status};
use casty_tests::cluster::Folders;
use casty_tests::fixtures::unpack;
use casty_tests::health::{all_is_well, finding_about};
use tempfile::NamedTempFile;

use self::fixture::account::Account;
use super::*;

/// The database of a fixture, and the folder of the node that has fed it.
struct Released {
    server: Postgres,
    folders: Folders,
}

impl Released {
    async fn restore(release: &str) -> Option<Self> {
        let released = Self { server: spawn_blocking(Postgres::start).await.unwrap()?, folders: Folders::new(1) };
        let dump = NamedTempFile::new().unwrap();
        unpack(&format!("{release}/reports.sql"), dump.path());
        let dump = fs::read_to_string(dump).unwrap();
        // An older `psql` does not know the backslash commands of the dump.
        released.sql(&dump.lines().filter(|line| !line.starts_with('\\')).collect::<Vec<_>>().join("\n"));
        released.sql(
            "CREATE USER writer; GRANT USAGE ON SCHEMA reports TO writer;
            GRANT SELECT, INSERT, UPDATE, DELETE ON casty_cluster, casty_positions, casty_entities, casty_entries TO writer",
        );
        unpack(&format!("{release}/reports.redb"), &released.folders.path(0).join("casty.redb"));
        Some(released)
    }

    #[track_caller]
    fn sql(&self, script: &str) -> Vec<String> {
        let printed = self.server.psql(&format!("\\set ON_ERROR_STOP on\nSET search_path = reports;\n{script}"));
        printed.unwrap().lines().map(str::to_owned).collect()
    }

    /// Starts the node, whose sink has the fewest rights, and books an amount for Ann.
    async fn book(&self, level: u16, cents: i64) -> (Cluster, Mirror, Arc<Tap>) {
        let cluster =
            Cluster::start_in_with(&self.folders, |config| config.level_max(level).level_after(Duration::ZERO)).await;
        let node = cluster.node(0);
        casty_tests::cluster::eventually(DEADLINE, "the level rises", || node.level() == level).await;
        let accounts = node.entities::<Account>("account").start().await.unwrap();
        let sink = PostgresSink::connect(&format!("{} user=writer", self.server.settings())).await.unwrap();
        let tap = Arc::new(Tap { sink, written: Mutex::default() });
        let mirror =
            node.mirror("reports", tap.clone()).add(JsonLines::of::<Account>("account")).start().await.unwrap();
        timeout(DEADLINE, mirror.caught_up()).await.unwrap().unwrap();

        accounts.entity("ann").book(cents, 1).await.unwrap();
        timeout(DEADLINE, mirror.caught_up()).await.unwrap().unwrap();
        (cluster, mirror, tap)
    }

    /// Returns whether release 0.1.3 would find one position for the parts of Ann's group. It must be able to read them in any case.
    fn has_one_position(&self) -> bool {
        let texts = self.sql("SELECT position FROM casty_positions WHERE part / 128 = (SELECT part / 128 FROM casty_entities WHERE id = 'ann')");
        let positions: Vec<Position> = texts.iter().map(|text| text.parse().unwrap()).collect();
        positions == [positions[0]; 128]
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_mirror_of_level_3_continues_on_its_dump_without_a_new_copy() {
    let Some(released) = Released::restore("8e07ee94").await else { return };
    let balances = || released.sql("SELECT id, cents FROM account ORDER BY id");
    assert_eq!(balances(), ["ann|10", "bob|7", "gone|1"]);
    let last_write_of_bob = || released.sql("SELECT xmin FROM casty_entities WHERE id = 'bob'");
    let restored = last_write_of_bob();

    let (mut cluster, _, tap) = released.book(3, 4).await;
    assert_eq!(balances(), ["ann|17", "bob|7", "new|2"]);
    assert_eq!(
        released.sql("SELECT id, value FROM account_lines ORDER BY id, key"),
        ["ann|5", "ann|5", "ann|3", "ann|4"]
    );
    assert_eq!(released.sql("SELECT id, value FROM account_past"), ["bob|7"]);
    assert!(released.has_one_position(), "a node of 0.1.3 may still lead");
    cluster.stop().await;

    let (cluster, mirror, _) = released.book(4, 1).await;
    assert_eq!(balances(), ["ann|18", "bob|7", "new|2"]);
    assert_eq!(last_write_of_bob(), restored);
    assert!(!released.has_one_position(), "a deposed leader of 0.1.3 must fail");
    let late = tap.written.lock().clone();
    for batch in &late {
        assert!(matches!(tap.write(batch).await, Err(SinkError::Conflict)));
    }

    finding_about(cluster.node(0), Status::Ok, FindingKind::MirrorViewsOutdated, &["`account`", "be slow"]).await;
    released.server.psql(&mirror.views().unwrap()).unwrap();
    mirror.caught_up().await.unwrap();
    all_is_well(cluster.node(0)).await;
    assert_eq!(released.sql("SELECT id FROM rich"), ["ann"]);

    // A program with a time gives the tables their new columns, unless that could break something of the user.
    let mut source = late[0].source().clone();
    let mut opened = source.types[0].fields[0].clone();
    (opened.name, opened.kind) = ("opened".to_owned(), ValueKind::Date);
    source.types[0].fields.push(opened);
    let trigger = "TRIGGER copying BEFORE UPDATE ON casty_entities FOR EACH ROW EXECUTE FUNCTION suppress_redundant_updates_trigger()";
    for (edit, columns) in [
        (format!("CREATE {trigger}"), "0"),
        ("DROP TRIGGER copying ON casty_entities; CREATE PUBLICATION lake FOR TABLE casty_entries".to_owned(), "0"),
        ("DROP PUBLICATION lake".to_owned(), "2"),
    ] {
        released.sql(&edit);
        released.server.psql(&tap.views(&source).unwrap()).unwrap();
        let counts =
            "SELECT count(*) FROM pg_attribute WHERE attname = 'casty_times'; SELECT count(opened) FROM account";
        assert_eq!(released.sql(counts), [columns, "0"], "{edit}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_mirror_of_level_4_continues_on_its_dump_with_current_views() {
    let Some(released) = Released::restore("084210dc").await else { return };
    let (cluster, ..) = released.book(4, 4).await;
    assert_eq!(released.sql("SELECT id, cents FROM account ORDER BY id"), ["ann|17", "bob|7", "new|2"]);
    all_is_well(cluster.node(0)).await;
}

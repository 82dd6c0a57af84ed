//! No file makes an import lose data silently.

#[path = "../../fixtures/3e5f8880/export.rs"]
#[expect(dead_code, reason = "its `main` has written the fixtures")]
mod fixture;

use casty::monitor::JsonLines;
use casty::testkit::TestCluster;

use self::fixture::*;
use crate::library::*;
use crate::repairs::{export, import};

/// Returns a cluster with two ledgers, and the lines of their export.
async fn exported(level: u16) -> (TestCluster, JsonLines, Vec<String>) {
    let cluster = TestCluster::start().configure(|config| config.level_max(level)).await;
    let ledgers = cluster.entities::<Ledger>("ledger").await;
    for id in ["ann", "bob"] {
        ledgers.entity(id).book(1..13, End::Well).await.unwrap();
        ledgers.entity(id).file(vec!["a".to_owned(), "b".to_owned()], 1).await.unwrap();
    }
    let kind = JsonLines::of::<Ledger>("ledger");
    let mut lines: Vec<_> = export(&cluster, &kind).await.split_inclusive('\n').map(str::to_owned).collect();
    // The lines of `ann` come first, and those of one entity keep their order.
    lines.sort_by_key(|line| line.contains(r#""id":"bob""#));
    (cluster, kind, lines)
}

async fn sorted_export(cluster: &TestCluster, kind: &JsonLines) -> Vec<String> {
    let mut lines: Vec<_> = export(cluster, kind).await.split_inclusive('\n').map(str::to_owned).collect();
    lines.sort();
    lines
}

#[tokio::test]
async fn each_order_of_the_lines_gives_the_result_of_the_intact_file() {
    let (cluster, kind, lines) = exported(3).await;
    assert!(lines[0].contains(r#""maps":{"lines":{"len":12,"highest":11},"files":{"len":2}}"#), "{}", lines[0]);
    let sorted = sorted_export(&cluster, &kind).await;
    let reversed: Vec<_> = lines.iter().rev().cloned().collect();
    let mut mixed = lines.clone();
    mixed.sort_by_key(|line| line.bytes().fold(7_u8, |hash, byte| hash.wrapping_mul(31).wrapping_add(byte)));
    for file in [&sorted, &reversed, &mixed] {
        // The first round replaces stored entities, and the second one creates them.
        for _ in 0..2 {
            let report = import(&cluster, &kind, &file.concat()).await;
            assert_eq!((report.error, report.entities, report.entries, report.maps_without_len), (None, 2, 28, 0));
            assert_eq!(sorted_export(&cluster, &kind).await, sorted);
            for id in ["ann", "bob"] {
                cluster.node().monitor().delete("ledger", id).await.unwrap();
            }
        }
        import(&cluster, &kind, &lines.concat()).await;
    }
}

#[tokio::test]
async fn a_file_that_is_cut_or_has_a_line_or_a_key_twice_is_refused_and_changes_nothing() {
    let (cluster, kind, lines) = exported(3).await;
    cluster.entities::<Ledger>("ledger").await.entity("ann").book(0..1, End::Well).await.unwrap();
    let before = sorted_export(&cluster, &kind).await;
    let with = |line: &String| [&lines[..], std::slice::from_ref(line)].concat();
    let mut colliding = lines.clone();
    colliding[17] = colliding[17].replace(r#""key":1,"#, r#""key":0,"#);
    let mut cases = vec![
        (with(&lines[0]), 31, "line 1 has `cents` of this entity too".to_owned()),
        (with(&lines[20]), 31, "line 21 has the same key".to_owned()),
        (colliding, 18, "line 17 has the same key".to_owned()),
    ];
    // The line of an entity is its last one in a reversed file.
    let reversed: Vec<_> = lines.iter().rev().take(20).cloned().collect();
    cases.push((reversed, 16, "its entity has no line with `fields`".to_owned()));
    for kept in 16..30 {
        cases.push((lines[..kept].to_vec(), 16, "has the `len`".to_owned()));
    }
    for (file, line, cause) in cases {
        let error = import(&cluster, &kind, &file.concat()).await.error.expect("a refusal");
        assert!(error.line == line && error.is_wrong && error.cause.contains(&cause), "{error}");
        assert_eq!(sorted_export(&cluster, &kind).await, before);
    }
}

#[tokio::test]
async fn an_export_of_level_2_has_no_lengths_and_imports_with_a_warning() {
    let (cluster, kind, lines) = exported(2).await;
    assert!(!lines[0].contains("len\":"), "release 0.1.2 refuses this member: {}", lines[0]);
    let report = import(&cluster, &kind, &lines.concat()).await;
    assert_eq!((report.error, report.maps_without_len), (None, 4));
}

#[tokio::test]
async fn push_repeats_no_key_after_the_import_of_an_earlier_export() {
    let (cluster, kind, lines) = exported(3).await;
    let ann = cluster.entities::<Ledger>("ledger").await.entity("ann");
    assert_eq!(ann.book(0..5, End::Well).await, Ok(16));
    assert_eq!(import(&cluster, &kind, &lines.concat()).await.error, None);
    cluster.restart().await;
    assert_eq!((ann.lines().await, ann.book(0..1, End::Well).await), (Ok(12), Ok(17)));
}

#[tokio::test]
async fn the_lines_of_each_level_are_read_and_written_as_in_their_fixture() {
    let fixtures = [
        (2, include_str!("../../fixtures/3e5f8880/export.jsonl")),
        (3, include_str!("../../fixtures/8e07ee94/export.jsonl")),
    ];
    for (level, fixture) in fixtures {
        let kind = JsonLines::of::<Gauge>("gauge");
        let cluster = TestCluster::start().configure(move |config| config.level_max(level)).await;
        let gauges = cluster.entities::<Gauge>("gauge").await;
        gauges.entity("a").install(level == 3).await.unwrap();
        let text = export(&cluster, &kind).await;
        // Release 0.1.2 also has the highest key of a map without `push`.
        assert_eq!(
            text,
            fixture.replace(r#""highest":{"secs_since_epoch":60,"nanos_since_epoch":0}"#, ""),
            "level {level}"
        );
        let copy = |text: &str| text.replace(r#""id":"a""#, r#""id":"b""#);
        assert_eq!(import(&cluster, &kind, &copy(fixture)).await.error, None);
        assert_eq!(export(&cluster, &kind).await, text.clone() + &copy(&text), "level {level}");
    }
}

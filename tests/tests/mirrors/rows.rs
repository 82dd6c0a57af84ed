//! The rows that a healthy sink gets.

use casty::mirror::{Change, MirrorState};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::json;

use crate::*;

#[tokio::test]
async fn a_settled_test_cluster_has_sent_all_but_the_hidden_values() {
    let cluster = TestCluster::start().await;
    cluster.entities::<Account>("account").await.entity("old").book(1, 2_500).await.unwrap();
    let sink = Scripted::default();
    let (accounts, _) = start(cluster.node(), sink.clone()).await;
    accounts.entity("ann").book(5, 1).await.unwrap();
    cluster.settle().await;
    let fields = json!({"cents": 5, "card": {"number": "hidden", "brand": "gold"}});
    assert_eq!(sink.rows.fields("account", "ann"), Some(fields));
    assert_equal(cluster.node(), lines(), &sink.rows).await;
    for batch in sink.take_written() {
        assert!(batch.rows().len() <= 2_000 && !format!("{:?}", batch.rows()).contains("secret"));
    }
}

#[tokio::test]
async fn random_changes_with_outages_and_restarts_end_equal_to_an_export() {
    let stage = Stage::start().await;
    let mut random = StdRng::seed_from_u64(1);
    for step in 1..=600 {
        let account = stage.accounts.entity(random.random_range(0..4).to_string());
        match random.random_range(0..20) {
            0 => stage.cluster.restart().await,
            1 => stage.sink.set_down(true),
            2 | 3 => account.erase().await.unwrap(),
            4 | 5 => account.clear().await.unwrap(),
            6 | 7 => account.swap().await.unwrap(),
            8..=10 => account.pop().await.unwrap(),
            _ => account.book(step, 2).await.unwrap(),
        }
        if step % 30 == 0 {
            stage.sink.set_down(false);
            stage.assert_catches_up().await;
        }
    }
}

#[tokio::test]
async fn an_import_reaches_the_sink() {
    let stage = Stage::start().await;
    stage.accounts.entity("ann").book(5, 3).await.unwrap();
    stage.assert_catches_up().await;
    let line = r#"{"type":"account","id":"ann","version":1,"set":{"cents":75},"remove":["lines[1]"]}"#;
    stage.cluster.node().monitor().import(&[lines()], format!("{line}\n").into(), 1).await.unwrap();
    stage.assert_catches_up().await;
    assert_eq!((stage.sink.cents("ann"), stage.sink.rows.rows()), (Some(75), 3));
}

#[tokio::test]
async fn the_fields_and_the_entries_of_an_entity_share_a_batch() {
    let stage = Stage::start().await;
    stage.sink.set_down(true);
    for id in 0..5 {
        stage.accounts.entity(id.to_string()).book(1, 600).await.unwrap();
    }
    stage.sink.set_down(false);
    stage.assert_catches_up().await;
    let batches = stage.sink.take_written();
    assert!(batches.len() > 3);
    for rows in batches.iter().flat_map(|batch| batch.rows().chunk_by(|one, next| one.id == next.id)) {
        assert!(matches!(rows[0].change, Change::Entity { .. }) && rows.len() == 601, "{} rows", rows.len());
    }
}

#[tokio::test]
async fn a_map_that_moves_between_a_hidden_and_a_shown_field_arrives_and_leaves() {
    let cluster = TestCluster::start().await;
    let ann = cluster.entities::<Account>("account").await.entity("ann");
    let shown = lines().only(|field| field != "lines");
    let sink = MemorySink::new();
    let mirror = cluster.node().mirror("reports", sink.clone()).add(shown.clone()).start().await.unwrap();
    ann.book(5, 2).await.unwrap();
    for rows in [1, 3, 1] {
        caught_up(&mirror).await.unwrap();
        assert_equal(cluster.node(), shown.clone(), &sink).await;
        assert_eq!(sink.rows(), rows);
        ann.swap().await.unwrap();
    }
}

#[tokio::test]
async fn ids_that_fill_a_log_entry_together_block_nothing() {
    let stage = Stage::start().await;
    stage.sink.set_down(true);
    for letter in ["a", "b", "c", "d", "e"] {
        stage.accounts.entity(letter.repeat(2 << 20)).set(1).await.unwrap();
    }
    stage.sink.set_down(false);
    stage.sink.refuse(|_| true);
    caught_up(&stage.mirror).await.unwrap_err();
    assert_eq!(stage.mirror.refused().await.unwrap().len(), 5);
    stage.sink.refuse(|_| false);
    stage.mirror.copy().await.unwrap();
    caught_up(&stage.mirror).await.unwrap();
    assert_eq!(stage.sink.rows.rows(), 5);
}

#[tokio::test]
async fn a_retired_mirror_keeps_no_ids_and_only_a_copy_continues_it() {
    let stage = Stage::start().await;
    let node = stage.cluster.node();
    stage.accounts.entity("zacharias").book(1, 1_500).await.unwrap();
    stage.assert_catches_up().await;
    stage.sink.set_down(true);
    stage.accounts.entity("zacharias").book(1, 1_500).await.unwrap();
    stage.accounts.entity("zacharias").erase().await.unwrap();
    stage.cluster.advance(HOUR).await;
    assert_eq!(node.has_stored(b"zacharias"), Ok(true));
    stage.mirror.retire().await.unwrap();
    stage.sink.set_down(false);
    stage.cluster.restart().await;
    stage.accounts.entity("ann").set(1).await.unwrap();
    stage.cluster.advance(HOUR).await;
    report_with(node, |report| report.state == MirrorState::Retired).await;
    assert!(matches!(caught_up(&stage.mirror).await, Err(MirrorError::Stopped { .. })));
    assert_eq!((node.has_stored(b"zacharias"), stage.sink.cents("ann")), (Ok(false), None));
    stage.mirror.copy().await.unwrap();
    stage.assert_catches_up().await;
}

#[tokio::test]
async fn a_wrong_mirror_does_not_start_and_four_are_independent() {
    let stage = Stage::start().await;
    let mirror = |name: &str| stage.cluster.node().mirror(name, MemorySink::new());
    let wrong = [
        (mirror("My reports").add(lines()), "for its name"),
        (mirror("reports").add(lines()), "twice on one node"),
        (mirror("other").add(lines().except(["old_pin"])), "the present name"),
        (mirror("other"), "without entity types"),
        (mirror("other").add(lines()).add(lines()), "added twice"),
        (mirror("other").add(lines().with_hidden()), "remove `with_hidden`"),
        (mirror("other").add(JsonLines::of::<Account>("acount")), "start the type first"),
        (mirror("other").add(JsonLines::of::<deploys::plain::Player>("account")), "another actor"),
    ];
    for (builder, cause) in wrong {
        let error = builder.start().await.unwrap_err().to_string();
        assert!(error.contains(cause), "{error}");
    }
    stage.sink.set_down(true);
    for name in ["b", "c", "d"] {
        let other = mirror(name).add(lines()).start().await.unwrap();
        stage.accounts.entity(name).set(1).await.unwrap();
        caught_up(&other).await.unwrap();
    }
    assert_eq!(mirror("e").add(lines()).start().await.unwrap_err(), MirrorError::TooMany);
    stage.sink.set_down(false);
    stage.assert_catches_up().await;
}

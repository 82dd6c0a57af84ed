//! The rows that arrive, and those that the database refuses.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_tables_equal_an_export_after_random_changes() {
    let Some(stage) = Stage::start().await else { return };
    let mut random = StdRng::seed_from_u64(1);
    for step in 1..=300 {
        let account = stage.accounts.entity(random.random_range(0..6).to_string());
        match random.random_range(0..10) {
            0 => account.erase().await.unwrap(),
            1 => account.clear().await.unwrap(),
            2 => account.swap().await.unwrap(),
            3 | 4 => account.pop().await.unwrap(),
            5 => account.note(format!("'\"\\\n{{é,{step}}}")).await.unwrap(),
            _ => account.book(step, 2).await.unwrap(),
        }
        if step % 25 == 0 {
            stage.assert_equals_export().await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn texts_with_nul_arrive_as_bytes() {
    let Some(stage) = Stage::start().await else { return };
    let ann = stage.accounts.entity("ann");
    ann.note("\0a".to_owned()).await.unwrap();
    ann.note(r"\u0000".to_owned()).await.unwrap();
    stage.caught_up().await.unwrap();
    assert_eq!(stage.sql("SELECT tags -> '$bytes:0061' FROM account"), [u128::MAX.to_string()]);
    let notes = "SELECT key FROM account_notes WHERE key = value ORDER BY key";
    assert_eq!(stage.sql(notes), [r"\u0000", r#"{"$bytes": "0061"}"#]);
    ann.pop().await.unwrap();
    stage.caught_up().await.unwrap();
    assert_eq!(stage.sql(notes), [r"\u0000"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_id_that_cannot_be_stored_is_refused_until_its_entity_is_deleted() {
    let Some(stage) = Stage::start().await else { return };
    let ids = ["a\0b".to_owned(), "x".repeat(1_025), "x".repeat(1_024)];
    for id in &ids {
        stage.accounts.entity(id.as_str()).set(1).await.unwrap();
    }
    assert!(matches!(stage.caught_up().await, Err(MirrorError::Refused { .. })));
    assert_eq!(stage.sql("SELECT length(id) FROM account"), ["1024"]);
    for id in &ids[..2] {
        stage.accounts.entity(id.as_str()).erase().await.unwrap();
    }
    stage.assert_equals_export().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refused_rows_hold_no_other_back_and_arrive_when_the_rules_are_dropped() {
    let Some(stage) = Stage::start().await else { return };
    stage.sql(
        "ALTER TABLE casty_entries ADD CONSTRAINT unlucky CHECK (value -> 'cents' <> '777001');
        CREATE INDEX small ON casty_entries ((nullif(nullif(value ->> 'cents', '777001'), '777003')::smallint));
        CREATE FUNCTION reject() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'not %', NEW.value; END $$;
        CREATE CONSTRAINT TRIGGER late AFTER INSERT ON casty_entries INITIALLY DEFERRED
            FOR EACH ROW WHEN (NEW.value -> 'cents' = '777003') EXECUTE FUNCTION reject();",
    );
    let ann = stage.accounts.entity("ann");
    for cents in 777_001..=777_003 {
        ann.book(cents, 1).await.unwrap();
        ann.book(1, 100).await.unwrap();
    }
    let outcome = stage.caught_up().await;
    assert!(matches!(outcome, Err(MirrorError::Refused { rows: 3, .. })), "{outcome:?}");
    assert_eq!(stage.sql("SELECT count(*), sum(cents) FROM account_lines"), ["300|300"]);
    let refused = format!("{:?}", stage.mirror.refused().await.unwrap());
    assert!(["unlucky", "22003", "P0001"].iter().all(|cause| refused.contains(cause)), "{refused}");
    assert!(!refused.contains("777"), "{refused}");
    stage.sql("ALTER TABLE casty_entries DROP CONSTRAINT unlucky; DROP INDEX small; DROP FUNCTION reject CASCADE");
    stage.assert_equals_export().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_row_that_is_too_large_for_an_index_is_refused_and_can_be_removed() {
    let Some(stage) = Stage::start().await else { return };
    stage.sql("CREATE INDEX ON casty_entries (id, key, id, key)");
    // PostgreSQL would compress a regular text.
    let mut random = StdRng::seed_from_u64(1);
    let text: String = (0..1_000).map(|_| random.random_range('a'..='z')).collect();
    let account = stage.accounts.entity(text.as_str());
    account.note(text[..500].to_owned()).await.unwrap();
    assert!(matches!(stage.caught_up().await, Err(MirrorError::Refused { rows: 1, .. })));
    assert!(stage.mirror.refused().await.unwrap()[0].cause.contains("54000"));
    account.pop().await.unwrap();
    stage.assert_equals_export().await;
}

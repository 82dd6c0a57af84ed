//! The triggers, policies, foreign keys and settings that the owner of a database adds.

use super::*;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn any_error_of_a_trigger_refuses_only_its_row() {
    let Some(stage) = Stage::start().await else { return };
    stage.sql(
        "CREATE FUNCTION reject() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
            CASE NEW.value ->> 'cents'
                WHEN '777001' THEN RAISE 'not %', NEW.value USING errcode = 'U0001';
                WHEN '777002' THEN RAISE 'not %', NEW.value USING errcode = '40001';
                WHEN '777003' THEN EXECUTE 'TABLE audit_777003';
                ELSE RETURN NEW;
            END CASE;
        END $$;
        CREATE TRIGGER early BEFORE INSERT ON casty_entries FOR EACH ROW EXECUTE FUNCTION reject()",
    );
    for cents in 777_001..=777_004 {
        stage.accounts.entity("ann").book(cents, 1).await.unwrap();
    }
    let outcome = stage.caught_up().await;
    assert!(matches!(outcome, Err(MirrorError::Refused { rows: 3, .. })), "{outcome:?}");
    assert_eq!(stage.sql("SELECT cents FROM account_lines"), ["777004"]);
    let refused = format!("{:?}", stage.mirror.refused().await.unwrap());
    assert!(["U0001", "40001", "42P01"].iter().all(|cause| refused.contains(cause)), "{refused}");
    assert!(!refused.contains("777"), "{refused}");
}

/// Starts a stage whose sink connects as the user `shop`, after these statements.
async fn stage_of_shop(statements: &str) -> Option<Stage> {
    let server = spawn_blocking(Postgres::start).await.unwrap()?;
    let user = "CREATE USER shop; GRANT CREATE ON DATABASE postgres TO shop";
    server.psql(&format!("\\set ON_ERROR_STOP on\n{user}; {statements}")).unwrap();
    let sink = PostgresSink::connect(&format!("{} user=shop", server.settings())).await.unwrap();
    let stage = Stage::with(server, sink).await;
    stage.accounts.entity("ann").book(1, 1).await.unwrap();
    stage.caught_up().await.unwrap();
    Some(stage)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_policy_cannot_swallow_a_delete() {
    let Some(stage) = stage_of_shop("").await else { return };
    stage.sql("ALTER TABLE casty_entities ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY");
    stage.accounts.entity("ann").erase().await.unwrap();
    stage.fails_with("row-level security").await;
    stage.sql("ALTER ROLE shop BYPASSRLS");
    stage.assert_equals_export().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_delete_and_a_sweep_outlast_the_timeout_of_the_database() {
    let Some(stage) = stage_of_shop(
        "ALTER DATABASE postgres SET statement_timeout = '500ms'; ALTER ROLE casty SET statement_timeout = 0",
    )
    .await
    else {
        return;
    };
    stage.sql(
        "CREATE FUNCTION linger() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN PERFORM pg_sleep(0.6); RETURN OLD; END $$;
        CREATE TRIGGER slow BEFORE DELETE ON casty_entities FOR EACH ROW EXECUTE FUNCTION linger()",
    );
    stage.accounts.entity("ann").erase().await.unwrap();
    stage.caught_up().await.unwrap();
    stage.sql("INSERT INTO casty_entities VALUES ('account', 'old', 1, '{}', '{}', 0, 0)");
    stage.mirror.copy().await.unwrap();
    stage.assert_equals_export().await;
}

/// Outdated rows in the first part, of which a foreign key holds two.
const HELD_ROWS: &str = "
    INSERT INTO casty_entities SELECT 'account', generate_series(777001, 777300), 1, '{}', '{}', 0, 0;
    INSERT INTO casty_entries VALUES ('account', '777001', 1, '1', '{}', 0, 0);
    CREATE TABLE held (entity_type text, id text, FOREIGN KEY (entity_type, id) REFERENCES casty_entities INITIALLY DEFERRED);
    INSERT INTO held VALUES ('account', '777001'), ('account', '777250')";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refused_sweep_deletes_the_other_rows_and_lets_changes_pass() {
    let Some(stage) = Stage::start().await else { return };
    stage.sql(HELD_ROWS);
    stage.mirror.copy().await.unwrap();
    let outcome = stage.caught_up().await;
    assert!(outcome.as_ref().is_err_and(|error| error.to_string().contains("outdated rows")), "{outcome:?}");
    stage.fails_with("held_entity_type_id_fkey").await;
    assert_eq!(stage.sql("SELECT id FROM account ORDER BY id; TABLE casty_entries"), ["777001", "777250"]);
    for id in 0..20 {
        stage.accounts.entity(id.to_string()).set(1).await.unwrap();
    }
    // `caught_up` fails without waiting for these rows.
    let mut looks = interval(Duration::from_millis(100));
    let begun = looks.tick().await;
    while stage.sql("SELECT sum(cents) FROM account") != ["20"] {
        assert!(looks.tick().await < begun + DEADLINE, "the changes have not arrived");
    }
    stage.sql_with_locks("DROP TABLE held");
    stage.assert_equals_export().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_refused_sweep_keeps_the_positions() {
    let Some(stage) = Stage::start().await else { return };
    stage.mirror.stop();
    let mut batches = stage.tap.written.lock().clone();
    batches.retain(|batch| batch.parts().contains(&0));
    stage.sql(&format!("DELETE FROM casty_positions; {HELD_ROWS}"));
    let sweep = batches.iter().position(|batch| batch.sweep().is_some_and(|parts| parts.contains(&0))).unwrap();
    for batch in &batches[..sweep] {
        stage.tap.sink.write(batch).await.unwrap();
    }
    let positions = async || stage.tap.sink.positions(batches[sweep].source(), 0..i32::MAX).await.unwrap();
    let before = positions().await;
    let outcome = stage.tap.sink.write(&batches[sweep]).await;
    assert!(matches!(&outcome, Err(SinkError::Unswept(why)) if !why.contains("777")), "{outcome:?}");
    assert_eq!(positions().await, before);
    assert_eq!(stage.sql("SELECT count(*) FROM account"), ["2"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_sink_keeps_out_of_a_half_restored_schema() {
    let Some(stage) = Stage::start().await else { return };
    stage.sql("BEGIN; ALTER TABLE casty_cluster DROP CONSTRAINT casty_cluster_pkey; DELETE FROM casty_cluster; COMMIT");
    stage.accounts.entity("ann").set(1).await.unwrap();
    stage.fails_with("lacks its primary key").await;
    assert!(stage.sql("TABLE casty_cluster; TABLE account").is_empty());
    stage.sql("ALTER TABLE casty_cluster ADD PRIMARY KEY (is_single)");
    stage.assert_equals_export().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn old_rows_on_top_of_a_new_copy_stop_the_mirror() {
    let Some(stage) = Stage::start().await else { return };
    let ann = stage.accounts.entity("ann");
    for table in ["casty_entries", "casty_entities"] {
        ann.book(1, 1).await.unwrap();
        stage.caught_up().await.unwrap();
        stage.sql(&format!("CREATE TABLE public.dump AS TABLE {table}"));
        stage.sql_with_locks("DROP SCHEMA reports CASCADE");
        stage.caught_up().await.unwrap();
        ann.erase().await.unwrap();
        stage.assert_equals_export().await;
        stage.sql(&format!("INSERT INTO {table} TABLE public.dump; DROP TABLE public.dump"));
        let error = stage.caught_up().await.unwrap_err().to_string();
        assert!(error.contains("gone back in time"), "{error}");
        stage.mirror.copy().await.unwrap();
        stage.assert_equals_export().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_of_many_refused_rows_is_found_among_accepted_ones() {
    let Some(stage) = Stage::start().await else { return };
    stage.sql(
        "ALTER TABLE casty_entries ADD CONSTRAINT sparse CHECK (key::integer % 5 = 0);
        CREATE UNIQUE INDEX single ON casty_entries ((key::integer / 10 % 100))",
    );
    stage.accounts.entity("ann").book(1, 1_000).await.unwrap();
    let outcome = stage.caught_up().await;
    assert!(matches!(outcome, Err(MirrorError::Refused { rows: 900, .. })), "{outcome:?}");
    assert_eq!(stage.sql("SELECT count(*) FROM account_lines"), ["100"]);
    stage.sql("ALTER TABLE casty_entries DROP CONSTRAINT sparse; DROP INDEX single");
    stage.assert_equals_export().await;
}

//! A server that is down, goes back, or denies rights.

use super::*;
use crate::tls;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_with_tls_may_be_down_at_the_start_and_restart() {
    let authority = tls::authority();
    let Some(server) = tls::server(&authority).await else { return };
    server.stop("fast");
    let (settings, tls) = tls::client(&server, &authority);
    let stage = Stage::with(server, PostgresSink::connect_with(settings, tls).await.unwrap()).await;
    stage.accounts.entity("ann").book(1, 1).await.unwrap();
    stage.fails_with("PostgreSQL at 127.0.0.1").await;
    stage.server.go_on();
    stage.assert_equals_export().await;
    stage.server.stop("immediate");
    stage.server.go_on();
    stage.tap.sink.positions(&stage.source(), 0..1).await.expect("a dead connection is replaced within the call");
    stage.accounts.entity("ann").book(2, 1).await.unwrap();
    stage.assert_equals_export().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_commit_is_durable_although_the_server_does_not_ask_for_that() {
    let Some(server) = spawn_blocking(Postgres::start).await.unwrap() else { return };
    server.psql("ALTER ROLE casty SET synchronous_commit = off").unwrap();
    let sink = PostgresSink::connect(&server.settings()).await.unwrap();
    let stage = Stage::with(server, sink).await;
    stage.caught_up().await.unwrap();
    stage.sql("ALTER TABLE casty_entities ADD durable text DEFAULT current_setting('synchronous_commit')");
    stage.accounts.entity("ann").book(1, 1).await.unwrap();
    stage.caught_up().await.unwrap();
    assert_eq!(stage.sql("SELECT durable FROM casty_entities"), ["on"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dropped_schema_or_table_is_filled_again() {
    let Some(stage) = Stage::start().await else { return };
    for id in 0..12 {
        stage.accounts.entity(id.to_string()).book(1, 2).await.unwrap();
    }
    stage.caught_up().await.unwrap();
    for dropped in ["SCHEMA reports", "TABLE casty_entries", "TABLE casty_entities"] {
        stage.sql_with_locks(&format!("DROP {dropped} CASCADE"));
        stage.assert_equals_export().await;
        assert_eq!(stage.sql("SELECT count(*) FROM account_lines"), ["24"]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restored_schema_is_left_alone_until_a_copy() {
    let Some(stage) = Stage::start().await else { return };
    stage.accounts.entity("ann").book(1, 2).await.unwrap();
    stage.caught_up().await.unwrap();
    let for_each_table = |statements: &str| {
        let all = ["casty_positions", "casty_entities", "casty_entries"].map(|table| statements.replace('?', table));
        stage.sql(&format!("BEGIN; {} COMMIT", all.concat()));
    };
    for_each_table("CREATE TABLE public.? AS TABLE ?;");
    stage.accounts.entity("ann").erase().await.unwrap();
    stage.accounts.entity("bob").book(1, 2).await.unwrap();
    stage.caught_up().await.unwrap();
    for_each_table("DELETE FROM ?; INSERT INTO ? TABLE public.?;");
    stage.accounts.entity("bob").book(1, 2).await.unwrap();
    assert!(matches!(stage.caught_up().await, Err(MirrorError::Stopped { .. })));
    assert_eq!(stage.sql("SELECT id FROM account"), ["ann"]);
    stage.mirror.copy().await.unwrap();
    stage.assert_equals_export().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_role_that_may_create_nothing_works_once_the_tables_exist() {
    let Some(server) = spawn_blocking(Postgres::start).await.unwrap() else { return };
    server.psql("CREATE ROLE writer LOGIN").unwrap();
    let sink = PostgresSink::connect(&format!("{} user=writer", server.settings())).await.unwrap();
    let stage = Stage::with(server, sink).await;
    stage.accounts.entity("ann").book(1, 2).await.unwrap();
    stage.fails_with("permission denied").await;
    stage.server.psql(&stage.mirror.views().unwrap()).unwrap();
    // The sink cannot create this view again.
    stage.sql(
        "DROP VIEW account_notes; GRANT USAGE ON SCHEMA reports TO writer;
        GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA reports TO writer",
    );
    stage.assert_equals_export().await;
    stage.sql("REVOKE INSERT ON casty_entries FROM writer");
    stage.accounts.entity("ann").book(1, 2).await.unwrap();
    stage.fails_with("permission denied for table casty_entries").await;
    assert_eq!(stage.mirror.refused().await.unwrap(), [], "no row has caused this error");
}

#[tokio::test]
async fn wrong_settings_fail_at_once_and_debug_has_no_password() {
    assert!(PostgresSink::connect("hots=db").await.is_err());
    assert!(PostgresSink::connect("").await.is_err());
    for settings in ["host=db.invalid password=secret", "postgres://shop:my@secret/secret@db.invalid/shop"] {
        let sink = PostgresSink::connect(settings).await.unwrap();
        assert!(!format!("{sink:?}").contains("secret"));
    }
}

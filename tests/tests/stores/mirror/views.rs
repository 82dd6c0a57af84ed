//! The views for analysts, also after a deploy.

use casty::mirror::{Field, ValueKind};
use casty::monitor::{FindingKind, Status};
use casty_tests::health::{all_is_well, finding_about};
use casty_tests::log::Log;

use super::*;

impl Stage {
    /// Runs the command for the views of another program.
    pub(super) fn deploy(&self, source: &Source) -> Result<String, String> {
        self.mirror.stop();
        self.server.psql(&self.tap.views(source).unwrap())
    }

    fn field(&self, name: &str, kind: ValueKind) -> Field {
        let mut field = self.source().types[0].fields[0].clone();
        field.name = name.to_owned();
        field.kind = kind;
        field
    }

    pub(super) fn columns(&self, view: &str) -> Vec<String> {
        self.sql(&format!(
            "SELECT attname || ' ' || atttypid::regtype FROM pg_attribute WHERE attrelid = '\"{view}\"'::regclass ORDER BY attnum"
        ))
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn views_can_be_joined_at_once_through_the_index() {
    let Some(stage) = Stage::start().await else { return };
    stage.accounts.entity("ann").book(5, 3).await.unwrap();
    stage.accounts.entity("bob").book(7, 1).await.unwrap();
    stage.accounts.entity("bob").swap().await.unwrap();
    stage.caught_up().await.unwrap();
    assert_eq!(stage.columns("account_lines"), ["id text", "key numeric", "cents bigint", "payee text"]);
    assert_eq!(stage.sql("SELECT id, cents FROM account_closed"), ["bob|7"]);
    stage.sql(
        "INSERT INTO casty_entities SELECT 'account', generate_series(1, 5000), 1, '{}', '{}', 0, 0;
        INSERT INTO casty_entries SELECT 'account', generate_series(1, 5000), 1, '1', '{}', 0, 0;
        ANALYZE casty_entities, casty_entries",
    );
    let join = "SELECT payee.cents, sum(line.cents) FROM account_lines AS line
        JOIN account AS payee ON payee.id = line.payee WHERE line.id = 'ann' GROUP BY 1";
    assert_eq!(stage.sql(join), ["7|15"]);
    let plan = stage.sql(&format!("EXPLAIN {join}"));
    let lookups = plan.iter().filter(|step| step.contains("Index Cond") && step.contains("(id = "));
    assert_eq!(lookups.count(), 3, "{plan:#?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deploy_keeps_grants_and_the_views_of_analysts() {
    let Some(stage) = Stage::start().await else { return };
    stage.sql(
        "CREATE ROLE analyst; CREATE ROLE \"an intern\"; CREATE ROLE keeper; ALTER VIEW account OWNER TO keeper;
        GRANT SELECT ON account TO analyst WITH GRANT OPTION; GRANT SELECT (id, tags) ON account TO \"an intern\";
        ALTER VIEW account SET (security_barrier); ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO PUBLIC;
        CREATE VIEW rich AS SELECT id, cents FROM account; CREATE VIEW noted AS TABLE account_notes;
        CREATE VIEW own AS TABLE casty_entities",
    );
    let rights = "SELECT relowner, relacl, reloptions, attacl FROM pg_class JOIN pg_attribute ON attrelid = oid
        WHERE relname = 'account' AND attname = 'id'";
    let before = stage.sql(rights);
    let mut source = stage.source();
    source.types[0].fields.insert(0, stage.field("active", ValueKind::Bool));
    stage.deploy(&source).unwrap();
    let extended = ["id text", "cents bigint", "tags jsonb", "active boolean"];
    assert_eq!(stage.columns("account"), extended);

    source.types[0].fields = vec![stage.field("cents", ValueKind::Decimal)];
    source.types[0].maps.retain(|map| map.name == "lines");
    for dependent in ["rich", "noted"] {
        let error = stage.deploy(&source).unwrap_err();
        assert!(error.contains(&format!("view reports.{dependent} depends on")), "{error}");
        assert_eq!(stage.columns("account"), extended);
        stage.sql(&format!("DROP VIEW {dependent}"));
    }
    stage.deploy(&source).unwrap();
    assert_eq!(stage.columns("account"), ["id text", "cents numeric"]);
    assert_eq!(stage.sql(rights), before);
    let views = stage.sql("SELECT viewname FROM pg_views WHERE schemaname = 'reports' ORDER BY 1");
    assert_eq!(views, ["account", "account_lines", "own"]);

    source.types[0].name = "own".to_owned();
    let error = stage.deploy(&source).unwrap_err();
    assert!(error.contains("cannot replace reports.own"), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_status_names_each_view_that_another_program_has_left() {
    let Some(stage) = Stage::start().await else { return };
    let node = stage.cluster.node(0);
    let earlier = |change: &dyn Fn(&mut Source)| {
        let mut source = stage.source();
        change(&mut source);
        stage.tap.views(&source).unwrap()
    };
    for (script, view, effect) in [
        (earlier(&|it| it.types[0].fields[0].name = "total".to_owned()), "`account`", "wrong results"),
        (earlier(&|it| it.types[0].fields[0].kind = ValueKind::Text), "`account`", "wrong results"),
        // Both kinds have the column `numeric`.
        (earlier(&|it| it.types[0].maps[0].key = ValueKind::Decimal), "`account_lines`", "wrong results"),
        (earlier(&|it| it.types[0].maps[0].name = "items".to_owned()), "`account_items`", "wrong results"),
        (earlier(&|it| it.types[0].fields.truncate(1)), "`account`", "lack a column"),
    ] {
        stage.server.psql(&script).unwrap();
        stage.caught_up().await.unwrap();
        let finding = finding_about(node, Status::Ok, FindingKind::MirrorViewsOutdated, &[view, effect]).await;
        assert!(finding.remedy.contains("`casty mirror views reports | psql"), "{finding:?}");
        let cause = node.monitor().cluster().await.mirrors[0].cause.clone();
        assert_eq!(cause.is_some_and(|cause| cause.contains(view)), effect == "wrong results");

        stage.server.psql(&stage.mirror.views().unwrap()).unwrap();
        stage.caught_up().await.unwrap();
        all_is_well(node).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_script_touches_only_changed_views_and_lets_readers_pass_while_it_waits() {
    let Some(stage) = Stage::start().await else { return };
    let report = stage.client().await;
    report.batch_execute("BEGIN; TABLE reports.account").await.unwrap();
    let mut source = stage.source();
    source.types[0].maps[0].key = ValueKind::Text;
    stage.deploy(&source).unwrap();

    source.types[0].fields.truncate(1);
    let script = stage.tap.views(&source).unwrap();
    let deployer = stage.client().await;
    let deploy = tokio::spawn(async move { deployer.batch_execute(script.split_once('\n').unwrap().1).await });
    let reader = stage.client().await;
    let waits = "SELECT FROM pg_stat_activity WHERE wait_event IN ('PgSleep', 'relation')";
    while reader.query(waits, &[]).await.unwrap().is_empty() {}
    reader.batch_execute("TABLE reports.account").await.unwrap();
    assert_eq!(stage.columns("account").len(), 3);

    report.batch_execute("COMMIT").await.unwrap();
    deploy.await.unwrap().unwrap();
    assert_eq!(stage.columns("account").len(), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn names_stay_text() {
    let Some(stage) = Stage::start().await else { return };
    let names = [
        "a'b\"c",
        "back\\",
        "$$ $sql$ $casty$",
        "a\n\\q\r\n",
        ":HOST :'USER'",
        "%s {} --",
        "Größe 🦀",
        "order",
        "xmin",
    ];
    let members: Value = names.into_iter().map(|name| (name, name)).collect();
    let client = stage.client().await;
    let mut source = stage.source();
    let mut of_type = source.types.remove(0);
    of_type.fields = names.map(|name| stage.field(name, ValueKind::Text)).into();
    for name in names {
        of_type.name = name.to_owned();
        of_type.maps[0].name = name.to_owned();
        source.types.push(of_type.clone());
        let insert = "INSERT INTO reports.casty_entities VALUES ($1, $1, 1, $2::text::jsonb, '{}', 0, 0)";
        client.execute(insert, &[&name, &members.to_string()]).await.unwrap();
    }
    stage.tap.positions(&source, 0..1).await.unwrap();
    for _ in ["by the sink", "by the command"] {
        for name in names {
            let row = client.query_one(&format!("TABLE reports.\"{}\"", name.replace('"', "\"\"")), &[]).await.unwrap();
            assert_eq!(row.get::<_, &str>("id"), name);
            assert_eq!(names.map(|column| row.get::<_, &str>(column)), names);
        }
        stage.deploy(&source).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn long_and_colliding_names_get_substitutes() {
    let Some(stage) = Stage::start().await else { return };
    stage.sql("GRANT SELECT ON account_lines TO PUBLIC");
    let long = ["é".repeat(40), "é".repeat(41)];
    let mut source = stage.source();
    let mut of_type = source.types[0].clone();
    of_type.maps.clear();
    of_type.fields = ["id", "id_", "", "\0", &long[0], &long[1]].map(|name| stage.field(name, ValueKind::Text)).into();
    for name in ["account_lines", "casty_entities", "casty_entries_pkey", &long[0], &long[1]] {
        of_type.name = name.to_owned();
        source.types.push(of_type.clone());
    }
    stage.deploy(&source).unwrap();
    assert_eq!(stage.columns("account_lines")[..5], ["id text", "id__ text", "id_ text", "_ text", "$bytes:00 text"]);
    assert_eq!(stage.columns("account_lines_")[1], "key numeric");
    assert_eq!(stage.sql("SELECT has_table_privilege('public', 'account_lines', 'SELECT')"), ["f"]);
    assert_eq!(stage.sql("SELECT count(*) FROM pg_views WHERE schemaname = 'reports'"), ["9"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_value_fails_a_cast() {
    let Some(stage) = Stage::start().await else { return };
    stage.sql(
        r#"INSERT INTO casty_entities SELECT 'account', id, 1, jsonb_build_object('it', it), '{}', 0, 0 FROM jsonb_array_elements('[
            null, true, "hidden", "", [], {"$bytes":"00"}, 1.5, 9223372036854775807, 9223372036854775808, 1e400, 1e-400, 5e-324,
            1.7976931348623157e308, "1.50", "NaN", "2024-02-29", "2000-02-29", "1900-02-29", "2023-04-31", "0000-01-01",
            "2024-12-31T23:59:59.999999999", "2024-01-01T25:00:00", "2024-01-01T00:00:00-03:30", "2024-01-01T00:00:00+23:00",
            {"secs_since_epoch":999999999999,"nanos_since_epoch":999999999}, {"secs_since_epoch":1e18,"nanos_since_epoch":0},
            "01010101-0101-4101-8101-010101010101", "01010101-0101-4101-8101-010101010101\n"
        ]') WITH ORDINALITY AS listed (it, id)"#,
    );
    let mut source = stage.source();
    for (kind, fitting) in [
        (ValueKind::Json, "27"),
        (ValueKind::Text, "27"),
        (ValueKind::Bool, "1"),
        (ValueKind::Integer, "1"),
        (ValueKind::LargeInteger, "7"),
        (ValueKind::Float, "6"),
        (ValueKind::Decimal, "4"),
        (ValueKind::Uuid, "1"),
        (ValueKind::Date, "2"),
        (ValueKind::DateTime, "1"),
        (ValueKind::Timestamp, "1"),
        (ValueKind::SystemTime, "1"),
    ] {
        source.types[0].fields = vec![stage.field("it", kind.clone())];
        stage.deploy(&source).unwrap();
        assert_eq!(stage.sql("SELECT count(it) FROM account"), [fitting], "{kind:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn times_are_cut_alike_and_stay_in_their_day() {
    let Some(stage) = Stage::start().await else { return };
    stage.sql(
        r#"INSERT INTO casty_entities VALUES ('account', 'a', 1, '{
            "system": {"secs_since_epoch":1483228799,"nanos_since_epoch":999999999}, "zoned": "2017-01-01T00:59:59.999999999+01:00",
            "naive": "2016-12-31T23:59:59.9999999", "leap": "2016-12-31T23:59:60.5Z"}', '{}', 0, 0)"#,
    );
    let mut source = stage.source();
    source.types[0].fields = vec![
        stage.field("system", ValueKind::SystemTime),
        stage.field("zoned", ValueKind::Timestamp),
        stage.field("naive", ValueKind::DateTime),
        stage.field("leap", ValueKind::Timestamp),
    ];
    stage.deploy(&source).unwrap();
    let times = stage.sql("SET timezone = 'UTC'; SELECT unnest(ARRAY[system, zoned, naive, leap]) FROM account");
    assert_eq!(times, ["2016-12-31 23:59:59.999999+00"; 4]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_view_that_misses_the_rows_gets_one_warning() {
    let Some(stage) = Stage::start().await else { return };
    stage.mirror.stop();
    let source = stage.source();
    let sink = PostgresSink::connect(&stage.server.settings()).await.unwrap();
    for edit in [
        "ALTER TABLE casty_entities RENAME TO old_entities",
        "ALTER TABLE casty_entries RENAME TO old_entries",
        "DROP VIEW account; CREATE TABLE account ()",
    ] {
        let log = Log::default();
        let _recording = log.record();
        stage.deploy(&source).unwrap();
        sink.positions(&source, 0..1).await.unwrap();
        assert!(log.lines_with("views").is_empty(), "before {edit}");
        stage.sql(edit);
        sink.positions(&source, 0..1).await.unwrap();
        sink.positions(&source, 0..1).await.unwrap();
        assert_eq!(log.lines_with("is no view of the mirror").len(), 1, "{edit}");
    }
}

/// Returns the statements below a heading of the runbook.
pub(super) fn recipe(heading: &str) -> &'static str {
    let (_, section) = include_str!("../../../../docs/runbooks/mirrors.md").split_once(heading).unwrap();
    let (_, statements) = section.split_once("<<'SQL'\n").unwrap();
    statements.split_once("\nSQL\n").unwrap().0
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_view_uses_the_index_of_the_runbook() {
    let Some(stage) = Stage::start().await else { return };
    stage.sql(
        "INSERT INTO casty_entities SELECT 'account', n, 1, jsonb_build_object('cents', n), '{}', 0, 0 FROM generate_series(1, 5000) AS n",
    );
    stage.sql(&recipe("## Index a column").replace("order", "account"));
    let plan = stage.sql("EXPLAIN SELECT id FROM account WHERE cents = 5").concat();
    assert!(plan.contains("account_by_cents") && !plan.contains("Filter"), "{plan}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_analyst_of_the_runbook_reads_later_views_too() {
    let Some(stage) = Stage::start().await else { return };
    stage.mirror.stop();
    stage.sql("CREATE ROLE shop SUPERUSER; CREATE ROLE analyst; DROP VIEW account_lines");
    stage.sql(recipe("## Admit an analyst"));
    stage.sql(&format!("SET ROLE shop;\n{}", stage.tap.views(&stage.source()).unwrap()));
    assert_eq!(stage.sql("SET ROLE analyst; SELECT count(*) FROM account, account_lines"), ["0"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_name_that_no_schema_can_have_is_refused() {
    let Some(stage) = Stage::start().await else { return };
    let started = stage.cluster.node(0).mirror("pg_x", stage.tap.clone()).add(lines()).start().await;
    assert!(matches!(started, Err(MirrorError::InvalidName(_))), "{started:?}");
}

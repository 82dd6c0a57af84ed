//! The columns for times and variants, and the plans that analysts get.

use std::time::{SystemTime, UNIX_EPOCH};

use chrono::{DateTime, FixedOffset, NaiveDate, NaiveDateTime};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::views::recipe;
use super::*;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
enum Phase {
    #[default]
    Open,
    Paid {
        cents: i64,
    },
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Visit {
    phase: Phase,
    local: NaiveDateTime,
    seen: Option<SystemTime>,
}

#[persistent(maps(visits, phases))]
#[derive(Default)]
struct Order {
    phase: Phase,
    phase_variant: u8,
    placed: DateTime<FixedOffset>,
    visits: Map<NaiveDate, Visit>,
    phases: Map<u64, Option<Phase>>,
}

#[actor(name = "stores.mirror.Order")]
impl Order {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    #[message]
    fn place(&mut self, placed: DateTime<FixedOffset>) {
        let seen = placed.timestamp().try_into().ok().map(|seconds| UNIX_EPOCH + Duration::new(seconds, 999_999_999));
        self.visits.insert(placed.date_naive(), Visit { phase: Phase::Open, local: placed.naive_local(), seen });
        self.placed = placed;
    }

    #[message]
    fn pay(&mut self) {
        self.phase = Phase::Paid { cents: 5 };
        for phase in [Some(Phase::Open), Some(self.phase.clone()), None] {
            self.phases.push(phase);
        }
    }
}

/// Starts a stage that mirrors orders into the schema `reports`.
async fn stage_of_orders() -> Option<(Stage, Entities<Order>)> {
    let mut stage = Stage::start().await?;
    stage.mirror.stop();
    let node = stage.cluster.node(0);
    let orders = node.entities("order").start().await.unwrap();
    let mirror = node.mirror("reports", stage.tap.clone()).add(lines()).add(JsonLines::of::<Order>("order"));
    stage.mirror = mirror.start().await.unwrap();
    stage.caught_up().await.unwrap();
    Some((stage, orders))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_enum_with_data_gets_a_last_column_for_its_variant() {
    let Some((stage, orders)) = stage_of_orders().await else { return };
    orders.entity("a").place(DateTime::default()).await.unwrap();
    orders.entity("b").pay().await.unwrap();
    stage.caught_up().await.unwrap();

    let placed = "placed timestamp with time zone";
    assert_eq!(
        stage.columns("order"),
        ["id text", "phase jsonb", "phase_variant bigint", placed, "phase_variant_ text"]
    );
    assert_eq!(stage.sql("SELECT id, phase_variant_ FROM reports.order ORDER BY id"), ["a|Open", "b|Paid"]);
    assert_eq!(stage.sql("SELECT phase_variant FROM order_visits"), ["Open"]);
    assert_eq!(stage.sql("SELECT value_variant FROM order_phases ORDER BY key"), ["Open", "Paid", ""]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stored_times_equal_parsed_ones_and_count_only_for_their_copy() {
    let Some((stage, orders)) = stage_of_orders().await else { return };
    let mut random = StdRng::seed_from_u64(1);
    let edges = [
        "2016-12-31T23:59:60.5Z",
        "9999-12-31T23:59:59.999999Z",
        "1969-12-31T23:59:59.9999999-00:30",
        "0001-01-01T00:00:00Z",
    ];
    let mut times: Vec<DateTime<FixedOffset>> = edges.map(|text| text.parse().unwrap()).into();
    for _ in 0..200 {
        let time = DateTime::from_timestamp_nanos(random.random_range(-8 * 10_i64.pow(18)..8 * 10_i64.pow(18)));
        times.push(time.with_timezone(&FixedOffset::east_opt(900 * random.random_range(-56..=56)).unwrap()));
    }
    for (id, time) in times.iter().enumerate() {
        orders.entity(id.to_string()).place(*time).await.unwrap();
    }
    stage.caught_up().await.unwrap();

    let counts =
        "SELECT count(casty_times) FROM casty_entities; SELECT count(*) FROM casty_entries, jsonb_each(casty_times)";
    let counts: Vec<u32> = stage.sql(counts).iter().map(|count| count.parse().unwrap()).collect();
    assert!(
        counts[0] == 201 && counts[1] > 2 * 201,
        "only the leap second and the distant years are left to the views"
    );
    let all = "SELECT placed, key, local, seen FROM reports.order JOIN order_visits USING (id)
        WHERE (placed, key, local) IS NOT NULL ORDER BY id";
    let stored = stage.sql(all);
    assert_eq!(stored.len(), times.len());
    stage.sql("UPDATE casty_entities SET casty_times = (SELECT jsonb_object_agg(key, 0) FROM jsonb_each(casty_times))");
    assert_ne!(stage.sql(all), stored, "the view does not read the stored time");

    // Release 0.1.3 would write like this.
    stage.mirror.stop();
    stage.sql("UPDATE casty_entities SET copy = 7; UPDATE casty_entries SET copy = 7");
    assert_eq!(stage.sql(all), stored);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_stored_time_shows_past_a_trigger_or_in_a_column_of_another_kind() {
    let Some((stage, orders)) = stage_of_orders().await else { return };
    orders.entity("a").place(DateTime::default()).await.unwrap();
    stage.caught_up().await.unwrap();
    let mut source = stage.source();
    source.types[1].fields[2].kind = casty::mirror::ValueKind::Date;
    stage.server.psql(&stage.tap.views(&source).unwrap()).unwrap();
    assert_eq!(stage.sql("SELECT count(placed) FROM reports.order"), ["0"]);

    stage.server.psql(&stage.mirror.views().unwrap()).unwrap();
    assert_eq!(stage.sql("SELECT count(placed) FROM reports.order"), ["1"]);
    stage.sql(
        "CREATE FUNCTION mask() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN NEW.fields := NEW.fields - 'placed'; RETURN NEW; END $$;
        CREATE TRIGGER masking BEFORE INSERT ON casty_entities FOR EACH ROW EXECUTE FUNCTION mask()",
    );
    orders.entity("a").pay().await.unwrap();
    stage.caught_up().await.unwrap();
    assert_eq!(stage.sql("SELECT count(placed) FROM reports.order"), ["0"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_time_can_be_indexed_and_the_planner_knows_the_size_of_a_map() {
    let Some((stage, _)) = stage_of_orders().await else { return };
    stage.mirror.stop();
    stage.sql(
        r#"INSERT INTO casty_entities SELECT 'order', n, 1, jsonb_build_object('placed', to_timestamp(3600 * n)), '{"visits": {"id": 1}}', 0, 0
            FROM generate_series(1, 2000) AS n;
        INSERT INTO casty_entries SELECT 'order', id, 1, n, '{}', 0, 0 FROM casty_entities, generate_series(1, 3) AS n;
        ANALYZE casty_entries"#,
    );
    stage.sql(&recipe("## Index a column").replace("cents", "placed"));
    let day = "SELECT count(*) FROM reports.order WHERE placed >= '1970-01-05Z' AND placed < '1970-01-06Z'";
    let plan = stage.sql(&format!("EXPLAIN {day}")).concat();
    assert!(plan.contains("order_by_placed") && !plan.contains("Filter"), "{plan}");
    assert_eq!(stage.sql(day), ["24"]);

    let expected_rows = || {
        let plan: Value =
            serde_json::from_str(&stage.sql("EXPLAIN (FORMAT JSON) TABLE order_visits").concat()).unwrap();
        plan[0]["Plan"]["Plan Rows"].as_u64().unwrap()
    };
    assert!((600..=6_000).contains(&expected_rows()), "{} of 6,000", expected_rows());
    let mut source = stage.source();
    source.types[1].maps.truncate(1);
    stage.sql("DROP VIEW order_visits");
    stage.deploy(&source).unwrap();
    assert!((5_000..=6_000).contains(&expected_rows()), "{} of 6,000 in the only map", expected_rows());
}

//! The columns that the types of Rust get.

use std::num::NonZeroU32;
use std::time::{SystemTime, UNIX_EPOCH};

use casty::mirror::ValueKind;
use rust_decimal::Decimal;

use super::*;

#[derive(Debug, Serialize, Deserialize)]
struct Cents(i64);

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Tier {
    Gold,
}

#[derive(Debug, Serialize, Deserialize)]
enum Tree {
    Fork(Box<Tree>, Box<Tree>),
    Leaf,
}

#[derive(Debug, Serialize, Deserialize)]
struct Endless(Option<Box<Endless>>);

#[derive(Debug, Serialize, Deserialize)]
#[serde(untagged)]
enum Expiry {
    On(chrono::NaiveDate),
    After(u32),
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Card {
    #[serde(alias = "at")]
    issued_at: SystemTime,
    #[serde(serialize_with = "casty::state::hidden")]
    pin: u32,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    limit: Option<Decimal>,
    tree: Tree,
    next: Option<Box<Card>>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Flat {
    #[serde(flatten)]
    line: Line,
}

#[derive(Debug, Serialize, Deserialize)]
struct Renamed {
    #[serde(rename(serialize = "new"), alias = "new", skip_serializing_if = "Option::is_none")]
    old: Option<u8>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Grid {
    cells: BTreeMap<(u8, u8), u8>,
}

#[derive(Debug, Serialize, Deserialize)]
#[serde(from = "u8")]
struct Touchy(u8);

impl From<u8> for Touchy {
    fn from(number: u8) -> Self {
        assert_ne!(number, 100);
        Self(number)
    }
}

/// Declares an entity with these fields and values. Each has the type of its column, and the text that `psql` prints.
macro_rules! sample {
    ($($field:ident: $rust:ty = $value:expr => $column:literal $shown:literal,)*) => {
        #[persistent]
        struct Sample {
            is_stored: bool,
            $(#[self_describing] $field: $rust,)*
        }

        fn sample() -> Sample {
            Sample { is_stored: false, $($field: $value,)* }
        }

        const COLUMNS: &[(&str, &str, &str)] = &[$((stringify!($field), $column, $shown)),*];
    };
}

sample! {
    flag: bool = true => "boolean" "t",
    cents: Option<Cents> = Some(Cents(i64::MIN)) => "bigint" "-9223372036854775808",
    positive: NonZeroU32 = NonZeroU32::MAX => "bigint" "4294967295",
    touchy: Touchy = Touchy(1) => "bigint" "1",
    large: u64 = u64::MAX => "numeric" "18446744073709551615",
    huge: u128 = u128::MAX => "numeric" "340282366920938463463374607431768211455",
    ratio: f32 = 0.1 => "double precision" "0.1",
    nan: f64 = f64::NAN => "double precision" "NaN",
    twice: Option<Option<u8>> = Some(None) => "bigint" "",
    owner: EntityId = "ann".into() => "text" "ann",
    tier: Tier = Tier::Gold => "text" "gold",
    address: std::net::IpAddr = [192, 0, 2, 1].into() => "text" "192.0.2.1",
    price: Decimal = Decimal::new(1_250, 2) => "numeric" "12.50",
    token: uuid::Uuid = uuid::Uuid::max() => "uuid" "ffffffff-ffff-ffff-ffff-ffffffffffff",
    moment: SystemTime = UNIX_EPOCH + Duration::from_millis(1_500) => "timestamp with time zone" "1970-01-01 00:00:01.5+00",
    chrono_utc: chrono::DateTime<chrono::Utc> = Default::default() => "timestamp with time zone" "1970-01-01 00:00:00+00",
    chrono_naive: chrono::NaiveDateTime = Default::default() => "timestamp without time zone" "1970-01-01 00:00:00",
    chrono_date: chrono::NaiveDate = Default::default() => "date" "1970-01-01",
    jiff_moment: jiff::Timestamp = Default::default() => "timestamp with time zone" "1970-01-01 00:00:00+00",
    jiff_date: jiff::civil::Date = jiff::civil::date(2024, 2, 29) => "date" "2024-02-29",
    jiff_time: jiff::civil::Time = Default::default() => "text" "00:00:00",
    list: Vec<u8> = vec![1] => "jsonb" "[1]",
    expiry: Expiry = Expiry::After(3) => "jsonb" "3",
    tree: Tree = Tree::Leaf => "jsonb" "\"Leaf\"",
    endless: Endless = Endless(None) => "jsonb" "",
    card: Option<Card> = None => "jsonb" "",
    flat: Option<Flat> = None => "jsonb" "",
    renamed: Option<Renamed> = None => "jsonb" "",
    grid: Option<Grid> = None => "jsonb" "",
}

#[actor(name = "stores.mirror.Sample")]
impl Sample {
    fn new(_: EntityId) -> Self {
        sample()
    }

    #[message]
    fn store(&mut self) {
        self.is_stored = true;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_type_gets_a_column_that_shows_its_values() {
    let Some(mut stage) = Stage::start().await else { return };
    let node = stage.cluster.node(0);
    node.entities::<Sample>("sample").start().await.unwrap().entity("a").store().await.unwrap();
    stage.mirror =
        node.mirror("kinds", stage.tap.clone()).add(JsonLines::of::<Sample>("sample")).start().await.unwrap();
    stage.caught_up().await.unwrap();
    let queries =
        COLUMNS.iter().map(|(name, ..)| format!("SELECT '{name}', pg_typeof({name}), {name} FROM kinds.sample;"));
    let expected: Vec<_> = COLUMNS.iter().map(|(name, column, shown)| format!("{name}|{column}|{shown}")).collect();
    assert_eq!(stage.sql(&format!("SET timezone = 'UTC'; {}", queries.collect::<String>())), expected);

    // A struct that writes other members than it reads gets no columns for them when it is the value of a map.
    let mut members = Vec::new();
    for field in &stage.source().types[0].fields {
        if let ValueKind::Struct(inner) = &field.kind {
            members.extend(inner.iter().map(|member| format!("{}.{} {:?}", field.name, member.name, member.kind)));
        }
    }
    assert_eq!(
        members,
        [
            "card.issuedAt SystemTime",
            "card.pin Json",
            "card.limit Decimal",
            "card.tree Json",
            "card.next Json",
            "grid.cells Json"
        ]
    );
}

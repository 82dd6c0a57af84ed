//! The types of common crates are keys of maps, values of indexes, and ids.

use std::cmp::Reverse;
use std::fmt::Debug;
use std::net::IpAddr;

use casty::data::{Map, SortKey};
use casty::monitor::JsonLines;
use casty::prelude::*;
use casty::state::ShowFields;
use casty::testkit::{MemorySink, TestCluster};
use proptest::prelude::{Just, ProptestConfig, Strategy, any, prop_oneof, proptest};
use proptest::test_runner::FileFailurePersistence;
use proptest::{collection, sample};
use rust_decimal::Decimal;
use serde::Serialize;
use serde_json::{Value, from_value, json};
use uuid::Uuid;

use crate::repairs::{export, import};

fn bytes(key: &impl SortKey) -> Vec<u8> {
    let mut bytes = Vec::new();
    key.__write(&mut bytes);
    bytes
}

fn assert_order<K: SortKey + Ord + Debug>(keys: impl Strategy<Value = K>) {
    let regressions = FileFailurePersistence::Direct("tests/data/keys-regressions.txt");
    let config = ProptestConfig { failure_persistence: Some(Box::new(regressions)), ..ProptestConfig::default() };
    proptest!(config, |(keys in collection::vec(keys, 8))| {
        for one in &keys {
            let written = bytes(one);
            let mut rest = &written[..];
            assert_eq!(K::__read(&mut rest).as_ref(), Some(one));
            assert!(rest.is_empty());
            assert_eq!(K::__read(&mut &written[..written.len() - 1]), None);
            for other in &keys {
                assert_eq!(written.cmp(&bytes(other)), one.cmp(other), "{one:?} and {other:?}");
                assert_eq!(written.starts_with(&bytes(other)), one == other, "{one:?} and {other:?}");
            }
        }
    });
}

/// Draws numbers of a range, and often its ends and the numbers near zero.
fn within(low: i64, high: i64) -> impl Strategy<Value = i64> {
    prop_oneof![low..=high, Just(low), Just(high), low.max(-2)..=2]
}

fn nanos() -> impl Strategy<Value = i64> {
    within(i64::MIN, i64::MAX)
}

fn nanos_of_day() -> impl Strategy<Value = i64> {
    within(0, 86_400_000_000_000 - 1)
}

#[test]
fn bytes_addresses_uuids_and_decimals_sort_like_ord() {
    let blobs = || collection::vec(sample::select(vec![0_u8, 1, 2, 255]), 0..4);
    assert_order(blobs());
    assert_order((blobs().prop_map(Reverse), blobs()));
    assert_order(any::<IpAddr>());
    assert_order(any::<u128>().prop_map(Uuid::from_u128));
    let largest = Decimal::MAX.mantissa();
    let mantissas = prop_oneof![-largest..=largest, sample::select(vec![0, 1, 10, 100, -1, -10, largest, -largest])];
    assert_order(
        (mantissas, within(0, 28)).prop_map(|(digits, scale)| Decimal::from_i128_with_scale(digits, scale as u32)),
    );
}

#[test]
fn a_decimal_is_the_same_key_with_more_digits_than_its_type_promises() {
    for plain in [Decimal::new(5, 3), Decimal::new(-7, 28)] {
        for scale in [28, 30, 50] {
            let mut padded = plain;
            padded.rescale(scale);
            assert_eq!(bytes(&padded), bytes(&plain), "{plain} with the scale {}", padded.scale());
        }
    }
}

#[test]
fn the_types_of_chrono_sort_like_ord() {
    use chrono::{Datelike, FixedOffset, NaiveDate, NaiveTime, TimeDelta, Timelike};
    let days = || within(NaiveDate::MIN.num_days_from_ce().into(), NaiveDate::MAX.num_days_from_ce().into());
    let dates = || days().prop_map(|day| NaiveDate::from_num_days_from_ce_opt(day as i32).unwrap());
    let time = |(seconds, nanos)| (NaiveTime::MIN + TimeDelta::seconds(seconds)).with_nanosecond(nanos as u32).unwrap();
    let times = || (within(0, 86_399), within(0, 1_999_999_999)).prop_map(time);
    let both = || (dates(), times()).prop_map(|(date, time)| date.and_time(time));
    let offsets = within(-86_399, 86_399).prop_map(|seconds| FixedOffset::east_opt(seconds as i32).unwrap());
    assert_order(dates());
    assert_order(times());
    assert_order(both());
    assert_order(both().prop_map(|at| at.and_utc()));
    assert_order((both(), offsets).prop_map(|(at, offset)| at.and_utc().with_timezone(&offset)));
    assert_order(prop_oneof![nanos().prop_map(TimeDelta::nanoseconds), Just(TimeDelta::MIN), Just(TimeDelta::MAX)]);
}

#[test]
fn the_types_of_time_sort_like_ord() {
    use time::{Date, Duration, Time, UtcOffset};
    let days = || within(Date::MIN.to_julian_day().into(), Date::MAX.to_julian_day().into());
    let dates = || days().prop_map(|day| Date::from_julian_day(day as i32).unwrap());
    let times = || nanos_of_day().prop_map(|nanos| Time::MIDNIGHT + Duration::nanoseconds(nanos));
    let both = || (dates(), times()).prop_map(|(date, time)| date.with_time(time));
    let offsets = within(-93_599, 93_599).prop_map(|seconds| UtcOffset::from_whole_seconds(seconds as i32).unwrap());
    assert_order(dates());
    assert_order(times());
    assert_order(both());
    assert_order(both().prop_map(|at| at.as_utc()));
    assert_order((both(), offsets).prop_map(|(at, offset)| at.assume_offset(offset)));
    assert_order(prop_oneof![nanos().prop_map(Duration::nanoseconds), Just(Duration::MIN), Just(Duration::MAX)]);
}

#[test]
fn the_types_of_jiff_sort_like_ord() {
    use jiff::civil::{Time, date};
    use jiff::{SignedDuration, Timestamp};
    let dates =
        || (within(-9_999, 9_999), 1..=12_i8, 1..=28_i8).prop_map(|(year, month, day)| date(year as i16, month, day));
    let duration = |nanos: i64| SignedDuration::new(nanos / 1_000_000_000, (nanos % 1_000_000_000) as i32);
    let times = || nanos_of_day().prop_map(move |nanos| Time::MIN + duration(nanos));
    let instants = nanos().prop_map(|nanos| Timestamp::from_nanosecond(nanos.into()).unwrap());
    assert_order(dates());
    assert_order(times());
    assert_order((dates(), times()).prop_map(|(date, time)| date.to_datetime(time)));
    assert_order(prop_oneof![instants, Just(Timestamp::MIN), Just(Timestamp::MAX)]);
    assert_order(prop_oneof![nanos().prop_map(duration), Just(SignedDuration::MIN), Just(SignedDuration::MAX)]);
}

const UUID: &str = "67e55044-10b1-426f-9247-bb680e5fe0c8";

type Plain = (Uuid, Decimal, Vec<u8>, IpAddr, std::net::Ipv4Addr, std::net::Ipv6Addr);
type Chrono = (
    chrono::NaiveDate,
    chrono::NaiveTime,
    chrono::NaiveDateTime,
    chrono::DateTime<chrono::Utc>,
    chrono::DateTime<chrono::FixedOffset>,
    chrono::TimeDelta,
);
type Time = (time::Date, time::Time, time::PrimitiveDateTime, time::UtcDateTime, time::OffsetDateTime, time::Duration);
type Jiff = (jiff::civil::Date, jiff::civil::Time, jiff::civil::DateTime, jiff::Timestamp, jiff::SignedDuration);
type All = (Plain, Chrono, Time, Jiff);

fn readable() -> Value {
    json!([
        [UUID, "-19.99", [0, 255], "10.0.0.1", "10.0.0.2", "::1"],
        ["2026-03-01", "04:05:06", "2026-03-01T04:05:06", "2026-03-01T04:05:06Z", "2026-03-01T04:05:06Z", [90, 1]],
        [
            "2026-03-01",
            "04:05:06.7",
            "2026-03-01 04:05:06.7",
            "2026-03-01 04:05:06.7",
            "2026-03-01 04:05:06.7 +00:00:00",
            "90.000000001"
        ],
        ["2026-03-01", "04:05:06", "2026-03-01T04:05:06", "2026-03-01T04:05:06Z", "PT1M30S"],
    ])
}

fn all() -> All {
    from_value(readable()).unwrap()
}

#[test]
fn the_bytes_and_the_descriptions_are_those_of_the_fixture() {
    let written = format!("{}\n{:?}\n", All::__describe(), bytes(&all()));
    assert_eq!(written, casty_tests::fixtures::text("8e07ee94/keys.txt"));
}

#[persistent(maps(entries, prices), index(first: All = Self::first))]
#[derive(Default)]
struct Catalogue {
    entries: Map<All, u8>,
    prices: Map<Decimal, u8>,
}

#[actor(name = "keys.Catalogue", messages = "keys")]
impl Catalogue {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    fn first(&self) -> Option<All> {
        self.entries.first().map(|(key, _)| key)
    }

    #[message]
    fn fill(&mut self) {
        self.entries.insert(all(), 1);
        self.prices.insert(Decimal::new(15, 1), 1);
        self.prices.insert(Decimal::new(150, 2), 2);
    }
}

/// serde drops the fraction of its second.
#[derive(Debug, Serialize, serde::Deserialize, SortKey)]
struct Stamp(#[serde(with = "chrono::serde::ts_seconds")] chrono::DateTime<chrono::Utc>);

type Rare = (IpAddr, chrono::NaiveTime, chrono::DateTime<chrono::FixedOffset>, time::OffsetDateTime, Option<Stamp>);

/// Has keys whose usual texts resemble those of other keys.
#[persistent(maps(entries))]
struct Rarities {
    entries: Map<Rare, u8>,
}

#[actor(name = "keys.Rarities", messages = "keys")]
impl Rarities {
    fn new(_: EntityId) -> Self {
        Self { entries: Map::new() }
    }

    #[message]
    fn collect_rare(&mut self) {
        use chrono::Timelike;
        let plain = std::net::Ipv4Addr::new(10, 0, 0, 1);
        let zoned = chrono::DateTime::parse_from_rfc3339("2017-01-01T05:29:60.5+05:30").unwrap();
        let shifted = time::OffsetDateTime::UNIX_EPOCH.to_offset(time::UtcOffset::from_hms(-3, -30, 0).unwrap());
        let at = |second| chrono::NaiveTime::from_hms_opt(23, 59, second).unwrap();
        let leap = |second| at(second).with_nanosecond(1_000_000_000).unwrap();
        for address in [IpAddr::from(plain), plain.to_ipv6_mapped().into()] {
            for time in [leap(58), at(59), leap(59)] {
                self.entries.insert((address, time, zoned, shifted, None), 1);
            }
        }
        let stamp = chrono::DateTime::from_timestamp(1, 500).map(Stamp);
        self.entries.insert((IpAddr::from(plain), at(0), zoned, shifted, stamp), 1);
    }

    #[message]
    fn list_rare(&self) -> Vec<String> {
        self.entries.iter().map(|(key, _)| format!("{key:?} {:?}", bytes(&key))).collect()
    }
}

#[tokio::test]
async fn mapped_addresses_leap_seconds_and_offsets_stay_the_same_keys_through_an_export() {
    let cluster = TestCluster::start().await;
    let rarities = cluster.entities::<Rarities>("rarities").await;
    rarities.ask("ann", CollectRare).await.unwrap();
    let lines = JsonLines::of::<Rarities>("rarities");
    let text = export(&cluster, &lines).await;
    assert_eq!(import(&cluster, &lines, &text.replace("ann", "bob")).await.error, None, "{text}");
    let keys = rarities.ask("ann", ListRare).await.unwrap();
    assert_eq!(keys.len(), 7);
    assert_eq!(text.matches("$key").count(), 3, "{text}");
    assert_eq!(rarities.ask("bob", ListRare).await.unwrap(), keys, "{text}");
}

struct Console(Value);

impl ShowFields for Console {
    fn field<T: Serialize + ?Sized>(&mut self, name: &'static str, value: &T) {
        self.0[name] = json!(value);
    }
}

#[tokio::test]
async fn keys_are_readable_in_exports_imports_mirrors_and_the_console() {
    let cluster = TestCluster::start().await;
    let catalogues = cluster.entities::<Catalogue>("catalogue").await;
    catalogues.ask("ann", Fill).await.unwrap();
    let lines = JsonLines::of::<Catalogue>("catalogue");
    let text = export(&cluster, &lines).await;
    assert!(text.contains(&format!(r#""key":{}"#, readable())) && text.contains(r#""key":"1.5""#), "{text}");

    let copy = text.replace("ann", "bob");
    assert_eq!(import(&cluster, &lines, &copy.replace(r#""1.5""#, r#""1.500""#)).await.error, None);
    assert_eq!(export(&cluster, &lines).await, text + &copy);
    let found = catalogues.index(Catalogue::BY_FIRST).at(all()).all().await.unwrap();
    assert_eq!(found.into_iter().map(|entry| entry.value).collect::<Vec<_>>(), [all(), all()]);

    let mut console = Console(json!({}));
    cluster.node().monitor().entity("catalogue", "bob").await.unwrap().show::<Catalogue>(&mut console).unwrap();
    assert_eq!(console.0["entries"]["first"], json!([[readable(), 1]]));

    let sink = MemorySink::new();
    let mirror = cluster.node().mirror("reports", sink.clone()).add(lines).start().await.unwrap();
    mirror.caught_up().await.unwrap();
    assert_eq!(sink.entries("catalogue", "bob", "entries"), [(readable(), json!(1))]);
    assert_eq!(sink.entries("catalogue", "bob", "prices"), [(json!("1.5"), json!(2))]);
}

#[test]
fn bytes_are_found_by_their_beginning() {
    let mut map = Map::<Vec<u8>, ()>::new();
    for key in [&[7_u8][..], &[7, 0], &[7, 0, 0], &[7, 1]] {
        map.insert(key, ());
    }
    assert_eq!(map.prefix(vec![7, 0]).map(|(key, ())| key).collect::<Vec<_>>(), [vec![7, 0], vec![7, 0, 0]]);
}

#[test]
fn numbers_and_uuids_are_ids_and_a_borrowed_text_is_still_inferred() {
    fn id(id: impl Into<EntityId>) -> String {
        id.into().into()
    }
    assert_eq!([id(7), id(-7_i64), id(Uuid::parse_str(UUID).unwrap())], ["7", "-7", UUID]);
    assert_eq!(id(id(7).as_ref()), "7");
}

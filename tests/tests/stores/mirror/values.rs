//! Values with one part that JSON cannot express, or that accepts no sample.

use rust_decimal::Decimal;

use super::*;

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(tag = "type")]
enum Payment {
    Cash,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Bill {
    #[serde(with = "casty::self_describing")]
    payment: Payment,
    cents: i64,
    day: chrono::NaiveDate,
    paid: Option<chrono::DateTime<chrono::Utc>>,
    #[serde(with = "casty::self_describing")]
    tax: Decimal,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Reading {
    km: u32,
    rate: f64,
    cells: BTreeMap<(u8, u8), u128>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Owner {
    rating: f32,
    #[serde(serialize_with = "casty::state::hidden")]
    iban: String,
}

#[persistent(maps(bills, readings, slots))]
#[derive(Default)]
struct Car {
    owner: Owner,
    seats: BTreeMap<(u8, u8), Owner>,
    bills: Map<u64, Bill>,
    readings: Map<u64, Reading>,
    slots: Map<Option<Option<u8>>, u8>,
}

#[actor(name = "stores.mirror.Car")]
impl Car {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    #[message]
    fn fill(&mut self) {
        self.owner = Owner { rating: f32::NAN, iban: "secret".to_owned() };
        self.seats.insert((1, 2), Owner { rating: 0.5, iban: "secret".to_owned() });
        let day = chrono::NaiveDate::default();
        self.bills.push(Bill { payment: Payment::Cash, cents: 5, day, paid: None, tax: Decimal::ONE });
        self.readings.push(Reading { km: 1, rate: f64::INFINITY, cells: BTreeMap::new() });
        self.readings.push(Reading { km: 2, rate: f64::NEG_INFINITY, cells: BTreeMap::new() });
        self.readings.push(Reading { km: 3, rate: 1e300, cells: [((1, 2), u128::MAX)].into() });
        self.slots.insert(None, 1);
        self.slots.insert(Some(None), 2);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_odd_part_leaves_the_others_readable_and_reveals_no_hidden_one() {
    let Some(mut stage) = Stage::start().await else { return };
    let node = stage.cluster.node(0);
    node.entities::<Car>("car").start().await.unwrap().entity("a").fill().await.unwrap();
    stage.mirror = node.mirror("fleet", stage.tap.clone()).add(JsonLines::of::<Car>("car")).start().await.unwrap();
    stage.caught_up().await.unwrap();
    assert_eq!(
        stage.sql("SELECT payment ->> 'type', cents + 1, day + 1, pg_typeof(paid), tax + 1 FROM fleet.car_bills"),
        ["Cash|6|1970-01-02|timestamp with time zone|2"]
    );
    assert_eq!(
        stage.sql("SELECT km, rate, cells FROM fleet.car_readings ORDER BY key"),
        ["1|Infinity|{}", "2|-Infinity|{}", &format!("3|1e+300|[[[1, 2], {}]]", u128::MAX)]
    );
    assert_eq!(stage.sql("SELECT owner FROM fleet.car"), [r#"{"iban": "hidden", "rating": "NaN"}"#]);
    assert_eq!(stage.sql("SELECT seats FROM fleet.car"), [r#"[[[1, 2], {"iban": "hidden", "rating": 0.5}]]"#]);
    // As values, both keys would be `null`.
    assert_eq!(stage.sql("SELECT value FROM fleet.car_slots ORDER BY value"), ["1", "2"]);
}

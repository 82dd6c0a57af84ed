//! Each route of a look-up works, or is reported at the start.

use std::net::IpAddr;

use casty::data::SortKey;
use casty::prelude::*;
use casty_http::{Api, Auth, Routes};
use rust_decimal::Decimal;
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::json;
use uuid::Uuid;

use crate::bank::{Served, config, serve};
use crate::log::Log;

#[message]
#[derive(JsonSchema)]
#[serde(deny_unknown_fields)]
struct Strict {
    times: Option<u8>,
}

#[message]
#[derive(Default, SortKey, JsonSchema)]
struct Serial(u128);

#[persistent(index(coupon, serial, digest, sender, owner, price, sent, due))]
struct Parcel {
    coupon: Option<String>,
    serial: Serial,
    digest: Vec<u8>,
    sender: IpAddr,
    owner: Uuid,
    #[self_describing]
    price: Decimal,
    sent: (chrono::DateTime<chrono::Utc>, u8),
    due: time::Date,
}

#[actor(name = "look_ups.Parcel", messages = "parcels")]
impl Parcel {
    fn new(_: EntityId) -> Self {
        Self {
            coupon: None,
            serial: Serial(u128::MAX),
            digest: vec![0, 255],
            sender: [10, 0, 0, 1].into(),
            owner: Uuid::from_u128(10),
            price: Decimal::new(150, 2),
            sent: Default::default(),
            due: time::Date::MAX,
        }
    }

    #[message]
    fn redeem(&mut self) {
        self.coupon = Some("spring".to_owned());
    }

    #[handler]
    fn strict(&self, strict: Strict) -> Option<u8> {
        strict.times
    }

    #[message(derive(JsonSchema))]
    fn limited(&self, limit: u8) -> u8 {
        limit
    }

    #[message(derive(JsonSchema))]
    fn weigh(&self) -> Weighed {
        Err("no scales".to_owned())
    }
}

type Weighed = Result<u32, String>;

/// serde reads it from a text, although its schema has fields.
#[derive(Default, SortKey, JsonSchema)]
struct Gate {
    name: String,
}

impl Serialize for Gate {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        self.name.serialize(to)
    }
}

impl<'de> Deserialize<'de> for Gate {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        String::deserialize(from).map(|name| Self { name })
    }
}

#[persistent(index(place, at, gate))]
#[derive(Default)]
struct Scan {
    gate: Gate,
    place: (String, u8),
    at: jiff::Timestamp,
}

#[actor(name = "look_ups.Scan", messages = "scans")]
impl Scan {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    #[message]
    fn advance(&mut self) {
        self.place.1 += 1;
        self.gate.name = "north".to_owned();
    }

    #[handler]
    fn strict(&self, _: Strict) {}
}

async fn depot() -> (Node, Served) {
    let node = Node::start(config()).await.unwrap();
    let parcels = node.entities::<Parcel>("parcel").start().await.unwrap();
    let scans = node.entities::<Scan>("scan").start().await.unwrap();
    for id in [1, 2] {
        parcels.ask(id, Redeem).await.unwrap();
        scans.ask(id, Advance).await.unwrap();
    }
    let parcels = Routes::new(&parcels)
        .find::<Strict>("coupon", Parcel::BY_COUPON)
        .find::<Limited>("limited", Parcel::BY_COUPON)
        .find::<Strict>("serial", Parcel::BY_SERIAL)
        .find::<Strict>("digest", Parcel::BY_DIGEST)
        .find_prefix::<Strict>("digests", Parcel::BY_DIGEST)
        .find::<Strict>("sender", Parcel::BY_SENDER)
        .find_text::<Strict>("owner", Parcel::BY_OWNER)
        .find_text::<Strict>("price", Parcel::BY_PRICE)
        .find_prefix_text::<Strict>("sent", Parcel::BY_SENT)
        .find_text::<Strict>("due", Parcel::BY_DUE);
    let scans = Routes::new(&scans)
        .find::<Strict>("place", Scan::BY_PLACE)
        .find_text::<Strict>("at", Scan::BY_AT)
        .find::<Strict>("gate", Scan::BY_GATE);
    (node, serve(Api::new(Auth::none()).add(parcels).add(scans)).await)
}

#[tokio::test]
async fn a_path_spells_the_common_types() {
    let (_node, server) = depot().await;
    for path in [
        &format!("/parcel/{}/serial", u128::MAX),
        "/parcel/00ff/digest",
        "/parcel/00/digests",
        "/parcel/10.0.0.1/sender",
        "/parcel/00000000-0000-0000-0000-00000000000a/owner",
        "/parcel/1.5/price",
        "/parcel/1970-01-01T01:00:00+01:00/sent",
        "/parcel/9999-12-31/due",
        "/scan/1970-01-01T00:00:00Z/at",
        "/scan/north/gate",
    ] {
        let page = server.get(path).await.json();
        assert_eq!(page["items"][1]["id"], "2", "{path}: {page}");
    }
    for path in ["0/digest", "+0/digest", "-1/serial", "ann/owner", "2026-02-30/due"] {
        assert_eq!(server.get(&format!("/parcel/{path}")).await.problem(), "400 bad-request no", "{path}");
    }
}

#[tokio::test]
async fn a_message_that_refuses_unknown_fields_has_pages() {
    let (_node, server) = depot().await;
    let path = "/parcel/spring/coupon?limit=1&times=3&%72everse=true";
    let first = server.get(path).await.json();
    let second = server.get(&format!("{path}&after={}", first["next"].as_str().unwrap())).await.json();
    assert_eq!(second, json!({ "items": [{ "id": "1", "reply": 3 }], "next": null }));
    assert_eq!(server.get("/parcel/spring/coupon?tims=3").await.problem(), "400 bad-request no");
}

#[tokio::test]
async fn the_start_reports_what_cannot_work_and_the_document_has_only_what_can() {
    let log = Log::get();
    let (_node, server) = depot().await;
    let text = log.text();
    for (route, error) in [("/place", "a look-up is refused"), ("/limited", "also chooses the page")] {
        let lines: Vec<_> = text.lines().filter(|line| line.contains(error)).collect();
        assert!(!lines.is_empty() && lines.iter().all(|line| line.contains(route)), "{lines:?}");
    }
    assert_eq!(server.get("/parcel/spring/limited?limit=1").await.json()["items"], json!([{ "id": "1", "reply": 1 }]));

    let paths = server.get("/openapi.json").await.json()["paths"].take();
    assert!(paths.get("/scan/{id}/place").is_none());
    let parameters = |name| paths[format!("/parcel/{{id}}/{name}")]["get"]["parameters"].as_array().unwrap();
    assert_eq!(parameters("coupon")[0]["schema"]["type"], "string");
    assert_eq!(parameters("digest")[0]["schema"]["type"], "string");
    assert_eq!(parameters("limited").len(), 4);
}

#[tokio::test]
async fn the_check_names_a_route_that_cannot_work() {
    let node = Node::start(config()).await.unwrap();
    let parcels = node.entities::<Parcel>("parcel").start().await.unwrap();
    let scans = node.entities::<Scan>("scan").start().await.unwrap();
    let good = || Api::new(Auth::none()).add(Routes::new(&scans).find_text::<Strict>("at", Scan::BY_AT));
    assert!(good().check().is_ok());
    let no_path = "a look-up is refused, because a path cannot spell its value";
    for (api, wanted) in [
        (good().add(Routes::new(&scans).find::<Strict>("place", Scan::BY_PLACE)), format!("/place`: {no_path}")),
        (
            good().add(Routes::new(&parcels).find_text::<Strict>("place", Parcel::BY_SENT)),
            format!("/place`: {no_path}"),
        ),
        (
            good().add(Routes::new(&parcels).find::<Limited>("limited", Parcel::BY_COUPON)),
            "the field `limit`".to_owned(),
        ),
        (good().add(Routes::new(&parcels).get::<Weigh>("weight")), "an alias of `Result`".to_owned()),
    ] {
        let error = api.check().unwrap_err().to_string();
        assert!(error.starts_with("cannot serve `GET /") && error.contains(&wanted), "{error}");
    }
}

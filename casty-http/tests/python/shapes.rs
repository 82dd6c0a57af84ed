//! A service whose messages, replies and errors have the shapes on which generators of clients stumble. `clients.py` calls it.

use std::collections::BTreeMap;
use std::process::ExitCode;

use casty::prelude::*;
use casty_http::{Api, Auth, Routes};
use http::StatusCode;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// How a parcel travels.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Speed {
    /// Within a week.
    Standard,
    /// Within a day.
    Express,
}

/// What is in a parcel.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub enum Content {
    /// Nothing.
    Empty,
    /// One book.
    Book {
        /// Its title.
        title: String,
    },
    /// Other parcels.
    Bundle(Vec<Content>),
}

/// Why a parcel is refused.
#[derive(Serialize, Deserialize, JsonSchema)]
pub enum Refusal {
    /// It has no weight.
    Weightless,
    /// It is too heavy.
    TooHeavy {
        /// The grams above the limit.
        excess: u64,
    },
    /// It has this forbidden weight.
    Unlucky(u64),
}

/// A message that is any JSON value.
#[message(self_describing)]
#[derive(JsonSchema)]
pub struct Echo(Value);

#[persistent]
struct Parcel {
    id: String,
    grams: u64,
}

#[actor]
impl Parcel {
    fn new(id: EntityId) -> Self {
        Self { id: id.into(), grams: 0 }
    }

    #[message(derive(JsonSchema))]
    fn weigh(&mut self, grams: u64) -> Result<u64, Refusal> {
        match grams {
            0 => return Err(Refusal::Weightless),
            13 => return Err(Refusal::Unlucky(grams)),
            1_001.. => return Err(Refusal::TooHeavy { excess: grams - 1_000 }),
            _ => self.grams = grams,
        }
        Ok(self.grams)
    }

    #[message(derive(JsonSchema))]
    fn open(&mut self) -> Result<(), String> {
        if std::mem::take(&mut self.grams) == 0 { Err("it is empty".to_owned()) } else { Ok(()) }
    }

    #[message(derive(JsonSchema))]
    fn pack(&mut self, content: Content, note: Option<String>) -> Option<Content> {
        note.map(|_| content)
    }

    #[message(derive(JsonSchema))]
    fn quote(&self, speed: Option<Speed>, insured: Option<bool>, rate: f64) -> String {
        format!("{speed:?} {insured:?} {rate}")
    }

    #[message(derive(JsonSchema))]
    fn prices(&self) -> BTreeMap<u32, (i128, Speed)> {
        BTreeMap::from([(1, (-5, Speed::Express))])
    }

    #[message(derive(JsonSchema))]
    fn label(&self) -> String {
        self.id.clone()
    }

    #[handler]
    fn echo(&self, Echo(value): Echo) -> Value {
        value
    }
}

#[tokio::main]
async fn main() -> ExitCode {
    casty_http::run(NodeConfig::new("127.0.0.1:0").tls(Tls::insecure()), async |app| {
        let parcels = app.node().entities::<Parcel>("parcel").start().await?;
        let routes = Routes::new(&parcels)
            .post::<Weigh>("weigh")
            .post::<Open>("open")
            .error_status(|_| StatusCode::CONFLICT)
            .post::<Pack>("pack")
            .post::<Echo>("echo")
            .get::<Quote>("quote")
            .get::<Prices>("prices")
            .get::<Label>("label")
            .subscribe::<Label>("labels");
        app.serve(Api::new(Auth::none()).add(routes).info("Parcels", "1"));
        Ok(())
    })
    .await
}

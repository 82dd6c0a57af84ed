//! A path into a tuple, a tagged enum, a sorted set or a checked type changes nothing else, and shows nothing hidden.

use std::collections::BTreeSet;

use casty::data::Map;
use casty::monitor::JsonLines;
use casty::prelude::*;
use casty::testkit::TestCluster;
use serde::{Deserialize, Serialize};

use crate::repairs::{check, export, import};

const SECRET: &str = "4111";

#[derive(Serialize, Deserialize)]
struct Login(String, #[serde(serialize_with = "casty::state::hidden")] String);

#[derive(Serialize, Deserialize)]
#[serde(tag = "type")]
enum Payment {
    Card {
        #[serde(serialize_with = "casty::state::hidden")]
        number: String,
        note: Option<String>,
    },
    Invoice {
        number: String,
        note: Option<String>,
    },
    Points {
        number: u64,
    },
}

/// Its advance is at most its salary.
#[derive(Serialize, Deserialize)]
#[serde(try_from = "(u64, u64)")]
struct Wage(u64, u64);

impl TryFrom<(u64, u64)> for Wage {
    type Error = String;

    fn try_from((salary, advance): (u64, u64)) -> Result<Self, String> {
        if advance > salary { Err(format!("the salary is only {salary}")) } else { Ok(Self(salary, advance)) }
    }
}

#[derive(Serialize, Deserialize)]
struct Rates(u8, Option<f64>);

#[persistent(maps(files))]
struct Kit {
    login: Login,
    #[self_describing]
    payment: Payment,
    wage: Wage,
    tags: BTreeSet<String>,
    rates: Rates,
    texts: (String, String),
    more: String,
    files: Map<u64, String>,
}

#[actor(name = "data.Kit", messages = "kits")]
impl Kit {
    fn new(_: EntityId) -> Self {
        Self {
            login: Login("ann".to_owned(), SECRET.to_owned()),
            payment: Payment::Card { number: SECRET.to_owned(), note: None },
            wage: Wage(4_111, 0),
            tags: ["a", "b"].map(String::from).into(),
            rates: Rates(0, Some(f64::NAN)),
            texts: Default::default(),
            more: String::new(),
            files: Map::new(),
        }
    }

    #[message]
    fn fill(&mut self, bytes: usize) {
        self.texts.0 = "x".repeat(bytes);
        self.files.push("x".repeat(600));
    }

    #[message]
    fn second_text(&self) -> String {
        self.texts.1.clone()
    }
}

fn line(id: &str, members: &str) -> String {
    format!("{{\"type\":\"kit\",\"id\":\"{id}\",\"version\":1,{members}}}\n")
}

#[tokio::test]
async fn a_dry_run_refuses_a_path_that_would_show_or_change_more_than_it_names() {
    let cluster = TestCluster::start().await;
    let kits = cluster.node().entities::<Kit>("kit").map_bytes_max(1_000).start().await.unwrap();
    kits.entity("a").fill(2 << 20).await.unwrap();
    let lines = JsonLines::of::<Kit>("kit").only(|field| field != "wage");
    let large = format!(r#""set":{{"more":"{}"}}"#, "x".repeat(2 << 20));
    let file = format!(r#""set":{{"files[7]":"{}"}}"#, "x".repeat(600));
    for (members, cause) in [
        (r#""set":{"login":["hidden","x"]}"#, "to a place that is shown"),
        (r#""set":{"payment.type":"Invoice"}"#, "to a place that is shown"),
        (r#""set":{"payment.type":"Points"}"#, "invalid type, expected u64"),
        (r#""set":{"wage[1]":9999}"#, "its type refuses it"),
        (r#""set":{"payment.ntoe":"x"}"#, "has no member `ntoe`"),
        (r#""set":{"payment":{"type":"Invoice","number":"1","ntoe":"x"}}"#, "has no member `ntoe`"),
        (r#""set":{"tags[0]":"z"}"#, "has no such part"),
        (r#""set":{"rates[1]":null}"#, "such as NaN"),
        (r#""set":{"more":"x"},"if":{"rates[1]":null}"#, "is NaN now"),
        (&large, "its state and its id take"),
        (&file, "its maps take"),
    ] {
        let error = check(&cluster, &lines, &line("a", members), 1).await.error.expect(cause);
        assert!(error.cause.contains(cause) && !error.cause.contains(SECRET), "{cause}: {error}");
    }

    // An earlier program has hidden the name.
    let text =
        export(&cluster, &lines).await.replace(r#"["ann","#, r#"["hidden","#).replace(r#","hidden"]"#, r#","x"]"#);
    assert!(import(&cluster, &lines, &text).await.error.is_some());
    let text = export(&cluster, &lines).await.replace(r#""note":null"#, r#""note":"hidden""#);
    assert!(import(&cluster, &lines, &text).await.error.unwrap().cause.contains("the placeholder of a hidden part"));
}

#[tokio::test]
async fn short_lines_change_more_large_fields_than_an_import_keeps_in_memory() {
    let cluster = TestCluster::start().await;
    let kits = cluster.entities::<Kit>("kit").await;
    let mut text = String::new();
    for id in 0..24 {
        kits.entity(id.to_string()).fill(2_900_000).await.unwrap();
        text += &line(&id.to_string(), r#""set":{"texts[1]":"new"}"#);
    }
    let report = import(&cluster, &JsonLines::of::<Kit>("kit"), &text).await;
    assert_eq!((report.error, report.written.len()), (None, 24));
    assert_eq!(kits.entity("23").second_text().await.unwrap(), "new");
}

//! A dry run shows the values that an import would change, and nothing else. Files that tools have changed are imported, or refused.

use std::time::{Duration, SystemTime};

use casty::data::Map;
use casty::monitor::{Before, JsonLines};
use casty::prelude::*;
use casty::testkit::TestCluster;
use serde_json::{Value, json};

use crate::repairs::{check, export, import};
use crate::wallet::*;

#[tokio::test]
async fn an_unchanged_export_changes_nothing_although_its_hash_tables_have_another_order() {
    let shop = Shop::start(3).await;
    let text = shop.export().await;
    let records = async || shop.cluster.node().monitor().entity("wallet", "ann").await.unwrap().records;
    let before = records().await;
    let checked = check(&shop.cluster, &shop.lines, &text, 1).await;
    assert_eq!((checked.error, checked.diffs, checked.overwritten.entities), (None, Vec::new(), 0));
    let imported = shop.import(&text).await;
    assert!(imported.error.is_none() && imported.written[0].changed.is_empty(), "{imported:?}");
    assert_eq!(records().await, before);

    let imported = shop.import(&text.replace(r#""cents":100"#, r#""cents":5"#)).await;
    assert_eq!(imported.written[0].changed, ["profile".to_owned()].into());
}

#[tokio::test]
async fn a_diff_has_the_old_and_the_new_value_of_each_part_that_changes() {
    let shop = Shop::start(3).await;
    shop.cluster.entities::<Wallet>("wallet").await.entity("bob").pay_in(7, 0).await.unwrap();
    let text = shop.export().await;
    shop.ann.pay_in(7_000, 0).await.unwrap();
    shop.ann.correct_line(0, 99, 0).await.unwrap();
    let text = text.replace(r#""a""#, r#""z""#);
    let expected =
        ["profile.cents 7100 100", r#"tags[] "a" -"#, r#"tags[] - "z""#, "lines[0] 99 100", "lines[1] 7000 -"];
    assert_eq!(shop.diff(&text).await, expected.map(|value| format!("ann {value}")));
    let report = check(&shop.cluster, &shop.lines, &text, 1).await;
    let lines = report.diffs[0].maps["lines"];
    assert_eq!([lines.added, lines.changed, lines.removed], [0, 1, 1]);
    assert_eq!([report.overwritten.entities, report.overwritten.entries], [1, 2]);
}

#[tokio::test]
async fn a_diff_shows_no_hidden_part_and_no_field_or_key_that_the_program_does_not_show() {
    let mut shop = Shop::start(3).await;
    let set = line(r#""set":{"profile.email":"eve@example.org","number":5,"vault.other":{"holder":"Dee","pin":4444}}"#);
    let shown = [
        r#"ann profile.email "hidden" "hidden""#,
        &format!("ann number {NUMBER} 5"),
        r#"ann vault.other - {"holder":"Dee","pin":"hidden"}"#,
    ];
    assert_eq!(shop.diff(&set).await, shown);
    shop.lines = shop.lines.only(|field| field == "lines");
    assert_eq!(shop.diff(&set).await, [r#"ann profile "hidden" "hidden""#, r#"ann number "hidden" "hidden""#]);
    assert_eq!(check(&shop.cluster, &shop.lines, &set, 1).await.diffs[0].maps["vault"].added, 1);
    let refusal = shop.refusal(&line(r#""set":{"number":5},"if":{"number":6}"#)).await;
    assert!(refusal.contains("`number` has another value"), "{refusal}");
}

#[tokio::test]
async fn a_number_that_a_tool_has_rounded_is_refused() {
    let round = |text: &str| text.replace(&NUMBER.to_string(), "1234567890123456800").replace("740993", "740992");
    let shop = Shop::start(3).await;
    let text = shop.export().await;
    // This needs no stored value, so it also holds in a new cluster.
    assert!(shop.refusal(&round(&text).replace("ann", "new")).await.contains("has rounded its large integers"));
    let edited = text.replace(&NUMBER.to_string(), "1234567890123456800");
    assert_eq!(shop.diff(&edited).await.len(), 1, "a tool that keeps all digits may write any number");

    let shop = Shop::start(2).await;
    let text = shop.export().await;
    assert!(!text.contains("exact"), "release 0.1.2 refuses this member: {text}");
    for rounded in [round(&text), line(r#""set":{"number":1234567890123456768}"#)] {
        assert!(shop.refusal(&rounded).await.contains("after a tool has rounded it"));
    }
    assert_eq!(shop.import(&line(r#""set":{"number":1234567890123456790}"#)).await.error, None);
}

#[tokio::test]
async fn the_lines_of_a_table_have_all_members_and_floats_for_integers() {
    let shop = Shop::start(3).await;
    let text = shop.export().await;
    let mut table = String::new();
    for line in text.lines() {
        let mut line: Value = serde_json::from_str(line).unwrap();
        for name in ["version", "fields", "maps", "hidden", "exact", "map", "key", "value"] {
            let member = line[name].take();
            line[name] = member.as_u64().map_or(member, |integer| json!(integer as f64));
        }
        if line["map"].is_null() {
            // Other entities have these in other places, and other types have further fields.
            line["fields"]["profile"] = Value::Null;
            line["fields"]["of_another_type"] = Value::Null;
            line["hidden"]["number"] = Value::Null;
        }
        table += &format!("{line}\n");
    }
    assert!(table.contains(r#""version":1.0"#) && table.contains(r#""key":0.0"#), "{table}");
    shop.ann.pay_in(9, 0).await.unwrap();
    assert_eq!(shop.import(&table).await.error, None);
    assert_eq!(shop.diff(&text).await, [""; 0]);
}

#[message]
#[derive(Default)]
struct Details {
    first_option: Option<String>,
    second_option: Option<String>,
}

#[persistent(maps(born))]
#[derive(Default)]
struct Family {
    details: Vec<Details>,
    born: Map<SystemTime, String>,
}

#[actor(name = "data.Family", messages = "families")]
impl Family {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    #[message]
    fn grow(&mut self, details: usize) {
        self.details.resize_with(details, Details::default);
        self.born.insert(SystemTime::UNIX_EPOCH - Duration::from_secs(7 * 365 * 86_400), "mother".to_owned());
    }

    #[message]
    fn size(&self) -> (usize, usize) {
        (self.details.len(), self.born.iter().count())
    }
}

#[tokio::test]
async fn an_entity_with_a_key_before_1970_and_with_very_long_json_is_exported_and_imported() {
    const DETAILS: usize = 600_000;
    let cluster = TestCluster::start().await;
    let families = cluster.entities::<Family>("family").await;
    families.entity("a").grow(DETAILS).await.unwrap();
    let lines = JsonLines::of::<Family>("family");
    let text = export(&cluster, &lines).await;
    assert!(text.len() < 3 << 20 && text.contains(r#""key":{"$key":""#), "{}", text.len());
    assert_eq!(import(&cluster, &lines, &text.replace(r#""id":"a""#, r#""id":"b""#)).await.error, None);
    assert_eq!(families.entity("b").size().await, Ok((DETAILS, 1)));
}

#[tokio::test]
async fn a_line_beyond_the_limits_of_a_handler_is_refused_by_its_dry_run() {
    let cluster = TestCluster::start().await;
    cluster.node().entities::<Family>("family").map_bytes_max(100).start().await.unwrap();
    let lines = JsonLines::of::<Family>("family");
    let head = |id: &str, details: &str| {
        format!(
            r#"{{"type":"family","id":"{id}","version":1,"fields":{{"details":[{details}]}},"maps":{{"born":{{}}}}}}"#
        )
    };
    let entry = |id: &str, name: &str| {
        let key = r#"{"secs_since_epoch":1,"nanos_since_epoch":0}"#;
        format!(
            "{}\n{{\"type\":\"family\",\"id\":\"{id}\",\"map\":\"born\",\"key\":{key},\"value\":\"{name}\"}}",
            head(id, "")
        )
    };
    assert_eq!(check(&cluster, &lines, &entry("a", "b"), 1).await.diffs[0].before, Before::Missing);
    let long = format!(r#"{{"first_option":"{}"}}"#, "x".repeat(2 << 20));
    for (wrong, cause) in [
        // The last element would be another error, if the value were decoded.
        (head("a", &format!("{}7", "{},".repeat(1_600_000))), "it takes more bytes, and the limit is 3145728"),
        (head(&"a".repeat(2 << 20), &long), "its state and its id take"),
        (entry(&"a".repeat(1_025), "b"), "its id takes 1025 bytes"),
        (entry("a", &"b".repeat(100)), "its maps take"),
    ] {
        let error = check(&cluster, &lines, &wrong, 1).await.error.unwrap();
        assert!(error.is_wrong && error.cause.contains(cause), "{cause}: {error}");
    }
}

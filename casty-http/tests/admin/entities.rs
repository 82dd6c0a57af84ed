//! Entities, their state, and stuck work.

use casty::prelude::*;
use casty::state::EventSourced;
use casty::storage::MemoryEntityStore;
use casty_http::Show;
use serde_json::{Value, json};

use crate::bank::{Account, Desk, Hang, alone, config};

const ANN: &str = "entity?type=account&id=ann";

/// Returns the value of each field, or null.
fn values(entity: &Value) -> Value {
    let fields = entity["fields"].as_array().unwrap_or_else(|| panic!("{entity}"));
    fields.iter().map(|field| (field["name"].as_str().unwrap(), field["value"].clone())).collect()
}

#[tokio::test]
async fn values_are_hidden_unless_the_program_shows_them() {
    let folder = tempfile::tempdir().unwrap();
    let (node, accounts, _) = alone(config(1).data_dir(folder.path())).await;
    accounts.entity("ann").open(u64::MAX).await.unwrap();
    node.shutdown().await;
    let (_node, accounts, desk) = alone(config(1).data_dir(folder.path())).await;

    let hidden = desk.get(ANN).await;
    assert_eq!(values(&hidden.json()), json!({"card": null, "cents": null, "holds": null, "pin": null}));
    desk.admin.show_state(&accounts, Show::all_except(["pin"])).unwrap();
    let shown = desk.get(ANN).await;
    let card = json!({"number": "hidden", "expires": "2029-04"});
    assert_eq!(
        values(&shown.json()),
        json!({"card": card, "cents": u64::MAX, "holds": [[[1, 2], "<script>"]], "pin": null})
    );
    assert_eq!(
        (&shown.json()["live"], &shown.json()["fields"][0]["bytes"]),
        (&Value::Null, &json!(9)),
        "a look starts no entity"
    );
    assert_eq!(accounts.entity("ann").card_number().await.unwrap(), "4111-1111", "the stored value is not hidden");
    desk.admin.show_state(&accounts, Show::only(["pin"])).unwrap();
    assert_eq!(values(&desk.get(ANN).await.json()), json!({"card": null, "cents": null, "holds": null, "pin": 4711}));

    let error = desk.admin.show_state(&accounts, Show::all_except(["secret"])).unwrap_err().to_string();
    assert!(error.ends_with("no persistent field `secret`; name some of: cents, pin, card, holds"), "{error}");
}

#[tokio::test]
async fn the_committed_state_is_read_while_a_handler_hangs() {
    let (_node, accounts, desk) = alone(config(1)).await;
    desk.admin.show_state(&accounts, Show::all()).unwrap();
    let ann = accounts.entity("ann");
    ann.open(5).await.unwrap();
    ann.plan("audit".into(), 3_600).await.unwrap();
    for _ in 0..3 {
        ann.send(Hang).await.unwrap();
    }
    let is_hanging =
        |entity: &Value| entity["live"]["waiting"] == 2 && entity["live"]["handler"]["running_ms"].as_u64() > Some(0);
    let entity = desk.until(ANN, is_hanging).await;
    assert_eq!((&entity["live"]["handler"]["message"], &values(&entity)["cents"]), (&json!("bank::Hang"), &json!(5)));
    assert_eq!(
        (&entity["reminders"][0]["name"], &entity["records"], &entity["node"]),
        (&json!("audit"), &json!(2), &json!("node-1"))
    );
    assert!(entity["reminders"][0]["due_ms"].as_u64().unwrap() > entity["read_ms"].as_u64().unwrap() + 3_000_000);
}

#[persistent(events = u32)]
struct Tally {
    sum: u64,
}

impl EventSourced for Tally {
    fn apply(&mut self, added: u32) {
        self.sum += u64::from(added);
    }
}

#[actor(name = "bank.Tally", messages = "tally")]
impl Tally {
    fn new(_: EntityId) -> Self {
        Self { sum: 0 }
    }

    #[message]
    fn add(&mut self, added: u32, ctx: &mut Ctx<Self>) {
        ctx.emit(self, added);
    }
}

#[tokio::test]
async fn events_singletons_and_entities_in_a_database_are_shown() {
    let (node, _, desk) = alone(config(1).entity_store("db", MemoryEntityStore::new())).await;
    let (tally, stored) =
        (node.singleton::<Tally>("tally").start(), node.entities::<Account>("stored").stored_in("db").start());
    let (tally, stored) = (tally.await.unwrap(), stored.await.unwrap());
    desk.admin
        .show_state(&stored, Show::only(["cents"]))
        .unwrap()
        .show_state_of::<Tally>("tally", Show::all())
        .unwrap();
    for added in [1, 2, 3] {
        tally.add(added).await.unwrap();
    }
    stored.entity("ann").open(7).await.unwrap();
    assert_eq!(desk.get("entities?type=tally").await.json()["ids"], json!(["tally"]));
    assert_eq!(values(&desk.get("entity?type=tally&id=tally").await.json()), json!({"sum": 6}));
    assert_eq!(values(&desk.get("entity?type=stored&id=ann").await.json())["cents"], 7);
    assert_eq!(
        (desk.get("entity?type=stored&id=bob").await.status, desk.get("entities?type=stored").await.status),
        (404, 409)
    );

    desk.admin.show_state_of::<Account>("tally", Show::all()).unwrap();
    let wrong = desk.get("entity?type=tally&id=tally").await.json();
    assert_eq!(
        (&wrong["error"], values(&wrong)),
        (&json!("cannot show the values: the entity has another actor"), json!({"sum": null}))
    );
}

#[tokio::test]
async fn ids_come_in_pages_and_stay_text() {
    let (_node, accounts, desk) = alone(config(1)).await;
    for id in ["..", "a/1", "a/2 &+?", "a/3", "b"] {
        accounts.entity(id).open(1).await.unwrap();
    }
    let page = async |query: &str| desk.get(&format!("entities?type=account&{query}")).await.json();
    assert_eq!(page("prefix=a%2F&limit=2").await, json!({"ids": ["a/1", "a/2 &+?"], "next": "a/2 &+?"}));
    assert_eq!(page("prefix=a%2F&limit=1&after=a%2F2+%26%2B%3F").await, json!({"ids": ["a/3"], "next": null}));
    assert_eq!(desk.get("entity?type=account&id=..").await.json()["id"], "..");
}

/// Waits until these reminders are stuck, and returns their keys.
async fn stuck<const N: usize>(desk: &Desk, names: [&str; N]) -> [Value; N] {
    let list = desk.until("stuck", |list| list["stuck"].as_array().unwrap().len() == N).await;
    names.map(|name| {
        list["stuck"].as_array().unwrap().iter().find(|stuck| stuck["name"] == name).unwrap()["key"].clone()
    })
}

#[tokio::test]
async fn stuck_work_is_listed_retried_and_discarded() {
    let (_node, accounts, desk) = alone(config(1)).await;
    desk.admin.show_state(&accounts, Show::all()).unwrap();
    let ann = accounts.entity("ann");
    ann.open(0).await.unwrap();
    for name in ["kept", "dropped"] {
        ann.plan(name.into(), 0).await.unwrap();
    }
    let [kept, dropped] = stuck(&desk, ["kept", "dropped"]).await;
    let report = desk.get("cluster").await.json();
    assert_eq!((&report["stuck"], &report["health"]["findings"][0]["kind"]), (&json!(2), &json!("stuck_work")));
    let entity = desk.get(ANN).await.json();
    assert!(entity["stuck"][1]["reason"].as_str().unwrap().contains("the audit is broken"), "{entity}");

    assert_eq!(desk.post("discard", json!({"key": dropped})).await.status, 202);
    assert_eq!(stuck(&desk, ["kept"]).await[0], kept);
    assert_eq!(desk.post("retry", json!({"key": kept})).await.status, 202);
    assert_eq!(desk.post("discard", json!({"key": dropped})).await.status, 404);
    ann.mend().await.unwrap();
    assert_eq!(values(&desk.until(ANN, |entity| entity["reminders"] == json!([])).await)["cents"], 1);
}

#[persistent(maps(lines, secrets))]
#[derive(Default)]
struct Diary {
    lines: casty::data::Map<u64, String>,
    secrets: casty::data::Map<u64, String>,
}

#[actor(name = "admin.Diary")]
impl Diary {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    #[message]
    fn jot(&mut self, line: String) {
        self.secrets.push(line.clone());
        self.lines.push(line);
    }
}

#[tokio::test]
async fn a_map_is_shown_and_hidden_by_the_name_of_its_field() {
    let (node, _, desk) = alone(config(1)).await;
    let diaries = node.entities::<Diary>("diary").start().await.unwrap();
    diaries.entity("ann").jot("rain".to_owned()).await.unwrap();
    desk.admin.show_state(&diaries, Show::all_except(["secrets"])).unwrap();
    let shown = values(&desk.get(&ANN.replace("account", "diary")).await.json());
    assert_eq!((&shown["lines"]["first"], &shown["secrets"]), (&json!([[0, "rain"]]), &Value::Null), "{shown}");
}

#[tokio::test]
async fn runs_are_counted_by_their_open_step_and_shown_without_their_values() {
    let (_node, accounts, desk) = alone(config(1)).await;
    for id in ["ann", "bob"] {
        accounts.entity(id).open(1).await.unwrap();
        accounts.entity(id).close().await.unwrap();
    }
    let list = desk.until("flows", |list| list["flows"][0]["step"] == "empty" && list["flows"][0]["runs"] == 2).await;
    let count = ["type", "flow", "version", "kind", "stuck", "earliest_id"].map(|key| list["flows"][0][key].clone());
    assert_eq!(json!(count), json!(["account", "bank::Close", 1, "until", 0, "ann"]));

    let entity = desk.until("entity?type=account&id=ann", |_| true).await;
    let steps = &entity["flows"][0]["steps"];
    assert_eq!([&steps[0]["name"], &steps[1]["name"], &steps[1]["kind"]], ["pin", "empty", "until"]);
    assert!(!steps[0].to_string().contains("4711"), "{entity}");
}

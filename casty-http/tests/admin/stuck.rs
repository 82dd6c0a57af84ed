//! Stuck work by its cause, with its messages.

use std::time::Duration;

use casty::prelude::*;
use casty_http::Show;
use serde_json::{Value, json};

use crate::bank::{Card, Desk, alone, config};
use crate::log::Log;
use casty::durable::{Flow, When};

#[persistent]
struct Payer {
    paid: u64,
}

#[actor(name = "admin.Payer", messages = "payers")]
impl Payer {
    fn new(_: EntityId) -> Self {
        Self { paid: 0 }
    }

    #[message]
    fn pay(&mut self, to: String, cents: u64, ctx: &mut Ctx<Self>) {
        self.paid += cents;
        let card = Card { number: "4111-2222".into(), expires: "2029-04".into() };
        ctx.post(&ctx.entity::<Self>("payer", to), Credit { cents, card });
    }

    #[message]
    fn order(&mut self, note: String, ctx: &mut Ctx<Self>) {
        ctx.remind("order", When::now(), Ship { note });
    }

    #[message(flow)]
    async fn ship(flow: &mut Flow<'_, Self>, note: String) {
        flow.sleep("pack", When::after(Duration::from_millis(1))).await;
        flow.with("pay", |payer, _| assert!(payer.paid > note.len() as u64, "it is not paid")).await;
    }

    #[message(retry_on_err)]
    fn credit(&mut self, cents: u64, card: Card) -> Result<(), String> {
        Err(if cents == 0 {
            "it is empty".to_owned()
        } else {
            format!("{cents} cents of {} are too many", card.expires)
        })
    }
}

/// Makes three posts with one cause, and one with another.
async fn with_stuck_posts(show: Show) -> (Node, Desk, Value) {
    let (node, _, desk) = alone(config(1)).await;
    let payers = node.entities::<Payer>("payer").start().await.unwrap();
    desk.admin.show_state(&payers, show).unwrap();
    for (from, to, cents) in [("ann", "bob", 73_519), ("bob", "cyd", 7), ("cyd", "bob", 81), ("dan", "ann", 0)] {
        payers.entity(from).pay(to.to_owned(), cents).await.unwrap();
    }
    let list = desk.until("stuck", |list| list["count"] == 4).await;
    (node, desk, list)
}

fn of<'a>(list: &'a Value, id: &str) -> &'a Value {
    list["stuck"].as_array().unwrap().iter().find(|it| it["id"] == id).unwrap()
}

#[tokio::test]
async fn the_work_of_one_cause_is_discarded_together_and_the_log_has_what_was_dropped() {
    let log = Log::get();
    let (_node, desk, list) = with_stuck_posts(Show::all()).await;
    assert_eq!([&list["causes"][0]["count"], &list["causes"][1]["count"]], [3, 1], "{list}");
    assert_eq!(
        of(&list, "ann")["content"],
        json!({"cents": 73_519, "card": {"number": "hidden", "expires": "2029-04"}})
    );
    let incoming = desk.get("entity?type=payer&id=bob").await.json()["stuck_incoming"].clone();
    assert_eq!(incoming.as_array().unwrap().len(), 2, "{incoming}");

    let alike = desk.get(&format!("stuck?cause={}", list["causes"][0]["key"].as_str().unwrap())).await.json();
    let keys = json!([of(&alike, "ann")["key"], of(&alike, "bob")["key"], of(&alike, "cyd")["key"], "gone"]);
    let answer = desk.post("discard", json!({ "keys": keys })).await.json();
    assert_eq!(
        (&answer["done"][0]["content"]["cents"], answer["errors"].as_array().unwrap().len()),
        (&json!(73_519), 1)
    );
    assert_eq!(desk.get("stuck").await.json()["stuck"].as_array().unwrap().len(), 1);
    let entry = &desk.get("entity?type=payer&id=ann").await.json()["changes"]["entries"][0];
    assert!(entry["action"] == "discard" && entry["entities"][0]["is_certain"] == true, "{entry}");
    let text = log.text();
    let record = text.lines().find(|line| line.contains("discarded") && line.contains("73519")).unwrap();
    assert!(
        ["operator=repairer", "entity=ann", "target=payer/bob"].iter().all(|part| record.contains(part)),
        "{record}"
    );
    assert!(!text.contains("4111-2222"));
}

#[tokio::test]
async fn a_type_with_a_field_that_is_not_shown_shows_its_messages_only_if_it_says_so() {
    let (_node, desk, list) = with_stuck_posts(Show::all_except(["paid"])).await;
    assert_eq!(of(&list, "bob").get("content"), None);
    let answer = desk.post("discard", json!({ "key": of(&list, "bob")["key"] })).await.json();
    assert_eq!((&answer["done"][0]["id"], answer["done"][0].get("content")), (&json!("bob"), None));
    let (_node, _, list) = with_stuck_posts(Show::all_except(["paid"]).and_messages()).await;
    assert_eq!(of(&list, "bob")["content"]["cents"], 7);
}

#[tokio::test]
async fn a_stuck_flow_shows_the_message_that_has_begun_it() {
    let (node, _, desk) = alone(config(1)).await;
    let payers = node.entities::<Payer>("payer").start().await.unwrap();
    desk.admin.show_state(&payers, Show::all()).unwrap();
    // The longer message is in a page of the journal.
    let notes = [("ann", "urgent".to_owned()), ("bob", "x".repeat(2_000))];
    for (id, note) in &notes {
        payers.entity(*id).order(note.clone()).await.unwrap();
    }
    let list = desk.until("stuck", |list| list["count"] == 2).await;
    for (id, note) in notes {
        assert_eq!([&of(&list, id)["kind"], &of(&list, id)["content"]["note"]], ["flow", &note]);
    }
}

//! The runs of flows, their cancels and their skips.

use std::time::Duration;

use casty::durable::{Run, When};
use casty::prelude::*;
use casty_http::Show;
use serde_json::json;

use crate::bank::{alone, config};
use crate::log::Log;

#[persistent]
struct Hotel {
    rooms: u32,
}

#[actor(name = "admin.Hotel", messages = "hotels")]
impl Hotel {
    fn new(_: EntityId) -> Self {
        Self { rooms: 0 }
    }

    #[flow]
    async fn stay(flow: &mut Run<'_, Self>, guest: String) {
        let hotel = flow.entity::<Self>("hotel", flow.id());
        flow.call(&hotel, Reserve { guest }).undo(Release).await;
        flow.sleep("night", When::after(Duration::MAX)).await;
    }

    #[flow(keep_input)]
    async fn apply(flow: &mut Run<'_, Self>, guest: String) -> Result<(), String> {
        flow.with("check", |_, _| "a secret score".to_owned()).await;
        Err(format!("{guest} is banned"))
    }

    #[message]
    fn reserve(&mut self, guest: String) -> String {
        self.rooms += 1;
        guest
    }

    #[message]
    fn release(&mut self) -> Result<(), String> {
        Err("the desk is closed".to_owned())
    }
}

#[tokio::test]
async fn an_operator_finds_a_run_cancels_it_and_skips_its_undo_and_sees_no_value() {
    let log = Log::get();
    let (node, _, desk) = alone(config(1)).await;
    let hotels = node.entities::<Hotel>("hotel").start().await.unwrap();
    let run = hotels.entity("ritz").stay("a secret guest".to_owned()).await.unwrap();
    let list = desk.until("runs?flow=stay&step=night&state=open,queued", |list| list["runs"][0]["id"] == "ritz").await;
    assert_eq!(list["runs"][0]["run"], run.to_string());

    let mut name = json!({ "type": "hotel", "id": "ritz", "run": run });
    let runs = json!([name, { "type": "hotel", "id": "savoy", "run": run }]);
    let answer = desk.post("cancel-runs", json!({ "runs": runs })).await.json();
    assert_eq!(
        (&answer["done"][0]["cancel"]["cause"], answer["errors"].as_array().unwrap().len()),
        (&json!("operator"), 1)
    );

    let details = desk.until(&format!("run?type=hotel&id=ritz&run={run}"), |run| !run["skip"].is_null()).await;
    assert_eq!(details["steps"][0]["undo"]["error"], "the desk is closed");
    assert!(!details.to_string().contains("secret"));
    name["skip"] = details["skip"].clone();
    assert_eq!(desk.post("skip-undo", name).await.status, 202);
    assert_eq!(hotels.outcome("ritz", run).await.unwrap().unwrap_err().left.len(), 1);
    assert_eq!(desk.get("runs?state=cancelled").await.json()["runs"][0]["left"], 1);
    let entries = &desk.get("audit?type=hotel&id=ritz").await.json()["entries"];
    assert_eq!([&entries[0]["action"], &entries[1]["action"]], ["skip-undo", "cancel-runs"]);
    assert_eq!(entries[1]["entities"][0]["count"], 1, "the other run does not exist");
    assert_eq!(entries[1]["outcome"], "partial");
    for act in ["has cancelled a run", "has skipped an undo"] {
        assert!(log.text().lines().any(|line| line.contains(act) && line.contains("operator=repairer")), "{act}");
    }
}

#[tokio::test]
async fn the_input_and_the_result_are_shown_like_stuck_messages_and_the_values_of_steps_never() {
    let (node, _, desk) = alone(config(1)).await;
    let hotels = node.entities::<Hotel>("hotel").start().await.unwrap();
    let run = hotels.entity("ritz").apply("<b>Eve".to_owned()).await.unwrap();
    hotels.outcome("ritz", run).await.unwrap().unwrap().unwrap_err();
    let path = format!("run?type=hotel&id=ritz&run={run}");

    desk.admin.show_state(&hotels, Show::only(["rooms"])).unwrap();
    let hidden = desk.get(&path).await.json();
    assert!(!hidden.to_string().contains("Eve"), "{hidden}");
    assert!(hidden["result_error"].as_str().unwrap().contains("and_messages"));

    desk.admin.show_state(&hotels, Show::all()).unwrap();
    let shown = desk.get(&path).await.json();
    assert_eq!(
        [&shown["input"], &shown["result"]],
        [&json!({ "guest": "<b>Eve" }), &json!({ "Err": "<b>Eve is banned" })]
    );
    assert!(!shown.to_string().contains("secret"));

    assert_eq!(desk.get("entity?type=hotel&id=ritz").await.json()["runs"][0]["state"], "failed");
    assert_eq!(desk.get(&format!("runs?run={run}")).await.json()["runs"][0]["id"], "ritz");
    assert_eq!(desk.get("runs?until_ms=1").await.json()["runs"], json!([]));
    assert_eq!(desk.get("runs?parent_type=hotel").await.status, 400);
}

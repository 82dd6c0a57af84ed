//! Flows that are begun over HTTP.

use casty::durable::{Flow, GaveUp, Retry, Run, RunId, When};
use casty::prelude::*;
use casty_http::{Api, Auth, Call, Callers, Routes};
use schemars::JsonSchema;
use serde_json::{Value, json};

use crate::bank::{self, Served};
use crate::client::{Connection, Response, call, eventually, in_time, request};

#[persistent]
struct Order {
    is_paid: bool,
    shipments: u32,
}

#[actor(name = "flows.Order", messages = "flows")]
impl Order {
    fn new(_: EntityId) -> Self {
        Self { is_paid: false, shipments: 0 }
    }

    #[message(flow, derive(JsonSchema))]
    async fn ship(flow: &mut Flow<'_, Self>, parcels: u32) {
        flow.until("payment", When::after(std::time::Duration::MAX), |order| order.is_paid).await;
        flow.with("ship", |order, _| order.shipments += parcels).await;
    }

    #[flow(derive(JsonSchema), at_once = 8)]
    async fn pack(flow: &mut Run<'_, Self>, parcels: u32) -> Result<u32, String> {
        if parcels == 0 {
            return Err("nothing to pack".to_owned());
        }
        flow.until("payment", When::after(std::time::Duration::MAX), |order| order.is_paid).await;
        Ok(parcels)
    }

    #[flow(derive(JsonSchema))]
    async fn audit(flow: &mut Run<'_, Self>) {
        flow.until("payment", When::after(std::time::Duration::MAX), |order| order.is_paid).await;
    }

    #[flow(derive(JsonSchema))]
    async fn insure(flow: &mut Run<'_, Self>) -> Result<(), GaveUp> {
        flow.attempt("insurer", Retry::times(1), async |_| Err::<(), _>("no answer")).await
    }

    #[message(derive(JsonSchema))]
    fn confirm(&mut self, ctx: &mut Ctx<Self>) -> RunId<Insure> {
        ctx.begin(Insure)
    }

    #[message(derive(JsonSchema))]
    fn pay(&mut self) {
        self.is_paid = true;
    }

    #[message(derive(JsonSchema))]
    fn shipments(&self) -> u32 {
        self.shipments
    }
}

#[tokio::test]
async fn a_flow_replies_when_it_is_stored_and_a_key_keeps_it_from_beginning_again() {
    let node = Node::start(bank::config()).await.unwrap();
    let orders = in_time(node.entities::<Order>("order").start()).await.unwrap();
    let routes = Routes::new(&orders).post::<Ship>("ship").post::<Pay>("pay").get::<Shipments>("shipments");
    let shop = bank::serve(Api::new(Auth::none()).add(routes)).await;
    let ship = async |key, body| shop.post("/order/7/ship", &[key], body).await.ok().to_owned();
    let shipments = async || shop.get("/order/7/shipments").await.ok().to_owned();

    assert_eq!(ship("idempotency-key: first", r#"{"parcels":1}"#).await, "true");
    assert_eq!(ship("idempotency-key: second", r#"{"parcels":10}"#).await, "false");
    shop.post("/order/7/pay", &[], "").await.ok();
    eventually(async || (shipments().await == "1").then_some(())).await;

    assert_eq!(ship("idempotency-key: first", r#"{"parcels":1}"#).await, "true");
    assert_eq!(ship("idempotency-key: third", r#"{"parcels":100}"#).await, "true");
    eventually(async || (shipments().await != "1").then_some(())).await;
    assert_eq!(shipments().await, "101");
}

const WAIT: &str = "prefer: wait=50";

/// Serves the flows to callers who give their name in a header. Only Ann may use `audit`.
async fn open(connections: usize) -> (Node, Served) {
    let node = Node::start(bank::config()).await.unwrap();
    let orders = in_time(node.entities::<Order>("order").start()).await.unwrap();
    let routes = Routes::new(&orders).flow::<Pack>("pack").allow(Callers::all()).require_key();
    let routes = routes.flow::<Audit>("audit").allow(Callers::named(["ann"])).post::<Pay>("pay").allow(Callers::all());
    let auth = Auth::custom(async |call: Call| {
        Ok(call.headers().get("user").map_or("nobody", |name| name.to_str().unwrap()).to_owned())
    });
    let server = bank::bind().await.connections_max(connections);
    (node, Served::new(server, axum::Router::new().fallback_service(Api::new(auth).add(routes))))
}

/// Begins a run of `pack`, and returns its path.
async fn pack(shop: &Served, key: &str, parcels: u32) -> String {
    let begun = shop
        .post("/order/7/pack", &[&format!("idempotency-key: {key}")], &json!({ "parcels": parcels }).to_string())
        .await;
    format!("/order/7/pack/{}", begun.json()["run"].as_str().unwrap())
}

/// Returns the body of a response without the id of its run.
fn outcome(response: &Response) -> Value {
    let mut run: Value = serde_json::from_str(response.ok()).unwrap();
    run.as_object_mut().unwrap().remove("run").unwrap();
    run
}

#[tokio::test]
async fn a_caller_begins_reads_awaits_and_cancels_runs() {
    let (_node, shop) = open(64).await;
    let failed = shop.post("/order/7/pack", &["idempotency-key: a", WAIT], r#"{"parcels":0}"#).await;
    assert_eq!(outcome(&failed), json!({ "state": "failed", "error": "nothing to pack" }));
    assert_eq!(shop.post("/order/7/pack", &[], r#"{"parcels":1}"#).await.status, 400);

    let kept = pack(&shop, "b", 2).await;
    assert_eq!(pack(&shop, "b", 2).await, kept);
    assert_eq!(outcome(&shop.get(&kept).await), json!({ "state": "running" }));
    let cancelled = call(shop.address, &format!("DELETE {}", pack(&shop, "c", 3).await), &[WAIT], "").await;
    assert_eq!(outcome(&cancelled), json!({ "state": "cancelled", "cause": "program", "left": 0 }));

    let mut waiting = Connection::open(shop.address).await;
    waiting.send(&request(&format!("GET {kept}"), &[WAIT], "")).await;
    shop.post("/order/7/pay", &[], "").await.ok();
    let succeeded = json!({ "state": "succeeded", "value": 2 });
    assert_eq!(outcome(&waiting.response().await), succeeded);
    assert_eq!(outcome(&call(shop.address, &format!("DELETE {kept}"), &[], "").await), succeeded);
}

#[tokio::test]
async fn the_route_of_one_flow_reaches_no_run_of_another_flow_or_entity() {
    let (_node, shop) = open(64).await;
    let audit = shop.post("/order/7/audit", &["user: ann"], "").await.json()["run"].as_str().unwrap().to_owned();
    let elsewhere = pack(&shop, "a", 1).await.replace("/7/", "/8/");
    for method in ["GET", "DELETE"] {
        let status =
            async |path: &str| call(shop.address, &format!("{method} {path}"), &["user: bob"], "").await.status;
        assert_eq!(status(&format!("/order/7/audit/{audit}")).await, 403);
        for path in [&format!("/order/7/pack/{audit}"), &elsewhere, "/order/7/pack/none", "/order/7/pay/none"] {
            assert_eq!(status(path).await, 404, "{method} {path}");
        }
    }
    shop.post("/order/7/pay", &[], "").await.ok();
    let read = call(shop.address, &format!("GET /order/7/audit/{audit}"), &["user: ann", WAIT], "").await;
    assert_eq!(outcome(&read), json!({ "state": "succeeded" }));
}

#[tokio::test]
async fn callers_who_wait_share_half_of_the_connections() {
    let (_node, shop) = open(8).await;
    let target = format!("GET {}", pack(&shop, "a", 1).await);
    let address = shop.address;
    let wait = |user: &'static str| {
        let target = target.clone();
        async move { call(address, &target, &[user, WAIT], "").await }
    };
    let mut ann: tokio::task::JoinSet<_> = (0..5).map(|_| wait("user: ann")).collect();
    let mut is_sent_away = async || ann.join_next().await.unwrap().unwrap().headers.contains_key("retry-after");
    assert!(is_sent_away().await, "the fifth wait has no place");
    let bob = tokio::spawn(wait("user: bob"));
    assert!(is_sent_away().await, "Bob gets one of the places");
    shop.post("/order/7/pay", &[], "").await.ok();
    for response in ann.join_all().await.iter().chain([&bob.await.unwrap()]) {
        assert_eq!(outcome(response)["state"], "succeeded");
    }
}

#[tokio::test]
async fn the_document_has_the_three_operations_of_a_flow() {
    let (_node, shop) = open(64).await;
    let paths = shop.get("/openapi.json").await.json()["paths"].take();
    let begin = &paths["/order/{id}/pack"]["post"];
    let of_run = &paths["/order/{id}/pack/{run}"];
    for (operation, id, last) in [
        (begin, "order_pack", "Idempotency-Key"),
        (&of_run["get"], "order_pack_read", "Prefer"),
        (&of_run["delete"], "order_pack_cancel", "Prefer"),
    ] {
        assert_eq!(operation["operationId"], id);
        assert_eq!(operation["parameters"].as_array().unwrap().last().unwrap()["name"], last);
        let run = &operation["responses"]["200"]["content"]["application/json"]["schema"]["properties"];
        assert_eq!([&run["value"]["type"], &run["error"]["type"]], ["integer", "string"]);
    }
}

#[tokio::test]
async fn routes_can_return_the_id_of_a_run_and_the_error_of_an_attempt() {
    let node = Node::start(bank::config()).await.unwrap();
    let orders = in_time(node.entities::<Order>("order").start()).await.unwrap();
    let routes = Routes::new(&orders).post::<Confirm>("confirm").flow::<Insure>("insure");
    let shop = bank::serve(Api::new(Auth::none()).add(routes)).await;
    let read = async |path: &str| serde_json::from_str::<Value>(shop.get(path).await.ok()).unwrap();

    let run: String = serde_json::from_str(shop.post("/order/7/confirm", &[], "").await.ok()).unwrap();
    in_time(orders.outcome::<Insure, _>("7", run.parse().unwrap())).await.unwrap().unwrap().unwrap_err();
    let ended = read(&format!("/order/7/insure/{run}")).await;
    assert_eq!(ended["error"], json!({ "step": "insurer", "attempts": 1, "error": "no answer" }));

    let document = read("/openapi.json").await;
    let reply = &document["paths"]["/order/{id}/confirm"]["post"]["responses"]["200"]["content"]["application/json"];
    assert_eq!(reply["schema"]["pattern"], "^[0-9a-f]{32}$");
    assert_eq!(document["components"]["schemas"]["GaveUp"]["required"], json!(["step", "attempts", "error"]));
}

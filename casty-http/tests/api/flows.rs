//! Flows that are begun over HTTP.

use casty::durable::{Flow, When};
use casty::prelude::*;
use casty_http::{Api, Auth, Routes};
use schemars::JsonSchema;

use crate::bank;
use crate::client::{eventually, in_time};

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

//! Look-ups, functions of the program, the callers of a route, and the status of an error type.

use std::sync::LazyLock;

use casty::prelude::*;
use casty_http::{Admitted, Api, Auth, Call, Callers, Denied, Endpoint, EndpointError, Routes};
use http::StatusCode;
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::Barrier;

use crate::bank::{Served, config, serve};
use crate::client::{JSON, Response, call, eventually};

static HANDS_OVER: LazyLock<Barrier> = LazyLock::new(|| Barrier::new(2));

#[message]
#[derive(JsonSchema)]
pub struct TooMany;

#[persistent(index(customer, number, placed: (String, u64) = Self::placed))]
#[derive(Default)]
pub struct Order {
    customer: String,
    number: u64,
    copies: u64,
}

#[actor(name = "endpoints.Order", undo_on_err)]
impl Order {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    fn placed(&self) -> Option<(String, u64)> {
        Some((self.customer.clone(), self.number))
    }

    #[message]
    fn place(&mut self, customer: String, number: u64) {
        self.customer = customer;
        self.number = number;
    }

    #[message(derive(JsonSchema))]
    fn add_copies(&mut self, copies: u64) -> Result<u64, TooMany> {
        self.copies += copies;
        if self.copies > 9 { Err(TooMany) } else { Ok(self.copies) }
    }

    /// Gives the order to another customer, between the two waits of the test.
    #[message]
    async fn hand_over(&mut self, customer: String) {
        HANDS_OVER.wait().await;
        HANDS_OVER.wait().await;
        self.customer = customer;
    }

    #[message(derive(JsonSchema))]
    fn name_customer(&self) -> String {
        self.customer.clone()
    }

    /// Replies with the number, and some dots.
    #[message(derive(JsonSchema))]
    fn show(&self, dots: Option<usize>) -> String {
        format!("{}{}", self.number, ".".repeat(dots.unwrap_or(0)))
    }
}

#[derive(Deserialize, JsonSchema)]
struct Copies {
    copies: u64,
}

/// Adds copies to all orders of a customer, and replies with their sum.
async fn add_to_all(orders: Entities<Order>, request: Admitted, input: Copies) -> Result<u64, EndpointError<TooMany>> {
    let mut sum = 0;
    for entry in orders.index(Order::BY_CUSTOMER).at(request.id()).all().await? {
        let order = orders.keyed(entry.id, request.key().expect("the route requires it"));
        sum += order.add_copies(input.copies).await.map_err(EndpointError::of)?;
    }
    Ok(sum)
}

/// Serves five orders of `ann`, and one of `anna`. The header `user` names the caller.
async fn shop() -> (Node, Served) {
    let node = Node::start(config()).await.unwrap();
    let orders = node.entities::<Order>("order").start().await.unwrap();
    for (number, customer) in (0..).zip(["ann", "ann", "ann", "ann", "ann", "anna"]) {
        orders.entity(format!("o{}", 9 - number)).place(customer.to_owned(), number).await.unwrap();
    }
    let routes = Routes::new(&orders)
        .find::<Show>("of", Order::BY_CUSTOMER)
        .allow(Callers::owner())
        .allow(Callers::named(["clerk"]))
        .find_prefix::<Show>("latest", Order::BY_PLACED)
        .allow(Callers::owner())
        .find::<Show>("numbered", Order::BY_NUMBER)
        .allow(Callers::all())
        .post::<AddCopies>("add")
        .allow(Callers::all())
        .post::<AddCopies>("add-or-leave")
        .allow(Callers::all())
        .error_status(|_| StatusCode::GONE)
        .get::<Show>("forgotten");
    let add = Endpoint::post("customer", "add", move |request, input| add_to_all(orders.clone(), request, input));
    let greet = Endpoint::get("customer", "greet", async |request: Admitted, (): ()| {
        assert_ne!(request.id(), "panic");
        Ok::<_, EndpointError>(format!("{} greets {}", request.caller(), request.id()))
    });
    let auth = Auth::custom(async |call: Call| {
        Ok(call.headers().get("user").ok_or(Denied::Unauthorized)?.to_str().unwrap().to_owned())
    });
    let api = Api::new(auth).error_status(|_: &TooMany| StatusCode::CONFLICT).add(routes);
    (node, serve(api.endpoint(add.require_key().allow(Callers::owner())).endpoint(greet.allow(Callers::all()))).await)
}

async fn get(server: &Served, user: &str, path: &str) -> Response {
    call(server.address, &format!("GET {path}"), &[&format!("user: {user}")], "").await
}

/// Follows the cursors, and returns the ids of each page.
async fn pages(server: &Served, path: &str) -> Vec<String> {
    let mut pages = Vec::new();
    let mut after = String::new();
    loop {
        let page: Value = serde_json::from_str(get(server, "ann", &format!("{path}{after}")).await.ok()).unwrap();
        pages.push(page["items"].as_array().unwrap().iter().map(|item| item["id"].as_str().unwrap()).collect());
        let Some(next) = page["next"].as_str() else { return pages };
        after = format!("&after={next}");
    }
}

#[tokio::test]
async fn a_look_up_has_pages_in_both_directions() {
    let (_node, server) = shop().await;
    assert_eq!(pages(&server, "/order/ann/latest?limit=2").await, ["o9o8", "o7o6", "o5"]);
    assert_eq!(pages(&server, "/order/ann/latest?limit=3&reverse=true").await, ["o5o6o7", "o8o9"]);
    assert_eq!(pages(&server, "/order/ann/of?limit=5").await, ["o5o6o7o8o9"]);
    assert_eq!(pages(&server, "/order/ann/of?dots=1500000").await, ["o5o6o7", "o8o9"]);
    let page = json!({ "items": [{ "id": "o6", "reply": "3.." }], "next": null });
    assert_eq!(get(&server, "ann", "/order/3/numbered?dots=2").await.json(), page);
    for wrong in [
        "three/numbered",
        "7/numbered?dots=x",
        "3/numbered?limit=0",
        "3/numbered?limit=1001",
        "3/numbered?after=7%C3%A9b",
    ] {
        assert_eq!(get(&server, "ann", &format!("/order/{wrong}")).await.problem(), "400 bad-request no", "{wrong}");
    }
}

#[tokio::test]
async fn the_cursor_of_another_value_does_not_leave_the_value_in_the_path() {
    let (_node, server) = shop().await;
    let next = get(&server, "ann", "/order/ann/latest?limit=1").await.json()["next"].as_str().unwrap().to_owned();
    let page = get(&server, "anna", &format!("/order/anna/latest?after={next}")).await.json();
    assert_eq!(page["items"], json!([{ "id": "o4", "reply": "5" }]));
}

#[tokio::test]
async fn an_entity_that_has_lost_the_value_before_its_reply_is_left_out() {
    let (node, _) = shop().await;
    let orders = node.entities::<Order>("order").start().await.unwrap();
    let routes = Routes::new(&orders).find::<NameCustomer>("of", Order::BY_CUSTOMER);
    let server = serve(Api::new(Auth::none()).add(routes)).await;
    orders.entity("o4").send(HandOver { customer: "bob".to_owned() }).await.unwrap();
    HANDS_OVER.wait().await;
    let release = async {
        // The look-up has found the order, and its read waits behind the handler.
        let waiting = async || node.monitor().entity("order", "o4").await.unwrap().live.map(|live| live.waiting);
        eventually(async || waiting().await.filter(|waiting| *waiting > 0)).await;
        HANDS_OVER.wait().await;
    };
    let (page, _) = tokio::join!(server.get("/order/anna/of"), release);
    assert_eq!(page.json(), json!({ "items": [], "next": null }));
}

#[tokio::test]
async fn a_route_admits_only_its_callers_and_one_without_any_admits_nobody() {
    let (_node, server) = shop().await;
    for (user, path, status) in [
        ("ann", "/order/ann/of", 200),
        ("clerk", "/order/ann/of", 200),
        ("anna", "/order/ann/of", 403),
        ("clerk", "/order/ann/latest", 403),
    ] {
        assert_eq!(get(&server, user, path).await.status, status, "{user} {path}");
    }
    assert!(get(&server, "o9", "/order/o9/forgotten").await.detail().contains("add `allow`"));
    assert_eq!(server.get("/customer/ann/greet").await.problem(), "401 unauthorized no");
}

#[tokio::test]
async fn the_callers_of_a_list_may_call_all_its_routes_and_no_others() {
    let (node, _) = shop().await;
    let orders = node.entities::<Order>("order").start().await.unwrap();
    let routes = Routes::new(&orders)
        .get::<Show>("early")
        .allow_on_all(Callers::owner())
        .get::<Show>("late")
        .allow(Callers::named(["clerk"]));
    let auth = Auth::custom(async |call: Call| Ok(call.headers()["user"].to_str().unwrap().to_owned()));
    let server = serve(Api::new(auth).add(routes).add(Routes::new(&orders).get::<Show>("other"))).await;
    for (name, statuses) in [("early", [200, 403]), ("late", [200, 200]), ("other", [403, 403])] {
        let path = format!("/order/o9/{name}");
        assert_eq!(
            [get(&server, "o9", &path).await.status, get(&server, "clerk", &path).await.status],
            statuses,
            "{name}"
        );
    }
    let refused = call(server.address, "GET /order/o9/late", &["user: bob", "authorization: Bearer b"], "").await;
    assert_eq!(refused.headers["www-authenticate"], r#"Bearer error="insufficient_scope""#);
}

#[tokio::test]
async fn a_function_gets_its_caller_and_its_key_and_fails_like_a_handler() {
    let (_node, server) = shop().await;
    assert_eq!(get(&server, "bob", "/customer/ann/greet").await.ok(), r#""bob greets ann""#);
    assert_eq!(get(&server, "bob", "/customer/panic/greet").await.problem(), "500 failed no");
    let add = async |headers: &[&str], body| {
        server.post("/customer/ann/add", &[&["user: ann"], headers].concat(), body).await
    };
    for _ in 0..2 {
        assert_eq!(add(&["idempotency-key: 1"], r#"{"copies": 4}"#).await.ok(), "20");
    }
    assert_eq!(add(&[], r#"{"copies": 4}"#).await.problem(), "400 bad-request no");
    assert_eq!(add(&["idempotency-key: 2"], "{}").await.problem(), "400 bad-request no");
    assert_eq!(add(&["idempotency-key: 2"], r#"{"copies": 6}"#).await.problem(), "409 handler-error unknown");
}

#[tokio::test]
async fn an_error_type_has_one_status_unless_a_route_has_its_own() {
    let (_node, server) = shop().await;
    for (name, problem) in [("add", "409 handler-error no"), ("add-or-leave", "410 handler-error no")] {
        assert_eq!(
            server.post(&format!("/order/o9/{name}"), &["user: ann"], r#"{"copies": 10}"#).await.problem(),
            problem
        );
    }
}

#[tokio::test]
async fn the_document_describes_look_ups_and_functions() {
    let (_node, server) = shop().await;
    let document = server.get("/openapi.json").await.json();
    let find = &document["paths"]["/order/{id}/numbered"]["get"];
    let names: Vec<_> = find["parameters"].as_array().unwrap().iter().map(|it| it["name"].as_str().unwrap()).collect();
    assert!(["id", "dots", "limit", "reverse", "after"].iter().all(|name| names.contains(name)), "{names:?}");
    assert_eq!(find["parameters"][0]["schema"]["type"], "integer");
    let page = &find["responses"]["200"]["content"]["application/json"]["schema"]["properties"];
    assert_eq!(page["items"]["items"]["properties"]["reply"]["type"], "string");
    let add = &document["paths"]["/customer/{id}/add"]["post"];
    assert_eq!(add["requestBody"]["content"]["application/json"]["schema"]["required"], json!(["copies"]));
    assert!(add["responses"]["default"].to_string().contains("TooMany"), "{add}");
    assert!(!document.to_string().contains("Never"));
}

#[persistent]
pub struct Parcel {
    sender: Option<EntityId>,
}

#[actor("endpoints.parcel", derive(JsonSchema))]
impl Parcel {
    fn new(_: EntityId) -> Self {
        Self { sender: None }
    }

    #[flow]
    async fn dispatch(flow: &mut casty::durable::Run<'_, Self>, sender: EntityId) {
        flow.with("note", |parcel, _| parcel.sender = Some(sender.clone())).await;
    }
}

#[tokio::test]
async fn an_endpoint_that_gets_no_outcome_of_its_run_answers_that_this_is_unknown() {
    let node = Node::start(config()).await.unwrap();
    let parcels = node.entities::<Parcel>("parcel").start().await.unwrap();
    let dispatch = Endpoint::post("parcel", "dispatch", move |request: Admitted, (): ()| {
        let parcels = parcels.clone();
        async move {
            let run = parcels.entity("first").dispatch("ann".into()).await?;
            Ok::<_, EndpointError>(parcels.outcome(request.id(), run).await?.is_ok())
        }
    });
    let server = serve(Api::new(Auth::none()).endpoint(dispatch)).await;

    assert_eq!(call(server.address, "POST /parcel/first/dispatch", &[JSON], "").await.ok(), "true");
    let other = call(server.address, "POST /parcel/other/dispatch", &[JSON], "").await;
    assert_eq!(other.status, 504);
}

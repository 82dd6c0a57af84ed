//! The entries of a map as server-sent events.

use casty::data::{Map, Page};
use casty::prelude::*;
use casty_http::{Api, Auth, Call, Callers, Routes};
use schemars::JsonSchema;
use serde_json::json;

use crate::bank::{self, Served};
use crate::client::{Connection, call, in_time, request};

#[message]
#[derive(JsonSchema)]
struct Line(String, f64);

#[persistent(maps(lines))]
struct Room {
    lines: Map<u64, Line>,
}

#[actor(messages = "rooms")]
impl Room {
    fn new(_: EntityId) -> Self {
        Self { lines: Map::new() }
    }

    /// Keeps the last three lines.
    #[message]
    fn say(&mut self, line: Line) {
        self.lines.push(line);
        if self.lines.len() > 3 {
            self.lines.pop_first();
        }
    }

    #[message(derive(JsonSchema))]
    fn since(&self, from: u64) -> Page<Line> {
        self.lines.page(from, 2)
    }

    #[message]
    fn unless_empty(&self, from: u64) -> Result<Page<Line>, String> {
        if self.lines.is_empty() { Err("empty".to_owned()) } else { Ok(self.since(from)) }
    }
}

async fn start() -> (Node, EntityRef<Room>, Served) {
    let node = Node::start(bank::config()).await.unwrap();
    let rooms = in_time(node.entities::<Room>("room").start()).await.unwrap();
    let routes = Routes::new(&rooms)
        .follow("feed", |from| Since { from })
        .allow(Callers::owner())
        .get::<Since>("lines")
        .allow(Callers::owner())
        .follow("picky", |from| UnlessEmpty { from })
        .allow(Callers::owner());
    let api = Api::new(Auth::custom(async |_: Call| Ok("ann".to_owned()))).add(routes);
    (node, rooms.entity("ann"), bank::serve(api.check().unwrap()).await)
}

async fn follow(served: &Served, route: &str, last_id: &str) -> Connection {
    let mut stream = Connection::open(served.address).await;
    stream.call(&request(&format!("GET /room/ann/{route}"), &[&format!("last-event-id: {last_id}")], "")).await.ok();
    assert_eq!(stream.event().await.unwrap(), ":\n\n");
    stream
}

/// Expects an event with an id, and returns that id.
async fn expect(stream: &mut Connection, start: &str) -> String {
    let event = stream.event().await.unwrap();
    let (id, rest) = event.split_once('\n').unwrap();
    assert!(rest.starts_with(start), "{event}");
    id.strip_prefix("id: ").unwrap().to_owned()
}

#[tokio::test]
async fn a_browser_continues_behind_its_last_event_and_learns_of_gaps_and_resets() {
    let (_node, room, served) = start().await;
    let say = async |text: &str| room.say(Line(text.to_owned(), 0.5)).await.unwrap();
    let mut stream = follow(&served, "feed?from=", "").await;
    say("a\n\nid: 9").await;
    let id = expect(&mut stream, "data: [0,[\"a\\n\\nid: 9\",0.5]]\n\n").await;
    say("b").await;
    expect(&mut follow(&served, "feed?from=0", &id).await, "data: [1,").await;
    expect(&mut follow(&served, &format!("feed?from={id}"), "").await, "data: [1,").await;

    for text in ["c", "d", "e"] {
        say(text).await;
    }
    let id = expect(&mut follow(&served, "feed", &id).await, "event: gap\ndata: 2\n\n").await;
    expect(&mut follow(&served, "feed", &id).await, "data: [2,").await;
    let mut foreign = follow(&served, "feed", "3-0123456789abcdef").await;
    assert_eq!(expect(&mut foreign, "event: reset\ndata: 0\n\n").await, "0");

    let mut stream = follow(&served, "feed?from=4", "").await;
    expect(&mut stream, "data: [4,").await;
    served.stop.cancel();
    assert_eq!(stream.event().await, None);
}

#[tokio::test]
async fn a_problem_moves_the_cursor_only_if_it_replaces_an_entry() {
    let (_node, room, served) = start().await;
    let mut stream = follow(&served, "picky", "").await;
    let event = stream.event().await.unwrap();
    assert!(event.starts_with("event: problem\n") && event.contains(r#""error":"empty""#), "{event}");
    for number in [f64::NAN, 1.0] {
        room.say(Line(String::new(), number)).await.unwrap();
    }
    expect(&mut stream, "event: problem\n").await;
    expect(&mut stream, "data: [1,").await;
}

#[tokio::test]
async fn a_route_checks_its_caller_and_its_cursor_and_is_described() {
    let (_node, _, served) = start().await;
    assert_eq!(served.get("/room/bob/feed").await.problem(), "403 forbidden no");
    assert_eq!(served.get("/room/ann/feed?from=-1").await.problem(), "400 bad-request no");
    for header in ["last-event-id: 3-01", "last-event-id: é"] {
        let response = call(served.address, "GET /room/ann/feed?from=0", &[header], "").await;
        assert_eq!(response.problem(), "400 bad-request no");
        assert!(response.detail().contains("`Last-Event-ID`"));
    }

    let document = served.get("/openapi.json").await.json();
    let operation = &document["paths"]["/room/{id}/feed"]["get"];
    let names: Vec<_> = operation["parameters"].as_array().unwrap().iter().map(|it| &it["name"]).collect();
    assert_eq!(names, ["id", "from", "Last-Event-ID"]);
    let data = &operation["responses"]["200"]["content"]["text/event-stream"]["schema"]["x-event-data"];
    assert_eq!(data["prefixItems"][1]["$ref"], "#/components/schemas/Line");
}

#[tokio::test]
async fn a_get_returns_one_page_and_where_the_next_one_starts() {
    let (_node, room, served) = start().await;
    for text in ["a", "b", "c"] {
        room.say(Line(text.to_owned(), 0.5)).await.unwrap();
    }
    let first = served.get("/room/ann/lines?from=0").await.json();
    assert_eq!(first["entries"], json!([[0, ["a", 0.5]], [1, ["b", 0.5]]]));
    assert_eq!([&first["extent"]["next"], &first["extent"]["end"]], [2, 3]);
    let last = served.get("/room/ann/lines?from=2").await.json();
    assert_eq!((&last["entries"], &last["extent"]["next"]), (&json!([[2, ["c", 0.5]]]), &json!(3)));

    let document = served.get("/openapi.json").await.json();
    let response = &document["paths"]["/room/{id}/lines"]["get"]["responses"]["200"];
    let fields = &response["content"]["application/json"]["schema"]["properties"];
    assert_eq!(fields["entries"]["items"]["prefixItems"][1]["$ref"], "#/components/schemas/Line", "{response}");
    assert_eq!(fields["extent"]["properties"]["next"]["type"], "integer");
}

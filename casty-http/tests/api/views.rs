//! Streams that show each caller their own view.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use casty::data::{Cursor, Followed, Map, Page};
use casty::prelude::*;
use casty::testkit::TestCluster;
use casty_http::{Api, Auth, Body, Call, Routes};
use http_body_util::BodyExt;
use schemars::JsonSchema;
use tower_service::Service;

use crate::client::in_time;
use crate::log::Log;

#[persistent(cards, maps(cards))]
#[derive(Default)]
struct Table {
    /// Each card with its owner.
    cards: Map<u64, (String, u8)>,
    reads: AtomicU32,
}

#[actor(name = "views.Table", messages = "views")]
impl Table {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    #[message]
    fn deal(&mut self, player: String, card: u8) {
        self.cards.push((player, card));
    }

    #[message(derive(JsonSchema))]
    fn hand(&self, ctx: &Ctx<Self>) -> Vec<u8> {
        self.reads.fetch_add(1, Ordering::Relaxed);
        self.dealt(0, ctx).into_entries().into_iter().map(|(_, card)| card).collect()
    }

    #[message]
    fn dealt(&self, from: u64, ctx: &Ctx<Self>) -> Page<u8> {
        let caller = ctx.caller();
        self.cards.page(from, 100).filter_map(|_, (owner, card)| (Some(owner) == caller).then_some(card))
    }

    #[message(derive(JsonSchema))]
    fn count_reads(&self) -> u32 {
        self.reads.swap(0, Ordering::Relaxed)
    }
}

async fn start() -> (TestCluster, Entities<Table>) {
    let cluster = TestCluster::start().await;
    let tables = cluster.entities::<Table>("table").await;
    deal(&tables, "ann", 1).await;
    deal(&tables, "bob", 2).await;
    (cluster, tables)
}

async fn deal(tables: &Entities<Table>, player: &str, card: u8) {
    tables.entity("t").deal(player.to_owned(), card).await.unwrap();
}

fn by_header() -> Auth {
    Auth::custom(async |call: Call| Ok(call.headers()["player"].to_str().unwrap().to_owned()))
}

async fn open(api: &Api, route: &str, player: &str) -> Body {
    let request = http::Request::get(format!("/table/t/{route}")).header("player", player).body(String::new());
    api.clone().call(request.unwrap()).await.unwrap().into_body()
}

/// Returns the data of the next event that has any.
async fn data(stream: &mut Body) -> String {
    in_time(async {
        loop {
            let frame = stream.frame().await.unwrap().unwrap().into_data().unwrap();
            if let Some((_, data)) = str::from_utf8(&frame).unwrap().split_once("data: ") {
                return data.trim_end().to_owned();
            }
        }
    })
    .await
}

#[tokio::test]
async fn each_caller_subscribes_to_their_own_view_and_shares_only_their_own_reads() {
    let (_cluster, tables) = start().await;
    let routes = Routes::new(&tables).subscribe::<Hand>("own").per_caller().subscribe::<Hand>("shared");
    let api = Api::new(by_header()).add(routes).check().unwrap();
    let mut streams = Vec::new();
    for (route, player, hand) in [("own", "ann", "[1]"), ("own", "ann", "[1]"), ("own", "bob", "[2]")] {
        let mut stream = open(&api, route, player).await;
        assert_eq!(data(&mut stream).await, hand);
        streams.push(stream);
    }
    assert_eq!(data(&mut open(&api, "shared", "ann").await).await, "[]");

    deal(&tables, "ann", 3).await;
    deal(&tables, "bob", 4).await;
    tables.entity("t").count_reads().await.unwrap();
    for (stream, hand) in streams.iter_mut().zip(["[1,3]", "[1,3]", "[2,4]"]) {
        assert_eq!(data(stream).await, hand);
    }
    assert_eq!(tables.entity("t").count_reads().await.unwrap(), 2);
}

#[tokio::test]
async fn followers_at_the_same_key_get_their_own_entries() {
    let (_cluster, tables) = start().await;
    let api = Api::new(by_header()).add(Routes::new(&tables).follow("dealt", |from| Dealt { from }).per_caller());
    let (mut of_ann, mut of_bob) = (open(&api, "dealt", "ann").await, open(&api, "dealt", "bob").await);
    assert_eq!(tokio::join!(data(&mut of_ann), data(&mut of_bob)), ("[0,1]".into(), "[1,2]".into()));

    let dealing = async {
        deal(&tables, "bob", 3).await;
        deal(&tables, "ann", 4).await;
    };
    let (ann, bob, ()) = tokio::join!(data(&mut of_ann), data(&mut of_bob), dealing);
    assert_eq!([ann, bob], ["[3,4]", "[2,3]"]);
}

#[tokio::test]
async fn a_stream_that_changes_its_caller_keeps_nothing_of_the_earlier_view() {
    let (_cluster, tables) = start().await;
    deal(&tables, "ann", 3).await;
    deal(&tables, "bob", 4).await;
    let mut hands = tables.subscribe("t", Hand).for_caller("ann");
    assert_eq!(hands.next().await.unwrap().unwrap(), [1, 3]);
    assert_eq!(hands.for_caller("bob").next().await.unwrap().unwrap(), [2, 4]);

    let mut cards = tables.follow("t", Cursor::START, |from| Dealt { from }).for_caller("ann");
    assert!(matches!(cards.next().await, Some(Ok(Followed::Entry { value: 1, .. }))));
    let next = in_time(cards.for_caller("bob").next()).await;
    assert!(matches!(next, Some(Ok(Followed::Entry { value: 4, .. }))), "{next:?}");
}

#[tokio::test]
async fn an_own_view_ends_when_its_session_belongs_to_another_caller() {
    let (_cluster, tables) = start().await;
    let is_logged_in = Arc::new(AtomicBool::new(true));
    let session = is_logged_in.clone();
    let auth = Auth::custom(move |_| {
        let name = if session.load(Ordering::Relaxed) { "ann" } else { "guest" };
        std::future::ready(Ok(name.to_owned()))
    });
    let routes = Routes::new(&tables).subscribe::<Hand>("own").per_caller().subscribe::<Hand>("shared");
    let api = Api::new(auth).add(routes);
    let (mut own, mut shared) = (open(&api, "own", "").await, open(&api, "shared", "").await);
    assert_eq!([data(&mut own).await, data(&mut shared).await], ["[1]", "[]"]);
    let goes_on = async |stream: &mut Body| {
        tokio::time::timeout(Duration::from_secs(16), stream.frame()).await.unwrap().is_some()
    };
    assert!(goes_on(&mut own).await);

    is_logged_in.store(false, Ordering::Relaxed);
    assert!(!goes_on(&mut own).await);
    assert!(goes_on(&mut shared).await);
}

#[tokio::test]
async fn only_a_shared_stream_whose_handler_reads_the_caller_gets_a_warning() {
    let log = Log::get();
    let (_cluster, tables) = start().await;
    let routes = Routes::new(&tables)
        .follow("warned-directly", |from| Dealt { from })
        .subscribe::<Hand>("warned-through-a-method")
        .subscribe::<Hand>("quiet-own")
        .per_caller()
        .get::<Hand>("quiet-get")
        .subscribe::<CountReads>("quiet-shared");
    Api::new(by_header()).add(routes).check().unwrap();

    let text = log.text();
    let warns = |route| text.lines().any(|line| line.contains("`per_caller`") && line.contains(route));
    assert_eq!(["/warned-directly", "/warned-through-a-method", "/quiet-"].map(warns), [true, true, false], "{text}");
}

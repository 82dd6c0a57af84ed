//! The name of a caller follows the work that it causes.

use std::time::Duration;

use casty::admin::recover;
use casty::cluster::{Client, ClientConfig, with_caller};
use casty::durable::{Retry, Run, When};
use casty::monitor::{RemainsKind, RunQuery};
use casty::prelude::*;
use casty::testkit::TestCluster;
use casty_tests::cluster::{Cluster, DEADLINE, Folders, insecure, node, ready};
use casty_tests::fixtures::unpack;
use tempfile::TempDir;
use tokio::time::timeout;

const HOUR: Duration = Duration::from_secs(3_600);

/// The signatures of one tour, in their order.
const TOUR: [&str; 8] =
    ["call", "attempt", "post of a step", "item", "child", "after the wait", "undo of the item", "undo"];

#[persistent]
#[derive(Default)]
struct Book {
    signatures: Vec<(String, Option<String>)>,
    may_continue: bool,
}

fn sign(place: &str) -> Sign {
    Sign { place: place.to_owned() }
}

#[actor(name = "callers.Book", messages = "callers")]
impl Book {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    #[message]
    fn sign(&mut self, place: String, ctx: &Ctx<Self>) {
        self.signatures.push((place, ctx.caller()));
    }

    #[message]
    fn signatures(&self) -> Vec<(String, Option<String>)> {
        self.signatures.clone()
    }

    #[message]
    fn who(&self, ctx: &Ctx<Self>) -> Option<String> {
        ctx.caller()
    }

    #[message]
    async fn pass_on(&mut self, ctx: &mut Ctx<Self>) {
        let guests = ctx.entity::<Self>("book", "guests");
        guests.ask(sign("ask")).await.unwrap();
        guests.send(sign("send")).await.unwrap();
        ctx.post(&guests, sign("post"));
        ctx.remind("later", When::now(), sign("reminder"));
    }

    #[message]
    fn flood(&mut self, ctx: &mut Ctx<Self>) {
        let place = "x".repeat(2_900);
        for number in 0..1_000 {
            ctx.post(&ctx.entity::<Self>("book", number.to_string()), sign(&place));
        }
    }

    #[message]
    fn proceed(&mut self) {
        self.may_continue = true;
    }

    /// Fails with the name of its caller.
    #[flow(keep = "30d", keep_input)]
    async fn tour(flow: &mut Run<'_, Self>) -> Result<(), Option<String>> {
        let guests = flow.entity::<Self>("book", "guests");
        flow.call(&guests, sign("call")).undo(sign("undo")).await;
        _ = flow.attempt("ask", Retry::forever(), |_| sign_in_attempt(guests.clone())).undo_nothing().await;
        flow.with("post", |_, ctx| ctx.post(&guests, sign("post of a step"))).await;
        flow.calls("items", 1, vec![(guests.clone(), sign("item"))]).undo(sign("undo of the item")).await;
        _ = flow.child(&guests, Visit).undo_nothing().await;
        flow.until("gate", When::after(Duration::MAX), |book| book.may_continue).await;
        flow.call(&guests, sign("after the wait")).undo_nothing().await;
        Err(flow.caller())
    }

    #[flow]
    async fn visit(flow: &mut Run<'_, Self>) {
        flow.with("sign", |book, ctx| book.sign("child".to_owned(), ctx)).await;
    }
}

async fn sign_in_attempt(book: EntityRef<Book>) -> Result<(), AskError> {
    book.ask(sign("attempt")).await
}

fn signed(places: &[&str], name: Option<&str>) -> Vec<(String, Option<String>)> {
    places.iter().map(|place| (place.to_string(), name.map(str::to_owned))).collect()
}

/// Starts a tour for ann, and waits until its child has signed.
async fn start_tour(books: &Entities<Book>) {
    with_caller("ann", async { books.entity("guide").tour().await }).await.unwrap();
    let mut signatures = books.subscribe("guests", Signatures);
    while timeout(DEADLINE, signatures.next()).await.unwrap().unwrap().unwrap_or_default().len() < 5 {}
}

/// Lets another caller open the gate, and expects this name in all parts of the tour.
async fn finish_tour(books: &Entities<Book>, name: Option<&str>) {
    while with_caller("bob", async { books.entity("guide").proceed().await }).await.is_err() {}
    let run = books.runs::<Tour>().all().await.unwrap()[0].id;
    assert_eq!(timeout(DEADLINE, books.outcome("guide", run)).await.unwrap(), Ok(Ok(Err(name.map(str::to_owned)))));
    assert_eq!(books.entity("guests").signatures().await.unwrap(), signed(&TOUR, name));
}

#[tokio::test]
async fn asks_sends_and_posts_keep_the_name_and_reminders_and_shared_reads_have_none() {
    let cluster = TestCluster::start().await;
    let books = cluster.entities::<Book>("book").await;
    with_caller("ann", async { books.entity("a").pass_on().await }).await.unwrap();
    cluster.settle().await;

    let mut signatures = books.entity("guests").signatures().await.unwrap();
    signatures.sort();
    assert_eq!(signatures, signed(&["ask", "post", "send"], Some("ann")));
    assert_eq!(books.entity("a").signatures().await.unwrap(), signed(&["reminder"], None));
    assert_eq!(books.entity("a").who().await, Ok(None));
    assert_eq!(with_caller("ann", async { books.subscribe("a", Who).next().await }).await, Some(Ok(None)));

    for (bytes, seen) in [(0, None), (256, Some(256)), (257, None)] {
        let name = with_caller(&"x".repeat(bytes), async { books.entity("a").who().await }).await.unwrap();
        assert_eq!(name.map(|name| name.len()), seen);
    }
}

#[tokio::test]
async fn a_long_name_does_not_decide_whether_the_posts_of_a_handler_fit() {
    let cluster = TestCluster::start().await;
    let books = cluster.entities::<Book>("book").await;
    assert_eq!(with_caller(&"x".repeat(256), async { books.entity("a").flood().await }).await, Ok(()));
}

#[tokio::test]
async fn a_retry_under_another_name_is_the_same_request() {
    let cluster = TestCluster::start().await;
    let books = cluster.entities::<Book>("book").await;
    for name in ["ann", "bob", ""] {
        with_caller(name, async { books.keyed("a", "key").sign("once".to_owned()).await }).await.unwrap();
    }
    assert_eq!(books.entity("a").signatures().await.unwrap(), signed(&["once"], Some("ann")));
}

#[tokio::test(start_paused = true)]
async fn a_run_keeps_its_caller_through_a_split_and_a_failover() {
    let mut cluster = Cluster::start_paused(3, |config| config.groups(1)).await;
    let books = cluster.entities::<Book>("book").await;
    cluster.replicated(3).await;
    let leader = cluster.leader_of(books[0].group_of("guide"), 0).await;
    start_tour(&books[(leader + 1) % 3]).await;

    cluster.split(1, 64).await;
    let leader = cluster.leader_of(books[0].group_of("guide"), 0).await;
    cluster.crash(leader);
    finish_tour(&books[(leader + 1) % 3], Some("ann")).await;
}

#[tokio::test(start_paused = true)]
async fn nothing_is_stored_or_sent_that_an_earlier_release_cannot_read() {
    let cluster = Cluster::start_paused(3, |config| config.groups(1).level_newest(3)).await;
    let books = cluster.entities::<Book>("book").await;
    cluster.replicated(3).await;
    let leader = cluster.leader_of(books[0].group_of("guide"), 0).await;
    assert_eq!(with_caller("ann", async { books[(leader + 1) % 3].entity("a").who().await }).await, Ok(None));

    start_tour(&books[leader]).await;
    finish_tour(&books[leader], None).await;
}

#[tokio::test]
async fn an_erasure_waits_for_the_work_that_has_the_name() {
    let cluster = TestCluster::start().await;
    let books = cluster.entities::<Book>("book").await;
    let monitor = cluster.node().monitor();
    let remains = async |id| -> Vec<_> {
        let all = monitor.remains("book", id, &[]).await.unwrap().into_iter();
        all.filter(|it| it.kind != RemainsKind::Reply).map(|it| (it.kind, it.id.unwrap().to_string())).collect()
    };
    start_tour(&books).await;
    cluster.settle().await;
    assert_eq!(
        remains("ann").await,
        [(RemainsKind::OpenRun, "guide".into()), (RemainsKind::EndedRun, "guests".into())]
    );
    assert_eq!(remains("an").await, []);
    with_caller("42", async { books.entity("other").visit().await }).await.unwrap();
    assert_eq!(remains("42").await, []);

    finish_tour(&books, Some("ann")).await;
    cluster.advance(31 * 24 * HOUR).await;
    assert_eq!(remains("ann").await, []);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_name_from_a_client_survives_a_restore() {
    let folders = Folders::new(1);
    let cluster = Cluster::start_in(&folders).await;
    cluster.entities::<Book>("book").await;
    let config = ClientConfig::new([cluster.node(0).address()]).tls(Tls::insecure()).ask_timeout(DEADLINE);
    let client = Client::connect(config).await.unwrap();
    start_tour(&client.entities("book").await.unwrap()).await;

    let backup = TempDir::new().unwrap();
    cluster.node(0).backup_cluster(backup.path()).await.unwrap();
    let into = TempDir::new().unwrap();
    let recovery = recover([backup.path().to_owned()], into.path()).await.unwrap();
    let config = insecure("127.0.0.1:0").node_id(recovery.node.as_str()).data_dir(into.path()).ask_timeout(DEADLINE);
    let restored = node(config).await;
    ready(&restored).await;
    finish_tour(&restored.entities("book").start().await.unwrap(), Some("ann")).await;
}

/// With `CASTY_FIXTURE=FILE`, this also writes a new fixture.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_run_in_the_fixture_has_its_caller_and_its_origin() {
    let folders = Folders::new(1);
    let file = folders.path(0).join("casty.redb");
    if let Some(fixture) = std::env::var_os("CASTY_FIXTURE") {
        let mut cluster = Cluster::start_in_with(&folders, |config| config.groups(1)).await;
        start_tour(&cluster.entities("book").await[0]).await;
        cluster.stop().await;
        std::fs::copy(file, fixture).unwrap();
    } else {
        unpack("084210dc/callers.redb", &file);
    }

    let cluster = Cluster::start_in_with(&folders, |config| config.groups(1)).await;
    finish_tour(&cluster.entities("book").await[0], Some("ann")).await;
    let monitor = cluster.node(0).monitor();
    let tour = monitor.runs(&RunQuery::default()).await.unwrap().runs.pop().unwrap();
    assert_eq!(monitor.run(&tour.name).await.unwrap().started_by.unwrap().kind, "request");
}

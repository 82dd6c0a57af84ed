//! Reminders beside new settings, `on_start` and errors.

#[path = "../../../fixtures/3e5f8880/work.rs"]
#[allow(dead_code, missing_docs, unreachable_pub, reason = "it is compiled as it was written")]
mod work;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use casty::durable::{InvocationId, When};
use casty::prelude::*;
use casty::testkit::TestCluster;
use casty_tests::cluster::{Cluster, DEADLINE, Folders, eventually};
use casty_tests::fixtures::unpack;
use casty_tests::log::Log;
use parking_lot::Mutex;
use tokio::time::sleep;

use super::reminders::stuck_of;
use crate::entities::watching::reaches;

const ROOMS: &str = "room";
const SECOND: Duration = Duration::from_secs(1);

/// Counts what happens outside of casty. Reading it loads no entity.
#[derive(Default)]
struct Outside {
    begun: AtomicU64,
    ended: AtomicU64,
    ids: Mutex<Vec<InvocationId>>,
}

impl Outside {
    fn counts(&self) -> (u64, u64) {
        (self.begun.load(Ordering::Relaxed), self.ended.load(Ordering::Relaxed))
    }
}

/// An error without `Display` and `Debug`.
#[derive(serde::Serialize, serde::Deserialize)]
struct Opaque;

#[persistent(notes, is_open)]
struct Room {
    notes: Vec<String>,
    is_open: bool,
    guests: u64,
}

/// `retry_on_err` also works for an alias.
type Rung = Result<(), String>;

#[actor(name = "firings.Room", messages = "firings")]
impl Room {
    fn new(_: EntityId) -> Self {
        Self { notes: Vec::new(), is_open: false, guests: 0 }
    }

    /// A room that reports sets its reminder for the next full ten seconds.
    fn on_start(&mut self, ctx: &mut Ctx<Self>) -> Result<(), BoxError> {
        if ctx.id().as_str().starts_with("reports") {
            let second = (ctx.now().duration_since(UNIX_EPOCH)?.as_secs() / 10 + 1) * 10;
            ctx.remind("report", When::at(UNIX_EPOCH + Duration::from_secs(second)), Report { second });
        }
        match ctx.id().as_str() {
            "new time" => ctx.remind("ring", When::at(ctx.now() + SECOND), Ring { set_at: None }),
            "new message" => ctx.remind("ring", When::every(SECOND), Ring { set_at: Some(ctx.now()) }),
            _ => {}
        }
        Ok(())
    }

    #[message(retry_on_err)]
    fn ring(&mut self, set_at: Option<SystemTime>, ctx: &Ctx<Self>) -> Rung {
        ctx.provided::<Arc<Outside>>().unwrap().ids.lock().push(ctx.invocation_id());
        Err(format!("the bell of {set_at:?} is broken"))
    }

    #[message]
    fn report(&mut self, second: u64, ctx: &Ctx<Self>) {
        assert_eq!(ctx.now().duration_since(UNIX_EPOCH).unwrap().as_secs(), second);
        ctx.provided::<Arc<Outside>>().unwrap().ended.fetch_add(1, Ordering::Relaxed);
    }

    #[message]
    fn open(&mut self) {
        self.is_open = true;
        self.guests += 1;
    }

    #[message]
    fn close(&mut self, ctx: &mut Ctx<Self>) {
        ctx.delete();
    }

    #[message]
    fn edit(&mut self, text: String, when: When, ctx: &mut Ctx<Self>) {
        ctx.remind("index", when, Index { text });
    }

    #[message]
    fn index(&mut self, text: String, ctx: &mut Ctx<Self>) {
        let outside = ctx.provided::<Arc<Outside>>().unwrap();
        let call = async move {
            outside.begun.fetch_add(1, Ordering::Relaxed);
            sleep(SECOND).await;
            outside.ended.fetch_add(1, Ordering::Relaxed);
        };
        ctx.complete_later(call, |()| Note { text });
    }

    #[message]
    fn note(&mut self, text: String) {
        self.notes.push(text);
    }

    #[message]
    fn invite(&mut self, ctx: &mut Ctx<Self>) {
        let to = ctx.entity::<Self>(ROOMS, "hall");
        ctx.remind("fail", When::now(), Fail);
        for _ in 0..3 {
            ctx.post(&to, Refuse);
        }
        ctx.post(&to, Enter);
    }

    #[message]
    fn fail(&mut self) -> Result<(), Opaque> {
        Err(Opaque)
    }

    #[message]
    fn refuse(&mut self) -> Result<(), String> {
        self.notes.push("refused".to_owned());
        Err("no\nguests".to_owned())
    }

    #[message(retry_on_err)]
    fn enter(&mut self) -> Result<(), String> {
        self.notes.push("entered".to_owned());
        if self.is_open { Ok(()) } else { Err("the door is shut".to_owned()) }
    }

    #[message]
    fn second(&self, ctx: &Ctx<Self>) -> u64 {
        ctx.now().duration_since(UNIX_EPOCH).unwrap().as_secs()
    }

    #[message]
    fn notes(&self) -> Vec<String> {
        self.notes.clone()
    }

    #[message]
    fn guests(&self, panics: bool) -> u64 {
        assert!(!panics, "the test wants a restart");
        self.guests
    }
}

/// Starts nodes whose rooms leave memory after two seconds.
async fn start(nodes: usize, level: u16) -> (Cluster, Entities<Room>, Arc<Outside>) {
    let outside = Arc::new(Outside::default());
    let cluster = Cluster::start_paused(nodes, |config| config.provide(outside.clone()).level_max(level)).await;
    let mut rooms = Vec::new();
    for (_, node) in cluster.live() {
        rooms.push(node.entities::<Room>(ROOMS).passivate_after(2 * SECOND).start().await.unwrap());
    }
    cluster.settled_on(&Vec::from_iter(0..nodes)).await;
    (cluster, rooms.remove(0), outside)
}

fn texts(texts: &[&str]) -> Vec<String> {
    texts.iter().map(|text| (*text).to_owned()).collect()
}

#[tokio::test(start_paused = true)]
async fn an_open_call_ends_and_is_booked_before_the_last_new_setting_applies() {
    let (_cluster, rooms, outside) = start(1, 2).await;
    for text in ["first", "replaced", "last"] {
        rooms.entity("a").edit(text.to_owned(), When::now()).await.unwrap();
        sleep(SECOND / 4).await;
    }
    reaches(&mut rooms.subscribe("a", Notes), texts(&["first", "last"])).await;
    assert_eq!(outside.counts(), (2, 2));
}

#[tokio::test(start_paused = true)]
async fn an_open_call_outlives_a_crash_although_its_reminder_was_set_again() {
    let (mut cluster, rooms, outside) = start(3, 2).await;
    let id = cluster.ids_led_by(1, &rooms, "room").next().unwrap();
    rooms.entity(&*id).edit("first".to_owned(), When::now()).await.unwrap();
    eventually(DEADLINE, "the call begins", || outside.counts().0 == 1).await;
    rooms.entity(&*id).edit("later".to_owned(), When::after(10 * SECOND)).await.unwrap();
    cluster.crash(1);
    reaches(&mut rooms.subscribe(&*id, Notes), texts(&["first", "later"])).await;
    assert_eq!(outside.counts(), (3, 2));
}

#[tokio::test(start_paused = true)]
async fn a_due_reminder_survives_the_on_start_that_its_firing_runs() {
    // Below level 2, the row cannot keep the setting of `on_start` too.
    for (level, reports) in [(2, 4), (1, 1)] {
        let (_cluster, rooms, outside) = start(1, level).await;
        // The room has to leave memory before its first report.
        let second = rooms.entity("clock").second().await.unwrap();
        sleep(Duration::from_secs(11 - second % 10)).await;
        let opened = rooms.entity("reports").open().await;
        sleep(40 * SECOND).await;
        assert_eq!((opened, outside.counts().1), (Ok(()), reports));
    }
}

#[tokio::test(start_paused = true)]
async fn a_failing_firing_keeps_its_delays_and_its_id_although_on_start_sets_it_again() {
    for id in ["new time", "new message"] {
        let (_cluster, rooms, outside) = start(1, 2).await;
        rooms.entity(id).open().await.unwrap();
        sleep(10 * SECOND).await;
        let ids = outside.ids.lock().clone();
        assert_eq!(ids, [ids[0]; 4], "{id}: the attempts begin after 1, 2, 4 and 8 seconds");
        assert_eq!(stuck_of(&rooms, 1).await[0].failures(), 4);
    }
}

#[tokio::test(start_paused = true)]
async fn neither_a_read_nor_a_subscription_creates_an_entity_whose_on_start_sets_a_reminder() {
    let (_cluster, rooms, outside) = start(1, 2).await;
    rooms.entity("reports-read").notes().await.unwrap();
    rooms.entity("reports-closed").open().await.unwrap();
    let mut guests = rooms.subscribe("reports-closed", Guests { panics: false });
    reaches(&mut guests, 1).await;
    rooms.entity("reports-closed").close().await.unwrap();
    reaches(&mut guests, 0).await;
    let before = outside.counts();
    sleep(30 * SECOND).await;
    let exist = (rooms.exists("reports-read").await, rooms.exists("reports-closed").await);
    assert_eq!((exist, outside.counts()), ((Ok(false), Ok(false)), before));
}

#[tokio::test(start_paused = true)]
async fn a_subscription_follows_a_restart_and_an_unloading() {
    let (_cluster, rooms, _) = start(1, 2).await;
    let (room, mut guests) = (rooms.entity("a"), rooms.subscribe("a", Guests { panics: false }));
    for restarts in [true, false] {
        room.open().await.unwrap();
        reaches(&mut guests, 1).await;
        if restarts {
            assert_eq!(room.guests(true).await, Err(AskError::Failed));
        }
        let began = tokio::time::Instant::now();
        reaches(&mut guests, 0).await;
        assert_eq!(began.elapsed() < SECOND, restarts);
    }
}

#[tokio::test(start_paused = true)]
async fn an_err_without_a_caller_is_logged_at_a_bounded_rate_or_tried_again() {
    let log = Log::default();
    let _recording = log.record();
    // Its handlers run on this thread, whose log is recorded.
    let cluster = TestCluster::start().await;
    let rooms = cluster.entities::<Room>(ROOMS).await;
    rooms.entity("host").invite().await.unwrap();
    let stuck = stuck_of(&rooms, 1).await.remove(0);
    assert_eq!(stuck.reason(), "the handler has returned an error: the door is shut");
    let hall = rooms.entity("hall");
    assert_eq!(hall.notes().await, Ok(texts(&["refused"; 3])));
    let dropped = log.lines_with("is not tried again").concat();
    assert!(dropped.matches("no\\nguests").count() == 1 && dropped.contains("Opaque"), "{dropped}");
    hall.open().await.unwrap();
    reaches(&mut rooms.subscribe("hall", Notes), texts(&["refused", "refused", "refused", "entered"])).await;
    // A caller gets the error, and the changes stay.
    assert_eq!(rooms.entity("shut").enter().await, Err(AskError::Handler("the door is shut".to_owned())));
    assert_eq!(rooms.entity("shut").notes().await, Ok(texts(&["entered"])));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_folder_with_an_open_firing_and_a_chain_of_posts_is_read() {
    let folders = Folders::new(1);
    unpack("3e5f8880/work.redb", &folders.path(0).join("casty.redb"));
    let cluster = Cluster::start_in(&folders).await;
    let couriers = cluster.entities::<work::Courier>("courier").await.remove(0);
    reaches(&mut couriers.subscribe("first", work::Notes), texts(&["called", "set again"])).await;
    reaches(&mut couriers.subscribe("third", work::Notes), texts(&["delivered"])).await;
}

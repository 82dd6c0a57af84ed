//! A test cluster runs entities with the rules of production, and skips the time in which nothing is due.

use std::future::pending;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use casty::data::{Cursor, Followed, Map, Page};
use casty::durable::{StuckKind, When};
use casty::prelude::*;
use casty::storage::MemoryEntityStore;
use casty::testkit::TestCluster;
use casty_tests::log::Log;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::sleep;

const MS: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_secs(3_600);
const DAY: Duration = Duration::from_secs(86_400);

/// The world outside the cluster.
#[derive(Default)]
struct World {
    /// What has happened, in all entities.
    events: Mutex<Vec<(String, SystemTime)>>,
    /// How many more handlers of `Fail` panic.
    failures: AtomicU32,
}

#[persistent(except(calls))]
struct Diary {
    notes: Vec<String>,
    calls: u32,
}

#[actor(name = "kit.Diary", messages = "kit.diary")]
impl Diary {
    fn new(_: EntityId) -> Self {
        Self { notes: Vec::new(), calls: 0 }
    }

    fn on_stop(&mut self, ctx: &mut Ctx<Self>) {
        if ctx.id().as_str() == "stopping" {
            self.note("stopped".to_owned(), ctx);
        }
    }

    #[message]
    fn note(&mut self, text: String, ctx: &mut Ctx<Self>) -> usize {
        ctx.provided::<Arc<World>>().unwrap().events.lock().unwrap().push((text.clone(), ctx.now()));
        self.calls += 1;
        self.notes.push(text);
        self.notes.len()
    }

    #[message]
    fn plan(&mut self, text: String, when: When, ctx: &mut Ctx<Self>) {
        ctx.remind(text.clone(), when, Note { text });
    }

    #[message]
    fn set_timer(&mut self, delay: Duration, ctx: &mut Ctx<Self>) {
        ctx.after(delay, Note { text: "timer".to_owned() });
    }

    #[message]
    fn order_call(&mut self, takes: Option<Duration>, ctx: &mut Ctx<Self>) {
        ctx.remind("call", When::now(), Call { takes });
    }

    #[message]
    fn call(&mut self, takes: Option<Duration>, ctx: &mut Ctx<Self>) {
        ctx.complete_later(wait(takes), |()| Note { text: "called".to_owned() });
    }

    #[message]
    fn order_nap(&mut self, takes: Option<Duration>, ctx: &mut Ctx<Self>) {
        ctx.post(&ctx.entity::<Self>("diary", "sleeper"), Nap { takes });
    }

    #[message]
    async fn nap(&mut self, takes: Option<Duration>, ctx: &mut Ctx<Self>) {
        wait(takes).await;
        self.note("awake".to_owned(), ctx);
    }

    #[message]
    fn order_failure(&mut self, ctx: &mut Ctx<Self>) {
        ctx.remind("fail", When::now(), Fail);
    }

    #[message]
    fn fail(&mut self, ctx: &mut Ctx<Self>) {
        self.note("attempt".to_owned(), ctx);
        let failures = &ctx.provided::<Arc<World>>().unwrap().failures;
        if failures.load(Ordering::Relaxed) > 0 {
            failures.fetch_sub(1, Ordering::Relaxed);
            // Unlike `panic!`, this prints nothing.
            std::panic::resume_unwind(Box::new("no card"));
        }
    }

    #[message]
    fn pass_on(&mut self, hops: u32, ctx: &mut Ctx<Self>) {
        match hops.checked_sub(1) {
            Some(hops) => ctx.post(&ctx.entity::<Self>("diary", format!("hop-{}", hops % 3)), PassOn { hops }),
            None => _ = self.note("arrived".to_owned(), ctx),
        }
    }

    #[message]
    async fn spin(&self, ctx: &Ctx<Self>) {
        ctx.entity::<Self>("diary", "ann").send(Spin).await.unwrap();
    }

    #[message]
    fn notes(&self) -> Vec<String> {
        self.notes.clone()
    }

    #[message]
    fn misread(&self) {
        std::panic::resume_unwind(Box::new("no glasses"));
    }

    #[message]
    fn calls(&self) -> u32 {
        self.calls
    }
}

async fn wait(time: Option<Duration>) {
    match time {
        Some(time) => sleep(time).await,
        None => pending().await,
    }
}

#[persistent(lines, maps(lines))]
struct Scroll {
    lines: Map<u64, u32>,
}

#[actor("scroll")]
impl Scroll {
    fn new(_: EntityId) -> Self {
        Self { lines: Map::new() }
    }

    #[message]
    fn write_lines(&mut self, count: u32) {
        for line in 0..count {
            self.lines.push(line);
        }
    }

    #[message]
    async fn count_lines(&self, takes: Duration) -> usize {
        sleep(takes).await;
        self.lines.len()
    }

    #[message]
    async fn lines_since(&self, from: u64, takes: Duration) -> Page<u32> {
        sleep(takes).await;
        self.lines.page(from, 2)
    }
}

struct Test {
    cluster: TestCluster,
    diaries: Entities<Diary>,
    world: Arc<World>,
    begun: SystemTime,
}

impl Test {
    async fn start() -> Self {
        let world = Arc::<World>::default();
        let cluster = TestCluster::start().provide(world.clone()).await;
        let begun = cluster.now();
        Self { diaries: cluster.entities("diary").await, cluster, world, begun }
    }

    fn elapsed(&self) -> Duration {
        self.cluster.now().duration_since(self.begun).unwrap()
    }

    /// Checks what has happened since the last check, and when. It calls no entity, so work has no further chance to run.
    #[track_caller]
    fn expect(&self, expected: &[(&str, Duration)]) {
        let events = std::mem::take(&mut *self.world.events.lock().unwrap());
        let events: Vec<_> =
            events.iter().map(|(text, at)| (&**text, at.duration_since(self.begun).unwrap())).collect();
        assert_eq!(events, expected);
    }
}

/// Returns how often all tasks have waited. The real time of a test grows with this number.
fn stops_of_the_clock() -> u64 {
    Handle::current().metrics().worker_park_count(0)
}

async fn work_of_each_kind_runs_at_its_time() {
    let test = Test::start().await;
    let (ann, bob) = (test.diaries.entity("ann"), test.diaries.entity("bob"));
    ann.plan("daily".into(), When::every(DAY)).await.unwrap();
    bob.plan("once".into(), When::after(DAY + MS)).await.unwrap();
    bob.set_timer(DAY * 2 - MS).await.unwrap();
    ann.order_call(Some(DAY * 2 + MS * 7)).await.unwrap();
    ann.order_nap(Some(HOUR * 5)).await.unwrap();
    assert_eq!(test.elapsed(), Duration::ZERO);

    test.cluster.advance(DAY - MS).await;
    test.expect(&[("awake", HOUR * 5)]);
    test.cluster.advance(MS).await;
    test.expect(&[("daily", DAY)]);
    test.cluster.advance(DAY * 2).await;
    test.expect(&[
        ("once", DAY + MS),
        ("timer", DAY * 2 - MS),
        ("daily", DAY * 2),
        ("called", DAY * 2 + MS * 7),
        ("daily", DAY * 3),
    ]);
    assert_eq!(test.elapsed(), DAY * 3);
}

#[tokio::test]
async fn work_runs_at_its_time_in_a_plain_test() {
    work_of_each_kind_runs_at_its_time().await;
}

#[tokio::test(start_paused = true)]
async fn work_runs_at_its_time_if_the_clock_was_paused_before() {
    work_of_each_kind_runs_at_its_time().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[should_panic = "use a plain `#[tokio::test]`"]
async fn a_runtime_with_several_threads_is_refused() {
    TestCluster::start().await;
}

#[tokio::test]
async fn the_clock_stops_only_for_work() {
    let test = Test::start().await;
    let ann = test.diaries.entity("ann");
    ann.plan("daily".into(), When::every(DAY)).await.unwrap();
    // Each of these would wake a node of production every few seconds.
    test.diaries.entity("timer").set_timer(DAY * 99).await.unwrap();
    test.diaries.entity("caller").order_call(Some(DAY * 99)).await.unwrap();
    test.cluster.singleton::<Diary>("singleton").await;
    let mut notes = test.diaries.subscribe("bob", Notes);
    tokio::spawn(async move { while notes.next().await.is_some() {} });

    let before = stops_of_the_clock();
    test.cluster.advance(DAY * 31).await;
    let stops = stops_of_the_clock() - before;
    assert!(stops < 2_000, "{stops} stops");
    test.expect(&(1..=31).map(|day| ("daily", DAY * day)).collect::<Vec<_>>());
}

#[tokio::test]
async fn a_chain_of_posts_ends_without_time_passing() {
    let test = Test::start().await;
    test.diaries.entity("ann").pass_on(100).await.unwrap();
    test.cluster.settle().await;
    test.expect(&[("arrived", Duration::ZERO)]);
    test.diaries.entity("ann").send(PassOn { hops: 100 }).await.unwrap();
    test.cluster.advance(Duration::ZERO).await;
    test.expect(&[("arrived", Duration::ZERO)]);
    assert_eq!(test.elapsed(), Duration::ZERO);
}

#[tokio::test]
async fn settling_waits_for_calls_sends_and_retries_but_not_for_later_reminders() {
    let test = Test::start().await;
    let ann = test.diaries.entity("ann");
    ann.plan("later".into(), When::after(HOUR)).await.unwrap();
    ann.order_call(Some(MINUTE * 5)).await.unwrap();
    test.cluster.settle().await;
    test.expect(&[("called", MINUTE * 5)]);

    ann.send(Nap { takes: Some(MINUTE) }).await.unwrap();
    test.cluster.settle().await;
    test.expect(&[("awake", MINUTE * 6)]);

    test.world.failures.store(2, Ordering::Relaxed);
    ann.order_failure().await.unwrap();
    test.cluster.settle().await;
    test.expect(&[0, 1, 3].map(|second| ("attempt", MINUTE * 6 + SECOND * second)));
    assert_eq!(test.elapsed(), MINUTE * 6 + SECOND * 3);
}

/// Lets a task subscribe to the number of lines, and returns its copy.
fn subscribed_lines(scrolls: &Entities<Scroll>, takes: Duration) -> watch::Receiver<usize> {
    let (sender, copy) = watch::channel(0);
    let mut counts = scrolls.subscribe("ann", CountLines { takes });
    tokio::spawn(async move {
        while let Some(Ok(count)) = counts.next().await {
            sender.send_replace(count);
        }
    });
    copy
}

/// Lets a task follow the lines, and returns how many it has got.
fn followed_lines(scrolls: &Entities<Scroll>, takes: Duration) -> watch::Receiver<usize> {
    let (sender, copy) = watch::channel(0);
    let mut lines = scrolls.follow("ann", Cursor::START, move |from| LinesSince { from, takes });
    tokio::spawn(async move {
        while let Some(Ok(Followed::Entry { .. })) = lines.next().await {
            sender.send_modify(|count| *count += 1);
        }
    });
    copy
}

#[tokio::test]
async fn settling_waits_for_subscriptions_and_followers() {
    for start in [subscribed_lines, followed_lines] {
        for takes in [Duration::ZERO, MS * 200] {
            let test = Test::start().await;
            let scrolls = test.cluster.entities::<Scroll>(Scroll::NAME).await;
            let copy = start(&scrolls, takes);
            for round in 1..=5 {
                scrolls.entity("ann").write_lines(9).await.unwrap();
                test.cluster.settle().await;
                assert_eq!(*copy.borrow(), round * 9, "{takes:?}");
            }
            assert_eq!(test.elapsed().is_zero(), takes.is_zero(), "only a slow read takes time");
        }
    }
}

#[tokio::test]
async fn settling_does_not_wait_for_a_stream_that_fails_or_is_not_polled() {
    let test = Test::start().await;
    let mut failing = test.diaries.subscribe("bob", Misread);
    tokio::spawn(async move { while failing.next().await.is_some() {} });
    let mut unread = test.diaries.subscribe("ann", Notes);
    unread.next().await.unwrap().unwrap();

    test.diaries.entity("ann").note("new".to_owned()).await.unwrap();
    test.cluster.settle().await;
    assert_eq!(test.elapsed(), Duration::ZERO);
    assert_eq!(unread.next().await.unwrap().unwrap(), ["new"]);
}

#[tokio::test]
async fn keys_expire_and_idle_entities_leave_memory() {
    let test = Test::start().await;
    let once = test.diaries.keyed("stopping", "key");
    assert_eq!(once.note("keyed".into()).await, Ok(1));
    test.cluster.advance(DAY - SECOND).await;
    test.expect(&[("keyed", Duration::ZERO), ("stopped", MINUTE * 2)]);
    assert_eq!(once.note("keyed".into()).await, Ok(1));
    test.cluster.advance(SECOND * 2).await;
    assert_eq!(once.note("keyed".into()).await, Ok(3));
}

#[tokio::test]
async fn an_entity_leaves_memory_after_its_last_timer() {
    let test = Test::start().await;
    test.diaries.entity("stopping").set_timer(DAY).await.unwrap();
    test.cluster.advance(DAY * 2).await;
    test.expect(&[("timer", DAY), ("stopped", DAY + MINUTE * 2)]);
}

#[tokio::test]
async fn a_restart_keeps_only_what_is_stored_and_references_keep_working() {
    let test = Test::start().await;
    let (ann, once) = (test.diaries.entity("ann"), test.diaries.keyed("ann", "key"));
    let mut notes = test.diaries.subscribe("ann", Notes);
    assert_eq!(once.note("keyed".into()).await, Ok(1));
    ann.plan("reminder".into(), When::after(HOUR)).await.unwrap();
    ann.set_timer(MINUTE).await.unwrap();
    test.diaries.entity("stopping").calls().await.unwrap();
    assert_eq!(notes.next().await.unwrap().unwrap(), ["keyed"]);

    for _ in 0..3 {
        test.cluster.restart().await;
    }
    test.expect(&[("keyed", Duration::ZERO), ("stopped", Duration::ZERO)]);
    assert_eq!(ann.calls().await, Ok(0));
    assert_eq!(once.note("keyed".into()).await, Ok(1));
    test.cluster.advance(HOUR).await;
    test.expect(&[("reminder", HOUR)]);
    assert_eq!(notes.next().await.unwrap().unwrap(), ["keyed", "reminder"]);
    assert_eq!(test.diaries.entity("stopping").notes().await.unwrap(), ["stopped"]);
}

#[tokio::test]
async fn a_restart_reads_a_compacted_table_and_continues_open_work() {
    let test = Test::start().await;
    let ann = test.diaries.entity("ann");
    ann.note("first".into()).await.unwrap();
    test.cluster.node().compact_logs().await.unwrap();
    ann.order_call(Some(MINUTE * 5)).await.unwrap();
    ann.order_nap(Some(MINUTE)).await.unwrap();
    test.cluster.restart().await;
    test.cluster.settle().await;
    assert_eq!(ann.notes().await.unwrap(), ["first", "called"]);
    assert_eq!(test.diaries.entity("sleeper").notes().await.unwrap(), ["awake"]);
    assert!(test.elapsed() < MINUTE * 10);
}

#[tokio::test]
async fn the_time_and_the_settings_can_be_chosen() {
    let friday = UNIX_EPOCH + Duration::from_secs(1_893_715_200);
    let world = Arc::<World>::default();
    let start = TestCluster::start().at(friday).provide(world.clone());
    let cluster = start.configure(|config| config.entity_store("db", MemoryEntityStore::new()).expected_size(3)).await;
    let test = Test { diaries: cluster.entities("diary").await, cluster, world, begun: friday };
    test.diaries.entity("ann").plan("work".into(), When::cron("0 9 * * 1-5", "UTC").unwrap()).await.unwrap();
    test.cluster.advance(DAY * 4).await;
    test.expect(&[("work", HOUR * 9), ("work", DAY * 3 + HOUR * 9)]);

    let stored = test.cluster.node().entities::<Diary>("stored").stored_in("db").start().await.unwrap().entity("ann");
    stored.note("row".into()).await.unwrap();
    test.cluster.restart().await;
    assert_eq!(stored.notes().await.unwrap(), ["row"]);
}

#[tokio::test]
async fn work_that_fails_is_returned_and_is_still_tried() {
    let test = Test::start().await;
    test.world.failures.store(u32::MAX, Ordering::Relaxed);
    test.diaries.entity("ann").order_failure().await.unwrap();
    let error = test.cluster.try_advance(SECOND * 3).await.unwrap_err();
    let [stuck] = error.work() else { panic!("{error}") };
    assert!(matches!(stuck.kind(), StuckKind::Reminder { name, .. } if name == "fail"), "{error}");
    assert_eq!((stuck.failures(), test.elapsed()), (3, SECOND * 3));

    let error = test.cluster.try_settle().await.unwrap_err().to_string();
    assert!(error.contains("diary/ann: the reminder `fail`") && error.contains("no card"), "{error}");
    test.world.failures.store(0, Ordering::Relaxed);
    test.cluster.settle().await;
    assert_eq!(test.diaries.entity("ann").notes().await.unwrap(), ["attempt"]);
}

#[tokio::test]
async fn advancing_gives_up_on_work_that_always_fails_and_names_the_line() {
    let test = Test::start().await;
    test.world.failures.store(u32::MAX, Ordering::Relaxed);
    test.diaries.entity("ann").order_failure().await.unwrap();
    let (advance, line) = (test.cluster.advance(DAY * 365), line!());
    let panic = futures_util::FutureExt::catch_unwind(std::panic::AssertUnwindSafe(advance)).await.unwrap_err();
    let text = panic.downcast::<String>().unwrap();
    assert!(text.contains(&format!("test_cluster.rs:{line}: ")) && text.contains("no card"), "{text}");
    assert_eq!(test.elapsed(), DAY);
}

#[tokio::test]
#[should_panic = "this work has not ended within an hour\n  diary/ann: the reminder `call`"]
async fn settling_fails_with_a_call_that_never_ends() {
    let test = Test::start().await;
    test.diaries.entity("ann").order_call(None).await.unwrap();
    test.cluster.settle().await;
}

#[tokio::test]
async fn a_handler_that_never_ends_is_named_and_does_not_hold_the_clock() {
    let test = Test::start().await;
    test.diaries.entity("ann").order_nap(None).await.unwrap();
    test.diaries.entity("bob").send(Nap { takes: None }).await.unwrap();
    let before = stops_of_the_clock();
    test.cluster.advance(DAY * 31).await;
    let stops = stops_of_the_clock() - before;
    assert!(stops < 10_000, "{stops} stops");
    let error = test.cluster.try_settle().await.unwrap_err().to_string();
    assert!(error.contains("diary/ann: post 1 of 1 to diary/sleeper") && error.ends_with("not handled: 1"), "{error}");
}

#[tokio::test]
async fn a_ring_without_end_fails_instead_of_hanging() {
    let test = Test::start().await;
    test.diaries.entity("ann").spin().await.unwrap();
    let error = test.cluster.try_advance(SECOND).await.unwrap_err().to_string();
    assert!(error.contains("a ring of posts or sends"), "{error}");
}

#[tokio::test]
async fn the_node_does_not_warn_about_its_network() {
    let log = Log::default();
    let _recording = log.record();
    let test = Test::start().await;
    test.cluster.advance(HOUR).await;
    assert_eq!(log.lines_with("casty::net"), [""; 0]);
}

//! A player whose flow follows a script, and the tills that it calls.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use casty::durable::{Attempt, Flow, Stuck, When};
use casty::prelude::*;
use casty::testkit::TestCluster;
use parking_lot::Mutex;

pub(crate) const SECOND: Duration = Duration::from_secs(1);
pub(crate) const HOUR: Duration = Duration::from_secs(3_600);

/// The world outside the cluster.
#[derive(Default)]
pub(crate) struct World {
    pub(crate) attempts: Mutex<Vec<Attempt>>,
    /// How many more attempts fail.
    pub(crate) failures: AtomicU32,
    /// The seconds by which each attempt takes longer.
    pub(crate) more_seconds: AtomicU32,
    /// Whether `Do::Stumble` and the till `broken` work.
    pub(crate) is_repaired: AtomicBool,
    /// How often `on_start` of a player has run.
    pub(crate) starts: AtomicU32,
}

impl World {
    /// Takes ten seconds.
    async fn call(self: Arc<Self>, attempt: Attempt) -> Result<u32, String> {
        self.attempts.lock().push(attempt);
        tokio::time::sleep((10 + self.more_seconds.load(Ordering::Relaxed)) * SECOND).await;
        let fails = self.failures.try_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1)).is_ok();
        if fails { Err("the bank is closed".to_owned()) } else { Ok(attempt.failures) }
    }
}

/// The test and its cluster share one world.
struct Shared(Arc<World>);

fn world(provided: Option<Arc<Shared>>) -> Arc<World> {
    provided.map(|shared| shared.0.clone()).unwrap_or_default()
}

type Outcome = Result<(), String>;

#[persistent]
#[derive(Default)]
pub(crate) struct Till {
    notes: Vec<String>,
}

#[actor(name = "flows.Till", messages = "flows.till")]
impl Till {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    /// Refuses 0. The till `slow` takes ten seconds.
    #[message(undo_on_err, retry_on_err)]
    async fn take(&mut self, cents: u32, ctx: &mut Ctx<Self>) -> Result<u32, String> {
        self.notes.push(format!("take {cents}"));
        match ctx.id().as_str() {
            "slow" => tokio::time::sleep(10 * SECOND).await,
            "broken" => assert!(world(ctx.provided()).is_repaired.load(Ordering::Relaxed), "the till is broken"),
            // The answer follows this post.
            "erasing" => ctx.post(&ctx.entity::<Player>("player", "ann"), Vanish),
            "rude" => ctx.post(&ctx.entity::<Player>("player", "ann"), Complain),
            _ => {}
        }
        if cents == 0 { Err("nothing to take".to_owned()) } else { Ok(cents + 1) }
    }

    #[message]
    fn refuse(&mut self) -> Outcome {
        Err("refused".to_owned())
    }

    #[message]
    fn give_back(&mut self, cents: u32) {
        self.notes.push(format!("give back {cents}"));
    }

    #[message]
    fn print(&self, bytes: usize) -> String {
        "x".repeat(bytes)
    }

    #[message]
    pub(crate) fn list_notes(&self) -> Vec<String> {
        self.notes.clone()
    }
}

/// A step of a script.
#[message]
#[derive(Clone, Debug)]
pub(crate) enum Do {
    /// Takes cents from a till, with an undo. A refusal ends the flow.
    Take(String, u32),
    /// Reads so many bytes from a till.
    Read(usize),
    /// Makes a call with an undo, whose handler returns an `Err` under an alias.
    BeRefused,
    /// Begins the flow of another player, with an undo that cancels it.
    Invite(String),
    CallItself,
    Run,
    /// Gets so many bytes from another system.
    Fetch(usize),
    /// Posts so many messages.
    Post(u32),
    Note(String),
    /// Stores so many bytes.
    Keep(usize),
    /// Waits for `go`, and fails after this time.
    Until(Duration),
    Sleep(Duration),
    Fail,
    /// Changes the state, and panics until the world is repaired.
    Stumble,
    Delete,
    Forget,
}

pub(crate) fn take(till: &str, cents: u32) -> Do {
    Do::Take(till.to_owned(), cents)
}

pub(crate) fn note(text: &str) -> Do {
    Do::Note(text.to_owned())
}

#[persistent]
#[derive(Default)]
pub(crate) struct Player {
    notes: Vec<String>,
    may_go: bool,
}

#[actor(name = "flows.Player", messages = "flows.player")]
impl Player {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    fn on_start(&mut self, ctx: &mut Ctx<Self>) -> Result<(), BoxError> {
        let starts = world(ctx.provided()).starts.fetch_add(1, Ordering::Relaxed);
        let script = vec![take("slow", 1), Do::Sleep(HOUR / 2), note("woken")];
        match ctx.id().as_str() {
            "hourly" => ctx.remind("play", When::every(HOUR), Play { script }),
            // Each load has another setting.
            "restless" => ctx.remind("play", When::after(HOUR + SECOND * starts), Play { script }),
            "eager" => self.notes.push("started".to_owned()),
            _ => {}
        }
        Ok(())
    }

    fn on_stop(&mut self, ctx: &mut Ctx<Self>) {
        if ctx.id().as_str() == "tidy" {
            self.notes.push("stopped".to_owned());
        }
    }

    #[message(flow, then = Self::ended)]
    pub(crate) async fn play(flow: &mut Flow<'_, Self>, script: Vec<Do>) -> Result<usize, String> {
        let world = world(flow.provided());
        let mut sum = 0;
        for step in script {
            match step {
                Do::Take(till, cents) => {
                    let till = flow.entity::<Till>("till", till);
                    sum += flow.call(&till, Take { cents }).undo(GiveBack { cents }).await? as usize;
                }
                Do::Read(bytes) => {
                    sum += flow.call(&flow.entity::<Till>("till", "reader"), Print { bytes }).await.len()
                }
                Do::BeRefused => {
                    flow.call(&flow.entity::<Till>("till", "till"), Refuse).undo(GiveBack { cents: 0 }).await?;
                }
                Do::Invite(player) => {
                    let script = vec![Do::Sleep(HOUR)];
                    flow.call(&flow.entity::<Self>("player", player), Play { script }).undo(Cancel).await;
                }
                Do::CallItself => flow.call(&flow.entity::<Self>("player", flow.id()), Go).await,
                Do::Run => sum += flow.run("bank", |_, attempt| world.clone().call(attempt)).await as usize,
                Do::Fetch(bytes) => {
                    let world = world.clone();
                    let fetch = move |attempt| async move { world.call(attempt).await.map(|_| "x".repeat(bytes)) };
                    sum += flow.run("fetch", |_, attempt| fetch(attempt)).await.len();
                }
                Do::Post(posts) => {
                    flow.with("post", |_, ctx| {
                        for cents in 0..posts {
                            ctx.post(&ctx.entity::<Till>("till", "posted"), GiveBack { cents });
                        }
                    })
                    .await;
                }
                Do::Note(text) => flow.with("note", |player, _| player.notes.push(text)).await,
                Do::Keep(bytes) => sum += flow.with("keep", |_, _| "x".repeat(bytes)).await.len(),
                Do::Until(patience) => {
                    if !flow.until("go", When::after(patience), |player| player.may_go).await {
                        return Err("too late".to_owned());
                    }
                }
                Do::Sleep(time) => flow.sleep("nap", When::after(time)).await,
                Do::Fail => return Err("on purpose".to_owned()),
                Do::Stumble => {
                    flow.with("stumble", |player, _| player.notes.push("stumbled".to_owned())).await;
                    assert!(world.is_repaired.load(Ordering::Relaxed), "the player has stumbled");
                }
                Do::Delete => flow.with("delete", |_, ctx| ctx.delete()).await,
                Do::Forget => assert!(flow.with("forget", |_, ctx| ctx.forget("play")).await),
            }
        }
        Ok(sum)
    }

    fn ended(&mut self, result: Result<usize, String>) {
        self.notes.push(format!("{result:?}"));
    }

    /// Begins a chain of runs, which ends with a page whose last digit is 3.
    #[message(flow, then = Self::turn_page)]
    pub(crate) async fn crawl(flow: &mut Flow<'_, Self>, page: u32) -> Result<u32, ()> {
        let world = world(flow.provided());
        flow.run("fetch", |_, attempt| world.call(attempt)).await;
        Ok(page)
    }

    fn turn_page(&mut self, page: Result<u32, ()>, ctx: &mut Ctx<Self>) {
        let page = page.unwrap();
        self.notes.push(format!("page {page}"));
        if page % 10 < 3 {
            ctx.remind("crawl", When::now(), Crawl { page: page + 1 });
        }
    }

    #[message]
    pub(crate) fn cancel_crawl(&mut self, ctx: &mut Ctx<Self>) {
        ctx.forget("crawl");
    }

    #[message(flow)]
    pub(crate) async fn take_all(flow: &mut Flow<'_, Self>, amounts: HashSet<u32>) {
        for cents in amounts {
            let _ = flow.call(&flow.entity::<Till>("till", "till"), Take { cents }).await;
        }
    }

    #[message]
    pub(crate) fn plan(&mut self, name: String, when: When, script: Vec<Do>, ctx: &mut Ctx<Self>) {
        ctx.remind(name, when, Play { script });
    }

    #[message]
    pub(crate) fn go(&mut self) {
        self.may_go = true;
    }

    #[message]
    fn complain(&mut self, ctx: &mut Ctx<Self>) {
        assert!(world(ctx.provided()).is_repaired.load(Ordering::Relaxed), "nobody listens");
        self.notes.push("complaint".to_owned());
    }

    #[message(flow)]
    pub(crate) async fn charge_after_14_days(flow: &mut Flow<'_, Self>) {
        flow.sleep("trial", When::after(14 * 24 * HOUR)).await;
        flow.with("charge", |player, _| player.notes.push("charged".to_owned())).await;
    }

    #[message]
    pub(crate) fn end_trial(&mut self, ctx: &mut Ctx<Self>) -> bool {
        ctx.forget("charge_after_14_days")
    }

    #[message]
    pub(crate) fn remark(&mut self, text: String) {
        self.notes.push(text);
    }

    #[message]
    pub(crate) fn cancel(&mut self, ctx: &mut Ctx<Self>) -> bool {
        ctx.forget("play")
    }

    #[message]
    pub(crate) fn vanish(&mut self, ctx: &mut Ctx<Self>) {
        ctx.delete();
    }

    #[message]
    pub(crate) fn get_notes(&self) -> Vec<String> {
        self.notes.clone()
    }

    #[message]
    pub(crate) fn list_reminders(&self, ctx: &Ctx<Self>) -> Vec<String> {
        ctx.reminders().into_iter().map(|reminder| reminder.name).collect()
    }
}

pub(crate) struct Stage {
    pub(crate) cluster: TestCluster,
    pub(crate) world: Arc<World>,
    pub(crate) players: Entities<Player>,
    pub(crate) tills: Entities<Till>,
    pub(crate) ann: EntityRef<Player>,
}

impl Stage {
    pub(crate) async fn start() -> Self {
        Self::at_level(u16::MAX).await
    }

    pub(crate) async fn at_level(level: u16) -> Self {
        let world = Arc::new(World::default());
        let start = TestCluster::start().provide(Shared(world.clone()));
        let cluster = start.configure(move |config| config.level_max(level)).await;
        let players = cluster.entities::<Player>("player").await;
        Self { tills: cluster.entities("till").await, ann: players.entity("ann"), players, world, cluster }
    }

    /// Lets Ann play for one second.
    pub(crate) async fn playing(script: impl Into<Vec<Do>>) -> Self {
        let stage = Self::start().await;
        assert!(stage.ann.play(script.into()).await.unwrap());
        let _ = stage.cluster.try_advance(SECOND).await;
        stage
    }

    pub(crate) async fn notes(&self) -> Vec<String> {
        self.ann.get_notes().await.unwrap()
    }

    pub(crate) async fn till(&self, id: &str) -> Vec<String> {
        self.tills.entity(id).list_notes().await.unwrap()
    }

    /// Returns the only stuck flow.
    pub(crate) async fn stuck_flow(&self) -> Stuck {
        let mut stuck = self.players.stuck().await.unwrap();
        stuck.retain(|it| matches!(it.kind(), casty::durable::StuckKind::Flow { .. }));
        assert_eq!(stuck.len(), 1, "{stuck:?}");
        stuck.remove(0)
    }

    pub(crate) async fn has_runs(&self) -> bool {
        !self.cluster.node().monitor().flows().await.unwrap().flows.is_empty()
    }
}

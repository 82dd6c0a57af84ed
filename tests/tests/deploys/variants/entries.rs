//! A map entry with a new variant fails only the work that reads it.

use std::time::Duration;

use casty::data::{Cursor, Followed, Map, Page, SortKey};
use casty::durable::{Run, When};
use casty::monitor::{ExportSummary, JsonLines};
use casty::prelude::*;
use casty::state::ShowFields;
use casty::testkit::{MemorySink, Program, TestCluster};
use casty_tests::cluster::{Cluster, DEADLINE, Folders, eventually, ready};
use serde::Serialize;
use serde_json::{Value, json};

use super::{HOUR, assert_waits};

macro_rules! program {
    ($module:ident, [$($(#[$other:meta])? $variant:ident),*], $($arguments:tt)*) => {
        #[allow(dead_code, reason = "no test needs all of a program")]
        mod $module {
            use super::*;

            #[message]
            #[derive(Clone, Copy, Debug, SortKey)]
            pub(super) enum Ending { Won, $($(#[$other])? $variant),* }

            const ALL: &[Ending] = &[Ending::Won, $(Ending::$variant),*];

            #[persistent($($arguments)*, except(is_online), maps(history, totals), index(games: u64 = Self::games))]
            #[derive(Default)]
            pub(super) struct Player {
                logins: u64,
                is_online: bool,
                /// The hook that reads the history.
                reader: String,
                notes: Vec<String>,
                history: Map<u64, Ending>,
                totals: Map<Ending, u64>,
            }

            impl Player {
                fn games(&self) -> Option<u64> { (self.reader == "index").then(|| self.history.iter().count() as u64) }
            }

            #[actor(name = "variant.Player", messages = "variant.player")]
            impl Player {
                fn new(_: EntityId) -> Self { Self::default() }

                fn on_start(&mut self) -> Result<(), BoxError> {
                    if self.reader == "on_start" {
                        self.all();
                    }
                    Ok(())
                }

                #[message]
                pub(super) fn record(&mut self, number: usize) {
                    self.history.push(ALL[number]);
                    self.totals.insert(ALL[number], 1);
                }

                #[message]
                pub(super) fn read_in(&mut self, hook: String) { self.reader = hook }

                #[message]
                pub(super) fn log_in(&mut self) -> u64 {
                    self.is_online = true;
                    self.logins += 1;
                    self.logins
                }

                #[message]
                pub(super) fn status(&self) -> (bool, u64, Vec<String>) { (self.is_online, self.logins, self.notes.clone()) }

                #[message]
                pub(super) fn all(&self) -> String { format!("{:?}", self.history.iter().collect::<Vec<_>>()) }

                #[message]
                pub(super) fn since(&self, from: u64) -> Page<Ending> { self.history.page(from, 100) }

                #[message]
                pub(super) fn apply(&mut self, method: String, key: u64) {
                    self.logins += 1;
                    match &*method {
                        "get" => _ = self.history.get(key),
                        "insert" => _ = self.history.insert(key, Ending::Won),
                        "update" => _ = self.history.update(key, |_| ()),
                        "remove" => _ = self.history.remove(key),
                        "range" => _ = self.history.range(key..).next(),
                        "page" => _ = self.history.page(key, 100),
                        "contains_key" => assert!(self.history.contains_key(key)),
                        "pop_first" => _ = self.history.pop_first(),
                        "first key" => _ = self.totals.first(),
                        _ => _ = self.totals.last(),
                    }
                }

                #[message]
                pub(super) fn note(&mut self, by: String, key: u64) {
                    self.notes.push(format!("{by} {:?}", self.history.get(key).unwrap()));
                    self.notes.sort();
                }

                #[message]
                pub(super) fn plan(&mut self, of: String, key: u64, ctx: &mut Ctx<Self>) {
                    ctx.remind(format!("note {key}"), When::after(HOUR), Note { by: "reminder".to_owned(), key });
                    ctx.post(&ctx.entity::<Self>("player", &*of), Note { by: "post".to_owned(), key });
                }

                #[flow]
                pub(super) async fn review(flow: &mut Run<'_, Self>, key: u64) {
                    flow.with("note", move |me, _| me.note("step".to_owned(), key)).await;
                }
            }

            pub(super) fn program() -> Program { Program::of::<Player>() }
        }
    };
}

// With `other`, this program would take `TimedOut` for `Lost` without an error.
program!(
    old,
    [
        #[serde(other)]
        Lost
    ],
    version = 1
);
program!(new, [Lost, TimedOut], version = 2, back_to = 1);

const STORED: &str = "[(0, Won), (1, TimedOut), (2, Lost)]";

/// Gives a player the history [`STORED`].
async fn play(player: &EntityRef<old::Player>) {
    for number in [0, 2, 1] {
        player.record(number).await.unwrap();
    }
}

/// Returns a cluster after a rollback, and a player who has played with the newer program.
async fn rolled_back(reader: &str) -> (TestCluster, Entities<old::Player>, EntityRef<old::Player>) {
    let cluster = TestCluster::start().program(old::program()).await;
    let players = cluster.entities::<old::Player>("player").await;
    let ann = players.entity("ann");
    cluster.deploy(new::program()).await.unwrap();
    play(&ann).await;
    ann.read_in(reader.to_owned()).await.unwrap();
    cluster.deploy(old::program()).await.unwrap();
    (cluster, players, ann)
}

#[tokio::test]
async fn only_a_handler_that_reads_the_entry_fails_and_it_changes_nothing() {
    let (cluster, _, ann) = rolled_back("").await;
    assert_eq!(ann.log_in().await, Ok(1));
    assert_waits(ann.all().await, 2);
    assert_eq!(ann.status().await, Ok((true, 1, Vec::new())), "a read restarts nothing");

    for method in ["get", "insert", "update", "remove", "range", "page", "last key"] {
        assert_waits(ann.apply(method.to_owned(), 1).await, 2);
    }
    assert_eq!(ann.log_in().await, Ok(2));
    for (method, key) in
        [("get", 2), ("update", 2), ("range", 0), ("contains_key", 1), ("first key", 0), ("pop_first", 0)]
    {
        ann.apply(method.to_owned(), key).await.unwrap();
    }
    assert_waits(ann.apply("pop_first".to_owned(), 0).await, 2);
    ann.record(0).await.unwrap();

    cluster.deploy(new::program()).await.unwrap();
    assert_eq!(ann.all().await.unwrap(), "[(1, TimedOut), (2, Lost), (3, Won)]");
}

#[tokio::test]
async fn a_follower_gets_the_entries_before_it_and_skips_none() {
    let (cluster, players, _) = rolled_back("").await;
    let mut history = players.follow("ann", Cursor::START, |from| old::Since { from });
    let Some(Ok(Followed::Entry { cursor, .. })) = history.next().await else { panic!("no first entry") };
    let error = history.next().await.unwrap().unwrap_err();
    assert!(error.to_string().contains("version 2 has added"), "{error}");
    drop(history);

    cluster.deploy(new::program()).await.unwrap();
    let players = cluster.entities::<new::Player>("player").await;
    let next = players.follow("ann", cursor, |from| new::Since { from }).next().await;
    assert!(matches!(next, Some(Ok(Followed::Entry { value: new::Ending::TimedOut, .. }))), "{next:?}");
}

#[tokio::test]
async fn a_hook_that_reads_the_entry_fails_the_work_that_needs_the_hook() {
    for hook in ["on_start", "index"] {
        let (cluster, _, ann) = rolled_back(hook).await;
        assert_waits(ann.log_in().await, 2);
        cluster.deploy(new::program()).await.unwrap();
        assert_eq!(ann.log_in().await, Ok(1));
    }

    let (_cluster, _, ann) = rolled_back("").await;
    assert_waits(ann.read_in("index".to_owned()).await, 2);
    assert_eq!(ann.log_in().await, Ok(1));
}

#[tokio::test]
async fn only_the_reminders_posts_and_steps_that_read_the_entry_wait() {
    let (cluster, _, ann) = rolled_back("").await;
    for key in [0, 1] {
        ann.plan("ann".to_owned(), key).await.unwrap();
        let _run = ann.review(key).await.unwrap();
    }
    let stuck = cluster.try_advance(2 * HOUR).await.unwrap_err().to_string();
    assert_eq!(stuck.matches("version 2 has added").count(), 3, "{stuck}");
    assert_eq!(ann.status().await.unwrap().2, ["post Won", "reminder Won", "step Won"]);

    cluster.deploy(new::program()).await.unwrap();
    cluster.advance(HOUR).await;
    let notes = ann.status().await.unwrap().2;
    assert_eq!(notes, ["post TimedOut", "post Won", "reminder TimedOut", "reminder Won", "step TimedOut", "step Won"]);
}

struct Shown(Value);

impl ShowFields for Shown {
    fn field<T: Serialize + ?Sized>(&mut self, name: &'static str, value: &T) {
        self.0[name] = json!(value);
    }
}

#[tokio::test]
async fn an_operator_sees_the_rest_and_no_import_replaces_the_entry() {
    let (cluster, _, ann) = rolled_back("").await;
    let monitor = cluster.node().monitor();
    let mut shown = Shown(json!({}));
    monitor.entity("player", "ann").await.unwrap().show::<old::Player>(&mut shown).unwrap();
    assert_eq!(
        [&shown.0["history"]["len"], &shown.0["history"]["first"]],
        [&json!(3), &json!([[0, "Won"], [2, "Lost"]])]
    );

    let lines = [JsonLines::of::<old::Player>("player")];
    let export = monitor.export(lines[0].clone());
    let written = tokio::task::spawn_blocking(move || {
        let mut text = Vec::new();
        let mut summary = ExportSummary::default();
        export.write_to(&mut text, &mut summary).unwrap();
        (String::from_utf8(text).unwrap(), summary)
    });
    let (text, summary) = written.await.unwrap();
    let keys = text.lines().skip(1).map(|line| serde_json::from_str::<Value>(line).unwrap()["key"].clone());
    assert_eq!(keys.collect::<Value>(), json!([0, 2, "Won", "Lost"]), "{text}");
    assert!(summary.failed == 1 && summary.errors[0].contains("deploy version 2"), "{summary:?}");

    let import = async |text: String| monitor.import(&lines, text.into(), 1).await.unwrap().error;
    let edit = |edit| format!(r#"{{"type":"player","id":"ann","version":1,{edit}}}"#);
    let without_lengths = text.replace(r#""len":3"#, r#""len":2"#);
    for text in [without_lengths, edit(r#""set":{"history[1]":"Won"}"#), edit(r#""remove":["history[1]"]"#)] {
        let error = import(text).await.unwrap();
        assert!(error.cause.contains("version 2 has added"), "{error}");
    }
    assert_eq!(import(edit(r#""set":{"logins":7,"history[0]":"Won"}"#)).await, None);
    assert_eq!(ann.log_in().await, Ok(8));
    assert_waits(ann.all().await, 2);

    let sink = MemorySink::new();
    let mirror = cluster.node().mirror("reports", sink.clone()).add(lines[0].clone()).start().await.unwrap();
    cluster.advance(Duration::from_secs(60)).await;
    assert_eq!(sink.entries("player", "ann", "history"), [(json!(0), json!("Won")), (json!(2), json!("Lost"))]);
    mirror.stop();

    cluster.deploy(new::program()).await.unwrap();
    assert_eq!(ann.all().await.unwrap(), STORED);
}

/// Restarts a node with another program.
async fn restart(cluster: &mut Cluster, folders: &Folders, number: usize, program: fn() -> Program, build: &str) {
    cluster.take(number).shutdown().await;
    cluster.begin_restart_with(folders, [number], |config| config.program(program()).build(build)).await;
    cluster.node(number).entities::<old::Player>("player").start().await.unwrap();
    ready(cluster.node(number)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_group_moves_to_an_updated_replica_and_the_call_waits_for_it() {
    const READERS: [&str; 3] = ["handler", "on_start", "index"];
    let folders = Folders::new(3);
    let mut cluster = Cluster::start_in_with(&folders, |config| config.program(old::program()).build("first")).await;
    cluster.entities::<old::Player>("player").await;
    cluster.replicated(3).await;
    for number in 0..3 {
        restart(&mut cluster, &folders, number, new::program, "first").await;
    }
    let players = cluster.entities::<old::Player>("player").await.remove(0);
    for reader in READERS {
        play(&players.entity(reader)).await;
        players.entity(reader).read_in(reader.to_owned()).await.unwrap();
    }
    for number in 0..3 {
        restart(&mut cluster, &folders, number, old::program, "first").await;
    }

    for reader in READERS {
        // A node with a new build leads only the groups that need it.
        restart(&mut cluster, &folders, 2, new::program, reader).await;
        cluster.replicated(3).await;
        let players = cluster.entities::<old::Player>("player").await.remove(0);
        eventually(DEADLINE, "the old nodes lead", || cluster.ids_led_by(2, &players, "player").next().is_none()).await;
        assert_eq!(players.entity(reader).all().await.unwrap(), STORED, "{reader}");
    }
}

//! Programs add, change and remove maps and indexes, and such a deploy is undone.

#[path = "../../fixtures/3e5f8880/data.rs"]
#[expect(dead_code, reason = "its `main` has written the fixture")]
mod fixture;

use std::cmp::Reverse;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use casty::data::Map;
use casty::durable::ScanError;
use casty::monitor::{FindingKind, JsonLines, Status};
use casty::prelude::*;
use casty::state::OldState;
use casty::testkit::{Program, TestCluster};
use casty_tests::cluster::{Cluster, DEADLINE, Folders, ready};
use casty_tests::fixtures::unpack;
use casty_tests::health::finding_about;
use tokio::time::timeout;

use crate::library::swept;
use crate::repairs::{export, import};

/// Sets the rank, and adds it to the map of its program, if that has one.
#[message(name = "data.Rank")]
struct Rank(u32);

/// Replies with the values in the map.
#[message(name = "data.GetRanks")]
struct GetRanks;

#[message(name = "data.Retire")]
struct Retire;

/// The number of entities that have started.
#[derive(Default)]
struct Starts(AtomicUsize);

macro_rules! player {
    ($program:ident, $(#[$state:meta])* $($map:ident: Map<$key:ty, $value:ty>)?) => {
        mod $program {
            use super::*;

            $(#[$state])*
            #[derive(Default)]
            pub(super) struct Player {
                rank: u32,
                $($map: Map<$key, $value>,)?
            }

            #[actor(name = "data.Player")]
            impl Player {
                fn new(_: EntityId) -> Self {
                    Self::default()
                }

                fn on_start(&mut self, ctx: &mut Ctx<Self>) -> Result<(), BoxError> {
                    if let Some(starts) = ctx.provided::<Arc<Starts>>() {
                        starts.0.fetch_add(1, Ordering::Relaxed);
                    }
                    Ok(())
                }

                #[handler]
                fn rank(&mut self, Rank(rank): Rank) {
                    self.rank = rank;
                    $(self.$map.insert(serde_json::from_value::<$key>(rank.into()).unwrap(), rank.to_string().parse::<$value>().unwrap());)?
                }

                #[handler]
                fn get_ranks(&self, _: GetRanks) -> Vec<String> {
                    let values = std::iter::empty();
                    $(let values = values.chain(self.$map.iter().map(|(_, value)| format!("{value:?}")));)?
                    values.collect()
                }

                #[handler]
                fn retire(&mut self, _: Retire, ctx: &mut Ctx<Self>) {
                    ctx.delete();
                }
            }

            pub(super) fn program() -> Program {
                Program::of::<Player>()
            }
        }
    };
}

player!(plain, #[persistent]);
player!(mapped, #[persistent(version = 2, back_to = 1, maps(ranks), index(rank))] ranks: Map<u32, u32>);
player!(converted, #[persistent(version = 3, maps(ranks(2 = as_text)))] ranks: Map<u32, String>);
player!(unconverted, #[persistent(version = 3, maps(ranks))] ranks: Map<u32, String>);
player!(other_keys, #[persistent(version = 3, maps(ranks))] ranks: Map<u64, u32>);
player!(renamed, #[persistent(version = 3, maps(past), renamed(past = ranks))] past: Map<u32, u32>);
player!(removed, #[persistent(version = 3, removed(ranks))]);
player!(reversed, #[persistent(version = 3, maps(ranks))] ranks: Map<Reverse<u32>, u32>);
player!(indexed, #[persistent(index(rank))]);
player!(doubled, #[persistent(version = 2, migrate(1 = double), index(rank))]);
player!(forgotten, #[persistent(version = 3)]);
player!(failing, #[persistent(version = 2, migrate(1 = refuse_13), index(rank))]);

fn as_text(rank: u32) -> String {
    format!("was {rank}")
}

fn double(state: &mut OldState) -> Result<(), BoxError> {
    let rank: u32 = state.take("rank")?;
    Ok(state.put("rank", &(2 * rank))?)
}

fn refuse_13(state: &mut OldState) -> Result<(), BoxError> {
    match state.take::<u32>("rank")? {
        13 => Err("13 is unlucky".into()),
        rank => Ok(state.put("rank", &rank)?),
    }
}

type Players = Entities<mapped::Player>;

async fn start(program: Program) -> (TestCluster, Players) {
    let cluster = TestCluster::start().program(program).await;
    let players = cluster.entities("player").await;
    (cluster, players)
}

async fn rank_all(players: &Players, count: u32) {
    for rank in 1..=count {
        players.ask(format!("p{rank}"), Rank(rank)).await.unwrap();
    }
}

/// Returns all ranks in the index, as soon as it is built.
async fn indexed(players: &Players) -> Vec<u32> {
    let built = async {
        loop {
            match players.index(mapped::Player::BY_RANK).all().await {
                Err(ScanError::Building { .. }) => {}
                found => return found.unwrap().into_iter().map(|entry| entry.value).collect(),
            }
        }
    };
    timeout(DEADLINE, built).await.expect("the index is built")
}

#[tokio::test]
async fn a_rollback_keeps_a_new_map_and_its_index_is_built_again() {
    let (cluster, players) = start(plain::program()).await;
    rank_all(&players, 3).await;
    cluster.deploy(mapped::program()).await.unwrap();
    players.ask("p1", Rank(4)).await.unwrap();
    players.ask("p2", Rank(5)).await.unwrap();
    assert_eq!(indexed(&players).await, [3, 4, 5]);

    cluster.deploy(plain::program()).await.unwrap();
    players.ask("p1", Rank(6)).await.unwrap();
    players.ask("p2", Retire).await.unwrap();
    players.ask("new", Rank(7)).await.unwrap();
    swept(cluster.node(), 1).await;
    let stale = players.index(mapped::Player::BY_RANK).count().await;
    assert!(matches!(stale, Err(ScanError::Building { .. })), "{stale:?}");

    cluster.deploy(mapped::program()).await.unwrap();
    assert_eq!(indexed(&players).await, [3, 6, 7]);
    assert_eq!(players.ask("p1", GetRanks).await.unwrap(), ["4"]);
}

#[tokio::test]
async fn after_a_rollback_an_export_has_the_older_fields_and_its_import_keeps_the_newer_ones() {
    let (cluster, players) = start(plain::program()).await;
    cluster.deploy(mapped::program()).await.unwrap();
    players.ask("p1", Rank(4)).await.unwrap();
    cluster.deploy(plain::program()).await.unwrap();
    let lines = JsonLines::of::<plain::Player>("player");
    let line = export(&cluster, &lines).await;
    assert_eq!(line, "{\"type\":\"player\",\"id\":\"p1\",\"version\":1,\"fields\":{\"rank\":4}}\n");
    let types = [lines.clone()];
    let has_newer =
        async |text: String| cluster.node().monitor().check_import(&types, text.into(), 1).await.unwrap().has_newer;
    assert!(has_newer(line.clone()).await && !has_newer(line.replace("p1", "p2")).await);
    assert_eq!(import(&cluster, &lines, &line.replace('4', "5")).await.error, None);

    cluster.deploy(mapped::program()).await.unwrap();
    assert_eq!(indexed(&players).await, [5]);
    assert_eq!(players.ask("p1", GetRanks).await.unwrap(), ["4"]);
}

#[tokio::test]
async fn building_an_index_starts_no_entity() {
    let starts = Arc::new(Starts::default());
    let cluster = TestCluster::start().program(plain::program()).provide(starts.clone()).await;
    let players = cluster.entities("player").await;
    rank_all(&players, 100).await;
    cluster.deploy(mapped::program()).await.unwrap();
    assert_eq!(indexed(&players).await, (1..=100).collect::<Vec<_>>());
    assert_eq!(starts.0.load(Ordering::Relaxed), 100);
}

#[tokio::test]
async fn an_entity_that_cannot_be_migrated_holds_up_the_index_and_is_named() {
    let (cluster, players) = start(plain::program()).await;
    rank_all(&players, 20).await;
    cluster.deploy(failing::program()).await.unwrap();
    let error = players.index(mapped::Player::BY_RANK).count().await.unwrap_err().to_string();
    assert!(error.contains("`p13`") && error.contains("13 is unlucky"), "{error}");
    finding_about(cluster.node(), Status::Degraded, FindingKind::IndexFailed, &["`player`"]).await;
}

#[tokio::test]
async fn a_migration_renews_the_entries_of_an_index() {
    let (cluster, players) = start(indexed::program()).await;
    rank_all(&players, 3).await;
    cluster.deploy(doubled::program()).await.unwrap();
    cluster.advance(Duration::from_secs(5)).await;
    assert_eq!(indexed(&players).await, [2, 4, 6]);
}

#[tokio::test]
async fn each_entry_is_converted_from_the_version_that_wrote_it() {
    let (cluster, players) = start(mapped::program()).await;
    players.ask("ann", Rank(1)).await.unwrap();
    cluster.deploy(converted::program()).await.unwrap();
    players.ask("ann", Rank(2)).await.unwrap();
    cluster.restart().await;
    assert_eq!(players.ask("ann", GetRanks).await.unwrap(), [r#""was 1""#, r#""2""#]);
}

#[tokio::test]
async fn a_renamed_map_keeps_its_entries_and_a_removed_one_loses_them() {
    for (program, ranks) in [(renamed::program(), &["1", "2"][..]), (removed::program(), &[])] {
        let (cluster, players) = start(mapped::program()).await;
        players.ask("ann", Rank(1)).await.unwrap();
        cluster.deploy(program).await.unwrap();
        players.ask("ann", Rank(2)).await.unwrap();
        assert_eq!(players.ask("ann", GetRanks).await.unwrap(), ranks);
        swept(cluster.node(), ranks.len()).await;
    }
}

#[tokio::test]
async fn a_program_that_cannot_read_the_stored_maps_does_not_start() {
    let (cluster, players) = start(mapped::program()).await;
    players.ask("ann", Rank(1)).await.unwrap();
    for (program, remedy) in [
        (unconverted::program(), "add `maps(ranks(2 = …))`"),
        (other_keys::program(), "move the entries to a new map"),
        (reversed::program(), "move the entries to a new map"),
        (forgotten::program(), "removed(ranks)"),
    ] {
        let error = cluster.deploy(program).await.unwrap_err().to_string();
        assert!(error.contains(remedy), "{error}");
    }
}

#[tokio::test]
async fn a_new_index_needs_a_new_version() {
    let (cluster, players) = start(plain::program()).await;
    players.ask("ann", Rank(1)).await.unwrap();
    let error = cluster.deploy(indexed::program()).await.unwrap_err().to_string();
    assert!(error.contains("index(rank)") && error.contains("version"), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_index_is_built_only_when_all_nodes_have_it() {
    let folders = Folders::new(3);
    let mut cluster = Cluster::start_in_with(&folders, |config| config.program(plain::program())).await;
    let mut players: Players = cluster.entities("player").await.remove(0);
    rank_all(&players, 40).await;
    cluster.replicated(3).await;
    for number in 0..3 {
        if number > 0 {
            let waiting = players.index(mapped::Player::BY_RANK).count().await;
            assert!(matches!(waiting, Err(ScanError::Building { done: 0, .. })), "{waiting:?}");
        }
        cluster.take(number).shutdown().await;
        cluster.begin_restart_with(&folders, [number], |config| config.program(mapped::program())).await;
        ready(cluster.node(number)).await;
        players = cluster.node(number).entities("player").start().await.unwrap();
    }
    assert_eq!(indexed(&players).await, (1..=40).collect::<Vec<_>>());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn maps_and_indexes_are_read_from_the_log_and_the_snapshot_of_the_fixture() {
    let folders = Folders::new(1);
    unpack("3e5f8880/data.redb", &folders.path(0).join("casty.redb"));
    let cluster = Cluster::start_in(&folders).await;
    let cards = cluster.entities::<fixture::Card>("card").await.remove(0);
    let entries = cards.index(fixture::Card::BY_LAST).all().await.unwrap();
    let entries: Vec<_> = entries.iter().map(|entry| (entry.value, entry.id.as_str())).collect();
    assert_eq!(entries, [(-300, "old"), (300, "new")]);
    assert_eq!(cards.entity("old").lines().await.unwrap(), [(("inn".to_owned(), -300), 5)]);
    assert_eq!(cards.entity("new").lines().await.unwrap(), [(("zoo".to_owned(), 300), 7)]);
    swept(cluster.node(0), 2).await;
}

//! The program of a mirror changes, and changes back.

use casty::data::Map;
use casty::prelude::*;
use casty::state::OldState;
use casty::testkit::Program;

use crate::*;

#[message(name = "mirror.Rank")]
struct Rank(u32);

macro_rules! player {
    ($program:ident, $(#[$state:meta])* $($map:ident: $value:ty)?) => {
        pub(crate) mod $program {
            use super::*;

            $(#[$state])*
            #[derive(Default)]
            pub(crate) struct Player {
                rank: u32,
                $($map: Map<u32, $value>,)?
            }

            #[actor(name = "mirror.Player")]
            impl Player {
                fn new(_: EntityId) -> Self {
                    Self::default()
                }

                #[handler]
                fn rank(&mut self, Rank(rank): Rank) {
                    self.rank = rank;
                    $(self.$map.insert(rank, Default::default());)?
                }
            }

            pub(super) fn version() -> (Program, JsonLines) {
                (Program::of::<Player>(), JsonLines::of::<Player>("player"))
            }
        }
    };
}

player!(plain, #[persistent]);
player!(mapped, #[persistent(version = 2, back_to = 1, maps(ranks), default(ranks = first_ranks))] ranks: u32);
player!(converted, #[persistent(version = 3, maps(ranks(2 = as_text)))] ranks: String);
player!(failing, #[persistent(version = 2, migrate(1 = panic_at_13))]);

fn first_ranks() -> Map<u32, u32> {
    let mut ranks = Map::new();
    ranks.insert(0, 7);
    ranks
}

fn as_text(rank: u32) -> String {
    format!("was {rank}")
}

fn panic_at_13(state: &mut OldState) -> Result<(), BoxError> {
    let rank: u32 = state.take("rank")?;
    assert_ne!(rank, 13);
    Ok(state.put("rank", &(2 * rank))?)
}

struct League {
    cluster: TestCluster,
    players: Entities<plain::Player>,
    sink: MemorySink,
    mirror: Mirror,
    lines: JsonLines,
}

impl League {
    async fn start() -> Self {
        let (program, lines) = plain::version();
        let cluster = TestCluster::start().program(program).await;
        let players = cluster.entities("player").await;
        let sink = MemorySink::new();
        let mirror = cluster.node().mirror("reports", sink.clone()).add(lines.clone()).start().await.unwrap();
        let league = Self { cluster, players, sink, mirror, lines };
        league.rank("ann", 1).await;
        league.rank("bob", 13).await;
        league.assert_rows(2).await;
        league
    }

    async fn deploy(&mut self, (program, lines): (Program, JsonLines)) {
        self.mirror.stop();
        self.cluster.deploy(program).await.unwrap();
        self.mirror =
            self.cluster.node().mirror("reports", self.sink.clone()).add(lines.clone()).start().await.unwrap();
        self.lines = lines;
    }

    async fn rank(&self, id: &str, rank: u32) {
        self.players.entity(id).ask(Rank(rank)).await.unwrap();
    }

    async fn assert_rows(&self, rows: usize) {
        caught_up(&self.mirror).await.unwrap();
        assert_equal(self.cluster.node(), self.lines.clone(), &self.sink).await;
        assert_eq!(self.sink.rows(), rows);
    }
}

#[tokio::test]
async fn defaults_and_conversions_arrive_without_a_write_and_leave_with_a_rollback() {
    let mut league = League::start().await;
    league.deploy(mapped::version()).await;
    league.assert_rows(4).await;
    league.rank("ann", 2).await;
    league.assert_rows(5).await;
    league.deploy(plain::version()).await;
    league.rank("ann", 3).await;
    league.assert_rows(2).await;
    league.deploy(converted::version()).await;
    league.assert_rows(4).await;
}

#[tokio::test]
async fn an_entity_that_the_program_cannot_read_is_a_refused_row() {
    let mut league = League::start().await;
    league.deploy(failing::version()).await;
    league.rank("ann", 5).await;
    assert!(matches!(caught_up(&league.mirror).await, Err(MirrorError::Refused { rows: 1, .. })));
    assert_eq!(league.mirror.refused().await.unwrap()[0].id.as_str(), "bob");
    league.deploy(plain::version()).await;
    assert!(matches!(caught_up(&league.mirror).await, Err(MirrorError::Refused { rows: 1, .. })));
    assert!(league.mirror.refused().await.unwrap()[0].cause.contains("a newer program"));
    assert_eq!(league.sink.fields("player", "bob").unwrap()["rank"], 13);
}

#[tokio::test]
async fn a_type_leaves_the_sink_when_another_one_replaces_it() {
    let mut league = League::start().await;
    league.cluster.entities::<Account>("account").await.entity("ann").set(1).await.unwrap();
    league.deploy((plain::version().0, lines())).await;
    league.assert_rows(1).await;
}

//! A map keeps the games of a player, and an index ranks all players: `cargo run --example 17_map_and_index`.
#![expect(clippy::print_stdout, reason = "an example shows what it does")]

use casty::data::Map;
use casty::prelude::*;

#[persistent(maps(games), index(best))]
struct Player {
    best: u32,
    /// Each entry is stored separately, so loading a player reads none of them.
    games: Map<u64, u32>,
}

#[actor(name = "arcade.Player", messages = "arcade")]
impl Player {
    fn new(_id: EntityId) -> Self {
        Self { best: 0, games: Map::new() }
    }

    /// The field, the entry of the map and the entry of the index are committed together.
    #[message]
    fn finish_game(&mut self, points: u32) {
        self.best = self.best.max(points);
        self.games.push(points);
    }

    /// Reads two entries, however many the map has.
    #[message]
    fn last_games(&self) -> Vec<u32> {
        self.games.iter().rev().take(2).map(|(_, points)| points).collect()
    }
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    tracing_subscriber::fmt().with_env_filter("warn").init();

    let node = Node::start(NodeConfig::new("127.0.0.1:0").tls(Tls::insecure())).await?;
    node.ready().await?;
    let players = node.entities::<Player>("player").start().await?;
    for (name, games) in [("alice", [70, 95, 60]), ("bob", [40, 20, 30]), ("carol", [10, 50, 80])] {
        for points in games {
            players.entity(name).finish_game(points).await?;
        }
    }

    // A count loads no entity.
    let good = players.index(Player::BY_BEST).range(50..).count().await?;
    println!("{good} players have reached 50 points");
    assert_eq!(good, 2);

    // `ask` sends a message to each entity that the look-up finds.
    let mut podium = players.index(Player::BY_BEST).rev().limit(2).ask(LastGames);
    let mut names = Vec::new();
    while let Some((entry, games)) = podium.next().await.transpose()? {
        println!("{} is on the podium; last games: {:?}", entry.id, games?);
        names.push(entry.id.to_string());
    }
    assert_eq!(names, ["alice", "carol"]);
    node.shutdown().await;
    Ok(())
}

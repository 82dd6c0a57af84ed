//! Follows a map. This program is only compiled.

use casty::data::{Cursor, Map, Page};
use casty::prelude::*;

/// An entity with a map.
#[persistent(maps(lines))]
struct Room {
    lines: Map<u64, String>,
}

#[actor]
impl Room {
    fn new(_id: EntityId) -> Self {
        Self { lines: Map::new() }
    }

    #[message]
    fn since(&self, from: u64) -> Page<String> {
        self.lines.page(from, 100)
    }
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let node = Node::start(NodeConfig::new("127.0.0.1:0").tls(Tls::insecure())).await?;
    let rooms = node.entities::<Room>("room").start().await?;
    let mut lines = rooms.follow("lobby", Cursor::START, |from| Since { from });
    while let Some(line) = lines.next().await {
        line?;
    }
    Ok(())
}

//! The rooms on a node of casty.

use casty::data::{Map, Page};
use casty::prelude::*;
use casty_http::{Api, Auth, Routes};

use crate::{CONNECTIONS, PAGE_LINES, listen};

#[persistent(maps(lines))]
struct Room {
    lines: Map<u64, String>,
}

#[actor]
impl Room {
    fn new(_: EntityId) -> Self {
        Self { lines: Map::new() }
    }

    #[message(derive(schemars::JsonSchema))]
    fn say(&mut self, text: String) {
        self.lines.push(text);
    }

    #[message]
    fn since(&self, from: u64) -> Page<String> {
        self.lines.page(from, PAGE_LINES)
    }
}

pub async fn serve(folder: &str, own: &str, seeds: &[&str]) -> Result<(), BoxError> {
    let config = NodeConfig::new(own).expected_size(seeds.len() + 1).seeds(seeds.iter().copied());
    let node = Node::start(config.node_id(own.replace(['.', ':'], "-")).data_dir(folder).tls(Tls::insecure())).await?;
    node.ready().await?;
    let rooms = node.entities::<Room>("room").start().await?;

    let routes = Routes::new(&rooms).post::<Say>("say").follow("feed", |from| Since { from });
    let api = Api::new(Auth::none()).add(routes).streams_max(CONNECTIONS);
    listen().await?.serve(api, std::future::pending()).await;
    Ok(())
}

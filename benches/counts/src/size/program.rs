//! The entities of the store. A twentieth of its data is in small entities with an index, and the rest in entries of maps.

use std::path::Path;
use std::time::Duration;

use casty::data::Map;
use casty::prelude::*;

pub const ORDER_BYTES: usize = 250;
pub const ORDERS_PER_MEGABYTE: u64 = 200;
pub const ORDERS_PER_CUSTOMER: u64 = 20;

pub const LINE_BYTES: usize = 1_000;
pub const LINES_PER_MEGABYTE: u64 = 950;

#[persistent(index(customer))]
pub struct Order {
    customer: Option<u64>,
    text: String,
}

#[actor(name = "size.Order", messages = "size.order")]
impl Order {
    fn new(_: EntityId) -> Self {
        Self { customer: None, text: String::new() }
    }

    #[message]
    pub fn place(&mut self, customer: u64, text: String) {
        self.customer = Some(customer);
        self.text = text;
    }

    #[message]
    pub fn rewrite(&mut self, text: String) {
        self.text = text;
    }

    #[message]
    pub fn length(&self) -> usize {
        self.text.len()
    }
}

#[persistent(maps(lines))]
pub struct Room {
    lines: Map<u64, String>,
}

#[actor(name = "size.Room", messages = "size.room")]
impl Room {
    fn new(_: EntityId) -> Self {
        Self { lines: Map::new() }
    }

    #[message]
    pub fn say(&mut self, seed: u64, lines: u64) {
        for line in 0..lines {
            self.lines.push(random_text(seed * lines + line, LINE_BYTES));
        }
    }
}

/// A node, with its entity types.
pub struct Program {
    pub node: Node,
    pub orders: Entities<Order>,
    pub rooms: Entities<Room>,
}

impl Program {
    /// Starts the first node, or one that joins it at `seed`.
    pub async fn start(folder: &Path, seed: Option<String>) -> Result<Self, BoxError> {
        let id = if seed.is_some() { "second" } else { "first" };
        let config = NodeConfig::new("127.0.0.1:0").tls(Tls::insecure()).node_id(id).data_dir(folder.join(id));
        let node = Node::start(config.seeds(seed).ask_timeout(Duration::from_secs(120))).await?;
        node.ready().await?;
        let orders = node.entities("order").start().await?;
        let rooms = node.entities("room").start().await?;
        Ok(Self { node, orders, rooms })
    }
}

/// Returns a number that looks random, and differs for each argument.
pub fn scattered(number: u64) -> u64 {
    let product = number.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    (product ^ product >> 29).wrapping_mul(0xbf58_476d_1ce4_e5b9).rotate_left(32)
}

/// Returns ASCII without repetitions, so that neither LZ4 nor a patch makes it smaller.
pub fn random_text(seed: u64, bytes: usize) -> String {
    let first = scattered(seed);
    let words = (0..).map(|word| scattered(first.wrapping_add(word)) & 0x7f7f_7f7f_7f7f_7f7f);
    words.flat_map(u64::to_le_bytes).take(bytes).map(char::from).collect()
}

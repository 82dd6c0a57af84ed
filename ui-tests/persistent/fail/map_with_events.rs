use casty::data::Map;
use casty::prelude::*;

#[persistent(maps(lines), events = i64)]
struct Account {
    lines: Map<u64, i64>,
}

impl EventSourced for Account {
    fn apply(&mut self, _: i64) {}
}

fn main() {}

use casty::data::Map;
use casty::prelude::*;

struct Line;

#[persistent(maps(lines))]
struct Account {
    lines: Map<u64, Line>,
}

fn main() {}

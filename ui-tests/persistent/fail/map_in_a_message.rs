use casty::data::Map;
use casty::prelude::*;

#[message]
struct Import {
    lines: Map<u64, i64>,
}

fn main() {}

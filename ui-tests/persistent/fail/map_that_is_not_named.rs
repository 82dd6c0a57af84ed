use casty::data::Map;
use casty::prelude::*;

#[persistent]
struct Account {
    lines: Map<u64, i64>,
}

fn main() {}

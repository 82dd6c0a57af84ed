use casty::data::Map;
use casty::prelude::*;

#[persistent(version = 2, maps(lines(1 = as_text)))]
struct Account {
    lines: Map<u64, i64>,
}

fn as_text(cents: i32) -> String {
    cents.to_string()
}

fn main() {}

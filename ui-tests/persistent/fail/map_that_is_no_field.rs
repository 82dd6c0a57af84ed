use casty::prelude::*;

#[persistent(maps(lines))]
struct Account {
    cents: i64,
}

fn main() {}

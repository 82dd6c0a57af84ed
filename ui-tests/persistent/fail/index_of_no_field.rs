use casty::prelude::*;

#[persistent(index(status))]
struct Order {
    cents: u64,
}

fn main() {}

use casty::prelude::*;

#[persistent(index(large = Self::large))]
struct Order {
    cents: u64,
}

fn main() {}

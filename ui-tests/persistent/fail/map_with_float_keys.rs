use casty::data::Map;
use casty::prelude::*;

#[persistent(maps(prices))]
struct Chart {
    prices: Map<f64, u64>,
}

fn main() {}

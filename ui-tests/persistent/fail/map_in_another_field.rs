use casty::data::Map;
use casty::prelude::*;

#[persistent]
struct Account {
    years: Vec<Map<u64, i64>>,
}

fn main() {}

use casty::prelude::*;

#[persistent(maps(lines))]
struct Account {
    lines: Vec<i64>,
}

fn main() {}

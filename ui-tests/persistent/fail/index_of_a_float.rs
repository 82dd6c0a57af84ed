use casty::prelude::*;

#[persistent(index(price))]
struct Order {
    price: f64,
}

fn main() {}

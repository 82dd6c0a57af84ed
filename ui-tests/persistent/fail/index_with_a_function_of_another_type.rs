use casty::prelude::*;

#[persistent(index(euros: u64 = Self::euros))]
struct Order {
    cents: u64,
}

impl Order {
    fn euros(&self) -> u64 {
        self.cents / 100
    }
}

fn main() {}

use casty::prelude::*;

#[persistent]
struct Shelf {
    books: u64
    loans: u64,
}

fn store<A: casty::state::Persistent>() {}

fn main() {
    store::<Shelf>();
}

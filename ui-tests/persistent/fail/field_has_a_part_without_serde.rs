use casty::prelude::*;

struct Loan;

#[persistent]
struct Shelf {
    loans: Vec<Loan>,
}

fn store<A: casty::state::Persistent>() {}

fn main() {
    store::<Shelf>();
}

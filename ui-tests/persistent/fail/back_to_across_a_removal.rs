use casty::persistent;

#[persistent(version = 2, back_to = 1, removed(color))]
struct Account {
    cents: u64,
}

fn main() {}

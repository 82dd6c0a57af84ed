use casty::message;

#[message]
enum Tier {
    Basic,
}

#[message]
struct Card {
    #[added]
    tier: Tier,
}

fn main() {}

use casty::actor;

struct Account;

#[actor("account", messages = "bank")]
impl Account {}

fn main() {}

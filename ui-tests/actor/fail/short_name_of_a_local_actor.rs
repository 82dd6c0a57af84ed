use casty::actor;

struct Account;

#[actor("account", local)]
impl Account {}

fn main() {}

use casty::actor;

struct Account;

#[actor("bank account")]
impl Account {}

fn main() {}

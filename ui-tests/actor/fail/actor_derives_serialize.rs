use casty::actor;

struct Account;

#[actor("account", derive(serde::Serialize))]
impl Account {
    #[message]
    fn open(&mut self) {}

    #[message]
    fn close(&mut self) {}
}

fn main() {}

use casty::prelude::*;

#[persistent]
struct Counter(u64);

#[actor]
impl Counter {
    #[message(retry_on_err)]
    fn add(&mut self) -> u64 {
        self.0 + 1
    }
}

fn main() {}

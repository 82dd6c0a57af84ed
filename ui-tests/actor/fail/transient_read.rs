use casty::prelude::*;

#[persistent]
struct Counter(u64);

#[actor]
impl Counter {
    #[message(transient)]
    fn get(&self) {}
}

fn main() {}

use casty::prelude::*;

#[persistent]
struct Counter(u64);

#[actor(transient)]
impl Counter {
    #[message]
    fn touch(&mut self) {}
}

fn main() {}

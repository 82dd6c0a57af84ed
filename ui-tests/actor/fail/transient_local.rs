use casty::prelude::*;

#[persistent]
struct Counter(u64);

#[actor(local)]
impl Counter {
    #[message(transient)]
    fn touch(&mut self) {}
}

fn main() {}

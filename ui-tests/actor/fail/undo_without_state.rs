use casty::prelude::*;

struct Counter(u64);

#[actor(undo_on_err)]
impl Counter {
    #[message]
    fn add(&mut self) -> Result<u64, String> {
        Ok(self.0 + 1)
    }

    #[message]
    fn sub(&mut self) -> Result<u64, String> {
        Ok(self.0 - 1)
    }
}

fn main() {}

use std::time::Duration;

use casty::prelude::*;

struct Clock;

#[actor]
impl Clock {
    fn on_start(&mut self, ctx: &mut Ctx<Self>) -> Result<(), BoxError> {
        ctx.every(Duration::from_secs(1), Tick);
        Ok(())
    }

    #[message]
    fn tick(&mut self) {}
}

fn main() {}

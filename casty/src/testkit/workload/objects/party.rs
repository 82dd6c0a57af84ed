//! A party passes each order on by post, to the next party on its route.

use std::time::Duration;

use tokio::time::sleep;

use crate::prelude::*;
use crate::testkit::workload::Runs;

/// The name of the entity type.
pub(in crate::testkit::workload) const PARTIES: &str = "parties";

/// How long a party takes for a post. So orders enter faster than they leave.
const HANDLER_TIME: Duration = Duration::from_millis(1);

#[persistent]
pub(in crate::testkit::workload) struct Party {
    /// The number of orders that have entered here.
    placed: u64,
    /// The number of orders whose route has ended here.
    finished: u64,
}

#[actor(name = "casty.testkit.Party", messages = "casty.testkit.party")]
impl Party {
    fn new(_: EntityId) -> Self {
        Self { placed: 0, finished: 0 }
    }

    /// Accepts an order. `route` has the ids of the parties that it visits, the first one last.
    #[message]
    pub(in crate::testkit::workload) fn place(&mut self, order: u64, route: Vec<u64>, ctx: &mut Ctx<Self>) {
        self.placed += 1;
        self.pass_on(order, route, ctx);
    }

    #[message]
    async fn visit(&mut self, order: u64, route: Vec<u64>, ctx: &mut Ctx<Self>) {
        Runs::of(ctx).begin(order, format!("the visit with {} more to go", route.len()));
        sleep(HANDLER_TIME).await;
        self.pass_on(order, route, ctx);
    }

    /// Returns how many orders were placed here, and how many have finished here.
    #[message]
    pub(in crate::testkit::workload) fn count_orders(&self) -> (u64, u64) {
        (self.placed, self.finished)
    }

    fn pass_on(&mut self, order: u64, mut route: Vec<u64>, ctx: &mut Ctx<Self>) {
        match route.pop() {
            Some(next) => ctx.post(&ctx.entity::<Self>(PARTIES, next.to_string()), Visit { order, route }),
            None => self.finished += 1,
        }
    }
}

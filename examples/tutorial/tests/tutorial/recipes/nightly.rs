use std::time::{Duration, UNIX_EPOCH};

use casty::durable::When;
use casty::prelude::*;
use casty::testkit::TestCluster;

const DAY: Duration = Duration::from_secs(86_400);

#[persistent]
struct Books {
    closed_days: u32,
}

#[actor("books")]
impl Books {
    fn new(_id: EntityId) -> Self {
        Self { closed_days: 0 }
    }

    fn on_start(&mut self, ctx: &mut Ctx<Self>) -> Result<(), BoxError> {
        ctx.remind("nightly", When::cron("0 3 * * *", "Europe/Berlin")?, CloseDay);
        Ok(())
    }

    #[message]
    fn close_day(&mut self) {
        self.closed_days += 1;
    }

    #[message]
    fn closed_days(&self) -> u32 {
        self.closed_days
    }
}

#[tokio::test]
async fn the_job_runs_once_a_night_without_a_caller() -> Result<(), BoxError> {
    // A fixed date keeps the test away from daylight saving changes.
    let cluster = TestCluster::start().at(UNIX_EPOCH + 20_000 * DAY).await;
    let books = cluster.singleton::<Books>(Books::NAME).await;
    cluster.advance(DAY).await;
    cluster.restart().await;
    cluster.advance(2 * DAY).await;
    assert_eq!(books.closed_days().await?, 3);
    Ok(())
}

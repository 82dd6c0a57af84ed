//! Runs whose waits are over before they begin, as after downtime.

use std::time::SystemTime;

use casty::data::Map;
use casty::durable::{Flow, Run, When};
use casty::prelude::*;
use casty::testkit::TestCluster;

use crate::stage::{HOUR, SECOND};

#[persistent(maps(pages))]
#[derive(Default)]
struct Binder {
    pages: Map<u64, String>,
}

impl Binder {
    /// One handler cannot store five of these parts.
    fn add_part(&mut self) {
        for _ in 0..100 {
            self.pages.push("a".repeat(10_000));
        }
    }
}

#[actor(name = "flows.Binder", messages = "flows.binder")]
impl Binder {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    #[flow]
    async fn fill(flow: &mut Run<'_, Self>, first: SystemTime, sleeps: bool) {
        for part in 0..5 {
            let when = When::at(first + part * SECOND);
            if sleeps {
                flow.sleep("part", when).await;
            } else {
                flow.until("part", when, |_| true).await;
            }
            flow.with("add", |binder, _| binder.add_part()).await;
        }
    }

    #[message(flow)]
    async fn fill_in_older_form(flow: &mut Flow<'_, Self>, first: SystemTime) {
        for part in 0..5 {
            flow.sleep("part", When::at(first + part * SECOND)).await;
            flow.with("add", |binder, _| binder.add_part()).await;
        }
    }

    #[message]
    fn count(&self) -> usize {
        self.pages.len()
    }
}

#[tokio::test]
async fn a_run_that_catches_up_finishes_like_one_that_was_on_time() {
    let cluster = TestCluster::start().await;
    let binders = cluster.entities::<Binder>("binder").await;
    binders.entity("sleep").fill(cluster.now() - HOUR, true).await.unwrap();
    binders.entity("until").fill(cluster.now() + HOUR, false).await.unwrap();
    binders.entity("older").fill_in_older_form(cluster.now() - HOUR).await.unwrap();
    cluster.settle().await;
    for id in ["sleep", "until", "older"] {
        assert_eq!(binders.entity(id).count().await.unwrap(), 500, "{id}");
    }
}

//! Waits until accepted work has finished, and watches that none gets stuck.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::Witness;
use crate::actor::Registered;
use crate::base::BoxError;
use crate::entity::Entities;
use crate::ledger::Refusal;
use crate::testkit::sim::Client;

/// How long the last work may take after the faults.
const LAST_WORK_MAX: Duration = Duration::from_secs(20);

/// The time between two looks at the work.
const LOOK_PERIOD: Duration = Duration::from_millis(250);

/// Repeats `look` while it fails because work of these entities is open. Returns its result, or its last error.
pub(super) async fn finished<A: Registered, T, F>(
    client: &impl Witness,
    entities: &Entities<A>,
    look: impl Fn() -> F,
) -> Result<T, String>
where
    F: Future<Output = Result<T, BoxError>>,
{
    let until = Instant::now() + LAST_WORK_MAX;
    loop {
        let open = match look().await {
            Ok(result) => return Ok(result),
            Err(open) => open,
        };
        let stuck = entities.stuck().await.unwrap_or_default();
        if Instant::now() >= until {
            let first = stuck.first().map_or(String::new(), |first| format!("; {} are stuck: {first}", stuck.len()));
            return Err(format!("{open}{first}"));
        }
        // Only failures can have delayed an attempt by minutes.
        if client.has_seen_failures() {
            for stuck in stuck {
                _ = stuck.retry().await;
            }
        }
        sleep(LOOK_PERIOD).await;
    }
}

/// Lists the stuck work of these entities again and again, until the first failure or the end of the faults.
pub(super) async fn watch_stuck<A: Registered>(client: &Client, entities: &Entities<A>) {
    while client.goes_on() && !client.has_seen_failures() {
        let mut stuck = entities.stuck().await.unwrap_or_default();
        if client.clocks_differ() {
            // After a jump forwards, work seems late that has just been stored. After a jump back, a firing is refused as too early.
            stuck.retain(|work| work.failures() > 0 && Refusal::from_sentence(work.reason()) != Refusal::NotDue);
        }
        // A failure may have begun during the listing.
        if let Some(first) = stuck.first().filter(|_| !client.has_seen_failures()) {
            client.violates("without a failure, no work is stuck", first.to_string());
        }
        sleep(LOOK_PERIOD).await;
    }
}

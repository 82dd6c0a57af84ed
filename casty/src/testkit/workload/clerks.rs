//! Gives jobs to clerks in all ways, and checks that each accepted job is done once.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::sleep;

use super::objects::{CLERK_IDS, CLERKS, Clerk, STOCK_IDS, STOCKS, Stock, Way, Work};
use super::progress::{finished, watch_stuck};
use super::runs::report;
use super::token;
use crate::base::BoxError;
use crate::entity::{Entities, EntityTypeError};
use crate::node::Node;
use crate::testkit::sim::Client;

/// The pauses between two jobs of a client, in milliseconds.
const PAUSE_MS: Range<u64> = 0..600;

/// How long a client waits for a clerk.
const CLERK_TIMEOUT: Duration = Duration::from_secs(1);

/// A reminder that is due later than this was set while the time of the cluster was ahead.
const SOON: Duration = Duration::from_secs(5);

/// The jobs that the clients of a run have sent or called for. All clones share them.
#[derive(Clone, Default)]
pub(in crate::testkit) struct Clerks {
    /// Each of these jobs must be done, unless there is a failure.
    given: Arc<Mutex<BTreeSet<u64>>>,
}

impl Clerks {
    /// Gives jobs through the node of the client, until the faults end.
    pub(in crate::testkit) async fn run(self, mut client: Client) {
        if let Ok((clerks, _)) = start(client.node()).await {
            self.give_jobs(&mut client, &clerks).await;
        }
    }

    /// Gives jobs as an external client, until the faults end.
    pub(in crate::testkit) async fn run_externally(self, mut client: Client) {
        let Ok(connection) = client.connect().await else { return };
        let Ok(clerks) = connection.entities(CLERKS).await else { return };
        let own = Self::default();
        own.give_jobs(&mut client, &clerks).await;
        // The process ends with its node, and does not wait for this. Sends are only promised after the shutdown.
        connection.shutdown().await;
        self.given.lock().append(&mut own.given.lock());
    }

    /// Notes the jobs whose sends were accepted, or whose calls were answered.
    async fn give_jobs(&self, client: &mut Client, clerks: &Entities<Clerk>) {
        let mut count = 0;
        while client.goes_on() {
            count += 1;
            let job = token(client.number(), count);
            let clerk = clerks.entity(client.random(0..CLERK_IDS).to_string());
            let accept = async |way| clerk.accept(job, way).timeout(CLERK_TIMEOUT).await.is_ok();
            let is_given = match client.random(0..7) {
                0 => clerk.send(Work { job }).await.is_ok(),
                1 => clerk.work(job).timeout(CLERK_TIMEOUT).await.is_ok(),
                2 => accept(Way::Post).await,
                3 => accept(Way::Reminder).await,
                4 | 5 => accept(Way::SlowCall).await,
                _ => {
                    // The clerk notes whether its own send was accepted.
                    accept(Way::Send).await;
                    false
                }
            };
            if is_given {
                self.given.lock().insert(job);
            }
            sleep(Duration::from_millis(client.random(PAUSE_MS))).await;
        }
    }

    /// Reports a job that is listed as stuck without a failure.
    pub(in crate::testkit) async fn watch(client: Client) {
        if let Ok((clerks, _)) = start(client.node()).await {
            watch_stuck(&client, &clerks).await;
        }
    }

    /// Waits until all accepted jobs are done, after the clients have ended.
    pub(in crate::testkit) async fn check_finished(self, client: Client) -> Result<(), String> {
        let (clerks, _) = start(client.node()).await.map_err(|error| error.to_string())?;
        if client.may_miss_writes() {
            return Ok(());
        }
        finished(&client, &clerks, || self.look(&clerks, client.has_seen_failures())).await
    }

    /// Fails while an accepted job is not done.
    async fn look(&self, clerks: &Entities<Clerk>, has_failures: bool) -> Result<(), BoxError> {
        let mut open = BTreeMap::new();
        if !has_failures {
            open.extend(self.given.lock().iter().map(|job| (*job, "a client".to_owned())));
        }
        let mut done = BTreeSet::new();
        for id in 0..CLERK_IDS {
            let (jobs, now) = clerks.entity(id.to_string()).list_jobs().await?;
            for (job, (way, due)) in jobs.accepted {
                let is_promised = match way {
                    Way::Post => true,
                    Way::Reminder | Way::SlowCall => due <= now + SOON,
                    Way::Send => !has_failures,
                };
                if is_promised {
                    open.insert(job, format!("clerk {id} ({way:?})"));
                }
            }
            done.extend(jobs.done.into_keys());
        }
        open.retain(|job, _| !done.contains(job));
        Ok(report(open.iter().map(|(job, from)| format!("job {job:#x} of {from} is not done")).collect())?)
    }

    /// Checks that no job was done twice, and that each has the reservation for which its handler has asked.
    pub(in crate::testkit) async fn check_effects(client: Client) -> Result<(), String> {
        if client.may_miss_writes() {
            return Ok(());
        }
        report(wrong_effects(client.node()).await.map_err(|error| error.to_string())?)
    }
}

async fn start(node: &Node) -> Result<(Entities<Clerk>, Entities<Stock>), EntityTypeError> {
    let stocks = node.entities(STOCKS).shards(8).start().await?;
    let clerks = node.entities(CLERKS).shards(8).start().await?;
    Ok((clerks, stocks))
}

async fn wrong_effects(node: &Node) -> Result<Vec<String>, BoxError> {
    let (clerks, stocks) = start(node).await?;
    let mut wrong = Vec::new();
    let mut answered = BTreeSet::new();
    for id in 0..CLERK_IDS {
        let (jobs, _) = clerks.entity(id.to_string()).list_jobs().await?;
        let repeated = jobs.done.iter().filter(|(_, times)| **times > 1);
        wrong.extend(repeated.map(|(job, times)| format!("job {job:#x} was done {times} times")));
        answered.extend(jobs.reserved);
    }
    // The stocks are read last, because a handler may still run.
    let mut reserved = BTreeSet::new();
    for id in 0..STOCK_IDS {
        for job in stocks.entity(id.to_string()).list_reservations().await? {
            if !reserved.insert(job) {
                wrong.push(format!("job {job:#x} has a second reservation"));
            }
        }
    }
    wrong.extend(answered.difference(&reserved).map(|job| format!("job {job:#x} has lost its reservation")));
    Ok(wrong)
}

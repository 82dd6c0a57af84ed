//! A clerk does jobs that take time. For most jobs, its handler asks a stock.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, SystemTime};

use tokio::time::sleep;

use crate::base::stable_hash;
use crate::ledger::When;
use crate::prelude::*;
use crate::testkit::workload::Runs;

/// The names of the entity types.
pub(in crate::testkit::workload) const CLERKS: &str = "clerks";
pub(in crate::testkit::workload) const STOCKS: &str = "stocks";

/// The numbers of the entities. Their ids are the numbers from 0 on.
pub(in crate::testkit::workload) const CLERK_IDS: u64 = 12;
pub(in crate::testkit::workload) const STOCK_IDS: u64 = 3;

/// The longest times of a job, in milliseconds. Orderly events wait for longer.
const HANDLER_MS: u64 = 200;
const DELAY_MS: u64 = 600;
const SLOW_CALL_MS: u64 = 1_500;

/// How long a handler waits for a stock.
const STOCK_TIMEOUT: Duration = Duration::from_secs(2);

/// How a job that a clerk has accepted reaches its handler.
#[message]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::testkit::workload) enum Way {
    Post,
    Reminder,
    /// A reminder whose handler calls `complete_later`.
    SlowCall,
    /// A send of the handler. A failure can lose it.
    Send,
}

#[message]
#[derive(Clone, Debug, Default)]
pub(in crate::testkit::workload) struct Jobs {
    /// The jobs that this clerk has accepted, each with the time at which it is due.
    pub(in crate::testkit::workload) accepted: BTreeMap<u64, (Way, SystemTime)>,
    /// The jobs that this clerk has done, each with the number of times.
    pub(in crate::testkit::workload) done: BTreeMap<u64, u32>,
    /// The jobs among them for which a stock has answered.
    pub(in crate::testkit::workload) reserved: BTreeSet<u64>,
}

#[persistent]
pub(in crate::testkit::workload) struct Clerk {
    jobs: Jobs,
}

#[actor(name = "casty.testkit.Clerk", messages = "casty.testkit.clerk")]
impl Clerk {
    fn new(_: EntityId) -> Self {
        Self { jobs: Jobs::default() }
    }

    /// Has a job done later. `job` is unique in the run.
    #[message]
    pub(in crate::testkit::workload) async fn accept(&mut self, job: u64, way: Way, ctx: &mut Ctx<Self>) {
        let colleague = ctx.entity::<Self>(CLERKS, below(CLERK_IDS, job).to_string());
        let mut due = ctx.now();
        match way {
            Way::Post => ctx.post(&colleague, Work { job }),
            Way::Reminder => {
                due += Duration::from_millis(below(DELAY_MS, job));
                ctx.remind(job.to_string(), When::at(due), Work { job });
            }
            Way::SlowCall => ctx.remind(job.to_string(), When::at(due), Call { job }),
            Way::Send => {
                if colleague.send(Work { job }).await.is_err() {
                    return;
                }
            }
        }
        self.jobs.accepted.insert(job, (way, due));
    }

    /// Does a job. It comes as a call, a send, a post or a reminder.
    #[message]
    pub(in crate::testkit::workload) async fn work(&mut self, job: u64, ctx: &mut Ctx<Self>) {
        Runs::of(ctx).begin(job, "the handler");
        if let Ok(stocks) = ctx.entities::<Stock>(STOCKS).await {
            // After a failure, the handler runs again and repeats this ask.
            let stock = stocks.keyed(below(STOCK_IDS, job).to_string(), ctx.invocation_id());
            if stock.reserve(job).timeout(STOCK_TIMEOUT).await.is_ok() {
                self.jobs.reserved.insert(job);
            }
        }
        sleep(Duration::from_millis(below(HANDLER_MS, job))).await;
        *self.jobs.done.entry(job).or_default() += 1;
    }

    #[message]
    fn call(&mut self, job: u64, ctx: &mut Ctx<Self>) {
        let runs = Runs::of(ctx);
        runs.begin(job, "the handler");
        let call = async move {
            runs.begin(job, "the slow call");
            sleep(Duration::from_millis(below(SLOW_CALL_MS, job))).await;
        };
        ctx.complete_later(call, move |()| Called { job });
    }

    #[message]
    fn called(&mut self, job: u64, ctx: &mut Ctx<Self>) {
        Runs::of(ctx).begin(job, "the handler of the result");
        *self.jobs.done.entry(job).or_default() += 1;
    }

    /// Returns the jobs, and the time of the cluster.
    #[message]
    pub(in crate::testkit::workload) fn list_jobs(&self, ctx: &Ctx<Self>) -> (Jobs, SystemTime) {
        (self.jobs.clone(), ctx.now())
    }
}

#[persistent]
pub(in crate::testkit::workload) struct Stock {
    /// The job of each reservation.
    jobs: Vec<u64>,
}

#[actor(name = "casty.testkit.Stock", messages = "casty.testkit.stock")]
impl Stock {
    fn new(_: EntityId) -> Self {
        Self { jobs: Vec::new() }
    }

    #[message]
    pub(in crate::testkit::workload) fn reserve(&mut self, job: u64, ctx: &mut Ctx<Self>) {
        Runs::of(ctx).begin(job, "the reservation");
        self.jobs.push(job);
    }

    #[message]
    pub(in crate::testkit::workload) fn list_reservations(&self) -> Vec<u64> {
        self.jobs.clone()
    }
}

/// Returns a number below `end` that the job determines.
fn below(end: u64, job: u64) -> u64 {
    stable_hash(&[job, end].map(u64::to_le_bytes).concat()) % end
}

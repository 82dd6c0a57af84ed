//! Changes lockers, and mirrors them into a sink with faults.
//!
//! The handlers record their states in a [journal]. The [server] has the faults of the run's [plan], and its [database] compares each batch
//! with the journal. The [operator] gives the commands, and makes the final checks.

mod database;
mod journal;
mod operator;
mod plan;
mod server;

use std::any::TypeId;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::join_all;
use parking_lot::{Mutex, MutexGuard};
use rand::SeedableRng;
use rand::rngs::StdRng;
use tokio::time::sleep;

pub(super) use self::journal::Content;
use self::journal::Journal;
use self::plan::Plan;
use self::server::{Answer, Request, Server};
use super::objects::locker::{Rearrange, v1, v2};
use crate::actor::AskError;
use crate::base::{BoxError, stable_hash_parts};
use crate::entity::Entities;
use crate::entity::table::mirrors::BatchSize;
use crate::node::ops::lines::JsonLines;
use crate::node::ops::mirror::Mirror;
use crate::node::{Node, NodeConfig};
use crate::storage::mirror::{Batch, Position, Sink, SinkError, SinkFuture, Source};
use crate::testkit::Program;
use crate::testkit::invariants::Invariant;
use crate::testkit::sim::{Client, Cluster};

const MIRROR: &str = "lockers";

/// The lockers have two entity types, so that a copy goes from one to the next.
const TYPES: [&str; 2] = ["even-lockers", "odd-lockers"];

/// The number of lockers, and of the busy ones among them. A mistake stays visible in the others, because they seldom change.
const LOCKERS: u64 = 16;
const BUSY: u64 = 3;

const WRITE_TIMEOUT: Duration = Duration::from_secs(3);

/// The time between two attempts to start the mirror.
const START_PERIOD: Duration = Duration::from_millis(50);

/// The parts of the workload that are outside of the cluster. All clones share them.
#[derive(Clone)]
pub(in crate::testkit) struct Lockers {
    plan: Plan,
    journal: Arc<Mutex<Journal>>,
    server: Arc<Mutex<Server>>,
    is_restored: Arc<AtomicBool>,
}

/// The version of the lockers in the program of a node.
struct Version(u32);

/// The handles of one node.
struct Started {
    types: [Entities<v2::Locker>; 2],
    mirror: Mirror,
    version: u32,
}

impl Lockers {
    /// Draws the plan of the run in this thread. `is_alone` says that the run has no other workload.
    pub(in crate::testkit) fn draw(seed: u64, is_alone: bool) -> Self {
        let mut rng = StdRng::seed_from_u64(stable_hash_parts(&[b"mirror", &seed.to_le_bytes()]));
        let plan = Plan::draw(&mut rng);
        let plan = if is_alone { plan } else { plan.lighten() };
        tracing::debug!(target: "casty::testkit::workload::lockers", "the mirror has {plan:?}");
        // The limit of an entity must not shrink after failures, because the sink has to know whether a locker fits.
        BatchSize::limit_rows(plan.batch_rows, plan.entity_rows.or(Some(1_000)));
        let server = Arc::new(Mutex::new(Server::new(plan, rng)));
        Self { plan, journal: Arc::default(), server, is_restored: Arc::default() }
    }

    /// Adds the two versions to the programs of a run, in turn.
    pub(in crate::testkit) fn programs(mut programs: Vec<Program>) -> Vec<Program> {
        if programs.len() <= 1 {
            return vec![programs.pop().unwrap_or_default().and::<v2::Locker>()];
        }
        let versions = [Program::and::<v1::Locker>, Program::and::<v2::Locker>];
        programs.into_iter().zip(versions.into_iter().cycle()).map(|(program, add)| add(program)).collect()
    }

    pub(in crate::testkit) fn configure(&self, config: NodeConfig) -> NodeConfig {
        let is_first = config.choices.values().flatten().any(|actor| (actor.type_id)() == TypeId::of::<v1::Locker>());
        config.provide(self.clone()).provide(Version(if is_first { 1 } else { 2 }))
    }

    /// Starts the types and the mirror on the node of the client, as soon as the faults allow it.
    pub(in crate::testkit) async fn start(self, client: Client) {
        // Each loss includes the start of a node.
        self.note_losses(&client);
        while !client.node().is_closed() {
            match self.start_on(client.node()).await {
                Ok(started) => return client.keep(started),
                Err(error) => client.note(format!("the mirror cannot start yet: {error}")),
            }
            sleep(START_PERIOD).await;
        }
    }

    async fn start_on(&self, node: &Node) -> Result<Started, BoxError> {
        let version = node.system().env().provided().get::<Version>().ok_or("the node is not configured")?.0;
        let even = node.entities(TYPES[0]).shards(8).start().await?;
        let odd = node.entities(TYPES[1]).shards(8).start().await?;
        let mut mirror = node.mirror(MIRROR, self.clone()).backlog_max(self.plan.backlog_bytes);
        for name in TYPES {
            let lines =
                if version == 1 { JsonLines::of::<v1::Locker>(name) } else { JsonLines::of::<v2::Locker>(name) };
            mirror = mirror.add(lines.only(|field| self.plan.shows(version, field)));
        }
        Ok(Started { types: [even, odd], mirror: mirror.start().await?, version })
    }

    /// Changes lockers through the node of the client, until the faults and the last rollout have ended.
    pub(in crate::testkit) async fn run(self, mut client: Client) {
        let Some(started) = Started::of(&client).await else { return };
        while client.goes_on() {
            let among = if client.random(0..2) == 0 { BUSY } else { LOCKERS };
            let locker = client.random(0..among);
            let entity = started.lockers(locker).entity(locker.to_string());
            let mut asks = Vec::new();
            for _ in 0..client.random(1..3) {
                let order = Rearrange { locker, seed: client.random(0..u64::MAX) };
                asks.push(entity.ask(order).timeout(WRITE_TIMEOUT).into_future());
            }
            for reply in join_all(asks).await {
                self.note_reply(locker, reply, &client);
            }
            sleep(Duration::from_millis(client.random(0..self.plan.pause_ms))).await;
        }
    }

    fn note_reply(&self, locker: u64, reply: Result<u64, AskError<()>>, client: &Client) {
        match reply {
            Ok(stamp) => {
                let mut journal = self.journal();
                let answered = journal.answered.entry(locker).or_default();
                *answered = stamp.max(*answered);
                if let Err(how) = journal.commit(stamp) {
                    client.violates("a sink gets only committed states", how);
                }
            }
            Err(AskError::Handler(())) => {}
            Err(_) if client.has_seen_failures() || !client.goes_on() => {}
            Err(error) => {
                let how = format!("locker {locker}, asked on {}: {error:?}", client.node().id());
                client.violates("a sink delays and refuses no write", how);
            }
        }
    }

    fn note_losses(&self, client: &Client) {
        let mut journal = self.journal();
        journal.has_gone_back |= client.may_miss_writes();
        if client.restore().is_some() && !self.is_restored.swap(true, Ordering::Relaxed) {
            journal.has_gone_back = true;
            journal.answered.clear();
        }
    }

    pub(super) fn journal(&self) -> MutexGuard<'_, Journal> {
        self.journal.lock()
    }

    async fn call(&self, request: Request) -> Answer {
        let answer = self.server.lock().call(request);
        answer.await.unwrap_or_else(|_| Err(SinkError::unavailable("the connection is broken")))
    }
}

impl Sink for Lockers {
    fn write<'a>(&'a self, batch: &'a Batch) -> SinkFuture<'a, ()> {
        Box::pin(async move { self.call(Request::Write(batch.clone())).await.map(drop) })
    }

    fn positions<'a>(&'a self, source: &'a Source, parts: Range<i32>) -> SinkFuture<'a, Option<Vec<Position>>> {
        Box::pin(self.call(Request::Positions(source.clone(), parts)))
    }

    fn reset<'a>(&'a self, source: &'a Source, parts: Range<i32>) -> SinkFuture<'a, ()> {
        Box::pin(async move { self.call(Request::Reset(source.clone(), parts)).await.map(drop) })
    }
}

impl Invariant for Lockers {
    fn name(&self) -> &str {
        "each batch of a mirror has committed states, and continues its sink"
    }

    fn check(&mut self, cluster: &Cluster<'_>) -> Result<(), String> {
        self.server.lock().step(cluster, &mut self.journal())
    }
}

impl Started {
    /// Waits until the node of the client has started the mirror. Returns `None` if the node stops first.
    async fn of(client: &Client) -> Option<Arc<Self>> {
        while client.kept::<Self>().is_none() && !client.node().is_closed() {
            sleep(START_PERIOD).await;
        }
        client.kept()
    }

    fn lockers(&self, locker: u64) -> &Entities<v2::Locker> {
        &self.types[locker as usize % TYPES.len()]
    }
}

fn type_of(locker: u64) -> &'static str {
    TYPES[locker as usize % TYPES.len()]
}

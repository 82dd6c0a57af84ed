//! A cluster for unit tests of entities: one real node on tokio's paused clock, with a simulated disk and without a network.
//!
//! A paused clock jumps to the next timer whenever all tasks wait. The node has [almost no timers](crate::actor::Env::idle_period) of its
//! own, so the clock stops only where the program has work.

#![expect(clippy::panic, reason = "a test fails with a panic")]

mod clock;
mod error;
mod progress;
mod start;

use std::fmt;
use std::panic::Location;
use std::time::{Duration, SystemTime};

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::sync::watch;
use tokio::time::Instant;

use self::error::Cause;
pub use self::error::StuckError;
use self::progress::{Endless, Progress};
pub use self::start::StartTestCluster;
use crate::actor::{FromId, Registered};
use crate::base::deadline;
use crate::entity::{Entities, EntityRef, EntityTypeError, Stuck};
use crate::node::Node;
use crate::state::Persistent;
use crate::testkit::Program;

/// The most time that passes while a test cluster settles.
const SETTLE_MAX: Duration = Duration::from_secs(3_600);

/// `advance` gives up on work that has failed this often. Each attempt may print a panic.
const FAILURES_MAX: u32 = 100;

/// How often `advance` looks for such work.
const LOOK_PERIOD: Duration = Duration::from_secs(86_400);

/// A cluster for one unit test. It runs entities with the rules of production, on tokio's paused clock, without a port or a folder.
///
/// ```
/// # use std::time::Duration;
/// # use casty::durable::When;
/// # use casty::prelude::*;
/// use casty::testkit::TestCluster;
///
/// # #[persistent] struct Trial { has_ended: bool }
/// # #[actor] impl Trial {
/// #     fn new(_: EntityId) -> Self { Self { has_ended: false } }
/// #     #[message] fn begin(&mut self, lasts: Duration, ctx: &mut Ctx<Self>) { ctx.remind("end", When::after(lasts), End) }
/// #     #[message] fn end(&mut self) { self.has_ended = true }
/// #     #[message] fn has_ended(&self) -> bool { self.has_ended }
/// # }
/// # const DAY: Duration = Duration::from_secs(86_400);
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), BoxError> {
/// let cluster = TestCluster::start().await;
/// let trial = cluster.entities::<Trial>("trial").await.entity("ann");
/// trial.begin(DAY * 30).await?;
/// cluster.advance(DAY * 30).await;
/// assert!(trial.has_ended().await?);
/// # Ok(())
/// # }
/// ```
///
/// The clock moves only while all tasks wait, and then jumps to the next timer. So calls take no time, and `tokio::time::sleep` takes no
/// real time. The clock does not wait for sockets or for other threads, except those of `spawn_blocking`.
///
/// The cluster has one node, which stops when this is dropped. [The guide](crate::guide::testing#entities) has more.
pub struct TestCluster {
    node: Node,
    /// The number of turns that the regions have made.
    turns: watch::Receiver<u64>,
}

impl TestCluster {
    /// Returns a builder that starts a cluster when it is awaited. That pauses tokio's clock, unless it is paused already.
    ///
    /// # Panics
    ///
    /// The start panics on a runtime with several threads, because its clock cannot be paused. A plain `#[tokio::test]` has one thread.
    pub fn start() -> StartTestCluster {
        StartTestCluster::new()
    }

    /// Starts an entity type with the default options. For others, use [`Node::entities`] of the [node](Self::node).
    ///
    /// # Panics
    ///
    /// Panics if the type cannot start, for example because another actor has this name.
    pub async fn entities<A: Registered + Persistent + FromId>(&self, name: impl Into<String>) -> Entities<A> {
        self.node.entities(name).start().await.unwrap_or_else(|error| panic!("{error}"))
    }

    /// Starts a singleton with the default options.
    ///
    /// # Panics
    ///
    /// Panics like [`entities`](Self::entities).
    pub async fn singleton<A: Registered + FromId>(&self, name: impl Into<String>) -> EntityRef<A> {
        self.node.singleton(name).start().await.unwrap_or_else(|error| panic!("{error}"))
    }

    /// Returns the node, for example for the function that starts the entity types of a program. It also spawns other actors.
    pub fn node(&self) -> &Node {
        &self.node
    }

    /// Returns the time of the cluster, as [`Ctx::now`](crate::Ctx::now) does.
    pub fn now(&self) -> SystemTime {
        self.node.env().now()
    }

    /// Lets exactly this time pass. Reminders, timers, retries and sleeping futures run at their times, including those at the very end.
    /// Keys expire, and idle entities leave memory. A handler or a future that needs more time continues later.
    ///
    /// # Panics
    ///
    /// Panics where [`try_advance`](Self::try_advance) fails. It does not wait for the end if a reminder or a post has failed 100 times.
    #[track_caller]
    pub fn advance(&self, time: Duration) -> BoxFuture<'_, ()> {
        let caller = Location::caller();
        self.pass(time, FAILURES_MAX).map(move |passed| expect(passed, "advance", caller)).boxed()
    }

    /// Lets time pass like [`advance`](Self::advance), for a test in which work may fail.
    ///
    /// # Errors
    ///
    /// Fails after the time has passed if the last attempt of a reminder or a post has failed. The cluster keeps trying. Fails earlier if
    /// work causes more work without end, because the clock then stands still. Some thousand steps in a row count as endless.
    pub fn try_advance(&self, time: Duration) -> BoxFuture<'_, Result<(), StuckError>> {
        self.pass(time, u32::MAX).boxed()
    }

    /// Waits until no work is left: all posts and sends are handled, and all reminders that are due have ended, with their
    /// [`complete_later`](crate::Ctx::complete_later) calls. Flows run up to their next `until` or `sleep`, or to the delay
    /// after a failed attempt or undo. It does not wait for later reminders, for timers, or for other futures.
    ///
    /// Each [subscription](Entities::subscribe) and [follower](Entities::follow) that a task is polling gets the latest
    /// state, unless its last read has failed and it waits to retry.
    ///
    /// Time passes only while this work sleeps or waits for its next attempt, and for one hour at most.
    ///
    /// # Panics
    ///
    /// Panics where [`try_settle`](Self::try_settle) fails.
    #[track_caller]
    pub fn settle(&self) -> BoxFuture<'_, ()> {
        let caller = Location::caller();
        self.try_settle().map(move |settled| expect(settled, "settle", caller)).boxed()
    }

    /// Waits like [`settle`](Self::settle), for a test in which work may fail.
    ///
    /// # Errors
    ///
    /// Fails if work is left after an hour, or if work causes more work without end. The cluster keeps trying.
    pub fn try_settle(&self) -> BoxFuture<'_, Result<(), StuckError>> {
        async move {
            let mut progress = Progress::new(self.turns.clone());
            let begun = Instant::now();
            loop {
                progress.finish_instant().await.map_err(|Endless| self.stuck(Cause::Endless))?;
                if !readable(self.node.has_work()) {
                    // A stream pauses after each read, and may have a change to catch up with.
                    if self.node.end_stream_pauses() {
                        continue;
                    }
                    return Ok(());
                }
                let waited = begun.elapsed();
                if waited >= SETTLE_MAX {
                    let (sends, reads) = (self.node.open_sends(), self.node.open_stream_reads());
                    return Err(self.stuck(Cause::Unfinished { sends, reads }));
                }
                // A send to an actor that is no entity ends without a turn of a region.
                let pause = (waited / 8).max(Duration::from_millis(10)).min(SETTLE_MAX - waited);
                progress.next_turn(deadline(pause)).await;
            }
        }
        .boxed()
    }

    /// Restarts the entities, as an orderly stop and start of all nodes does. `on_stop` runs, and all entities leave memory, with their
    /// timers and the fields that are not persistent. State, reminders, posts and keys are then read from the simulated disk.
    ///
    /// References and subscriptions keep working, like those of a client. Provided values stay, and so do actors that are no entities.
    /// Time passes only while the stop waits for running work, within [`drain_timeout`](crate::cluster::NodeConfig::drain_timeout).
    pub fn restart(&self) -> BoxFuture<'_, ()> {
        async move {
            let mut progress = Progress::new(self.turns.clone());
            // Work without end is no reason to refuse a restart. `advance` and `settle` report it.
            let _ = progress.finish_instant().await;
            if let Err(error) = self.node.reopen_groups().await {
                panic!("cannot restart the test cluster: {error}");
            }
            let _ = progress.finish_instant().await;
        }
        .boxed()
    }

    /// Deploys another program, or undoes a deploy: the entities [restart](Self::restart) with its versions of their actors.
    ///
    /// The entity types stay started, and references keep working. As in production, an older program starts even after a one-way deploy,
    /// and refuses the calls to the entities that the newer one has written.
    ///
    /// # Errors
    ///
    /// Fails if a node with this program could not start an entity type, for example because it cannot read a stored version, or its
    /// `back_to` is wrong. The cluster then keeps its program.
    pub fn deploy(&self, program: Program) -> BoxFuture<'_, Result<(), EntityTypeError>> {
        async move {
            // Work that is due now belongs to the earlier program.
            let _ = Progress::new(self.turns.clone()).finish_instant().await;
            self.node.replace_program(program.into_choices()).await?;
            self.restart().await;
            Ok(())
        }
        .boxed()
    }

    /// Lets time pass, unless work fails `failures_max` times before.
    async fn pass(&self, time: Duration, failures_max: u32) -> Result<(), StuckError> {
        let mut progress = Progress::new(self.turns.clone());
        let end = deadline(time);
        loop {
            let look_at = end.min(deadline(LOOK_PERIOD));
            progress.run_until(look_at).await.map_err(|Endless| self.stuck(Cause::Endless))?;
            let is_over = look_at == end;
            if is_over {
                progress.finish_instant().await.map_err(|Endless| self.stuck(Cause::Endless))?;
            }
            let mut failed = readable(self.node.unfinished_work());
            failed.retain(|work: &Stuck| work.failures() > 0);
            if failed.iter().any(|work| is_over || work.failures() >= failures_max) {
                return Err(StuckError::new(Cause::Failed, failed));
            }
            if is_over {
                return Ok(());
            }
        }
    }

    fn stuck(&self, cause: Cause) -> StuckError {
        StuckError::new(cause, readable(self.node.unfinished_work()))
    }
}

impl fmt::Debug for TestCluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TestCluster").field("now", &self.now()).finish_non_exhaustive()
    }
}

/// Fails the test. The location of the panic is in this file, so the message names the line of the test.
fn expect(result: Result<(), StuckError>, method: &str, caller: &Location<'_>) {
    if let Err(error) = result {
        let (file, line) = (caller.file(), caller.line());
        panic!(
            "cannot {method} the test cluster at {file}:{line}: {error}\nIf the test expects this, use `try_{method}`."
        );
    }
}

fn readable<T>(read: std::io::Result<T>) -> T {
    read.unwrap_or_else(|error| panic!("cannot read the tables of the test cluster: {error}; has its node stopped?"))
}

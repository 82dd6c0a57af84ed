//! The mixed workload on a simulated cluster, which casty's own tests use.

use std::future::ready;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures_util::TryFutureExt;
use tokio::time::sleep;

use super::scenario::Check;
use super::{Client, Cluster, FaultKind, Faults, Scenario, Sim};
use crate::base::{BoxError, stable_hash, with_caller};
use crate::entity::EntityTypeError;
use crate::node::Node;
use crate::testkit::invariants::{judge, judge_despite_losses, judge_without_failures, rewind};
use crate::testkit::workload::{
    self, Agents, Books, Clerks, Diaries, Lockers, Objects, Pace, Runs, Rush, Shelves, Tellers, TrueDelays,
};

/// The range of timeouts for asks to entities in an external store, in milliseconds. The longest ones exceed the time for which
/// a node retries a store that fails.
const STORE_TIMEOUT_MS: Range<u64> = 200..6_000;

/// With so many objects of each type, their rows fill several pages.
const OBJECTS_ON_LYING_DISKS: u64 = 40;

/// How often a setup tries again to start its types.
const START_PERIOD: Duration = Duration::from_millis(100);

/// The promise that nothing which casty has accepted stays open.
const WORK_FINISHES: &str = "all accepted work finishes after the faults";

impl Sim {
    /// Creates the configuration of three nodes and an observer. All faults that a cluster without disks survives occur for 8
    /// seconds.
    pub fn mixed() -> Self {
        Self::new(3).observers(1).zones(3).faults(Faults::all()).lasting(Duration::from_secs(8))
    }

    /// Creates the configuration of [`mixed`](Self::mixed) with disks. Its faults include failing disks and power failures of all
    /// machines at once, in which [answered writes may be lost](FaultKind::LostWrites).
    pub fn mixed_durable() -> Self {
        Self::mixed().faults(Faults::with_disks().with(FaultKind::LostWrites)).durable()
    }
}

impl Scenario {
    /// Adds the clients of the mixed workload and the checks of their recorded history.
    ///
    /// Each node runs clients that write, read and subscribe through the node, and external clients. Some give jobs to handlers that ask
    /// other entities or make slow calls. All accepted jobs must finish, and without a failure, no handler may run twice.
    pub fn mixed(&mut self) {
        // Its check comes first, because no other request may come before its sends.
        self.idle_callers();
        self.clerks();
        self.mixed_of(None, Pace::default());
        self.count_runs();
        self.finally("each job and its nested ask take effect once", Clerks::check_effects);
    }

    /// Adds links that stay slow after the other faults, and checks that calls succeed on all well-connected nodes
    /// meanwhile.
    ///
    /// The round trips of one node grow to between 0.1 and 8 seconds, at once or gradually. In some runs, those of all
    /// nodes grow to at most 150 ms instead. The other clients end a second after the links begin to slow down.
    pub fn slow_links(&mut self) {
        self.client(workload::steady_calls::start);
        let invariant = "calls succeed while a well-connected majority exists";
        self.while_slow = Some(Check::new(invariant, workload::steady_calls::check));
    }

    /// Adds one lasting fault of the network after the others, and checks that the cluster makes progress: a large write over narrow
    /// links, a backlog for a node behind a narrow link, or broken connections while name lookups fail.
    ///
    /// Calls have to succeed, data has to be sent once and at the speed of the link, and no leader may change without a cause. The
    /// cluster waits for unreachable nodes in such a run, so it needs [disks](Sim::durable) if its other faults kill nodes.
    pub fn bad_network(&mut self) {
        self.has_bad_network = true;
        self.client(workload::steady_calls::start);
        self.client(workload::large_values::start);
    }

    /// Adds reads and writes of many entities, on disks that lie after the other faults: they flip bits, lose and misplace writes, fail
    /// reads, or return to an earlier state. No wrong value may reach a client or another replica, and a damaged node has to
    /// repair itself.
    ///
    /// It needs [disks](Sim::durable), and replaces [`mixed`](Self::mixed).
    pub fn lying_disks(&mut self) {
        self.has_lying_disks = true;
        self.mixed_of(None, Pace { objects: OBJECTS_ON_LYING_DISKS, ..Pace::default() });
    }

    /// Adds reads and writes, and nodes that start with empty data directories after the other faults, as if their volumes were not
    /// mounted. They get their directories back later. At the latest after a restart of all nodes, the cluster has to serve again,
    /// with each answered write.
    ///
    /// It needs [disks](Sim::durable), and replaces [`mixed`](Self::mixed).
    pub fn empty_starts(&mut self) {
        self.has_empty_starts = true;
        self.mixed_of(None, Pace::default());
        // Before the upgrade is finalized, a replaced node asks nobody.
        self.upgrades = false;
    }

    /// Adds a rush of orders through a ring of entities, each of which posts to the next one. All accepted orders must finish, and without
    /// a failure, no handler may run twice. The nodes get a low limit of waiting posts, so that some hundred orders reach it.
    pub fn rush(&mut self) {
        let rush = Rush::draw(stable_hash(&self.seed().to_le_bytes()));
        self.configure(|_, config| config.outbox_posts(Rush::OUTBOX_POSTS));
        self.client(move |client| with_caller("buyer", rush.run(client)));
        self.client(Rush::watch);
        self.finally(WORK_FINISHES, Rush::check_finished);
        self.count_runs();
    }

    /// Adds a deploy of new fields and handlers, its undo, and the deploy again. Each field must have its last written value, and all posts
    /// must arrive. Give it about 20 seconds with [`Sim::lasting`], so that faults meet each rollout.
    pub fn rollbacks(&mut self) {
        self.deploys(Diaries::programs());
        self.on_call();
        self.start_before_rollouts(Diaries::start_types);
        let diaries = Diaries::default();
        for _ in 0..2 {
            let diaries = diaries.clone();
            self.client(move |client| diaries.clone().run(client));
        }
        self.finally("each field has its last written value", move |client| diaries.clone().check(client));
    }

    /// Adds entities that compare their maps with `BTreeMap`s, and clients that look them up in indexes. With `deploys`, a map and an index
    /// are added, which is undone and done again, and then the values get another type. That needs about 30 seconds of faults.
    pub fn maps_and_indexes(&mut self, deploys: bool) {
        let [earlier @ .., last] = Shelves::programs();
        self.deploys(earlier.into_iter().filter(|_| deploys).chain([last]));
        self.start_before_rollouts(Shelves::start_types);
        let shelves = Shelves::default();
        for _ in 0..2 {
            let shelves = shelves.clone();
            self.client(move |client| shelves.clone().run(client));
        }
        self.finally("maps and indexes have what their entities report", Shelves::check);
        let mut check = Check::new("the rows of dropped maps are removed", Shelves::check_swept);
        check.is_for_each_node = true;
        self.finally.push(check);
    }

    /// Adds flows that move money among three entities, while clients stop and replace them, and delete their owners. Each transfer must
    /// stand whole or not at all. With `deploys`, an edited flow is rolled out and back, which needs about 20 seconds of faults.
    ///
    /// It also adds the runs of a `#[flow]`, which hold a card in another system and have fan-outs and children, while clients await and
    /// cancel them. With `deploys`, an added step is rolled back and added again. Each outcome must say what has really happened.
    /// After [lost writes](FaultKind::LostWrites), an operator must be able to end all these runs.
    pub fn flows(&mut self, deploys: bool) {
        self.deploys(Agents::programs(Tellers::programs()).into_iter().take(if deploys { 3 } else { 1 }));
        self.on_call();
        let [of_nodes, of_clients, of_check] = std::array::repeat(Tellers::default());
        self.configure(move |_, config| of_nodes.configure(config));
        for _ in 0..2 {
            let tellers = of_clients.clone();
            self.client(move |client| tellers.clone().run(client));
        }
        self.finally("each flow ends, and stands whole or not at all", move |client| {
            of_check.clone().check(client).map_ok(drop)
        });
        let [of_nodes, of_clients, of_check] = std::array::repeat(Agents::default());
        self.configure(move |_, config| of_nodes.configure(config));
        self.client(move |client| with_caller("agent", of_clients.clone().run(client)));
        self.finally("each run ends, and its outcome is true", move |client| of_check.clone().check(client));
    }

    /// Adds entities with maps, and their [mirror](crate::mirror) in a sink that fails, hangs, applies batches late, refuses rows and goes
    /// back. Each batch must have committed states, and after the faults the sink must equal the entities.
    ///
    /// Call it after all [`deploys`](Self::deploys). Each of them then also adds a field and a map to these entities, or undoes that.
    pub fn mirror(&mut self) {
        // Maps and mirrors need the newest level.
        self.upgrades = false;
        self.programs = Lockers::programs(std::mem::take(&mut self.programs));
        let [of_nodes, of_setup, of_clients, of_operator, of_sink, of_check] =
            std::array::repeat(Lockers::draw(self.seed(), self.clients.is_empty()));
        self.configure(move |_, config| of_nodes.configure(config));
        let has_deploys = self.programs.len() > 1;
        self.setup(move |client| {
            let start = of_setup.clone().start(client);
            async move {
                if has_deploys {
                    // A rollout waits for the setups. It could not return to a version that the cluster has never run.
                    start.await;
                } else {
                    // The other clients of the node do not wait for the mirror.
                    tokio::spawn(start);
                }
                Ok(())
            }
        });
        self.client(move |client| of_clients.clone().run(client));
        self.client(move |client| of_operator.clone().operate(client));
        self.always(of_sink);
        self.finally("the sink of a mirror equals the cluster", move |client| of_check.clone().check_equal(client));
        let mut check = Check::new("a mirror that has caught up leaves no marks", Lockers::check_marks);
        check.is_for_each_node = true;
        self.finally.push(check);
    }

    /// Lets each rollout wait until the types have started, because it could not return to a version that the cluster has never run.
    fn start_before_rollouts<F>(&mut self, start: fn(Arc<Node>) -> F)
    where
        F: Future<Output = Result<(), EntityTypeError>> + Send + 'static,
    {
        if self.programs.len() > 1 {
            self.setup(move |client| async move {
                // The final checks report the other errors.
                while let Err(EntityTypeError::Unavailable { .. }) = start(client.shared_node()).await
                    && !client.node().is_closed()
                {
                    sleep(START_PERIOD).await;
                }
                Ok(())
            });
        }
    }

    /// In every third run, gives each program a build label, and adds an operator who pauses work and tries canaries.
    fn on_call(&mut self) {
        if !stable_hash(&self.seed().to_be_bytes()).is_multiple_of(3) {
            return;
        }
        self.configure(|_, config| config.build("first"));
        self.client(workload::on_call::operate);
        let resume = |client| workload::on_call::resume_all(client).map_err(|error| error.to_string());
        // The other checks wait for work that may be paused.
        self.finally.insert(0, Check::new("an operator can end each pause", resume));
    }

    fn idle_callers(&mut self) {
        self.client(workload::connect_idle_caller);
        let mut check = Check::new(WORK_FINISHES, workload::check_first_sends);
        check.is_for_each_node = true;
        self.finally.push(check);
    }

    fn clerks(&mut self) {
        let [of_nodes, of_clients, of_check] = std::array::repeat(Clerks::default());
        self.client(move |client| of_nodes.clone().run(client));
        self.client(move |client| of_clients.clone().run_externally(client));
        self.client(Clerks::watch);
        self.finally(WORK_FINISHES, move |client| of_check.clone().check_finished(client));
    }

    /// Lets the couriers compare their reminders with the simulated time.
    fn measure_delays(&mut self) {
        let [of_nodes, of_steps] = std::array::repeat(TrueDelays::default());
        self.configure(move |_, config| config.provide(of_nodes.clone()));
        self.always(("the couriers know the simulated time", move |cluster: &Cluster<'_>| {
            of_steps.set_time(cluster.now());
            Ok(())
        }));
    }

    /// Adds the check of the handlers that have begun. It belongs after the checks that wait for them.
    fn count_runs(&mut self) {
        let [of_nodes, of_check] = std::array::repeat(Runs::default());
        self.configure(move |_, config| config.provide(of_nodes.clone()));
        self.finally("without a failure, no handler runs twice", move |client| {
            ready(if client.has_seen_failures() { Ok(()) } else { of_check.check_once() })
        });
    }

    /// Adds the reads and writes of [`mixed`](Self::mixed), but keeps their entities in an external store. `store` is the name that
    /// was given to [`entity_store`](Self::entity_store).
    pub fn mixed_in(&mut self, store: &str) {
        self.mixed_of(Some(store.to_owned()), Pace { timeout_ms: STORE_TIMEOUT_MS, ..Pace::default() });
    }

    pub(super) fn mixed_of(&mut self, store: Option<String>, pace: Pace) {
        self.upgrades = self.seed() % 2 == 1;
        self.measure_delays();
        let books = Books::new();
        let (of_nodes, of_clients) = ((books.clone(), pace.clone(), store.clone()), (books.clone(), pace.clone()));
        self.client(move |client| {
            let (books, pace, store) = of_nodes.clone();
            async move {
                match Objects::start_in(client.node(), store.as_deref()).await {
                    Ok(objects) => workload::run(&objects, &books, &pace, client).await,
                    Err(error) => client.note(format!("a client cannot begin: {error}")),
                }
            }
        });
        self.client(move |client| {
            let (books, pace) = of_clients.clone();
            async move {
                match connect_externally(&client).await {
                    Ok((objects, _connection)) => workload::run(&objects, &books, &pace, client).await,
                    Err(error) => client.note(format!("a client cannot begin: {error}")),
                }
            }
        });
        let of_readers = (books.clone(), store.clone());
        self.client(move |client| {
            let (books, store) = of_readers.clone();
            async move {
                if let Ok(objects) = Objects::start_in(client.node(), store.as_deref()).await {
                    workload::run_reader(&objects, &books, client).await;
                }
            }
        });
        let of_subscribers = (books.clone(), store.clone());
        self.client(move |mut client| {
            let (books, store) = of_subscribers.clone();
            async move {
                if let Ok(objects) = Objects::start_in(client.node(), store.as_deref()).await
                    && let Err(why) = workload::run_subscriber(&objects, &books, &mut client).await
                {
                    client.violates("a subscription shows the latest state", why);
                }
            }
        });
        let of_couriers = (pace.clone(), store.clone());
        self.finally("each post and each reminder is handled once", move |client| {
            let (pace, store) = of_couriers.clone();
            async move {
                let objects =
                    Objects::start_in(client.node(), store.as_deref()).await.map_err(|error| error.to_string())?;
                if client.may_miss_writes() { Ok(()) } else { workload::check_couriers(&objects, &pace).await }
            }
        });
        self.finally("all entities answer and the recorded history is correct", move |client| {
            let (books, pace, store) = (books.clone(), pace.clone(), store.clone());
            async move {
                let objects =
                    Objects::start_in(client.node(), store.as_deref()).await.map_err(|error| error.to_string())?;
                let judge = match client.has_seen_failures() {
                    _ if client.may_miss_writes() => judge_despite_losses,
                    true => judge,
                    false => judge_without_failures,
                };
                let restore = client.restore().cloned();
                let unanswered = workload::read_all(&objects, &books, &pace, client).await;
                if !unanswered.is_empty() {
                    return Err(format!("no reply after the faults from: {}", unanswered.join(", ")));
                }
                let mut recording = books.recording();
                if let Some(restore) = &restore {
                    rewind(&mut recording, restore);
                }
                judge(&recording).into_result()
            }
        });
    }
}

/// Connects to the cluster as an external client and returns the workload's objects.
async fn connect_externally(client: &Client) -> Result<(Arc<Objects>, crate::client::Client), BoxError> {
    let connection = client.connect().await?;
    Ok((Objects::find(&connection).await?, connection))
}

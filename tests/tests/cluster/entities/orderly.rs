//! A split, a move and a shutdown are no crash: nothing runs twice, and no attempt is counted. After a crash, a handler has the same id.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use casty::GroupId;
use casty::durable::{InvocationId, When};
use casty::prelude::*;
use casty_tests::cluster::{Cluster, DEADLINE, eventually};
use casty_tests::log::Log;
use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::watching::reaches;

const CLERKS: &str = "clerk";
const SECOND: Duration = Duration::from_secs(1);

/// The runs of handlers, as another system sees them.
#[derive(Default)]
struct Runs(Mutex<Vec<(InvocationId, Option<SystemTime>)>>);

impl Runs {
    fn note(ctx: &Ctx<Clerk>) {
        ctx.provided::<Arc<Self>>().unwrap().0.lock().push((ctx.invocation_id(), ctx.planned_time()));
    }

    /// Returns the number of runs, and of different ones.
    fn counts(&self) -> (usize, usize) {
        let runs = self.0.lock();
        (runs.len(), runs.iter().collect::<BTreeSet<_>>().len())
    }

    async fn reach(&self, runs: usize) {
        eventually(DEADLINE, "the handlers begin", || self.counts().0 >= runs).await;
    }
}

#[persistent]
struct Clerk {
    done: u64,
}

#[actor(name = "orderly.Clerk", messages = "orderly")]
impl Clerk {
    fn new(_: EntityId) -> Self {
        Self { done: 0 }
    }

    /// Takes this long, and asks another clerk before and after that.
    #[message]
    async fn work(&mut self, time: Duration, other: String, ctx: &Ctx<Self>) {
        Runs::note(ctx);
        let clerks = ctx.entities::<Self>(CLERKS).await.unwrap();
        clerks.keyed(&*other, ctx.invocation_id()).count().await.unwrap();
        sleep(time).await;
        clerks.entity(other).done().await.unwrap();
        self.done += 1;
    }

    /// Passes through these clerks, each of which takes this long.
    #[message]
    async fn relay(&mut self, time: Duration, mut others: Vec<String>, ctx: &Ctx<Self>) {
        Runs::note(ctx);
        sleep(time).await;
        if let Some(next) = others.pop() {
            ctx.entity::<Self>(CLERKS, next).relay(time, others).await.unwrap();
        }
    }

    #[message]
    fn count(&mut self) {
        self.done += 1;
    }

    #[message]
    fn post_work(&mut self, to: String, time: Duration, ctx: &mut Ctx<Self>) {
        ctx.post(&ctx.entity::<Self>(CLERKS, to), Work { time, other: "counter".to_owned() });
    }

    #[message]
    fn plan_call(&mut self, when: When, time: Duration, ctx: &mut Ctx<Self>) {
        ctx.remind("call", when, Call { time });
    }

    #[message]
    fn call(&mut self, time: Duration, ctx: &mut Ctx<Self>) {
        Runs::note(ctx);
        ctx.complete_later(sleep(time), |()| Count);
    }

    #[message]
    fn done(&self) -> u64 {
        self.done
    }
}

async fn start(nodes: usize, settings: fn(NodeConfig) -> NodeConfig) -> (Cluster, Entities<Clerk>, Arc<Runs>) {
    let runs = Arc::new(Runs::default());
    let cluster = Cluster::start_paused(nodes, |config| settings(config.provide(runs.clone()))).await;
    let clerks = cluster.entities::<Clerk>(CLERKS).await.remove(0);
    cluster.settled_on(&Vec::from_iter(0..nodes)).await;
    (cluster, clerks, runs)
}

fn ids_on<const COUNT: usize>(cluster: &Cluster, node: usize, clerks: &Entities<Clerk>) -> [String; COUNT] {
    let mut ids = cluster.ids_led_by(node, clerks, "clerk");
    [(); COUNT].map(|()| ids.next().unwrap())
}

/// Begins an ask and a post that take two seconds, and a call that takes `call`. Lets `event` happen meanwhile.
async fn with_slow_work(
    clerks: &Entities<Clerk>,
    runs: &Runs,
    ids: &[String; 3],
    call: Duration,
    event: impl Future<Output = ()>,
) {
    clerks.entity("sender").post_work(ids[0].clone(), 2 * SECOND).await.unwrap();
    clerks.entity(&*ids[1]).plan_call(When::now(), call).await.unwrap();
    let asked = clerks.entity(&*ids[2]);
    let work = async { asked.work(2 * SECOND, "counter".to_owned()).timeout(DEADLINE).await.unwrap() };
    tokio::join!(work, async {
        runs.reach(3).await;
        event.await;
    });
    for id in ids {
        reaches(&mut clerks.subscribe(&**id, Done), 1).await;
    }
    assert_eq!(clerks.entity("counter").done().await, Ok(2));
}

#[tokio::test(start_paused = true)]
async fn a_split_lets_handlers_and_calls_end_while_other_entities_continue() {
    let (cluster, clerks, runs) = start(3, |config| config.groups(1)).await;
    let split = async {
        let others = async {
            let groups = cluster.node(0).leaders().len();
            while cluster.node(0).leaders().len() == groups {
                let began = Instant::now();
                clerks.entity("other").count().await.unwrap();
                assert!(began.elapsed() < Duration::from_millis(50), "a call has taken {:?}", began.elapsed());
                sleep(Duration::from_millis(5)).await;
            }
        };
        tokio::join!(cluster.split(1, 64), others);
    };
    with_slow_work(&clerks, &runs, &["a", "b", "c"].map(String::from), SECOND, split).await;
    assert_eq!(runs.counts(), (3, 3));
}

#[tokio::test(start_paused = true)]
async fn a_node_that_stops_lets_handlers_and_calls_end_before_its_groups_move() {
    let (mut cluster, clerks, runs) = start(3, |config| config).await;
    let (ids, node) = (ids_on(&cluster, 1, &clerks), cluster.take(1));
    with_slow_work(&clerks, &runs, &ids, 3 * SECOND, async { _ = node.shutdown().await }).await;
    assert_eq!(runs.counts(), (3, 3));
}

#[tokio::test(start_paused = true)]
async fn a_node_that_is_alone_commits_its_handlers_and_calls_before_it_stops() {
    let (cluster, clerks, runs) = start(1, |config| config).await;
    let (log, began) = (Log::default(), Instant::now());
    let _recording = log.record_with("casty::entity=warn");
    clerks.entity("caller").plan_call(When::now(), 2 * SECOND).await.unwrap();
    let (mut booked, worker) = (clerks.subscribe("caller", Done), clerks.entity("worker"));
    let stop = async {
        runs.reach(2).await;
        cluster.node(0).shutdown().await
    };
    let (worked, ..) =
        tokio::join!(async { worker.work(3 * SECOND, "counter".to_owned()).await }, reaches(&mut booked, 1), stop);
    assert_eq!((worked, log.lines_with("WARN")), (Ok(()), Vec::new()));
    assert!(began.elapsed() < 4 * SECOND, "{:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn groups_that_split_together_answer_the_slow_asks_of_each_other() {
    let (cluster, clerks, runs) = start(1, |config| config.groups(2)).await;
    let (clerks, began) = (&clerks, Instant::now());
    let mut ids =
        [1, 2].map(|group| (0..).map(|id| id.to_string()).filter(move |id| clerks.group_of(id) == GroupId(group)));
    // Each relay alternates between the groups, and visits its first one twice in a row.
    let ways = [[0, 1, 0, 0], [1, 0, 1, 1]].map(|way| way.map(|group| ids[group].next().unwrap()).to_vec());
    let relays = ways.map(async |mut way| clerks.entity(way.pop().unwrap()).relay(SECOND / 5, way).await);
    let (relayed, _) = tokio::join!(join_all(relays), async {
        runs.reach(2).await;
        tokio::join!(cluster.split(1, 64), cluster.split(2, 64))
    });
    assert_eq!((relayed, runs.counts()), (vec![Ok(()); 2], (8, 8)));
    assert!(began.elapsed() < 4 * SECOND, "{:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_call_that_outlasts_the_drain_runs_again_at_once_and_is_not_stuck() {
    let (cluster, clerks, runs) = start(1, |config| config.groups(1).drain_timeout(SECOND)).await;
    let log = Log::default();
    let _recording = log.record();
    clerks.entity("caller").plan_call(When::now(), 15 * SECOND).await.unwrap();
    for (calls, first) in [(1, 127), (2, 126), (3, 125)] {
        runs.reach(calls).await;
        let began = Instant::now();
        cluster.split(1, first).await;
        runs.reach(calls + 1).await;
        assert!(began.elapsed() < 3 * SECOND, "the call has continued after {:?}", began.elapsed());
        assert!(clerks.stuck().await.unwrap().is_empty());
    }
    reaches(&mut clerks.subscribe("caller", Done), 1).await;
    assert_eq!((runs.counts(), log.lines_with("NodeConfig::drain_timeout").len()), ((4, 1), 3));
}

#[tokio::test(start_paused = true)]
async fn after_a_crash_a_call_a_post_and_a_firing_run_again_with_their_ids() {
    let (mut cluster, clerks, runs) = start(3, |config| config).await;
    let ids = ids_on(&cluster, 1, &clerks);
    let crash = async {
        sleep(SECOND).await;
        cluster.crash(1);
    };
    // The keys keep the asks of the second runs from counting again.
    with_slow_work(&clerks, &runs, &ids, 2 * SECOND, crash).await;
    assert_eq!(runs.counts(), (6, 3));
}

#[tokio::test(start_paused = true)]
async fn each_firing_of_a_period_has_its_own_id_and_its_planned_time() {
    let (_cluster, clerks, runs) = start(1, |config| config).await;
    clerks.entity("caller").plan_call(When::every(2 * SECOND), SECOND).await.unwrap();
    runs.reach(3).await;
    let (ids, times): (BTreeSet<_>, Vec<_>) = runs.0.lock().iter().copied().unzip();
    assert_eq!((ids.len(), times[2]), (3, times[0].map(|first| first + 4 * SECOND)));
    assert!(times[0].is_some());
}

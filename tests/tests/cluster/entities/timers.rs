//! Timers and futures that send messages to their own entity.

use std::collections::HashMap;
use std::sync::{Arc, LazyLock, Mutex, Weak};
use std::time::{Duration, Instant};

use casty::Timer;
use casty::cluster::EntityRef;
use casty::prelude::*;
use casty_tests::cluster::{Cluster, DEADLINE, eventually};
use tokio::time::MissedTickBehavior::Skip;
use tokio::time::timeout;

const ASKER: usize = 0;
const OWNER: usize = 1;

#[message]
#[derive(Clone)]
struct Ring;

#[message]
struct Chime;

/// The last bell of each alarm. A bell is dropped together with its timer.
static BELLS: LazyLock<Mutex<HashMap<EntityId, Weak<()>>>> = LazyLock::new(Mutex::default);

/// Counts its rings and chimes.
#[persistent(rings, chimes)]
struct Alarm {
    id: EntityId,
    rings: u64,
    chimes: u64,
    bell: Option<Timer>,
}

#[actor(name = "timers.Alarm")]
impl Alarm {
    fn new(id: EntityId) -> Self {
        Self { id, rings: 0, chimes: 0, bell: None }
    }

    #[handler]
    fn ring(&mut self, _: Ring) {
        self.rings += 1;
    }

    #[handler]
    fn chime(&mut self, _: Chime) {
        self.chimes += 1;
    }

    #[message]
    fn chime_after(&mut self, delay: Duration, ctx: &mut Ctx<Self>) {
        ctx.after(delay, Chime);
    }

    #[message]
    fn ring_every(&mut self, period: Duration, ctx: &mut Ctx<Self>) {
        let bell = Arc::new(());
        BELLS.lock().unwrap().insert(self.id.clone(), Arc::downgrade(&bell));
        let ring = move || {
            let _rung = &bell;
            Ring
        };
        self.bell = Some(ctx.every_with(period, Skip, ring));
    }

    #[message]
    fn ring_then(&mut self, ctx: &mut Ctx<Self>) {
        ctx.pipe_to_self(tokio::task::yield_now(), |()| Ring);
    }

    #[message]
    fn silence(&mut self, ctx: &mut Ctx<Self>) -> bool {
        self.bell.take().is_some_and(|bell| ctx.cancel(bell))
    }

    /// Waits for many periods, and cancels the timer. Returns the number of rings.
    #[message]
    async fn stall_and_silence(&mut self, ctx: &mut Ctx<Self>) -> u64 {
        let begun = Instant::now();
        while begun.elapsed() < SOON * LATER {
            tokio::task::yield_now().await;
        }
        assert!(self.silence(ctx));
        self.rings
    }

    /// Returns the number of rings and chimes.
    #[message]
    fn counts(&self) -> (u64, u64) {
        (self.rings, self.chimes)
    }
}

const SOON: Duration = Duration::from_millis(10);
/// The number of periods of `SOON` for which a test watches an alarm.
const LATER: u32 = 20;

/// Starts a cluster, and returns an alarm whose group node `OWNER` leads, as nodes `ASKER` and `OWNER` see it.
async fn alarm(id: &str) -> (Cluster, [EntityRef<Alarm>; 2]) {
    let cluster = Cluster::start(3).await;
    let alarms = cluster.entities::<Alarm>("alarm").await;
    let id = cluster.ids_led_by(OWNER, &alarms[ASKER], id).next().unwrap();
    let alarm = [ASKER, OWNER].map(|number| alarms[number].entity(id.as_str()));
    (cluster, alarm)
}

/// Waits until an alarm has rung and chimed at least this often, and returns its counts.
async fn reaches(alarm: &EntityRef<Alarm>, rings: u64, chimes: u64) -> (u64, u64) {
    let reached = async {
        loop {
            let counts = alarm.counts().timeout(DEADLINE).await.unwrap();
            if counts.0 >= rings && counts.1 >= chimes {
                return counts;
            }
        }
    };
    timeout(DEADLINE, reached).await.expect("the alarm rings and chimes")
}

/// Returns how often an alarm rings during many periods. The test measures the time, because a timer of the alarm would stop if
/// the alarm moved to another node.
async fn rings_meanwhile(alarm: &EntityRef<Alarm>) -> u64 {
    let (before, _) = alarm.counts().timeout(DEADLINE).await.unwrap();
    let begun = Instant::now();
    loop {
        let (rings, _) = alarm.counts().timeout(DEADLINE).await.unwrap();
        if begun.elapsed() >= SOON * LATER {
            return rings - before;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn state_changes_caused_by_timers_and_futures_are_replicated() {
    let (mut cluster, [alarm, _]) = alarm("kept").await;
    alarm.chime_after(SOON).await.unwrap();
    reaches(&alarm, 0, 1).await;
    alarm.ring_then().await.unwrap();
    reaches(&alarm, 1, 1).await;
    cluster.crash(OWNER);
    assert_eq!(alarm.counts().timeout(DEADLINE).await, Ok((1, 1)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_timer_of_an_entity_stops_when_the_entity_moves_to_another_node() {
    let (cluster, [alarm, there]) = alarm("moved").await;
    alarm.ring_every(SOON).await.unwrap();
    reaches(&alarm, 3, 0).await;
    cluster.tear_off(OWNER);
    alarm.counts().timeout(DEADLINE).await.unwrap();
    cluster.network.heal();
    // The old owner was the last to notice the move. This request follows all messages that the entity sent to itself there.
    eventually(DEADLINE, "the timer is gone", || BELLS.lock().unwrap()[alarm.id()].strong_count() == 0).await;
    there.counts().timeout(DEADLINE).await.unwrap();
    assert_eq!(rings_meanwhile(&alarm).await, 0);
    assert_eq!(alarm.silence().await, Ok(false));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_timer_of_an_entity_can_be_cancelled() {
    let (_cluster, [alarm, _]) = alarm("cancelled").await;
    alarm.ring_every(SOON).await.unwrap();
    reaches(&alarm, 3, 0).await;
    assert_eq!((alarm.silence().await, alarm.silence().await), (Ok(true), Ok(false)));
    assert_eq!(rings_meanwhile(&alarm).await, 0);
}

#[tokio::test(start_paused = true)]
async fn a_timer_that_is_due_while_a_handler_runs_has_no_backlog_and_can_still_be_cancelled() {
    let (_cluster, [alarm, _]) = alarm("stalled").await;
    alarm.ring_every(SOON).await.unwrap();
    let rings = alarm.stall_and_silence().await.unwrap();
    assert_eq!(alarm.counts().await, Ok((rings, 0)));
}

//! The times of reminders, keys and subscriptions, in clusters without failures.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, SystemTime};

use casty::durable::{Key, When};
use casty::prelude::*;
use casty::testkit::TestKit;
use casty::testkit::sim::{Client, FaultKind, Faults, Sim};
use tokio::time::sleep;

const SECOND: Duration = Duration::from_secs(1);
const PRECISION: Duration = Duration::from_millis(100);

/// Counts the starts of entities, and the futures that have ended.
#[derive(Default)]
struct Counts {
    starts: AtomicUsize,
    calls: AtomicUsize,
}

#[persistent]
struct Bell {
    rung: Vec<(String, SystemTime)>,
}

#[actor(name = "timed.Bell", messages = "timed")]
impl Bell {
    fn new(_: EntityId) -> Self {
        Self { rung: Vec::new() }
    }

    fn on_start(&mut self, ctx: &mut Ctx<Self>) -> Result<(), BoxError> {
        ctx.provided::<Arc<Counts>>().inspect(|counts| _ = counts.starts.fetch_add(1, Ordering::Relaxed));
        if ctx.name() == Some("eager") && self.rung.is_empty() {
            ctx.remind("start", When::after(4 * SECOND), Ring { name: "start".to_owned() });
        }
        Ok(())
    }

    #[message]
    fn set(&mut self, name: String, when: When, ctx: &mut Ctx<Self>) -> SystemTime {
        ctx.remind(&name, when, Ring { name: name.clone() });
        ctx.now()
    }

    #[message]
    fn ring(&mut self, name: String, ctx: &mut Ctx<Self>) -> usize {
        if let Some(counts) = ctx.provided::<Arc<Counts>>().filter(|_| name == "slow") {
            let call = async move {
                sleep(SECOND).await;
                counts.calls.fetch_add(1, Ordering::Relaxed)
            };
            ctx.complete_later(call, |_| Ring { name: "answered".to_owned() });
        }
        self.rung.push((name, ctx.now()));
        self.rung.len()
    }

    #[message]
    fn touch(&mut self, ctx: &mut Ctx<Self>) {
        ctx.delete_later("idle", When::after(2 * SECOND));
    }

    #[message]
    fn unset(&mut self, name: String, ctx: &mut Ctx<Self>) -> bool {
        ctx.forget(name)
    }

    #[message]
    fn rung(&self) -> Vec<(String, SystemTime)> {
        self.rung.clone()
    }
}

/// Runs a check on three nodes whose entities leave memory soon.
fn simulate<F: Future<Output = ()> + Send + 'static>(
    faults: Faults,
    check: fn(Client, Entities<Bell>, Arc<Counts>) -> F,
) {
    Sim::new(3).faults(faults).lasting(Duration::ZERO).run(0..1, |run| {
        let counts = Arc::new(Counts::default());
        let provided = counts.clone();
        run.configure(move |_, config| config.provide(provided.clone()));
        run.setup(|client| async move {
            Ok(client.node().entities::<Bell>("bell").passivate_after(PRECISION).start().await?)
        });
        run.finally("the times are right", move |client| {
            let (bells, counts) = (Entities::clone(&client.program::<Entities<Bell>>()), counts.clone());
            async move {
                check(client, bells, counts).await;
                Ok(())
            }
        });
    });
}

/// Asserts that a bell has rung at these times, or a little later.
#[track_caller]
fn assert_times(rung: &[(String, SystemTime)], expected: &[SystemTime]) {
    let is_on_time = |((_, at), time): (&(_, SystemTime), &SystemTime)| time <= at && *at <= *time + PRECISION;
    assert!(rung.len() == expected.len() && rung.iter().zip(expected).all(is_on_time), "{rung:?}, not at {expected:?}");
}

#[test]
fn each_kind_of_reminder_fires_within_100_ms_of_its_time_and_loads_its_entity() {
    simulate(Faults::none(), |_, bells, counts| async move {
        let set = async |id: &str, when| bells.entity(id).set(id.to_owned(), when).await.unwrap();
        let now = set("now", When::now()).await;
        set("at", When::at(now + 3 * SECOND)).await;
        let every = set("every", When::every(2 * SECOND)).await;
        let cron = set("cron", When::cron("*/5 * * * * *", "Europe/Berlin").unwrap()).await;
        let eager = bells.entity("eager").unset("other".to_owned()).await.map(|_| now).unwrap();
        set("after", When::after(2 * SECOND)).await;
        sleep(SECOND).await;
        // An equal period keeps its time, and an equal delay begins again.
        let (_, after) = (set("every", When::every(2 * SECOND)).await, set("after", When::after(2 * SECOND)).await);
        let starts = counts.starts.load(Ordering::Relaxed);
        sleep(Duration::from_millis(5_500)).await;
        assert!(counts.starts.load(Ordering::Relaxed) >= starts + 4, "the entities have stayed in memory");
        let rung = async |id: &str| bells.entity(id).rung().await.unwrap();
        assert_times(&rung("now").await, &[now]);
        assert_times(&rung("at").await, &[now + 3 * SECOND]);
        assert_times(&rung("after").await, &[after + 2 * SECOND]);
        assert_times(&rung("every").await, &[2, 4, 6].map(|seconds| every + seconds * SECOND));
        assert_times(&rung("eager").await, &[eager + 4 * SECOND]);
        let second = cron.duration_since(SystemTime::UNIX_EPOCH).unwrap().as_secs();
        assert_times(
            &rung("cron").await[..1],
            &[SystemTime::UNIX_EPOCH + Duration::from_secs((second + 1).next_multiple_of(5))],
        );
    });
}

#[test]
fn entities_and_keys_expire_and_forget_cancels_a_slow_call() {
    simulate(Faults::none(), |_, bells, counts| async move {
        let keyed = bells.keyed("keyed", Key::new("key").keep(2 * SECOND));
        assert_eq!(keyed.ring(String::new()).await, Ok(1));
        bells.entity("idle").set("other".to_owned(), When::every(3 * SECOND + PRECISION)).await.unwrap();
        bells.entity("idle").touch().await.unwrap();
        for id in ["answered", "cancelled"] {
            bells.entity(id).set("slow".to_owned(), When::now()).await.unwrap();
        }
        sleep(SECOND / 2).await;
        assert_eq!(bells.entity("cancelled").unset("slow".to_owned()).await, Ok(true));
        bells.entity("idle").touch().await.unwrap();
        sleep(SECOND).await;
        let starts = counts.starts.load(Ordering::Relaxed);
        assert_eq!(keyed.ring(String::new()).await, Ok(1));
        assert_eq!(counts.starts.load(Ordering::Relaxed), starts, "`on_start` has run for a repetition");
        sleep(SECOND * 3 / 4).await;
        assert_eq!(bells.exists("idle").await, Ok(true));
        sleep(2 * SECOND).await;
        assert_eq!((bells.exists("idle").await, keyed.ring(String::new()).await), (Ok(false), Ok(2)));
        let rung = async |id: &str| bells.entity(id).rung().await.unwrap().len();
        assert_eq!((rung("answered").await, rung("cancelled").await, counts.calls.load(Ordering::Relaxed)), (2, 1, 1));
    });
}

#[test]
fn nodes_whose_clocks_differ_agree_on_the_time_and_fire_by_it() {
    simulate(Faults::none().with(FaultKind::ClockDifference), |client, bells, _| async move {
        let (ids, begun) = ((0..12).map(|number| number.to_string()), client.now());
        let first = bells.entity("first").set(String::new(), When::now()).await.unwrap();
        for id in ids.clone() {
            let now = bells.entity(id).set(String::new(), When::at(first + 2 * SECOND)).await.unwrap();
            assert!(
                now + PRECISION >= first && now <= first + (client.now() - begun) + PRECISION,
                "{now:?} after {first:?}"
            );
        }
        sleep(3 * SECOND).await;
        for id in ids {
            assert_times(&bells.entity(id).rung().await.unwrap(), &[first + 2 * SECOND]);
        }
    });
}

#[test]
fn a_subscription_shows_each_last_change_within_100_ms_and_keeps_no_entity_in_memory() {
    simulate(Faults::none(), |client, bells, counts| async move {
        let (bell, mut items, mut shown) = (bells.entity("watched"), bells.subscribe("watched", Rung), 0);
        for pause in 0..40 {
            // The second change meets each phase of the round that the first one has caused.
            let changes = async {
                bell.ring(String::new()).await.unwrap();
                sleep(Duration::from_millis(pause)).await;
                bell.ring(String::new()).await.map(|_| client.now()).unwrap()
            };
            let follow = async {
                while shown < 2 * (pause + 1) {
                    shown = items.next().await.unwrap().unwrap().len() as u64;
                }
            };
            let (changed_at, ()) = tokio::join!(changes, follow);
            assert!(client.now() <= changed_at + PRECISION, "after a pause of {pause} ms");
        }
        let starts = counts.starts.load(Ordering::Relaxed);
        assert!(tokio::time::timeout(12 * SECOND, items.next()).await.is_err());
        assert_eq!(counts.starts.load(Ordering::Relaxed), starts, "a renewal has loaded the entity");
        bell.ring(String::new()).await.unwrap();
        assert_eq!(
            (items.next().await.unwrap().unwrap().len(), counts.starts.load(Ordering::Relaxed)),
            (81, starts + 1)
        );
    });
}

#[tokio::test(start_paused = true)]
async fn an_actor_that_is_no_entity_gets_timers() {
    let kit = TestKit::new("bells");
    let bell = kit.spawn(Bell { rung: Vec::new() }).await.unwrap();
    let set = async |name: &str, when| bell.set(name.to_owned(), when).await.unwrap();
    let start = set("every", When::every(2 * SECOND)).await;
    set("once", When::after(SECOND)).await;
    set("once", When::after(3 * SECOND)).await;
    set("never", When::after(SECOND)).await;
    assert_eq!((bell.unset("never".to_owned()).await, bell.unset("never".to_owned()).await), (Ok(true), Ok(false)));
    sleep(SECOND).await;
    set("every", When::every(2 * SECOND)).await;
    sleep(4 * SECOND).await;
    assert_times(&bell.rung().await.unwrap(), &[2, 3, 4].map(|seconds| start + seconds * SECOND));
    bell.touch().await.unwrap();
    tokio::time::timeout(3 * SECOND, bell.stopped()).await.unwrap();
}

//! Simulations of a program with its own configuration and setup.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, SystemTime};

use casty::prelude::*;
use casty::testkit::sim::{FaultKind, Faults, Sim};

/// The number of the node that provides it.
struct Site(usize);

#[persistent]
struct Door {
    openings: u64,
}

#[actor(name = "program.Door")]
impl Door {
    fn new(_: EntityId) -> Self {
        Self { openings: 0 }
    }

    #[message]
    fn open(&mut self, ctx: &Ctx<Self>) -> (Option<usize>, SystemTime) {
        self.openings += 1;
        (ctx.provided::<Site>().map(|site| site.0), ctx.now())
    }

    #[message]
    async fn find(&self, name: String, ctx: &Ctx<Self>) -> Option<String> {
        ctx.entities::<Self>(&name).await.err().map(|error| error.to_string())
    }
}

struct Program {
    doors: Entities<Door>,
}

impl Program {
    async fn start(node: &Node) -> Result<Self, BoxError> {
        Ok(Self { doors: node.entities("door").start().await? })
    }
}

#[test]
fn each_process_gets_the_configuration_and_the_setup_and_its_clock_is_simulated() {
    let faults = Faults::none().with(FaultKind::Crash).with(FaultKind::Restart).longest(Duration::from_secs(1));
    let [configured, set_up, answers] = <[Arc<AtomicUsize>; 3]>::default();
    Sim::new(3).durable().faults(faults).lasting(Duration::from_secs(4)).run(0..2, |run| {
        let (configured, set_up, answers) = (configured.clone(), set_up.clone(), answers.clone());
        run.configure(move |node, config| {
            configured.fetch_add(1, Ordering::Relaxed);
            config.provide(Site(node)).data_dir("/no/such/folder")
        });
        run.setup(|client| async move { Program::start(client.node()).await });
        run.setup(move |client| {
            set_up.fetch_add(1, Ordering::Relaxed);
            async move { Ok(client.program::<Program>().doors.entity("front")) }
        });
        run.client(move |client| {
            let answers = answers.clone();
            async move {
                let (door, slack) = (client.program::<EntityRef<Door>>(), Duration::from_millis(2));
                while client.goes_on() {
                    let before = client.time_of_day();
                    if let Ok((site, now)) = door.open().await {
                        assert!(site.is_some_and(|node| node < 3), "{site:?}");
                        assert!(
                            before - slack <= now && now <= client.time_of_day() + slack,
                            "{now:?} after {before:?}"
                        );
                        answers.fetch_add(1, Ordering::Relaxed);
                    }
                    tokio::time::sleep(Duration::from_millis(50)).await;
                }
            }
        });
    });
    let [configured, set_up, answers] = [configured, set_up, answers].map(|count| count.load(Ordering::Relaxed));
    assert!(configured >= set_up && set_up > 2 * 3 && answers > 20, "{configured}, {set_up}, {answers}");
}

#[test]
fn a_setup_that_fails_ends_the_run_with_its_error() {
    let failure = Sim::new(1).find(0..1, |run| {
        run.setup(|client| async move { Ok(client.node().entities::<Door>("door").shards(0).start().await?) });
    });
    let failure = failure.expect_err("the run fails");
    assert!(failure.invariant == "the setup succeeds" && failure.to_string().contains("shards"), "{failure}");
}

#[test]
fn a_handler_waits_five_seconds_for_a_type_that_no_node_starts() {
    Sim::new(1).lasting(Duration::ZERO).run(0..1, |run| {
        run.setup(|client| async move { Program::start(client.node()).await });
        run.finally("the error names the type", |client| async move {
            let (door, begun) = (client.program::<Program>().doors.entity("front"), client.now());
            let error = door.find("dor".to_owned()).timeout(Duration::from_secs(9)).await.unwrap().unwrap();
            assert!(error.contains("does not know the entity type `dor`"), "{error}");
            assert_eq!((client.now() - begun).as_secs(), 5);
            Ok(())
        });
    });
}

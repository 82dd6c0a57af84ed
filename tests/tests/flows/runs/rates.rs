//! A flow reaches its `rate`, and does not exceed it.

use casty::testkit::sim::Sim;

use super::*;

const BACKLOG: usize = 100;

#[persistent]
#[derive(Default)]
struct Gateway {
    /// When each run made its first step, in milliseconds.
    starts: Vec<u64>,
}

impl Gateway {
    fn note_start(&mut self, ctx: &mut Ctx<Self>) {
        self.starts.push(ctx.now().duration_since(std::time::UNIX_EPOCH).unwrap().as_millis() as u64);
    }
}

#[actor(name = "runs.Gateway", messages = "runs.gateway")]
impl Gateway {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    #[flow(at_once = 20, rate = "1/s")]
    async fn slow(flow: &mut Run<'_, Self>, panics: bool) {
        assert!(!panics, "the run was told to panic");
        flow.with("start", Self::note_start).await;
    }

    #[flow(at_once = 20, rate = "700/s")]
    async fn fast(flow: &mut Run<'_, Self>) {
        flow.with("start", Self::note_start).await;
    }

    #[flow(at_once = 20)]
    async fn unlimited(flow: &mut Run<'_, Self>) {
        flow.with("start", Self::note_start).await;
    }

    #[message]
    fn enqueue(&mut self, has_rate: bool, ctx: &mut Ctx<Self>) {
        self.starts.clear();
        for _ in 0..BACKLOG {
            if has_rate {
                ctx.begin(Fast);
            } else {
                ctx.begin(Unlimited);
            }
        }
    }

    #[message]
    fn starts(&self) -> Vec<u64> {
        self.starts.clone()
    }
}

/// Returns how many runs of a backlog start in a second.
async fn runs_per_second(gateway: &EntityRef<Gateway>, has_rate: bool) -> u64 {
    gateway.enqueue(has_rate).await.unwrap();
    sleep(2 * SECOND).await;
    let starts = gateway.starts().await.unwrap();
    (BACKLOG as u64 - 1) * 1_000 / (starts[BACKLOG - 1] - starts[0])
}

#[tokio::test]
async fn a_rate_is_reached_although_its_interval_is_no_whole_millisecond() {
    let cluster = TestCluster::start().await;
    let reached = runs_per_second(&cluster.entities("gateway").await.entity("a"), true).await;
    assert!((690..=710).contains(&reached), "{reached}");
}

#[test]
fn a_rate_does_not_slow_a_flow_that_its_commits_keep_below_it() {
    static REACHED: Mutex<Vec<[u64; 2]>> = Mutex::new(Vec::new());
    static IS_MEASURING: AtomicBool = AtomicBool::new(false);
    let simulated = Sim::new(3).lasting(6 * SECOND).run_one(0, |run| {
        run.client(|client| async move {
            let gateway = client.node().entities("gateway").start().await.unwrap().entity("a");
            if !IS_MEASURING.swap(true, Ordering::Relaxed) {
                let reached = [runs_per_second(&gateway, false).await, runs_per_second(&gateway, true).await];
                REACHED.lock().push(reached);
            }
        });
    });
    simulated.unwrap();

    let [unlimited, limited] = REACHED.lock()[0];
    assert!(unlimited < 700 && limited >= unlimited * 85 / 100, "{limited} of {unlimited}");
}

#[tokio::test]
async fn runs_that_trickle_in_during_a_pause_start_at_their_rate_after_it() {
    for (level, flow) in [(4, Some("slow")), (3, None)] {
        let cluster = TestCluster::start().configure(|config| config.level_max(level)).await;
        let gateway = cluster.entities::<Gateway>("gateway").await.entity("a");
        cluster.node().monitor().pause("gateway", flow).await.unwrap();
        for _ in 0..5 {
            gateway.slow(false).await.unwrap();
            sleep(2 * SECOND).await;
        }

        cluster.node().monitor().resume("gateway", flow).await.unwrap();
        cluster.advance(MINUTE).await;
        let starts = gateway.starts().await.unwrap();
        assert!(starts.len() == 5 && starts.windows(2).all(|two| two[1] - two[0] >= 1_000), "{starts:?}");
    }
}

#[tokio::test]
async fn a_run_that_panics_at_its_start_holds_up_no_other() {
    let cluster = TestCluster::start().await;
    let gateway = cluster.entities::<Gateway>("gateway").await.entity("a");
    for panics in [false, true, false] {
        gateway.slow(panics).await.unwrap();
    }

    sleep(5 * SECOND).await;
    let starts = gateway.starts().await.unwrap();
    assert!(starts.len() == 2 && starts[1] - starts[0] < 2_500, "{starts:?}");
}

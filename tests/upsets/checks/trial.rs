//! Repeats a scenario, and upsets the run of one flow a little later each time, until the run finishes first.
//!
//! Each commit takes a tick, so a run spends at least that long in each step that waits. The targets of calls answer at once, so a deadline
//! that passes during a call takes effect after it, whereas a cancel can also withdraw the call.

use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeSet;
use std::time::{Duration, UNIX_EPOCH};

use casty::durable::RunState;
use casty::monitor::{MonitorError, RunQuery, RunSummary};
use casty::prelude::*;
use casty::testkit::{StartTestCluster, TestCluster};
use tokio::time::{advance, sleep, timeout};

use crate::log::Log;

pub(crate) const TICK: Duration = Duration::from_millis(10);

/// Longer than the deadline that `build.rs` gives to each flow.
const PAST_DEADLINE: Duration = Duration::from_secs(2 * 3_600);

const TICKS_MAX: u32 = 60;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Upset {
    Cancel,
    Deadline,
    /// An operator deletes the entity of the run, so no handler can refuse that.
    Delete,
}

/// One execution of a scenario.
pub(crate) struct Trial {
    entity_type: &'static str,
    flow: &'static str,
    /// The name of the flow's message, which all its versions share.
    wire_name: OnceCell<String>,
    upset: Upset,
    /// How many ticks the run gets before it is upset. With `None`, it is upset before its first step.
    ticks: Option<u32>,
    /// The run, as it was just before the upset.
    run: RefCell<Option<RunSummary>>,
    /// The steps in which the run has waited, if it has finished before the upset.
    waits: RefCell<BTreeSet<String>>,
    /// Whether a run may be left for an operator, because it is bound and needs its deleted entity.
    may_need_entity: Cell<bool>,
    log: Log,
}

/// Runs `scenario` with each upset at each step of the flow with this method. The scenario has to call [`Trial::upset_during`].
pub(crate) async fn check(
    entity_type: &'static str,
    flow: &'static str,
    scenario: impl AsyncFn(&Trial) -> Result<(), BoxError>,
) {
    for upset in [Upset::Cancel, Upset::Deadline, Upset::Delete] {
        check_with(upset, entity_type, flow, &scenario).await;
    }
}

/// The same with one kind of upset.
pub(crate) async fn check_with(
    upset: Upset,
    entity_type: &'static str,
    flow: &'static str,
    scenario: &impl AsyncFn(&Trial) -> Result<(), BoxError>,
) {
    let mut met = BTreeSet::new();
    for ticks in [None].into_iter().chain((0..TICKS_MAX).map(Some)) {
        let trial = Trial {
            entity_type,
            flow,
            wire_name: OnceCell::new(),
            upset,
            ticks,
            run: RefCell::default(),
            waits: RefCell::default(),
            may_need_entity: Cell::new(false),
            log: Log::default(),
        };
        let _recording = trial.log.record();
        scenario(&trial).await.unwrap();

        let run = trial.run.borrow().clone().expect("the scenario calls `upset_during`");
        if !trial.is_upset() {
            let waits = trial.waits.borrow();
            assert!(
                ticks.is_some() && waits.is_subset(&met),
                "the run has waited in {waits:?}, and was met in {met:?}"
            );
            return;
        }
        met.extend(run.step);
    }
    panic!("the run of `{flow}` does not finish; let the scenario end its waits, after `wait_for_step`");
}

impl Trial {
    pub(crate) fn cluster(&self) -> StartTestCluster {
        TestCluster::start().sync_time(TICK)
    }

    /// Returns whether the run was upset before it finished.
    pub(crate) fn is_upset(&self) -> bool {
        // A deadline may have cancelled the run by the time that it is read.
        self.run.borrow().as_ref().is_some_and(|run| !run.state.has_ended() || run.state == RunState::Cancelled)
    }

    /// Returns whether the entity of the run was deleted.
    pub(crate) fn has_deleted(&self) -> bool {
        self.upset == Upset::Delete && self.is_upset()
    }

    /// Allows the outcome that the guide describes for a bound run whose entity is deleted: it is listed as stuck.
    pub(crate) fn allow_run_without_entity(&self) {
        self.may_need_entity.set(true);
    }

    /// Returns shortly after a run of the flow has reached this step, or after the upset.
    pub(crate) async fn wait_for_step(&self, cluster: &TestCluster, step: &str) {
        while self.run.borrow().is_none() {
            let runs = self.runs(cluster).await.unwrap();
            if runs.iter().any(|run| !run.state.has_ended() && run.step.as_deref() == Some(step)) {
                break;
            }
            sleep(TICK).await;
        }
        sleep(2 * TICK).await;
    }

    /// Upsets the first run that `work` starts, lets hours pass, and checks what holds for each flow.
    pub(crate) async fn upset_during(&self, cluster: &TestCluster, work: impl IntoFuture) -> Result<(), BoxError> {
        self.upset_only(cluster, work).await?;
        self.check_end(cluster).await
    }

    /// The same without the checks. The result of `work` is dropped, because its calls may fail after the upset.
    pub(crate) async fn upset_only(&self, cluster: &TestCluster, work: impl IntoFuture) -> Result<(), BoxError> {
        cluster.settle().await;
        // The pause keeps the run from getting a head start.
        let pause = cluster.node().monitor().pause(self.entity_type, Some(self.flow)).await?;
        self.wire_name.set(pause.flow.unwrap())?;
        let earlier = self.runs(cluster).await?;

        let (_, upset) = tokio::join!(work.into_future(), self.upset_next_run(cluster, &earlier));
        upset?;

        // `check_end` judges stuck work.
        let _ = cluster.try_advance(PAST_DEADLINE).await;
        Ok(())
    }

    async fn runs(&self, cluster: &TestCluster) -> Result<Vec<RunSummary>, BoxError> {
        let mut query = RunQuery::default();
        query.entity_type = Some(self.entity_type.to_owned());
        query.flow = self.wire_name.get().cloned();

        let monitor = cluster.node().monitor();
        match monitor.runs(&query).await {
            Ok(list) => Ok(list.runs),
            // A jump of the clock makes a request time out.
            Err(_) => Ok(monitor.runs(&query).await?.runs),
        }
    }

    async fn next_run(&self, cluster: &TestCluster, earlier: &[RunSummary]) -> Result<RunSummary, BoxError> {
        loop {
            let runs = self.runs(cluster).await?;
            if let Some(run) = runs.into_iter().find(|run| earlier.iter().all(|other| other.name != run.name)) {
                return Ok(run);
            }
            sleep(TICK).await;
        }
    }

    async fn upset_next_run(&self, cluster: &TestCluster, earlier: &[RunSummary]) -> Result<(), BoxError> {
        let monitor = cluster.node().monitor();
        let run = timeout(TICKS_MAX * TICK, self.next_run(cluster, earlier)).await.expect("`work` starts a run")?;
        if self.upset == Upset::Deadline {
            self.approach_deadline(cluster, &run).await?;
        }
        let resume = monitor.resume(self.entity_type, Some(self.flow));

        let Some(ticks) = self.ticks else {
            self.upset(cluster, run).await?;
            resume.await?;
            return Ok(());
        };
        let upset = async {
            sleep(ticks * TICK).await;
            let runs = self.runs(cluster).await?;
            self.upset(cluster, runs.into_iter().find(|other| other.name == run.name).unwrap()).await
        };
        let (resumed, upset) = tokio::join!(resume, upset);
        resumed?;
        upset
    }

    /// Lets the deadline of a paused run come so near that the run has only its ticks left.
    async fn approach_deadline(&self, cluster: &TestCluster, run: &RunSummary) -> Result<(), BoxError> {
        let details = cluster.node().monitor().run(&run.name).await?;
        let deadline = UNIX_EPOCH + Duration::from_millis(details.deadline_ms.unwrap());
        let start = deadline - self.ticks.map_or(Duration::ZERO, |ticks| ticks * TICK + TICK / 2);

        // The node gets a moment to recover from the jump.
        advance(start.duration_since(cluster.now())? - 10 * TICK).await;
        sleep(10 * TICK).await;
        Ok(())
    }

    async fn upset(&self, cluster: &TestCluster, run: RunSummary) -> Result<(), BoxError> {
        let monitor = cluster.node().monitor();
        self.run.replace(Some(run.clone()));
        if !self.is_upset() {
            let steps = monitor.run(&run.name).await?.steps;
            self.waits.replace(
                steps.into_iter().filter(|step| step.began_ms != step.ended_ms).map(|step| step.name).collect(),
            );
            return Ok(());
        }

        match self.upset {
            // The run may finish meanwhile, and delete its entity.
            Upset::Cancel => match monitor.cancel_run(&run.name).await {
                Ok(_) | Err(MonitorError::Refused(_)) => {}
                Err(error) => return Err(error.into()),
            },
            // The deadline passes by itself.
            Upset::Deadline => {}
            Upset::Delete => match monitor.delete(self.entity_type, run.name.id.as_str()).await {
                Ok(()) | Err(MonitorError::NotFound(_)) => {}
                Err(error) => return Err(error.into()),
            },
        }
        Ok(())
    }

    /// Checks what holds for each flow: no work is left, no effect remains against an outcome, and casty has not warned of a `with`.
    async fn check_end(&self, cluster: &TestCluster) -> Result<(), BoxError> {
        let monitor = cluster.node().monitor();
        let may_be_stuck = self.has_deleted() && self.may_need_entity.get();
        for run in monitor.runs(&RunQuery::default()).await?.runs {
            assert!(run.state.has_ended() || may_be_stuck && run.is_stuck, "{run:?}");
            // The earlier rounds of a loop stay by design.
            let is_loop = monitor.run(&run.name).await?.round > 0;
            assert!(run.state != RunState::Cancelled || run.left == 0 || is_loop, "{run:?}");
        }
        for stuck in monitor.stuck().await?.stuck {
            assert!(may_be_stuck && stuck.reason.contains("its entity was deleted"), "{stuck:?}");
        }

        assert_eq!(self.log.lines_with("a cancel would keep the change"), [""; 0]);
        Ok(())
    }
}

impl Drop for Trial {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let step = self.run.take().and_then(|run| run.step);
            eprintln!(
                "the flow `{}`, with {:?} after {:?} ticks, in the step {step:?}",
                self.flow, self.upset, self.ticks
            );
        }
    }
}

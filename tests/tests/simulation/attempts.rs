//! Long attempts under moves, splits, restarts and crashes, while callers interrupt and cancel them.

use std::sync::Arc;
use std::time::Duration;

use casty::durable::{RunId, RunState};
use casty::prelude::*;
use casty::testkit::sim::{Client, FaultKind, Faults, Scenario, Sim};
use casty_tests::assistant::*;
use casty_tests::thorough::repetitions;
use parking_lot::Mutex;
use tokio::time::{interval, timeout};

/// It is below the default `drain_timeout`, and long enough for several moves.
const ATTEMPT_MS_MAX: u64 = 8_000;

/// It is below the time that the simulator gives one check.
const CHECK_WAIT: Duration = Duration::from_secs(25);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Wish {
    Nothing,
    Interrupt,
    Cancel,
}

#[derive(Clone, Copy, Debug)]
struct Asked {
    prompt: Prompt,
    run: RunId<Answer>,
    wish: Wish,
}

#[derive(Clone, Default)]
struct Workload {
    model: Model,
    asked: Arc<Mutex<Vec<Asked>>>,
    /// Whether nothing fails, so that no attempt may wait, repeat or overlap another.
    is_orderly: bool,
}

impl Workload {
    fn add_to(self, run: &mut Scenario) {
        let model = self.model.clone();
        run.configure(move |_, config| config.provide(model.clone()));
        run.setup(|client| async move { Ok(client.node().entities::<Assistant>("assistant").start().await?) });
        let workload = self.clone();
        run.client(move |client| workload.clone().ask(client));
        if !self.is_orderly {
            // The backoff of an attempt that has lost several nodes in a row is longer than one check may take.
            for _ in 0..20 {
                run.finally("the runs get time to finish", wait_for_runs);
            }
        }
        run.finally("each attempt has one result", move |client| self.clone().check(client));
    }

    async fn ask(self, mut client: Client) {
        let assistants = client.program::<Entities<Assistant>>();
        let mut pace = interval(Duration::from_millis(150));
        let mut id = client.number() << 32;
        while client.goes_on() {
            pace.tick().await;
            id += 1;
            // Short attempts often end in the middle of a handover.
            let longest = if client.random(0..2) == 0 { 100 } else { ATTEMPT_MS_MAX };
            let takes = Duration::from_millis(client.random(0..longest));
            let prompt = Prompt { id, takes, listens: client.random(0..4) > 0, fails_once: client.random(0..8) == 0 };

            let began = client.now();
            let Ok(run) = assistants.entity(id.to_string()).answer(prompt).await else { continue };
            let mut looks = interval(Duration::from_millis(20));
            while self.is_orderly && self.model.tries(id).is_empty() {
                looks.tick().await;
                if client.now() > began + Duration::from_secs(1) {
                    return client.violates("a new run starts within a second", format!("{prompt:?}"));
                }
            }
            self.asked.lock().push(Asked { prompt, run, wish: Wish::Nothing });

            // A failed request may still take effect, and the check allows both.
            match self.choose_wish(&mut client) {
                Asked { prompt, wish: Wish::Interrupt, .. } => _ = assistants.ask(prompt.id.to_string(), Hush).await,
                Asked { prompt, run, wish: Wish::Cancel } => _ = assistants.cancel(prompt.id.to_string(), run).await,
                Asked { wish: Wish::Nothing, .. } => {}
            }
        }
    }

    /// Picks one of the recent runs, and may give it a wish.
    fn choose_wish(&self, client: &mut Client) -> Asked {
        let mut asked = self.asked.lock();
        let count = asked.len() as u64;
        let chosen = &mut asked[client.random(count.saturating_sub(50)..count) as usize];
        if chosen.wish == Wish::Nothing {
            chosen.wish = [Wish::Interrupt, Wish::Cancel, Wish::Nothing, Wish::Nothing][client.random(0..4) as usize];
        }
        *chosen
    }

    async fn check(self, client: Client) -> Result<(), String> {
        let assistants = client.program::<Entities<Assistant>>();
        let all = self.asked.lock().clone();
        for asked in all {
            if let Err(fault) = self.check_run(&assistants, asked).await {
                return Err(format!("{fault}: {asked:?} with {:?}", self.model.tries(asked.prompt.id)));
            }
        }
        Ok(())
    }

    fn overlapping_tries(&self) -> usize {
        let asked = self.asked.lock();
        asked.iter().flat_map(|asked| self.model.tries(asked.prompt.id)).filter(|it| it.overlaps).count()
    }

    async fn check_run(&self, assistants: &Entities<Assistant>, asked: Asked) -> Result<(), BoxError> {
        let Asked { prompt, run, wish } = asked;
        let id = &*prompt.id.to_string();
        let outcome = timeout(CHECK_WAIT, assistants.outcome(id, run)).await??;
        let answers = assistants.entity(id).answers().await?;
        let tries = self.model.tries(prompt.id);

        let is_right = match &outcome {
            Ok(Ok(text)) => answers == [(prompt.id, *text)] && (*text == Text::Whole || wish == Wish::Interrupt),
            Ok(Err(_)) => false,
            Err(_) => {
                wish == Wish::Cancel
                    && answers.is_empty()
                    && (tries.is_empty() || self.model.undone(prompt.id).is_some())
            }
        };
        if !is_right {
            return Err(format!("it has {outcome:?} and the answers {answers:?}").into());
        }
        if tries.iter().any(|it| it.key != tries[0].key || it.failures > u32::from(prompt.fails_once)) {
            return Err("a try has another key, or a failure was counted that did not happen".into());
        }
        if self.is_orderly && tries.iter().any(|it| it.overlaps) {
            return Err("two tries overlap".into());
        }
        if self.is_orderly && (0..).zip(&tries).any(|(earlier, it)| it.failures != earlier) {
            return Err("a try was repeated".into());
        }
        Ok(())
    }
}

async fn wait_for_runs(client: Client) -> Result<(), String> {
    let assistants = client.program::<Entities<Assistant>>();
    let mut unfinished = assistants.runs::<Answer>().in_state(RunState::Open).in_state(RunState::Undoing);
    let waiting = async {
        while let Some(Ok(run)) = unfinished.next().await {
            _ = assistants.outcome(run.entity, run.id).await;
        }
    };
    _ = timeout(CHECK_WAIT, waiting).await;
    Ok(())
}

#[test]
fn planned_changes_neither_repeat_an_attempt_nor_delay_a_new_run() {
    for sim in [Sim::new(3), Sim::new(3).durable()] {
        sim.faults(Faults::orderly()).run(0..repetitions(1, 60), |run| {
            Workload { is_orderly: true, ..Workload::default() }.add_to(run);
        });
    }
}

#[test]
fn crashes_among_moves_overlap_only_the_tries_of_a_leader_that_has_lost_its_majority() {
    let kinds = [FaultKind::Move, FaultKind::Split, FaultKind::Restart, FaultKind::Crash];
    let sim = Sim::new(3).durable().faults(kinds.into_iter().fold(Faults::none(), Faults::with));
    for seed in 0..repetitions(1, 60) {
        let workload = Workload::default();
        let passed =
            sim.run_one(seed, |run| workload.clone().add_to(run)).unwrap_or_else(|failure| panic!("{failure}"));

        // Such a leader keeps its tries until it hears of its successor, and then logs how many it drops.
        let mut dropped = 0;
        for line in passed.lines.iter().map(ToString::to_string) {
            if line.contains("has lost the group or its majority") {
                dropped += line.rsplit_once("calls=").unwrap().1.parse::<usize>().unwrap();
            }
        }
        assert!(workload.overlapping_tries() <= dropped, "seed {seed}: two tries overlap");
    }
}

#[test]
fn each_attempt_gets_one_result_under_all_faults() {
    // A clock that is an hour ahead would pass the deadline of the runs.
    let faults = Faults::with_disks().without(FaultKind::ClockDifference);
    Sim::new(3).durable().faults(faults).run(0..repetitions(1, 60), |run| Workload::default().add_to(run));
}

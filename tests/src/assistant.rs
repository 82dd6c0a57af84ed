//! An entity whose flows make long calls to a model, and a model that records each of these calls.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use casty::durable::{Attempt, Flow, GaveUp, Interruption, InvocationId, Retry, Run, RunId, When};
use casty::prelude::*;
use futures_util::TryFutureExt;
use futures_util::future::OptionFuture;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

const ONE_HOUR: Retry = Retry::times(2).timeout(Duration::from_secs(3_600));

/// A question to the model.
#[message]
#[derive(Clone, Copy, Debug, Default)]
pub struct Prompt {
    /// Tells it from other prompts.
    pub id: u64,
    /// How long the whole answer takes.
    pub takes: Duration,
    /// Whether the call returns early when it is interrupted.
    pub listens: bool,
    /// Whether the first try fails after its time.
    pub fails_once: bool,
}

/// An answer of the model.
#[message]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Text {
    /// The call took its whole time.
    Whole,
    /// The call was interrupted.
    Partial,
}

/// One call of the model.
#[derive(Clone, Debug)]
pub struct Try {
    /// Its idempotency key.
    pub key: InvocationId,
    /// The failures that casty had counted before it.
    pub failures: u32,
    /// When it started, by the clock of its node.
    pub started: Instant,
    /// When its future returned or was dropped.
    pub ended: Option<Instant>,
    /// Whether an earlier try was still running when it started.
    pub overlaps: bool,
}

/// The other system. Its clones share their records.
#[derive(Clone, Debug, Default)]
pub struct Model {
    tries: Arc<Mutex<BTreeMap<u64, Vec<Try>>>>,
    undos: Arc<Mutex<BTreeMap<u64, Option<Text>>>>,
}

/// Records the end of a try when it is dropped.
struct Running {
    model: Model,
    prompt: u64,
    position: usize,
}

impl Drop for Running {
    fn drop(&mut self) {
        self.model.tries.lock().entry(self.prompt).or_default()[self.position].ended = Some(Instant::now());
    }
}

impl Model {
    /// Returns the calls for a prompt.
    pub fn tries(&self, prompt: u64) -> Vec<Try> {
        self.tries.lock().get(&prompt).cloned().unwrap_or_default()
    }

    /// Returns the value that the undo of a prompt has got, if that undo has finished.
    pub fn undone(&self, prompt: u64) -> Option<Option<Text>> {
        self.undos.lock().get(&prompt).copied()
    }

    fn start(&self, prompt: u64, Attempt { key, failures, .. }: Attempt) -> Running {
        let mut all = self.tries.lock();
        let tries = all.entry(prompt).or_default();
        let overlaps = tries.iter().any(|earlier| earlier.ended.is_none());
        tries.push(Try { key, failures, started: Instant::now(), ended: None, overlaps });
        Running { model: self.clone(), prompt, position: tries.len() - 1 }
    }

    async fn generate(
        self: Arc<Self>,
        prompt: Prompt,
        attempt: Attempt,
        stop: Option<Interruption>,
    ) -> Result<Text, String> {
        let _running = self.start(prompt.id, attempt);
        tokio::select! {
            biased;
            Some(()) = OptionFuture::from(stop.map(|stop| stop.requested())), if prompt.listens => Ok(Text::Partial),
            () = sleep(prompt.takes) => {
                if prompt.fails_once && attempt.failures == 0 { Err("overloaded".to_owned()) } else { Ok(Text::Whole) }
            }
        }
    }

    /// It would end without its effect if it got the signal.
    async fn undo(self: Arc<Self>, prompt: u64, value: Option<Text>, stop: Interruption) -> Result<(), String> {
        if tokio::time::timeout(Duration::from_millis(100), stop.requested()).await.is_err() {
            self.undos.lock().insert(prompt, value);
        }
        Ok(())
    }
}

/// Stores the answers of the model.
#[persistent]
#[derive(Debug, Default)]
pub struct Assistant {
    answers: Vec<(u64, Text)>,
}

#[actor(name = "tests.Assistant", messages = "tests.assistant")]
impl Assistant {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    /// Asks the model in a step that can be cancelled, and stores the answer.
    #[flow(deadline = "10m")]
    pub async fn answer(flow: &mut Run<'_, Self>, prompt: Prompt) -> Result<Text, GaveUp> {
        let model = flow.provided::<Model>().expect("the test provides it");
        let stop = flow.interruption();
        let text = flow
            .attempt("model", ONE_HOUR, |attempt| model.clone().generate(prompt, attempt, Some(stop.clone())))
            .undo_with(|undo| model.clone().undo(prompt.id, undo.value, stop.clone()))
            .await?;
        flow.with("store", |assistant, _| assistant.answers.push((prompt.id, text))).await;
        Ok(text)
    }

    /// Asks the model twice in each round, past the point of no return.
    #[flow]
    pub async fn discuss(
        flow: &mut Run<'_, Self>,
        prompt: Prompt,
        rounds: u8,
        interrupts_itself: bool,
    ) -> Result<(), GaveUp> {
        let model = flow.provided::<Model>().expect("the test provides it");
        let stop = flow.interruption();
        if interrupts_itself {
            flow.with("interrupt", |_, ctx| ctx.interrupt_flow::<Discuss>()).await;
        }
        for _ in 0..2 {
            let generate = |attempt| model.clone().generate(prompt, attempt, Some(stop.clone()));
            let text = flow.attempt("model", ONE_HOUR, generate).await?;
            flow.with("store", |assistant, _| assistant.answers.push((prompt.id, text))).await;
        }
        if rounds > 1 {
            return flow.again(Discuss { prompt, rounds: rounds - 1, interrupts_itself: false }).await;
        }
        Ok(())
    }

    /// Asks the model for a value of this size.
    #[flow]
    pub async fn draw(flow: &mut Run<'_, Self>, prompt: Prompt, bytes: usize) -> Result<usize, GaveUp> {
        let model = flow.provided::<Model>().expect("the test provides it");
        let draw = |attempt| model.clone().generate(prompt, attempt, None).map_ok(move |_| "x".repeat(bytes));
        Ok(flow.attempt("model", ONE_HOUR, draw).await?.len())
    }

    /// Returns whether the run was interrupted before a pause of a minute, and after it.
    #[flow]
    #[allow(clippy::result_unit_err, reason = "a flow returns a `Result`, and this one never fails")]
    pub async fn ponder(flow: &mut Run<'_, Self>) -> Result<[bool; 2], ()> {
        let before = flow.with("before", |_, ctx| ctx.is_interrupted()).await;
        flow.sleep("pause", When::after(Duration::from_secs(60))).await;
        Ok([before, flow.with("after", |_, ctx| ctx.is_interrupted()).await])
    }

    /// Asks the model in the older form of flows.
    #[message(flow)]
    pub async fn consult(flow: &mut Flow<'_, Self>, prompt: Prompt) {
        let model = flow.provided::<Model>().expect("the test provides it");
        let text = flow.run("model", |_, attempt| model.generate(prompt, attempt, None)).await;
        flow.with("store", |assistant, _| assistant.answers.push((prompt.id, text))).await;
    }

    /// Interrupts the running runs.
    #[message]
    pub fn hush(&mut self, ctx: &mut Ctx<Self>) {
        ctx.interrupt_flow::<Answer>();
        ctx.interrupt_flow::<Discuss>();
        ctx.interrupt_flow::<Ponder>();
    }

    /// Interrupts one run.
    #[message]
    pub fn hush_one(&mut self, run: RunId<Answer>, ctx: &mut Ctx<Self>) {
        ctx.interrupt_run(run);
    }

    /// Deletes the entity.
    #[message]
    pub fn retire(&mut self, ctx: &mut Ctx<Self>) {
        ctx.delete();
    }

    /// Returns the stored answers.
    #[message]
    pub fn answers(&self) -> Vec<(u64, Text)> {
        self.answers.clone()
    }
}

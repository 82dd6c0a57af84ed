//! Attempts that return early, because their run is interrupted or cancelled.

use casty::durable::{CancelCause, GaveUp, Outcome, RunId};
use casty::prelude::*;
use casty::testkit::TestCluster;
use casty_tests::assistant::*;
use casty_tests::cluster::Cluster;

use crate::stage::{HOUR, SECOND};

struct Chat {
    cluster: TestCluster,
    model: Model,
    assistants: Entities<Assistant>,
    ann: EntityRef<Assistant>,
}

fn prompt(id: u64) -> Prompt {
    Prompt { id, takes: 30 * SECOND, listens: true, fails_once: false }
}

impl Chat {
    async fn open() -> Self {
        let model = Model::default();
        let cluster = TestCluster::start().provide(model.clone()).await;
        let assistants = cluster.entities::<Assistant>("assistant").await;
        Self { ann: assistants.entity("ann"), cluster, model, assistants }
    }

    /// Starts a run, and lets two seconds pass.
    async fn ask(&self, prompt: Prompt) -> RunId<Answer> {
        let run = self.ann.answer(prompt).await.unwrap();
        self.cluster.advance(2 * SECOND).await;
        run
    }

    async fn outcome(&self, run: RunId<Answer>) -> Outcome<Result<Text, GaveUp>> {
        self.assistants.outcome("ann", run).await.unwrap()
    }

    /// Returns how many seconds each call for a prompt has taken.
    fn seconds(&self, prompt: u64) -> Vec<u64> {
        let took = |it: &Try| (it.ended.unwrap() - it.started).as_secs_f64().round() as u64;
        self.model.tries(prompt).iter().map(took).collect()
    }
}

#[tokio::test]
async fn an_interrupted_attempt_returns_its_partial_value_and_its_flow_continues() {
    let chat = Chat::open().await;
    let running = chat.ask(prompt(1)).await;
    let queued = chat.ann.answer(prompt(2)).await.unwrap();
    let interrupted_in_queue = chat.ann.answer(prompt(3)).await.unwrap();

    chat.ann.hush_one(interrupted_in_queue).await.unwrap();
    chat.ann.hush().await.unwrap();

    assert_eq!(chat.outcome(running).await, Ok(Ok(Text::Partial)));
    chat.ann.hush_one(running).await.unwrap();
    assert_eq!(chat.outcome(queued).await, Ok(Ok(Text::Whole)));
    assert_eq!(chat.outcome(interrupted_in_queue).await, Ok(Ok(Text::Partial)));
    assert_eq!([1, 2, 3].map(|id| chat.seconds(id)), [[2], [30], [0]]);
    assert_eq!(chat.ann.answers().await.unwrap(), [(1, Text::Partial), (2, Text::Whole), (3, Text::Partial)]);
}

#[tokio::test]
async fn past_the_point_of_no_return_only_an_interruption_signals_and_it_lasts_for_one_round() {
    let chat = Chat::open().await;
    let run = chat.ann.discuss(prompt(1), 2, false).await.unwrap();
    chat.cluster.advance(2 * SECOND).await;
    chat.ann.hush().await.unwrap();
    chat.cluster.advance(2 * SECOND).await;
    chat.assistants.cancel("ann", run).await.unwrap();

    assert_eq!(chat.assistants.outcome("ann", run).await.unwrap(), Ok(Ok(())));
    assert_eq!(chat.seconds(1), [2, 0, 30, 30]);
}

#[tokio::test]
async fn a_step_sees_an_interruption_that_no_attempt_has_seen() {
    let chat = Chat::open().await;
    let run = chat.ann.ponder().await.unwrap();
    chat.cluster.advance(2 * SECOND).await;
    chat.ann.hush().await.unwrap();

    assert_eq!(chat.assistants.outcome("ann", run).await.unwrap(), Ok(Ok([false, true])));
}

#[tokio::test]
async fn a_step_can_interrupt_its_own_run() {
    let chat = Chat::open().await;
    let run = chat.ann.discuss(prompt(1), 1, true).await.unwrap();

    assert_eq!(chat.assistants.outcome("ann", run).await.unwrap(), Ok(Ok(())));
    assert_eq!(chat.seconds(1), [0, 0]);
}

#[tokio::test]
async fn a_cancel_a_deadline_and_a_delete_give_the_signal_and_the_undo_gets_the_partial_value() {
    let chat = Chat::open().await;
    let run = chat.ask(prompt(1)).await;
    chat.assistants.cancel("ann", run).await.unwrap();
    assert_eq!(chat.outcome(run).await.unwrap_err().cause, CancelCause::Program);

    let run = chat.ask(Prompt { takes: HOUR / 2, ..prompt(2) }).await;
    assert_eq!(chat.outcome(run).await.unwrap_err().cause, CancelCause::Deadline);

    let run = chat.ask(prompt(3)).await;
    chat.ann.retire().await.unwrap();
    assert_eq!(chat.outcome(run).await.unwrap_err().cause, CancelCause::Deleted);

    assert_eq!([1, 2, 3].map(|id| chat.seconds(id)), [[2], [600], [2]]);
    assert_eq!([1, 2, 3].map(|id| chat.model.undone(id)), [Some(Some(Text::Partial)); 3]);
}

#[tokio::test]
async fn an_attempt_that_does_not_listen_ignores_an_interruption_and_has_ten_seconds_after_a_cancel() {
    let chat = Chat::open().await;
    let run = chat.ask(Prompt { listens: false, ..prompt(1) }).await;
    chat.ann.hush().await.unwrap();
    chat.cluster.advance(13 * SECOND).await;
    chat.assistants.cancel("ann", run).await.unwrap();

    chat.outcome(run).await.unwrap_err();
    assert_eq!(chat.seconds(1), [25]);
    assert_eq!(chat.model.undone(1), Some(None), "an undo gets no signal");
}

#[tokio::test(start_paused = true)]
async fn no_run_is_interrupted_while_older_nodes_may_return() {
    let cluster = Cluster::start_paused(1, |config| config.level_max(3)).await;
    let ann = cluster.entities::<Assistant>("assistant").await.remove(0).entity("ann");

    let error = ann.hush().await.unwrap_err();
    assert!(matches!(&error, AskError::Unavailable { reason } if reason.contains("0.1.4")), "{error}");
}

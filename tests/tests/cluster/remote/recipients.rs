//! Tests the references that entities and actors hand to each other.

use casty::prelude::*;
use casty_tests::cluster::Cluster;
use casty_tests::log::Log;

#[message]
struct Answer;

#[persistent]
struct Poll {
    answers: u32,
    listener: Option<Recipient<Answer>>,
}

#[actor(name = "recipients.Poll")]
impl Poll {
    fn new(_: EntityId) -> Self {
        Self { answers: 0, listener: None }
    }

    #[handler]
    fn answer(&mut self, _: Answer) {
        self.answers += 1;
    }

    #[message]
    fn answers(&self) -> u32 {
        self.answers
    }

    #[message]
    fn listen(&mut self, listener: Recipient<Answer>) {
        self.listener = Some(listener);
    }

    /// Sends a reference that cannot be encoded, which only shows after the handler.
    #[message]
    async fn pass_on_local(&mut self, ctx: &mut Ctx<Self>) {
        let local = ctx.system().spawn(LocalOnly).await.unwrap();
        ctx.myself().listen(local.recipient()).send().await.unwrap();
    }
}

struct LocalOnly;

#[actor(local)]
impl LocalOnly {
    #[handler]
    fn answer(&mut self, _: Answer) {}
}

#[tokio::test(start_paused = true)]
async fn the_error_for_a_reference_to_a_local_actor_says_why_and_advises_no_retry() {
    let log = Log::default();
    let _recording = log.record();
    let cluster = Cluster::start_paused(1, |config| config).await;
    let poll = cluster.entities::<Poll>("poll").await[0].entity("lunch");
    let local = cluster.node(0).spawn(LocalOnly).await.unwrap();

    let asked = poll.listen(local.recipient()).await.unwrap_err();
    let sent = poll.listen(local.recipient()).send().await.unwrap_err();
    assert!(matches!(asked, AskError::UnsupportedFormat { .. }), "{asked:?}");
    for error in [asked.to_string(), sent.to_string()] {
        assert!(error.contains("`#[actor(local)]`") && !error.contains("again"), "{error}");
    }

    let mut dead_letters = cluster.node(0).dead_letters().subscribe();
    poll.pass_on_local().await.unwrap();
    dead_letters.recv().await.unwrap();
    assert_eq!(log.lines_with("`#[actor(local)]`").len(), 1);
}

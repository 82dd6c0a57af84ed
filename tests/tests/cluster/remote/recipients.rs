//! Tests the references that entities and actors hand to each other.

use casty::prelude::*;
use casty_tests::cluster::{Cluster, DEADLINE, eventually};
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

    /// Returns the error of a send to the listener.
    #[message]
    fn notify(&mut self) -> Option<String> {
        self.listener.as_ref().unwrap().try_send(Answer).err().map(|error| format!("{error:?}"))
    }

    #[message]
    async fn notify_voter(&mut self, voter: ActorRef<Voter>) -> bool {
        voter.send(Answer).await.is_ok()
    }

    /// Sends a reference that cannot be encoded, which only shows after the handler.
    #[message]
    async fn pass_on_local(&mut self, ctx: &mut Ctx<Self>) {
        let local = ctx.system().spawn(LocalOnly).await.unwrap();
        ctx.myself().listen(local.recipient()).send().await.unwrap();
    }
}

struct Voter;

#[actor(name = "recipients.Voter")]
impl Voter {
    #[handler]
    fn answer(&mut self, _: Answer) {}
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

#[tokio::test(start_paused = true)]
async fn an_entity_learns_that_an_actor_has_stopped() {
    let cluster = Cluster::start_paused(3, |config| config).await;
    let polls = cluster.entities::<Poll>("poll").await;

    for (number, node) in cluster.live() {
        let poll = polls[number].entity("lunch");
        let voter = node.spawn(Voter).await.unwrap();
        poll.listen(voter.recipient()).await.unwrap();
        assert_eq!(poll.notify().await, Ok(None));
        voter.stop();
        voter.stopped().await;

        // Another node reports the end when it gets the next message.
        poll.notify().await.unwrap();
        cluster.quiet().await;
        assert_eq!(poll.notify().await, Ok(Some("Stopped(..)".to_owned())), "on node {number}");
        assert_eq!(poll.notify_voter(voter).await, Ok(false), "on node {number}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_entity_learns_that_the_node_of_an_actor_has_gone() {
    let mut cluster = Cluster::start_paused(3, |config| config).await;
    let polls = cluster.entities::<Poll>("poll").await;
    // The entity moves too, so its next instance has only the stored address.
    let lost = cluster.leader_of(polls[0].group_of("lunch"), 0).await;
    let voter = cluster.node(lost).spawn(Voter).await.unwrap();
    polls[lost].entity("lunch").listen(voter.recipient()).await.unwrap();

    cluster.crash(lost);
    eventually(DEADLINE, "the node is down", || cluster.live().all(|(_, node)| node.members().len() == 2)).await;

    let error = polls[cluster.other_than(&[lost])].entity("lunch").notify().await.unwrap();
    assert!(error.as_ref().is_some_and(|error| error.contains("its node is down")), "{error:?}");
}

//! Tests full mailboxes and stashed messages.

use casty::actor::DeadReason;
use casty::prelude::*;
use casty::{Overflow, SendError};
use tokio::sync::oneshot;

use crate::support::{Reader, Work, Worker, diary, soon};

/// Returns a busy worker with a mailbox for two messages. The worker becomes free when the returned sender is used.
async fn full(overflow: Overflow) -> (ActorSystem, ActorRef<Worker>, Reader, oneshot::Sender<()>) {
    let system = ActorSystem::new("test");
    let (notes, mut read) = diary();
    let worker = system.spawn(Worker::new("w", &notes)).mailbox(2).overflow(overflow).await.unwrap();
    let (open, gate) = oneshot::channel();
    worker.wait(gate).send().await.unwrap();
    read.expect(&["w made", "w starts", "w waits"]).await;
    (system, worker, read, open)
}

#[tokio::test(start_paused = true)]
async fn overflow_fail_returns_the_message_to_the_sender_and_an_error_to_the_caller() {
    let (system, worker, mut read, open) = full(Overflow::Fail).await;
    worker.work(1).send().await.unwrap();
    worker.work(2).send().await.unwrap();
    assert!(matches!(worker.work(3).send().await, Err(SendError::Full(_))));
    assert_eq!(worker.work(4).await, Err(AskError::MailboxFull));
    open.send(()).unwrap();
    read.expect(&["w works 1", "w works 2"]).await;
    assert_eq!(soon(worker.work(5)).await, Ok(2));
    assert_eq!(system.dead_letters().total(), 0, "messages that are returned to the sender are not dead letters");
}

#[tokio::test(start_paused = true)]
async fn overflow_drop_newest_keeps_the_queued_messages() {
    let (system, worker, mut read, open) = full(Overflow::DropNewest).await;
    worker.work(1).send().await.unwrap();
    worker.work(2).send().await.unwrap();
    worker.work(3).send().await.unwrap();
    assert_eq!(soon(worker.work(4)).await, Err(AskError::MailboxFull));
    open.send(()).unwrap();
    read.expect(&["w works 1", "w works 2"]).await;
    assert_eq!(system.dead_letters().count(DeadReason::Displaced), 2);
}

#[tokio::test(start_paused = true)]
async fn overflow_drop_oldest_keeps_the_new_message() {
    let (system, worker, mut read, open) = full(Overflow::DropOldest).await;
    let asked =
        async { tokio::join!(worker.work(1), worker.work(2), worker.work(3), async { open.send(()).unwrap() }) };
    let (first, second, third, ()) = soon(asked).await;
    assert_eq!((first, second, third), (Err(AskError::MailboxFull), Ok(0), Ok(1)));
    read.expect(&["w works 2", "w works 3"]).await;
    assert_eq!(system.dead_letters().count(DeadReason::Displaced), 1);
}

#[tokio::test(start_paused = true)]
async fn an_unbounded_mailbox_is_never_full() {
    let system = ActorSystem::new("test");
    let (notes, mut read) = diary();
    let worker = system.spawn(Worker::new("w", &notes)).unbounded().await.unwrap();
    let (open, gate) = oneshot::channel();
    worker.wait(gate).send().await.unwrap();
    read.expect(&["w made", "w starts", "w waits"]).await;
    for n in 0..10_000 {
        worker.try_send(Work { n }).unwrap();
    }
    open.send(()).unwrap();
    assert_eq!(soon(worker.work(0)).await, Ok(10_000));
}

/// An actor that stashes guesses until it knows the secret.
struct Vault {
    secret: Option<u64>,
}

#[actor(local)]
impl Vault {
    fn on_start(&mut self, ctx: &mut Ctx<Self>) -> Result<(), BoxError> {
        ctx.stash::<Guess>();
        Ok(())
    }

    #[message]
    fn learn(&mut self, secret: u64, ctx: &mut Ctx<Self>) -> usize {
        self.secret = Some(secret);
        let waiting = ctx.stashed();
        ctx.unstash_all();
        waiting
    }

    #[message]
    fn guess(&mut self, secret: u64) -> Option<bool> {
        self.secret.map(|known| known == secret)
    }

    #[message]
    fn boom(&mut self) {
        std::panic::resume_unwind(Box::new("boom"));
    }
}

#[tokio::test(start_paused = true)]
async fn unstashed_messages_are_handled_in_order_and_before_later_messages() {
    let system = ActorSystem::new("test");
    let vault = system.spawn_with(|| Vault { secret: None }).await.unwrap();
    let asked = async { tokio::join!(vault.guess(1), vault.guess(7), vault.learn(7), vault.guess(8)) };
    let (one, seven, waiting, eight) = soon(asked).await;
    assert_eq!((one, seven, waiting, eight), (Ok(Some(false)), Ok(Some(true)), Ok(2), Ok(Some(false))));
}

#[tokio::test(start_paused = true)]
async fn stashed_messages_survive_a_restart_and_are_dead_letters_after_a_stop() {
    let system = ActorSystem::new("test");
    let vault = system.spawn_with(|| Vault { secret: None }).await.unwrap();
    let asked = async { tokio::join!(vault.guess(7), vault.boom(), vault.learn(7)) };
    let (guess, boom, waiting) = soon(asked).await;
    assert_eq!((guess, boom), (Ok(Some(true)), Err(AskError::Failed)));
    assert_eq!(waiting, Ok(1), "the new instance stashes it again");

    let vault = system.spawn(Vault { secret: None }).await.unwrap();
    let asked = async { tokio::join!(vault.guess(7), vault.guess(8), async { vault.drain() }) };
    assert_eq!(soon(asked).await, (Err(AskError::Stopped), Err(AskError::Stopped), ()));
    assert_eq!(system.dead_letters().count(DeadReason::LeftBehind), 2);
}

#[tokio::test(start_paused = true)]
async fn the_stash_holds_no_more_messages_than_the_mailbox() {
    let system = ActorSystem::new("test");
    let vault = system.spawn(Vault { secret: None }).mailbox(2).await.unwrap();
    let asked = async { tokio::join!(vault.guess(1), vault.guess(2), vault.guess(3), vault.learn(1)) };
    let (one, two, three, waiting) = soon(asked).await;
    assert_eq!((one, two, waiting), (Ok(Some(true)), Ok(Some(false)), Ok(2)));
    assert_eq!(three, Err(AskError::MailboxFull));
}

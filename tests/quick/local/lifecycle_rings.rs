//! Tests handlers that wait for an actor which waits for their own actor to end or to start.

use std::time::Duration;

use casty::prelude::*;
use casty::{Pool, WeakActorRef};
use tokio::sync::oneshot;

use crate::support::{Diary, Reader, diary, soon};

/// An actor that passes jobs on, to its children or to any other actor.
struct Clerk {
    notes: Diary,
    /// The actor that gets jobs from `on_start`.
    greets: Option<ActorRef<Clerk>>,
}

#[message(local)]
struct Job;

#[actor(local)]
impl Clerk {
    async fn on_start(&mut self) -> Result<(), BoxError> {
        if let Some(other) = self.greets.take() {
            self.flood(other).await;
        }
        Ok(())
    }

    #[message]
    async fn hire(&mut self, strategy: Strategy, ctx: &mut Ctx<Self>) -> ActorRef<Clerk> {
        ctx.supervise(strategy);
        ctx.spawn_with(clerk(&self.notes)).mailbox(1).await.unwrap()
    }

    /// Spawns an actor that sends this one jobs before it has started.
    #[message]
    async fn welcome(&mut self, ctx: &mut Ctx<Self>) -> bool {
        let child = Clerk { notes: self.notes.clone(), greets: Some(ctx.myself()) };
        ctx.spawn(child).started().await.is_ok()
    }

    /// Sends more jobs than the mailbox holds, and notes how the sends have ended.
    #[message]
    async fn flood(&mut self, other: ActorRef<Clerk>) {
        for _ in 0..3 {
            match other.send(Job).await {
                Err(SendError::Cycle { message: Job, .. }) => return self.notes.note("refused"),
                sent => sent.unwrap(),
            }
        }
        self.notes.note("sent");
    }

    /// Asks `other` for a job, and notes the result.
    #[message]
    async fn order(&mut self, other: ActorRef<Clerk>) {
        self.notes.note(format!("{:?}", other.job(Job).await));
    }

    #[message]
    async fn outlive(&mut self, other: WeakActorRef<Clerk>) -> StopReason {
        ActorRef::end(&other.upgrade().unwrap()).await
    }

    #[message]
    async fn outlive_all(&mut self, others: Recipient<Job>) -> StopReason {
        others.end().await
    }

    #[message]
    async fn fail(&mut self, gate: oneshot::Receiver<()>) {
        self.notes.note("busy");
        let _ = gate.await;
        std::panic::resume_unwind(Box::new("told to fail"));
    }

    #[handler]
    fn job(&mut self, _: Job) {}
}

fn clerk(notes: &Diary) -> impl Fn() -> Clerk + Send + Sync + use<> {
    let notes = notes.clone();
    move || Clerk { notes: notes.clone(), greets: None }
}

/// Lets `sender` wait for room at `receiver`, which then fails. Checks that the send is refused, and that `receiver` restarts.
async fn fail_with_a_waiting_sender(sender: &ActorRef<Clerk>, receiver: &ActorRef<Clerk>, read: &mut Reader) {
    let (open, gate) = oneshot::channel();
    receiver.fail(gate).send().await.unwrap();
    read.expect(&["busy"]).await;
    let waits = sender.flood(receiver.clone()).await;
    assert!(matches!(waits, Err(AskError::Timeout { .. })), "{waits:?}");
    drop(open);
    read.expect(&["refused"]).await;
    assert_eq!(soon(receiver.job(Job)).await, Ok(()));
}

#[tokio::test(start_paused = true)]
async fn a_parent_restarts_although_its_descendant_waits_for_room_in_its_mailbox() {
    for generations in [1, 2] {
        let (system, (notes, mut read)) = (ActorSystem::new("test"), diary());
        let parent = system.spawn_with(clerk(&notes)).mailbox(1).await.unwrap();
        let mut family = vec![parent.clone()];
        for older in 0..generations {
            family.push(family[older].hire(Strategy::OneForOne).await.unwrap());
        }
        fail_with_a_waiting_sender(&family[generations], &parent, &mut read).await;
    }
}

#[tokio::test(start_paused = true)]
async fn siblings_restart_although_one_waits_for_room_in_the_mailbox_of_the_other() {
    // The receiver waits for the restart before it has halted, or afterwards.
    for (sender, receiver) in [(1, 0), (0, 1)] {
        let (system, (notes, mut read)) = (ActorSystem::new("test"), diary());
        let parent = system.spawn(clerk(&notes)()).await.unwrap();
        let hire = async || parent.hire(Strategy::OneForAll).await.unwrap();
        let children = [hire().await, hire().await];
        fail_with_a_waiting_sender(&children[sender], &children[receiver], &mut read).await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_actor_outside_the_family_waits_for_room_until_the_restart_is_over() {
    let (system, (notes, mut read)) = (ActorSystem::new("test"), diary());
    let parent = system.spawn_with(clerk(&notes)).mailbox(1).await.unwrap();
    let _child = parent.hire(Strategy::OneForOne).await.unwrap();
    let stranger = system.spawn(clerk(&notes)()).await.unwrap();
    parent.fail(oneshot::channel().1).send().await.unwrap();
    assert_eq!(soon(stranger.flood(parent.clone())).await, Ok(()));
    read.expect(&["busy", "sent"]).await;
}

#[tokio::test(start_paused = true)]
async fn a_cycle_with_a_restart_and_an_ask_ends_at_the_deadline_of_the_ask() {
    for asks_parent in [false, true] {
        let (system, (notes, mut read)) = (ActorSystem::new("test"), diary());
        let parent = system.spawn_with(clerk(&notes)).mailbox(1).await.unwrap();
        let child = parent.hire(Strategy::OneForOne).await.unwrap();
        let stranger = system.spawn(clerk(&notes)()).mailbox(1).await.unwrap();
        let (open, gate) = oneshot::channel();
        parent.fail(gate).send().await.unwrap();
        read.expect(&["busy"]).await;
        assert!(stranger.flood(parent.clone()).await.is_err(), "the stranger waits for room");
        stranger.send(Job).await.unwrap();
        let orders = child.order(if asks_parent { &parent } else { &stranger }.clone());
        assert!(orders.timeout(Duration::from_secs(1)).await.is_err(), "the child waits for room");
        drop(open);
        read.expect(&["Err(MailboxFull)", "sent"]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_actor_starts_although_it_fills_the_mailbox_of_the_handler_that_waits_for_its_start() {
    let (system, (notes, mut read)) = (ActorSystem::new("test"), diary());
    let parent = system.spawn(clerk(&notes)()).mailbox(1).await.unwrap();
    assert_eq!(soon(parent.welcome()).await, Ok(true));
    read.expect(&["refused"]).await;
}

#[tokio::test(start_paused = true)]
async fn a_parent_stops_although_its_child_waits_for_that() {
    let (system, (notes, _read)) = (ActorSystem::new("test"), diary());
    let parent = system.spawn(clerk(&notes)()).await.unwrap();
    let child = parent.hire(Strategy::OneForOne).await.unwrap();
    let waits = child.outlive(ActorRef::downgrade(&parent)).await;
    assert!(matches!(waits, Err(AskError::Timeout { .. })), "{waits:?}");
    parent.stop();
    soon(parent.stopped()).await;
}

#[tokio::test(start_paused = true)]
async fn a_worker_does_not_wait_for_the_end_of_its_pool() {
    let (system, (notes, _read)) = (ActorSystem::new("test"), diary());
    let pool: Pool<Clerk> = system.pool(2, clerk(&notes)).await.unwrap();
    assert_eq!(soon(pool.outlive_all(pool.recipient())).await, Ok(StopReason::StillRunning));
}

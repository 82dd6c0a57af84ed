//! Tests that handlers that would wait for each other forever continue with an error, although they do not ask.

use casty::prelude::*;
use tokio::sync::oneshot;

use crate::support::{Diary, diary, soon};

#[message(local)]
#[derive(Debug)]
struct Note(u32);

/// An actor that sends notes to its peer, or to itself if it has none.
struct Talker {
    peer: Option<ActorRef<Talker>>,
    diary: Diary,
}

#[actor(local)]
impl Talker {
    #[message]
    fn meet(&mut self, peer: ActorRef<Talker>) {
        self.peer = Some(peer);
    }

    /// Sends notes after the gate has opened.
    #[message]
    async fn talk(&mut self, notes: u32, gate: oneshot::Receiver<()>, ctx: &mut Ctx<Self>) {
        let _ = gate.await;
        let peer = self.peer.clone().unwrap_or_else(|| ctx.myself());
        for n in 0..notes {
            match peer.send(Note(n)).await {
                Err(SendError::Cycle { message: Note(n), path }) => self.diary.note(format!("cannot send {n}: {path}")),
                sent => sent.unwrap(),
            }
        }
    }

    #[message]
    async fn count_with_peer(&mut self) -> Result<u32, AskError> {
        match &self.peer {
            Some(peer) => peer.one().await.map(|one| one + 1),
            None => Ok(1),
        }
    }

    #[message]
    fn one(&self) -> u32 {
        1
    }

    #[handler]
    fn note(&mut self, Note(n): Note) {
        self.diary.note(format!("note {n}"));
    }
}

fn gate() -> (oneshot::Sender<()>, oneshot::Receiver<()>) {
    oneshot::channel()
}

/// Spawns two actors that know each other. Each mailbox has room for one message.
async fn pair(system: &ActorSystem, diary: &Diary) -> [ActorRef<Talker>; 2] {
    let talker = || Talker { peer: None, diary: diary.clone() };
    let a = system.spawn(talker()).named("a").mailbox(1).await.unwrap();
    let b = system.spawn(talker()).named("b").mailbox(1).await.unwrap();
    a.meet(b.clone()).await.unwrap();
    b.meet(a.clone()).await.unwrap();
    [a, b]
}

#[tokio::test(start_paused = true)]
async fn a_send_to_oneself_fails_if_it_would_wait_for_room() {
    let system = ActorSystem::new("test");
    let (diary, mut read) = diary();
    let talker = system.spawn(Talker { peer: None, diary }).named("a").mailbox(2).await.unwrap();
    let (_, open) = gate();
    soon(talker.talk(3, open)).await.unwrap();
    let refused = read.line().await;
    assert!(refused.starts_with("cannot send 2: ") && refused.matches("`a`").count() == 2, "{refused}");
    read.expect(&["note 0", "note 1"]).await;
}

#[tokio::test(start_paused = true)]
async fn of_two_actors_that_wait_for_room_at_each_other_one_continues() {
    let system = ActorSystem::new("test");
    let (diary, mut read) = diary();
    let [a, b] = pair(&system, &diary).await;
    let (open, closed) = gate();
    let talks = async {
        // `b` is still at its gate when `a` waits for room.
        tokio::join!(a.talk(2, gate().1), b.talk(2, closed), async {
            tokio::task::yield_now().await;
            open.send(()).unwrap();
        })
    };
    let (one, two, ()) = soon(talks).await;
    assert_eq!((one, two), (Ok(()), Ok(())));
    let refused = read.line().await;
    assert!(refused.starts_with("cannot send 1: "), "{refused}");
    let mut notes = [read.line().await, read.line().await, read.line().await];
    notes.sort();
    assert_eq!(notes, ["note 0", "note 0", "note 1"]);
}

#[tokio::test(start_paused = true)]
async fn an_actor_may_ask_a_sender_that_it_has_just_admitted() {
    let system = ActorSystem::new("test");
    let (diary, mut read) = diary();
    let [a, b] = pair(&system, &diary).await;
    let (open, closed) = gate();
    let asks = async {
        // The request fills the mailbox of `b`, so the note of `a` waits for room. `b` takes the request and admits the note at the
        // same time, and asks `a` before `a` continues.
        tokio::join!(b.talk(0, closed), b.count_with_peer(), a.talk(1, gate().1), async {
            tokio::task::yield_now().await;
            open.send(()).unwrap();
        })
    };
    let (_, count, _, ()) = soon(asks).await;
    assert_eq!(count, Ok(2));
    read.expect(&["note 0"]).await;
}

/// An actor that waits for the end of actors.
struct Waiter {
    child: Option<ActorRef<Child>>,
}

struct Child {
    parent: ActorRef<Waiter>,
    diary: Diary,
}

#[actor(local)]
impl Waiter {
    #[message]
    async fn end(&mut self, ctx: &mut Ctx<Self>) {
        let myself = ctx.myself();
        myself.stop();
        myself.stopped().await;
    }

    #[message]
    async fn replace(&mut self, diary: Diary, ctx: &mut Ctx<Self>) {
        if let Some(child) = &self.child {
            child.stop();
            child.stopped().await;
        }
        let parent = ctx.myself();
        self.child = Some(ctx.spawn(Child { parent, diary }).await.unwrap());
    }

    #[message]
    fn goodbye(&self) {}
}

#[actor(local)]
impl Child {
    async fn on_stop(&mut self) {
        let refused = matches!(self.parent.goodbye().await, Err(AskError::Cycle { .. }));
        self.diary.note(format!("refused: {refused}"));
    }
}

#[tokio::test(start_paused = true)]
async fn an_actor_that_waits_for_its_own_end_continues() {
    let system = ActorSystem::new("test");
    let waiter = system.spawn(Waiter { child: None }).await.unwrap();
    assert_eq!(soon(waiter.end()).await, Ok(()));
    soon(waiter.stopped()).await;
}

#[tokio::test(start_paused = true)]
async fn an_actor_cannot_ask_a_handler_that_waits_for_its_end() {
    let system = ActorSystem::new("test");
    let (diary, mut read) = diary();
    let waiter = system.spawn(Waiter { child: None }).await.unwrap();
    for _ in 0..2 {
        soon(waiter.replace(diary.clone())).await.unwrap();
    }
    read.expect(&["refused: true"]).await;
    waiter.stop();
}

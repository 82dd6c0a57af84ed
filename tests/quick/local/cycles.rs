//! Tests that actors that ask each other in a cycle get an error immediately instead of a timeout.

use std::time::Duration;

use casty::prelude::*;
use tokio::time::Instant;

use crate::support::soon;

/// An actor that asks the next actor in the chain, if there is one.
struct Link {
    next: Option<ActorRef<Link>>,
}

#[actor(local)]
impl Link {
    #[message]
    fn connect(&mut self, next: ActorRef<Link>) {
        self.next = Some(next);
    }

    /// Returns the length of the chain from this actor on.
    #[message]
    async fn length(&mut self) -> Result<u64, String> {
        match &self.next {
            Some(next) => next.length().await.map(|rest| rest + 1).map_err(|error| match error {
                AskError::Handler(reason) => reason,
                other => other.to_string(),
            }),
            None => Ok(1),
        }
    }

    /// Sends two asks to the next actor at the same time.
    #[message]
    async fn twice(&mut self) -> bool {
        let Some(next) = &self.next else { return false };
        let (one, two) = tokio::join!(next.length(), next.length());
        one == two && one.is_ok()
    }

    /// Asks itself from a separate task, which does not block the actor.
    #[message]
    fn aside(&mut self, ctx: &mut Ctx<Self>) {
        let myself = ctx.myself();
        ctx.pipe_to_self(async move { myself.length().await.is_ok() }, |succeeded| Finished { succeeded });
    }

    #[message]
    fn finished(&mut self, succeeded: bool) {
        assert!(succeeded);
        self.next = None;
    }
}

/// An actor that answers the caller and also asks it.
struct Server {
    caller: Option<ActorRef<Caller>>,
}

struct Caller {
    server: Option<ActorRef<Server>>,
}

#[actor(local)]
impl Server {
    #[message]
    fn get(&self) -> u64 {
        7
    }

    #[message]
    async fn poke(&mut self, gate: tokio::sync::oneshot::Receiver<()>) -> bool {
        let _ = gate.await;
        true
    }

    #[message]
    async fn status(&mut self) -> Result<u64, String> {
        match &self.caller {
            Some(caller) => caller.asked().await.map_err(|error| error.to_string()),
            None => Err("nobody".to_owned()),
        }
    }

    #[message]
    fn meet(&mut self, caller: ActorRef<Caller>) {
        self.caller = Some(caller);
    }
}

#[actor(local)]
impl Caller {
    #[message]
    async fn call(&mut self) -> u64 {
        match &self.server {
            Some(server) => server.get().await.unwrap_or_default(),
            None => 0,
        }
    }

    #[message]
    fn asked(&self) -> u64 {
        1
    }
}

#[tokio::test(start_paused = true)]
async fn an_ask_that_was_answered_is_not_part_of_a_cycle() {
    let system = ActorSystem::new("test");
    let server = system.spawn(Server { caller: None }).await.unwrap();
    let caller = system.spawn(Caller { server: Some(server.clone()) }).await.unwrap();
    server.meet(caller.clone()).await.unwrap();
    // The test runs on one thread, so the server answers `get` and starts with `status` before the caller runs again.
    let (open, gate) = tokio::sync::oneshot::channel();
    server.poke(gate).send().await.unwrap();
    let asked = async {
        tokio::join!(caller.call(), async {
            // After this, the caller has sent its ask.
            tokio::task::yield_now().await;
            tokio::task::yield_now().await;
            open.send(()).unwrap();
            server.status().await
        })
    };
    assert_eq!(soon(asked).await, (Ok(7), Ok(1)));
}

async fn chain(system: &ActorSystem, names: &[&str]) -> Vec<ActorRef<Link>> {
    let mut links = Vec::new();
    for name in names {
        links.push(system.spawn(Link { next: None }).named(*name).await.unwrap());
    }
    for pair in links.windows(2) {
        pair[0].connect(pair[1].clone()).await.unwrap();
    }
    links
}

#[tokio::test(start_paused = true)]
async fn an_ask_cycle_fails_immediately_and_the_error_shows_its_path() {
    let system = ActorSystem::new("test");
    let links = chain(&system, &["a", "b", "c"]).await;
    assert_eq!(soon(links[0].length()).await, Ok(3));
    links[2].connect(links[0].clone()).await.unwrap();
    let started = Instant::now();
    let Err(AskError::Handler(reason)) = soon(links[0].length()).await else { panic!("the cycle was not found") };
    assert!(started.elapsed() < Duration::from_millis(100), "{:?}", started.elapsed());
    let places: Vec<_> = ["`c`", "`a`", "`b`"].iter().map(|name| reason.find(name).unwrap()).collect();
    assert!(places.is_sorted() && reason.rfind("`c`") > reason.find("`b`"), "{reason}");
    // No actor is blocked, and no edge of the cycle is left for the next ask.
    links[2].finished(true).await.unwrap();
    assert_eq!(soon(links[0].length()).await, Ok(3));
}

#[tokio::test(start_paused = true)]
async fn an_actor_that_asks_itself_gets_an_error() {
    let system = ActorSystem::new("test");
    let links = chain(&system, &["a"]).await;
    links[0].connect(links[0].clone()).await.unwrap();
    let Err(AskError::Handler(reason)) = soon(links[0].length()).await else { panic!("the actor waits for itself") };
    assert!(reason.contains("`a` waits for "), "{reason}");
}

#[tokio::test(start_paused = true)]
async fn asks_without_a_cycle_succeed() {
    let system = ActorSystem::new("test");
    let links = chain(&system, &["a", "b", "c"]).await;
    let asked = async { tokio::join!(links[0].twice(), links[1].twice(), links[0].length()) };
    assert_eq!(soon(asked).await, (Ok(true), Ok(true), Ok(3)));
    // These asks left no edges behind, so `c` may ask `a`, which asks `b`.
    links[1].finished(true).await.unwrap();
    links[2].connect(links[0].clone()).await.unwrap();
    assert_eq!(soon(links[2].length()).await, Ok(3));
    links[2].finished(true).await.unwrap();
    // The actor does not wait for an ask in its own spawned future, so this is not a cycle.
    links[2].aside().await.unwrap();
    assert_eq!(soon(links[2].length()).await, Ok(1));
}

#[tokio::test(start_paused = true)]
async fn without_cycle_detection_a_cycle_ends_with_a_timeout() {
    let system = ActorSystem::builder("test").detect_ask_cycles(false).ask_timeout(Duration::from_secs(1)).build();
    let links = chain(&system, &["a", "b"]).await;
    links[1].connect(links[0].clone()).await.unwrap();
    let started = Instant::now();
    assert!(matches!(soon(links[0].length()).await, Err(AskError::Timeout { .. } | AskError::Handler(_))));
    assert!(started.elapsed() >= Duration::from_secs(1));
}

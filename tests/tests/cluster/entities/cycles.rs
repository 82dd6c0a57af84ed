//! Entities that ask each other in a ring.

use casty::AskError;
use casty::prelude::*;
use casty_tests::cluster::Cluster;

/// An entity that asks the next one in a ring.
#[persistent(next, asked)]
struct Asker {
    next: Option<EntityRef<Asker>>,
    asked: u64,
}

#[actor(name = "tests.Asker")]
impl Asker {
    fn new(_: EntityId) -> Self {
        Self { next: None, asked: 0 }
    }

    #[message]
    fn connect(&mut self, next: EntityRef<Asker>) {
        self.next = Some(next);
    }

    /// Asks the next entity, which asks its next one, and so on. Returns the error of the last request.
    #[message]
    async fn pass(&mut self, times: u64) -> Result<u64, String> {
        self.asked += 1;
        if let Some(next) = self.next.clone().filter(|_| times > 0) {
            match next.pass(times - 1).await {
                Ok(_) => {}
                Err(AskError::Handler(last)) => return Err(last),
                Err(AskError::Cycle { path }) => return Err(format!("cycle: {path}")),
                Err(other) => return Err(other.to_string()),
            }
        }
        Ok(self.asked)
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_that_returns_to_a_waiting_entity_is_refused_at_once() {
    let cluster = Cluster::start(3).await;
    let askers = cluster.entities::<Asker>("asker").await;
    for size in [1, 2, 3, 5] {
        let entity = |number: usize| askers[number % 3].entity(format!("{size}-{}", number % size));
        for number in 0..size {
            entity(number).connect(entity(number + 1)).await.unwrap();
        }
        let (first, hops) = (entity(0), size as u64);
        assert_eq!(first.pass(hops - 1).await, Ok(1), "no request has returned yet");
        let path: Vec<String> = (0..=size).map(|number| format!("asker/{size}-{}", number % size)).collect();
        let refused = Err(AskError::Handler(format!("cycle: {}", path.join(" -> "))));
        assert_eq!(first.pass(hops).await, refused);
        assert_eq!(entity(1).pass(hops - 1).await, Ok(3), "nobody waits any more");
    }
}

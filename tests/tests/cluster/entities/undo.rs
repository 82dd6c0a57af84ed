//! Handlers with `undo_on_err`.

use std::time::Duration;

use casty::cluster::{Client, ClientConfig};
use casty::prelude::*;
use casty::storage::MemoryEntityStore;
use casty_tests::bank::{Account, Deposit, GetBalance};
use casty_tests::cluster::{Cluster, DEADLINE, Folders, steady};

#[persistent(seats)]
struct Hall {
    seats: Vec<u32>,
    attempts: u32,
}

#[actor(name = "undo.Hall", undo_on_err)]
impl Hall {
    fn new(_: EntityId) -> Self {
        // Enough seats for patches.
        Self { seats: (1_000..1_100).collect(), attempts: 0 }
    }

    /// Takes the seats, and pays 1 for each.
    #[message]
    async fn take(&mut self, seats: Vec<u32>, till: Option<EntityRef<Account>>) -> Result<(), u32> {
        self.attempts += 1;
        for seat in seats {
            if self.seats.contains(&seat) {
                return Err(seat);
            }
            self.seats.push(seat);
            if let Some(till) = &till {
                till.send(Deposit { amount: 1 }).await.unwrap();
            }
        }
        Ok(())
    }

    #[message]
    fn take_later(&mut self, seats: Vec<u32>, ctx: &mut Ctx<Self>) {
        ctx.after(Duration::ZERO, Take { seats, till: None });
    }

    /// Returns the seats that were taken, and the number of attempts.
    #[message]
    fn taken(&self) -> (Vec<u32>, u32) {
        (self.seats[100..].to_vec(), self.attempts)
    }
}

#[persistent(events = u32)]
struct Tally {
    sum: u32,
}

impl EventSourced for Tally {
    fn apply(&mut self, amount: u32) {
        self.sum += amount;
    }
}

#[actor(name = "undo.Tally")]
impl Tally {
    fn new(_: EntityId) -> Self {
        Self { sum: 0 }
    }

    #[message(undo_on_err, name = "undo.Try")]
    fn try_add(&mut self, amount: u32, ctx: &mut Ctx<Self>) -> Result<u32, u32> {
        self.add(amount, ctx)
    }

    #[message]
    fn add(&mut self, amount: u32, ctx: &mut Ctx<Self>) -> Result<u32, u32> {
        ctx.emit(self, amount);
        if self.sum <= 10 { Ok(self.sum) } else { Err(self.sum) }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_err_discards_changes_and_sends_and_keeps_the_instance() {
    let store = MemoryEntityStore::new();
    let mut cluster = Cluster::start_with(3, |config| steady(config).entity_store("store", store.clone())).await;
    let (halls, accounts) =
        (cluster.entities::<Hall>("hall").await.remove(0), cluster.entities::<Account>("account").await.remove(0));
    let stored = cluster.node(0).entities::<Hall>("stored").stored_in("store").start().await.unwrap();
    let client = Client::connect(ClientConfig::new([cluster.node(0).address()]).tls(Tls::insecure())).await.unwrap();
    let from_client = client.entities::<Hall>("hall").await.unwrap();
    let mut all = Vec::new();
    for (name, halls) in [("node", &halls), ("store", &stored), ("client", &from_client)] {
        let (hall, till) = (halls.entity(cluster.ids_led_by(1, halls, name).next().unwrap()), accounts.entity(name));
        let take = |seats: &[u32]| hall.take(seats.to_vec(), Some(till.clone()));
        assert_eq!(take(&[1, 1]).await, Err(AskError::Handler(1)), "nothing is stored yet");
        assert_eq!(take(&[1]).await, Ok(()));
        assert_eq!(take(&[2, 3, 1]).await, Err(AskError::Handler(1)));
        assert_eq!(take(&[4]).await, Ok(()));
        assert_eq!(hall.taken().await, Ok((vec![1, 4], 4)), "{name}");
        all.push((hall, till));
    }
    // This finishes the sends of the node's handlers.
    cluster.take(1).shutdown().await;
    for (hall, till) in all {
        assert_eq!(hall.taken().timeout(DEADLINE).await, Ok((vec![1, 4], 0)));
        assert_eq!(till.balance(GetBalance).timeout(DEADLINE).await, Ok(2));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn events_and_the_changes_of_a_timer_are_undone_and_other_handlers_keep_theirs() {
    let folders = Folders::new(1);
    let mut cluster = Cluster::start_in(&folders).await;
    let tally = cluster.entities::<Tally>("tally").await[0].entity("one");
    assert_eq!(tally.try_add(11).await, Err(AskError::Handler(11)));
    assert_eq!([tally.try_add(4).await, tally.try_add(5).await], [Ok(4), Ok(9)]);
    assert_eq!(tally.try_add(2).await, Err(AskError::Handler(11)));
    assert_eq!(tally.add(3).await, Err(AskError::Handler(12)));
    let hall = cluster.entities::<Hall>("hall").await[0].entity("one");
    hall.take_later(vec![7, 7]).await.unwrap();
    let handled = async { while hall.taken().await.unwrap().1 == 0 {} };
    tokio::time::timeout(DEADLINE, handled).await.unwrap();
    assert_eq!(hall.taken().await, Ok((Vec::new(), 1)));
    cluster.stop().await;
    cluster.start_again(&folders, [0]).await;
    assert_eq!(cluster.entities::<Tally>("tally").await[0].entity("one").add(0).await, Err(AskError::Handler(12)));
}

#[tokio::test]
async fn an_actor_that_is_no_entity_gets_its_fields_back_too() {
    let system = ActorSystem::new("undo");
    let hall = system.spawn(Hall::new("local".into())).await.unwrap();
    assert_eq!(
        [hall.take(vec![1], None).await, hall.take(vec![2, 1], None).await],
        [Ok(()), Err(AskError::Handler(1))]
    );
    assert_eq!(hall.taken().await, Ok((vec![1], 2)));
}

//! Accepted posts and reminders finish, however many there are, and however slow others are.

use std::time::Duration;

use casty::durable::{Stuck, StuckKind, When};
use casty::prelude::*;
use casty_tests::cluster::Cluster;
use futures_util::{StreamExt, stream};
use tokio::time::{Instant, sleep};

use super::watching::reaches;

const PARTIES: &str = "party";
const SECOND: Duration = Duration::from_secs(1);

/// Few posts of this size fill an outbox.
const PARCEL_BYTES: usize = 256 << 10;

#[persistent]
struct Party {
    finished: u64,
    is_broken: bool,
}

#[actor(name = "progress.Party", messages = "progress")]
impl Party {
    fn new(_: EntityId) -> Self {
        Self { finished: 0, is_broken: false }
    }

    /// Posts this many copies to the last party of the way. The party at its end counts them.
    #[message]
    async fn pass(&mut self, mut way: Vec<String>, copies: u8, parcel: String, ctx: &mut Ctx<Self>) {
        assert!(!self.is_broken, "the party is broken");
        sleep(Duration::from_millis(2)).await;
        let Some(next) = way.pop() else { return self.finished += 1 };
        for _ in 0..copies {
            ctx.post(&ctx.entity::<Self>(PARTIES, &*next), Pass { way: way.clone(), copies, parcel: parcel.clone() });
        }
    }

    #[message]
    fn pass_later(&mut self, way: Vec<String>, ctx: &mut Ctx<Self>) {
        ctx.remind("pass", When::now(), Pass { way, copies: 1, parcel: String::new() });
    }

    /// Asks a ledger, whose handler posts back.
    #[message(retry_on_err)]
    async fn work(&mut self, parcel: String, ctx: &Ctx<Self>) -> Result<(), String> {
        let ledger = ctx.entity::<Self>(PARTIES, "ledger");
        let booked = ledger.pass(vec![ctx.id().into()], 1, parcel).await;
        booked.map_err(|error| error.to_string())
    }

    #[message]
    fn order(&mut self, parcel: String, ctx: &mut Ctx<Self>) {
        ctx.post(&ctx.entity::<Self>(PARTIES, "worker"), Work { parcel });
    }

    #[message]
    fn greet(&mut self, entity_type: String, ids: Vec<String>, time: Duration, ctx: &mut Ctx<Self>) {
        for id in ids {
            ctx.post(&ctx.entity::<Self>(&entity_type, id), Greeting { time });
        }
    }

    #[message]
    async fn greeting(&mut self, time: Duration) {
        sleep(time).await;
        self.finished += 1;
    }

    #[message]
    fn set_broken(&mut self, is_broken: bool) {
        self.is_broken = is_broken;
    }

    #[message]
    fn finished(&self) -> u64 {
        self.finished
    }
}

fn way(parties: &[&str]) -> Vec<String> {
    parties.iter().rev().map(|party| (*party).to_owned()).collect()
}

async fn pass(parties: &Entities<Party>, from: &str, way: Vec<String>) -> Result<(), AskError> {
    parties.entity(from).pass(way, 1, "x".repeat(PARCEL_BYTES)).await
}

#[tokio::test(start_paused = true)]
async fn a_rush_through_a_ring_of_posts_is_refused_where_it_enters_and_all_accepted_work_finishes() {
    let cluster = Cluster::start_paused(1, |config| config).await;
    let parties = cluster.entities::<Party>(PARTIES).await.remove(0);
    let place = async |order: u32| {
        pass(&parties, &format!("shop-{}", order % 20), way(&["stock", "payment", "stock", "payment"])).await
    };
    let placed: Vec<_> = stream::iter(0..600).map(place).buffer_unordered(20).collect().await;
    assert!(placed.iter().all(|result| matches!(result, Ok(()) | Err(AskError::MailboxFull))));
    let accepted = placed.iter().filter(|result| result.is_ok()).count();
    assert!((60..600).contains(&accepted), "{accepted} orders were accepted");
    reaches(&mut parties.subscribe("payment", Finished), accepted as u64).await;
}

#[tokio::test(start_paused = true)]
async fn a_target_that_is_stuck_far_down_the_way_stops_only_its_own_kind_of_work_on_all_nodes() {
    let cluster = Cluster::start_paused(3, |config| config).await;
    let parties = cluster.entities::<Party>(PARTIES).await.remove(0);
    cluster.settled_on(&[0, 1, 2]).await;
    let [shop, stock, payment] = [0, 1, 2].map(|node| cluster.ids_led_by(node, &parties, "party").next().unwrap());
    let way = way(&[&stock, &payment, "shipping"]);
    parties.entity("shipping").set_broken(true).await.unwrap();
    let mut accepted = 0;
    while pass(&parties, &shop, way.clone()).await != Err(AskError::MailboxFull) {
        accepted += 1;
        assert!(accepted < 40, "nothing stops the work");
        sleep(SECOND / 10).await;
    }
    parties.entity(&*shop).pass_later(way.clone()).await.unwrap();
    sleep(10 * SECOND).await;
    assert_eq!(pass(&parties, &shop, way.clone()).await, Err(AskError::MailboxFull));
    parties.entity(&*shop).greet(PARTIES.into(), vec![payment], Duration::ZERO).await.unwrap();
    let stuck = parties.stuck().await.unwrap();
    assert!(stuck.len() == 1 && stuck[0].reason().contains("is broken"), "the reminder only waits: {stuck:?}");
    parties.entity("shipping").set_broken(false).await.unwrap();
    stuck[0].retry().await.unwrap();
    reaches(&mut parties.subscribe("shipping", Finished), accepted + 1).await;
    assert_eq!(pass(&parties, &shop, way).await, Ok(()));
}

#[tokio::test(start_paused = true)]
async fn a_fan_out_that_keeps_growing_meets_a_limit_and_is_listed_with_its_cause() {
    let cluster = Cluster::start_paused(1, |config| config.groups(1)).await;
    let parties = cluster.entities::<Party>(PARTIES).await.remove(0);
    parties.entity("spring").pass(way(&["spring"; 40]), 2, "x".repeat(1_000_000)).await.unwrap();
    sleep(70 * SECOND).await;
    let stuck = parties.stuck().await.unwrap();
    assert!(stuck.len() == 1 && stuck[0].reason().contains("posts more than it consumes"), "{stuck:?}");
    assert_eq!(stuck[0].failures(), 0);
    let posts = |stuck: &Stuck| if let StuckKind::Post { posts, .. } = stuck.kind() { *posts } else { 0 };
    stuck[0].retry().await.unwrap();
    sleep(70 * SECOND).await;
    let forced = parties.stuck().await.unwrap();
    assert!(posts(&forced[0]) >= 2 * posts(&stuck[0]), "each post of the queue has made two: {stuck:?}, {forced:?}");
}

#[tokio::test(start_paused = true)]
async fn a_ring_with_an_ask_continues_although_new_work_has_filled_its_share() {
    let cluster = Cluster::start_paused(1, |config| config.groups(1)).await;
    let parties = cluster.entities::<Party>(PARTIES).await.remove(0);
    parties.entity("ledger").set_broken(true).await.unwrap();
    let mut accepted = 0;
    while parties.entity("shop").order("x".repeat(PARCEL_BYTES)).await.is_ok() {
        accepted += 1;
    }
    parties.entity("ledger").set_broken(false).await.unwrap();
    reaches(&mut parties.subscribe("worker", Finished), accepted).await;
}

#[tokio::test(start_paused = true)]
async fn slow_handlers_of_one_type_do_not_delay_the_posts_to_another() {
    let cluster = Cluster::start_paused(1, |config| config.groups(1)).await;
    let parties = cluster.entities::<Party>(PARTIES).await.remove(0);
    cluster.entities::<Party>("reader").await;
    let readers = (0..1_000).map(|id| id.to_string()).collect();
    parties.entity("newsletter").greet("reader".into(), readers, 5 * SECOND).await.unwrap();
    let began = Instant::now();
    parties.entity("ann").greet(PARTIES.into(), vec!["bob".into()], Duration::ZERO).await.unwrap();
    reaches(&mut parties.subscribe("bob", Finished), 1).await;
    assert!(began.elapsed() < SECOND, "{:?}", began.elapsed());
}

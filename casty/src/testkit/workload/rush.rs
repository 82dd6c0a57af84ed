//! A rush of orders through a ring of parties, each of which posts to the next one.

use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::sleep;

use super::objects::{PARTIES, Party};
use super::progress::{finished, watch_stuck};
use super::token;
use crate::actor::AskError;
use crate::base::BoxError;
use crate::entity::{Entities, EntityTypeError};
use crate::testkit::sim::Client;

/// The ids from 0 on are those of the ring. Orders enter at the other parties.
const PARTY_IDS: u64 = 16;

/// How many orders a client places at the same time, and how often.
const ORDERS_AT_ONCE: u64 = 40;
const WAVES: u64 = 4;

/// How long a client waits for a party.
const PARTY_TIMEOUT: Duration = Duration::from_secs(1);

/// The time after which a client repeats an order that was refused.
const REFUSAL_PAUSE: Duration = Duration::from_millis(50);

/// The shape of a rush.
#[derive(Clone, Copy)]
pub(in crate::testkit) struct Rush {
    /// The number of parties in the ring.
    parties: u64,
    /// The number of posts of each order.
    posts: u64,
}

impl Rush {
    /// The most posts that wait in a group. With the limit of production, a rush would need 128 times as many orders.
    pub(in crate::testkit) const OUTBOX_POSTS: usize = 512;

    /// Chooses a ring of one to three parties, which each order passes twice or three times.
    pub(in crate::testkit) fn draw(random: u64) -> Self {
        let parties = 1 + random % 3;
        Self { parties, posts: parties * (2 + random / 3 % 2) }
    }

    /// Places orders faster than the ring handles them.
    pub(in crate::testkit) async fn run(self, client: Client) {
        let Ok(parties) = start(&client).await else { return };
        for wave in 0..WAVES {
            let orders = (0..ORDERS_AT_ONCE).map(|order| token(client.number(), wave * ORDERS_AT_ONCE + order));
            let refusals: u64 = join_all(orders.map(|order| self.place(&client, &parties, order))).await.iter().sum();
            if refusals > 0 {
                client.note(format!("a wave of orders was refused {refusals} times"));
            }
        }
    }

    /// Repeats an order while it is refused for lack of room. Returns the number of refusals.
    async fn place(self, client: &Client, parties: &Entities<Party>, order: u64) -> u64 {
        let entry = parties.entity((self.parties + order % (PARTY_IDS - self.parties)).to_string());
        let route: Vec<_> = (0..self.posts).map(|post| post % self.parties).collect();
        let mut refusals = 0;
        while client.goes_on() {
            match entry.place(order, route.clone()).timeout(PARTY_TIMEOUT).await {
                Err(AskError::MailboxFull) => refusals += 1,
                _ => break,
            }
            sleep(REFUSAL_PAUSE).await;
        }
        refusals
    }

    /// Reports a post that is listed as stuck without a failure.
    pub(in crate::testkit) async fn watch(client: Client) {
        if let Ok(parties) = start(&client).await {
            watch_stuck(&client, &parties).await;
        }
    }

    /// Waits until all accepted orders have passed the ring, after the clients have ended.
    pub(in crate::testkit) async fn check_finished(client: Client) -> Result<(), String> {
        let parties = start(&client).await.map_err(|error| error.to_string())?;
        if client.may_miss_writes() {
            return Ok(());
        }
        finished(&client, &parties, || look(&parties)).await
    }
}

async fn start(client: &Client) -> Result<Entities<Party>, EntityTypeError> {
    client.node().entities(PARTIES).shards(8).start().await
}

/// Fails unless as many orders have finished as were placed.
async fn look(parties: &Entities<Party>) -> Result<(), BoxError> {
    let mut placed = 0;
    let mut finished = 0;
    for id in 0..PARTY_IDS {
        let (placed_here, finished_here) = parties.entity(id.to_string()).count_orders().await?;
        placed += placed_here;
        finished += finished_here;
    }
    if finished != placed {
        return Err(format!("of {placed} accepted orders, {finished} have finished").into());
    }
    Ok(())
}

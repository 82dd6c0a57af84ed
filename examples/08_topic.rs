//! Publishes to subscribers, and shows dead letters: `cargo run --example 08_topic`.
#![expect(clippy::print_stdout, reason = "an example shows what it does")]

use casty::prelude::*;
use casty::{DeadLetter, Overflow};

#[message]
#[derive(Clone, Debug)]
struct Price {
    of: String,
    cents: u64,
}

/// Shows the prices that it receives.
struct Display {
    place: &'static str,
}

#[actor]
impl Display {
    #[handler]
    fn price(&mut self, price: Price) {
        println!("  {}: {} costs {} cents", self.place, price.of, price.cents);
    }

    /// Returns after all earlier messages were handled.
    #[message]
    fn seen(&self) {}
}

/// Receives the dead letters: messages that no actor handled.
struct Undertaker;

#[actor(local)]
impl Undertaker {
    #[handler]
    fn letter(&mut self, letter: DeadLetter) {
        println!("  dead letter: a {} for {}: {:?}", letter.message, letter.actor, letter.reason);
    }

    #[message]
    fn told(&self) {}
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    tracing_subscriber::fmt().with_env_filter("warn").init();

    let system = ActorSystem::new("shop");
    let undertaker = system.spawn(Undertaker).await?;
    system.dead_letters().topic().subscribe(&undertaker);

    let window = system.spawn(Display { place: "window" }).named("window").await?;
    // A slow display sees the latest prices and misses older ones, because its mailbox holds two.
    let counter = system.spawn(Display { place: "counter" }).mailbox(2).overflow(Overflow::DropOldest).await?;

    let prices = system.topic::<Price>("prices")?;
    prices.subscribe(&window);
    prices.subscribe(&counter);
    for (of, cents) in [("tea", 250), ("coffee", 300)] {
        let reached = prices.publish(Price { of: of.to_owned(), cents });
        println!("the price of {of} reached {reached} displays");
        window.seen().await?;
        counter.seen().await?;
    }

    // The topic removes a stopped subscriber. A message that is sent to it directly is a dead letter.
    window.stop();
    window.stopped().await;
    println!("now it reaches {}", prices.publish(Price { of: "cake".to_owned(), cents: 400 }));
    counter.seen().await?;
    assert!(window.try_send(Price { of: "cake".to_owned(), cents: 400 }).is_err());
    undertaker.told().await?;
    system.shutdown().await;
    Ok(())
}

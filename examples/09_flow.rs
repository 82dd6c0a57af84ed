//! A flow books a flight and a hotel, and gives the flight back if the hotel is full: `cargo run --example 09_flow`.
#![expect(clippy::print_stdout, reason = "an example shows what it does")]

use casty::durable::{Outcome, Run};
use casty::prelude::*;

/// A flight or a hotel.
#[persistent]
struct Offer {
    places: u32,
}

#[actor(name = "travel.Offer", messages = "travel.offer")]
impl Offer {
    fn new(_id: EntityId) -> Self {
        Self { places: 0 }
    }

    #[message]
    fn add(&mut self, places: u32) {
        self.places += places;
    }

    #[message]
    fn take(&mut self, ctx: &mut Ctx<Self>) -> Result<(), String> {
        self.places = self.places.checked_sub(1).ok_or_else(|| format!("{} is full", ctx.id()))?;
        Ok(())
    }

    #[message]
    fn places(&self) -> u32 {
        self.places
    }
}

#[persistent]
struct Trip {
    is_booked: bool,
}

#[actor(name = "travel.Trip", messages = "travel.trip")]
impl Trip {
    fn new(_id: EntityId) -> Self {
        Self { is_booked: false }
    }

    /// casty stores the result of each call. After a crash, the function continues at the first call without a result.
    #[flow(then = Self::ended)]
    async fn book(flow: &mut Run<'_, Self>, flight: EntityRef<Offer>, hotel: EntityRef<Offer>) -> Result<(), String> {
        flow.call(&flight, Take).undo(Add { places: 1 }).await?;
        // An `Err` makes the undo of the first call.
        flow.call(&hotel, Take).await
    }

    fn ended(&mut self, outcome: Outcome<Result<(), String>>) {
        self.is_booked = outcome == Ok(Ok(()));
    }
}

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    tracing_subscriber::fmt().with_env_filter("warn").init();

    let node = Node::start(NodeConfig::new("127.0.0.1:0").tls(Tls::insecure())).await?;
    node.ready().await?;
    let offers = node.entities::<Offer>("offer").start().await?;
    let trips = node.entities::<Trip>("trip").start().await?;
    let flight = offers.entity("flight-17");
    let hotel = offers.entity("seaview");
    flight.add(10).await?;
    hotel.add(1).await?;

    for traveller in ["alice", "bob"] {
        // The reply says that the run is stored. Any process can wait for its outcome.
        let run = trips.entity(traveller).book(flight.clone(), hotel.clone()).await?;
        match trips.outcome(traveller, run).await?? {
            Ok(()) => println!("{traveller} travels"),
            Err(reason) => println!("{traveller} stays at home: {reason}"),
        }
    }
    assert_eq!(flight.places().await?, 9, "bob's seat is free again");
    node.shutdown().await;
    Ok(())
}

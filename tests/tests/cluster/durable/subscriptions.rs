//! Entities that subscribe to topics.

use std::time::Duration;

use casty::prelude::*;
use casty_tests::cluster::{Cluster, DEADLINE, eventually};
use casty_tests::gates::Gate;

#[message]
#[derive(Clone)]
struct Dividend;

/// Subscribes itself to the topic with its id, on its node.
#[persistent]
struct Depot {
    dividends: u64,
}

#[actor(name = "subscriptions.Depot")]
impl Depot {
    fn new(_: EntityId) -> Self {
        Self { dividends: 0 }
    }

    fn on_start(&mut self, ctx: &mut Ctx<Self>) -> Result<(), BoxError> {
        ctx.system().topic::<Dividend>(ctx.id().as_str())?.subscribe(&ctx.myself());
        Ok(())
    }

    fn on_stop(&mut self, ctx: &mut Ctx<Self>) {
        Gate::of(ctx.id().as_str()).enter();
    }

    #[handler]
    fn credit(&mut self, _: Dividend) {
        self.dividends += 1;
    }

    /// Lets another task subscribe this entity.
    #[message]
    async fn have_subscribed(&self, ctx: &Ctx<Self>) {
        let (topic, myself) = (ctx.system().topic::<Dividend>(ctx.id().as_str()).unwrap(), ctx.myself());
        tokio::spawn(async move { topic.subscribe(&myself) }).await.unwrap();
    }

    #[message]
    fn dividends(&self) -> u64 {
        self.dividends
    }
}

#[tokio::test(start_paused = true)]
async fn the_subscription_of_an_instance_ends_when_its_entity_moves() {
    let cluster = Cluster::start(3).await;
    let depots = cluster.entities::<Depot>("depot").await;
    let id = cluster.ids_led_by(1, &depots[0], "moving-depot").next().unwrap();
    let topic = cluster.node(1).system().topic::<Dividend>(&id).unwrap();
    assert_eq!(depots[1].entity(id.as_str()).dividends().await, Ok(0));
    assert_eq!(topic.publish(Dividend), 1);
    assert_eq!(depots[1].entity(id.as_str()).dividends().await, Ok(1));
    cluster.tear_off(1);
    eventually(DEADLINE, "the instance ends", || Gate::of(&id).entered() > 0).await;
    assert_eq!((topic.publish(Dividend), topic.subscribers()), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn a_subscription_that_others_make_for_an_entity_outlasts_its_instance() {
    let cluster = Cluster::start(1).await;
    let depots = cluster.node(0).entities::<Depot>("depot").passivate_after(Duration::from_millis(1));
    let depot = depots.start().await.unwrap().entity("resting-depot");
    let topic = cluster.node(0).system().topic::<Dividend>("resting-depot").unwrap();
    assert_eq!(depot.dividends().await, Ok(0));
    depot.have_subscribed().await.unwrap();
    eventually(DEADLINE, "the instance ends", || Gate::of("resting-depot").entered() > 0).await;
    // This request waits until the instance is gone.
    assert_eq!(depot.dividends().await, Ok(0));
    assert_eq!(topic.publish(Dividend), 1);
    assert_eq!(depot.dividends().await, Ok(1));
}

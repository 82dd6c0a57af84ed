//! Entities that delete themselves.

use std::time::Duration;

use casty::admin::inspect;
use casty::durable::ScanError;
use casty::prelude::*;
use casty::storage::MemoryEntityStore;
use casty_tests::cluster::{Cluster, DEADLINE, Folders, eventually, steady};
use casty_tests::gates::Gate;
use futures_util::future::join_all;

#[message]
#[derive(Clone)]
struct Point;

/// Its `on_start` stores state, and subscribes it to the topic with its id.
#[persistent]
struct Member {
    starts: u32,
    points: u32,
}

#[actor(name = "deleting.Member")]
impl Member {
    fn new(_: EntityId) -> Self {
        Self { starts: 0, points: 0 }
    }

    fn on_start(&mut self, ctx: &mut Ctx<Self>) -> Result<(), BoxError> {
        self.starts += 1;
        ctx.system().topic::<Point>(ctx.id().as_str())?.subscribe(&ctx.myself());
        Ok(())
    }

    fn on_stop(&mut self, ctx: &mut Ctx<Self>) {
        self.points += 1_000;
        Gate::of(ctx.id().as_str()).enter();
    }

    #[handler]
    fn point(&mut self, _: Point) -> u32 {
        self.points += 1;
        self.points
    }

    /// Gives a point to the heir. The timer would revive the entity.
    #[message]
    async fn leave(&mut self, heir: Option<EntityRef<Member>>, ctx: &mut Ctx<Self>) -> u32 {
        ctx.after(Duration::ZERO, Point);
        ctx.delete();
        if let Some(heir) = heir {
            heir.send(Point).await.unwrap();
        }
        self.points
    }

    #[message]
    fn show(&self) -> (u32, u32) {
        (self.starts, self.points)
    }
}

#[persistent(events = u32, snapshot_every = 100)]
struct Tab {
    sum: u32,
}

impl EventSourced for Tab {
    fn apply(&mut self, amount: u32) {
        self.sum += amount;
    }
}

#[actor(name = "deleting.Tab")]
impl Tab {
    fn new(_: EntityId) -> Self {
        Self { sum: 0 }
    }

    /// Returns the sum, and whether the entity has existed.
    #[message]
    fn order(&mut self, amount: u32, ctx: &mut Ctx<Self>) -> Result<(u32, bool), u32> {
        assert_ne!(amount, 13, "an unlucky order");
        if amount == 0 {
            return Err(0);
        }
        ctx.emit(self, amount);
        Ok((self.sum, ctx.exists()))
    }

    #[message(undo_on_err, name = "deleting.Pay")]
    fn pay(&mut self, amount: u32, ctx: &mut Ctx<Self>) -> Result<(), u32> {
        ctx.delete();
        if amount == self.sum { Ok(()) } else { Err(self.sum) }
    }

    #[message]
    fn pay_later(&mut self, ctx: &mut Ctx<Self>) {
        ctx.after(Duration::ZERO, Pay { amount: self.sum });
    }

    #[message]
    fn run_away(&self, ctx: &mut Ctx<Self>) {
        ctx.delete();
    }
}

#[tokio::test(start_paused = true)]
async fn a_deleted_entity_stays_away_until_its_next_message_also_through_a_hand_over() {
    let mut cluster = Cluster::start_with(3, steady).await;
    let members = cluster.entities::<Member>("member").await.remove(0);
    let ids: Vec<_> = cluster.ids_led_by(1, &members, "leaver").take(2).collect();
    let (member, heir) = (members.entity(&*ids[0]), members.entity(&*ids[1]));
    let topic = cluster.node(1).system().topic::<Point>(&ids[0]).unwrap();
    assert_eq!(member.point(Point).await, Ok(1));
    assert_eq!((members.exists(&*ids[0]).await, topic.subscribers()), (Ok(true), 1));
    assert_eq!(member.leave(Some(heir.clone())).await, Ok(1));
    assert_eq!((topic.publish(Point), topic.subscribers()), (0, 0));
    assert_eq!(members.exists(&*ids[0]).await, Ok(false));
    cluster.take(1).shutdown().await;
    assert_eq!(members.exists(&*ids[0]).await, Ok(false));
    assert_eq!(Gate::of(&ids[0]).entered(), 0, "on_stop has run");
    assert_eq!(member.show().await, Ok((1, 0)));
    assert_eq!(heir.show().await.unwrap().1 % 1_000, 1);
}

#[tokio::test(start_paused = true)]
async fn messages_behind_a_delete_meet_a_new_entity_in_the_cluster_and_in_a_database() {
    let store = MemoryEntityStore::new();
    let mut cluster = Cluster::start_with(3, |config| steady(config).entity_store("store", store.clone())).await;
    let here = cluster.node(0).entities::<Member>("here").start().await.unwrap();
    let stored = cluster.node(0).entities::<Member>("stored").stored_in("store").start().await.unwrap();
    let all = [&here, &stored].map(|it| it.entity(cluster.ids_led_by(1, it, it.name()).next().unwrap()));
    for member in &all {
        for _ in 0..20 {
            member.send(Point).await.unwrap();
            member.send(Leave { heir: None }).await.unwrap();
        }
        assert_eq!(
            join_all([member.point(Point), member.point(Point)].map(IntoFuture::into_future)).await,
            [Ok(1), Ok(2)]
        );
        assert_eq!(member.show().await, Ok((1, 2)));
        assert_eq!((member.leave(None).await, member.point(Point).await), (Ok(2), Ok(1)));
    }
    cluster.crash(1);
    for member in &all {
        assert_eq!(member.show().await, Ok((2, 1)));
    }
    let in_database = ScanError::InDatabase { entity_type: "stored".to_owned(), store: "store".to_owned() };
    assert_eq!(stored.exists("any").await, Err(in_database.clone()));
    let mut ids = stored.ids("");
    assert_eq!((ids.next().await, ids.next().await), (Some(Err(in_database)), None));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deletes_and_failed_requests_leave_no_row_and_last_through_a_restart() {
    let folders = Folders::new(1);
    let mut cluster = Cluster::start_in(&folders).await;
    let tabs = cluster.entities::<Tab>("tab").await.remove(0);
    assert_eq!(tabs.entity("refused").order(0).await, Err(AskError::Handler(0)));
    assert_eq!(tabs.entity("panicked").order(13).await, Err(AskError::Failed));
    assert_eq!(tabs.entity("undone").pay(1).await, Err(AskError::Handler(0)));
    for tab in ["paid", "paid later", "open"].map(|id| tabs.entity(id)) {
        assert_eq!(tab.order(0).await, Err(AskError::Handler(0)));
        assert_eq!([tab.order(1).await, tab.order(2).await], [Ok((1, false)), Ok((3, true))]);
    }
    assert_eq!(tabs.entity("paid").pay(3).await, Ok(()));
    assert_eq!(tabs.entity("paid later").pay_later().await, Ok(()));
    tokio::time::timeout(DEADLINE, async { while tabs.exists("paid later").await.unwrap() {} }).await.unwrap();
    assert_eq!(tabs.entity("open").pay(2).await, Err(AskError::Handler(3)));
    assert_eq!(tabs.entity("open").run_away().await, Err(AskError::Failed));
    cluster.stop().await;

    let inspection = inspect(folders.path(0)).unwrap();
    let rows: Vec<_> = inspection.groups.iter().flat_map(|group| &group.entities).map(|it| it.id.as_str()).collect();
    assert_eq!(rows, ["open"]);
    cluster.start_again(&folders, [0]).await;
    let tabs = cluster.entities::<Tab>("tab").await.remove(0);
    assert_eq!(
        [tabs.entity("paid").order(5).await, tabs.entity("open").order(5).await],
        [Ok((5, false)), Ok((8, true))]
    );
}

#[tokio::test(start_paused = true)]
async fn a_singleton_starts_again_at_once() {
    let cluster = Cluster::start(1).await;
    let chair = cluster.node(0).singleton::<Member>("chair").start().await.unwrap();
    assert_eq!((chair.point(Point).await, chair.leave(None).await), (Ok(1), Ok(1)));
    let topic = cluster.node(0).system().topic::<Point>("chair").unwrap();
    eventually(DEADLINE, "the new instance subscribes", || topic.publish(Point) == 1).await;
    assert_eq!(chair.show().await.unwrap().0, 1);
}

#[tokio::test(start_paused = true)]
async fn below_the_level_a_delete_is_refused_and_a_row_without_state_counts_as_absent() {
    let cluster = Cluster::start_with(1, |config| config.level_max(0)).await;
    let tabs = cluster.entities::<Tab>("tab").await.remove(0);
    assert_eq!(tabs.entity("refused").order(0).await, Err(AskError::Handler(0)));
    assert_eq!(tabs.entity("open").order(3).await, Ok((3, false)));
    let refused = tabs.entity("open").pay(3).await.unwrap_err();
    assert!(matches!(&refused, AskError::Unavailable { reason } if reason.contains("level")), "{refused:?}");
    assert_eq!(tabs.entity("open").order(1).await, Ok((4, true)));
    assert_eq!((tabs.exists("refused").await, tabs.ids("").after("open").next().await), (Ok(false), None));
}

#[tokio::test]
async fn an_actor_that_is_no_entity_stops() {
    let system = ActorSystem::new("deleting");
    let tab = system.spawn(Tab::new("local".into())).await.unwrap();
    assert_eq!((tab.order(1).await, tab.pay(1).await), (Ok((1, true)), Ok(())));
    assert_eq!(tab.order(1).await, Err(AskError::Stopped));
}

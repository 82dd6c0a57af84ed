//! The record that begins a run also takes its first step, unless the run has to wait or that step fails.

use std::convert::Infallible;

use casty::durable::GaveUp;

use super::*;

#[persistent]
#[derive(Default)]
struct Desk {
    stamps: u32,
}

#[actor(name = "runs.Desk", messages = "runs.desk")]
impl Desk {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    /// Returns the length of the paper. The desk `broken` panics after its first step has changed the state.
    #[flow]
    async fn stamp(flow: &mut Run<'_, Self>, paper: String) -> Result<usize, GaveUp> {
        let cards = Cards::of(flow.provided());
        let is_broken = flow.with("stamp", Self::add_stamp).await;
        assert!(!is_broken || cards.is_repaired(), "the desk is broken");
        flow.attempt("charge", Retry::forever(), |attempt| cards.clone().charge(attempt, MINUTE)).await?;
        Ok(paper.len())
    }

    #[flow(at_once = 5, rate = "1/s")]
    async fn stamp_slowly(flow: &mut Run<'_, Self>) {
        flow.with("stamp", Self::add_stamp).await;
    }

    #[flow]
    async fn shred(flow: &mut Run<'_, Self>) {
        flow.with("shred", |_, ctx| ctx.delete()).await;
        let _ = flow.attempt("never", Retry::forever(), |_| async { Err::<(), _>("it is gone") }).await;
    }

    #[flow]
    async fn count(flow: &mut Run<'_, Self>) -> Result<u32, GaveUp> {
        flow.attempt("count", Retry::forever(), |_| async { Ok::<_, Infallible>(1) }).await
    }

    #[message]
    fn stamps(&self) -> u32 {
        self.stamps
    }
}

impl Desk {
    fn add_stamp(&mut self, ctx: &mut Ctx<Self>) -> bool {
        self.stamps += 1;
        ctx.id().as_str() == "broken"
    }
}

async fn desks(shop: &Shop) -> Entities<Desk> {
    shop.cluster.entities("desk").await
}

/// Begins a run, with a read right behind it in the mailbox. Returns the stamps that this read sees.
async fn stamps_behind<T>(desk: &EntityRef<Desk>, begin: impl Future<Output = T>) -> u32 {
    tokio::join!(biased; begin, desk.stamps()).1.unwrap()
}

#[tokio::test(start_paused = true)]
async fn the_next_message_sees_the_first_step_also_with_a_key_or_a_large_message() {
    let shop = Shop::open().await;
    let desks = desks(&shop).await;
    for (id, bytes) in [("small", 1), ("large", 100_000)] {
        let desk = desks.entity(id);
        let (run, stamps) = tokio::join!(biased; desk.stamp("x".repeat(bytes)), desk.stamps());
        assert_eq!(stamps, Ok(1));
        assert_eq!(desks.outcome(id, run.unwrap()).await, Ok(Ok(Ok(bytes))));
    }

    let begin = async || desks.keyed("keyed", "key").stamp(String::new()).await.unwrap();
    let desk = desks.entity("keyed");
    let (run, stamps) = tokio::join!(biased; begin(), desk.stamps());
    assert_eq!((stamps, begin().await), (Ok(1), run));
    assert_eq!(desks.outcome("keyed", run).await, Ok(Ok(Ok(0))));
    assert_eq!((desk.stamps().await, shop.cards.attempts.lock().len()), (Ok(1), 3));
}

#[tokio::test(start_paused = true)]
async fn a_run_that_is_queued_paused_or_limited_by_a_rate_takes_no_step_when_it_begins() {
    let shop = Shop::open().await;
    let desks = desks(&shop).await;
    let desk = desks.entity("queued");
    desk.stamp(String::new()).await.unwrap();
    assert_eq!(stamps_behind(&desk, desk.stamp(String::new())).await, 1);

    let desk = desks.entity("limited");
    assert_eq!(stamps_behind(&desk, desk.stamp_slowly()).await, 0);

    let monitor = shop.cluster.node().monitor();
    for (id, flow) in [("flow", Some("stamp")), ("type", None)] {
        let desk = desks.entity(id);
        monitor.pause("desk", flow).await.unwrap();
        assert_eq!(stamps_behind(&desk, desk.stamp(String::new())).await, 0);
        sleep(MINUTE).await;
        assert_eq!(desk.stamps().await, Ok(0));

        monitor.resume("desk", flow).await.unwrap();
        sleep(MINUTE).await;
        assert_eq!(desk.stamps().await, Ok(1));
    }
}

#[tokio::test(start_paused = true)]
async fn a_first_step_that_panics_leaves_no_change_and_its_caller_gets_the_run() {
    for has_key in [false, true] {
        let shop = Shop::open().await;
        let desks = desks(&shop).await;
        let desk = desks.entity("broken");
        let keyed = async || desks.keyed("broken", "key").stamp(String::new()).await;
        let begin = async { if has_key { keyed().await } else { desk.stamp(String::new()).await } };
        let (run, stamps) = tokio::join!(biased; begin, desk.stamps());
        assert_eq!(stamps, Ok(0));
        if has_key {
            assert_eq!(keyed().await, run);
        }

        shop.pass(MINUTE).await;
        assert_eq!((desk.stamps().await, shop.cards.attempts.lock().len()), (Ok(0), 0));
        shop.repair();
        assert_eq!(timeout(HOUR, desks.outcome("broken", run.unwrap())).await.unwrap(), Ok(Ok(Ok(0))));
        assert_eq!((desk.stamps().await, shop.cards.attempts.lock().len()), (Ok(1), 1));
    }
}

#[tokio::test(start_paused = true)]
async fn a_first_step_that_deletes_its_entity_ends_the_run() {
    let shop = Shop::open().await;
    let desks = desks(&shop).await;
    let desk = desks.entity("a");
    desk.stamp_slowly().await.unwrap();
    shop.pass(MINUTE).await;

    desk.shred().await.unwrap();
    shop.pass(HOUR).await;
    assert_eq!(desk.stamps().await, Ok(0));
    assert!(shop.cluster.node().monitor().stuck().await.unwrap().stuck.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_restart_right_after_the_beginning_loses_no_first_step() {
    let shop = Shop::open().await;
    let run = desks(&shop).await.entity("a").count().await.unwrap();
    shop.cluster.restart().await;
    assert_eq!(timeout(HOUR, desks(&shop).await.outcome("a", run)).await.unwrap(), Ok(Ok(Ok(1))));
}

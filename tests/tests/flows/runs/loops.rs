//! Runs that go on for long, and the rate at which runs begin.

use std::time::SystemTime;

use casty::durable::{CancelCause, InvocationId};

use super::*;

#[persistent]
#[derive(Default)]
struct Poller {
    polls: u32,
    keys: Vec<InvocationId>,
    began: Vec<SystemTime>,
}

#[actor(name = "runs.Poller", messages = "runs.poller")]
impl Poller {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    /// Each round is bound, because its attempt has no undo.
    #[flow]
    async fn poll(flow: &mut Run<'_, Self>, page: u32, last: u32) -> Result<u32, ()> {
        let fetch = |attempt: Attempt| async move { Ok::<_, String>(attempt.key) };
        let key = flow.attempt("fetch", Retry::forever(), fetch).await.map_err(drop)?;
        flow.with("store", |poller, _| {
            poller.polls += 1;
            poller.keys.extend((page < 3).then_some(key));
        })
        .await;
        if page == last {
            return Ok(page);
        }
        flow.sleep("pause", When::after(20 * MINUTE)).await;
        flow.again(Poll { page: page + 1, last }).await
    }

    #[flow(deadline = "1h")]
    async fn hoard(flow: &mut Run<'_, Self>) {
        let _ = flow.call(&flow.entity::<Bank>("bank", "a"), Debit { cents: 1 }).undo(Refund { what: 1 }).await;
        flow.again(Hoard).await
    }

    #[flow(at_once = 100, rate = "2/s")]
    async fn fetch(flow: &mut Run<'_, Self>) {
        flow.with("begin", |poller, ctx| poller.began.push(ctx.now())).await;
        flow.sleep("work", When::after(MINUTE)).await;
    }

    /// Makes its call to the provider through the one poller that all share.
    #[flow]
    async fn order(flow: &mut Run<'_, Self>) -> Result<(), Cancelled> {
        flow.child(&flow.entity::<Self>("poller", "provider"), Fetch).await
    }

    #[message]
    fn seen(&self) -> (u32, Vec<InvocationId>) {
        (self.polls, self.keys.clone())
    }

    /// Returns the time between each two beginnings.
    #[message]
    fn gaps(&self) -> Vec<Duration> {
        self.began.windows(2).map(|two| two[1].duration_since(two[0]).unwrap()).collect()
    }
}

async fn pollers() -> (Shop, Entities<Poller>) {
    let shop = Shop::open().await;
    let pollers = shop.cluster.entities("poller").await;
    (shop, pollers)
}

#[tokio::test]
async fn a_poller_runs_for_a_month_as_one_run_with_new_keys_in_each_round() {
    const ROUNDS: u32 = 31 * 24 * 3;
    let (shop, pollers) = pollers().await;
    let run = pollers.entity("ann").poll(0, ROUNDS).await.unwrap();
    shop.cluster.advance(15 * 24 * HOUR + MINUTE).await;
    let details = shop.cluster.node().monitor().run(&RunName::new("poller", "ann", run)).await.unwrap();
    assert!(details.round > 1_000 && details.steps.len() == 3, "{details:?}");
    shop.cluster.restart().await;
    shop.cluster.advance(16 * 24 * HOUR + HOUR).await;
    assert_eq!(pollers.try_outcome("ann", run).await, Ok(Some(Ok(Ok(ROUNDS)))));
    let (polls, keys) = pollers.entity("ann").seen().await.unwrap();
    assert_eq!(polls, ROUNDS + 1);
    assert!(keys[0] != keys[1] && keys[1] != keys[2] && keys[0] != keys[2]);
}

#[tokio::test]
async fn the_cancel_of_a_bound_loop_waits_for_the_end_of_its_round() {
    let (shop, pollers) = pollers().await;
    let run = pollers.entity("ann").poll(0, 100).await.unwrap();
    shop.cluster.advance(30 * MINUTE).await;
    pollers.cancel("ann", run).await.unwrap();
    shop.cluster.advance(5 * MINUTE).await;
    assert_eq!(pollers.try_outcome("ann", run).await, Ok(None));
    let Cancelled { cause, left, .. } = pollers.outcome("ann", run).await.unwrap().unwrap_err();
    assert!(cause == CancelCause::Program && left.iter().map(|step| &*step.name).eq(["again"]), "{cause:?} {left:?}");
    assert_eq!(pollers.entity("ann").seen().await.unwrap().0, 2);
}

#[tokio::test]
async fn again_drops_no_undo() {
    let (shop, pollers) = pollers().await;
    let run = pollers.entity("ann").hoard().await.unwrap();
    let stuck = shop.cluster.try_advance(10 * MINUTE).await.unwrap_err();
    assert!(stuck.to_string().contains("which `again` would drop"), "{stuck}");
    shop.pass(2 * HOUR).await;
    assert_eq!(pollers.outcome("ann", run).await.unwrap().unwrap_err().cause, CancelCause::Deadline);
    assert_eq!(shop.bank("a").await, ["debit 1", "refund 1"]);
}

#[tokio::test]
async fn children_of_many_entities_begin_at_the_rate_of_one_shared_entity_also_after_a_restart() {
    let (shop, pollers) = pollers().await;
    let mut runs = Vec::new();
    for id in 0..20 {
        runs.push(pollers.entity(id.to_string()).order().await.unwrap());
    }
    shop.cluster.advance(3 * SECOND).await;
    shop.cluster.restart().await;
    for (id, run) in runs.into_iter().enumerate() {
        assert_eq!(pollers.outcome(id.to_string(), run).await, Ok(Ok(Ok(()))));
    }
    let mut gaps = pollers.entity("provider").gaps().await.unwrap();
    gaps.sort();
    assert!(gaps.len() == 19 && gaps[0] >= SECOND / 2 && gaps[17] < SECOND * 6 / 10, "{gaps:?}");
}

#[tokio::test]
async fn a_run_that_is_cancelled_in_its_pause_holds_up_no_other() {
    let (shop, pollers) = pollers().await;
    let ann = pollers.entity("ann");
    let runs = [ann.fetch().await.unwrap(), ann.fetch().await.unwrap(), ann.fetch().await.unwrap()];
    pollers.cancel("ann", runs[1]).await.unwrap();
    shop.cluster.advance(2 * MINUTE).await;
    assert!(pollers.outcome("ann", runs[1]).await.unwrap().is_err());
    assert_eq!(pollers.try_outcome("ann", runs[2]).await, Ok(Some(Ok(()))));
    assert!(ann.gaps().await.unwrap()[0] >= SECOND / 2);
}

#[tokio::test]
async fn a_job_of_almost_a_mebibyte_is_queued_and_made() {
    let shop = Shop::open().await;
    let first = shop.begin([Do::Until]).await;
    let large = shop.begin([note(&"x".repeat(1_000_000)), Do::Fetch(1_000_000), Do::File(1_000_000)]).await;
    shop.ann.approve().await.unwrap();
    assert_eq!([shop.outcome(first).await, shop.outcome(large).await], [Ok(Ok(0)), Ok(Ok(0))]);
    assert_eq!(shop.bank("a").await, ["file 1000000"]);
}

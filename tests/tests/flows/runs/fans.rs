//! Children and fan-outs. A show sells its seats, and each seat debits a bank.

use casty::durable::{CancelCause, HandlesFlow, RunState};
use casty_tests::cluster::{Cluster, DEADLINE};
use casty_tests::thorough::repetitions;
use futures_util::future::join_all;

use super::*;

#[persistent]
#[derive(Default)]
struct Seat {
    notes: Vec<String>,
    is_paid: bool,
}

#[actor(name = "runs.Seat", messages = "runs.seat")]
impl Seat {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    /// Takes this time, and refuses the price 0.
    #[message(undo_on_err)]
    async fn take(&mut self, price: u32, takes: Duration) -> Result<u32, String> {
        self.notes.push(format!("take {price}"));
        sleep(takes).await;
        if price == 0 { Err("no price".to_owned()) } else { Ok(price + 100) }
    }

    /// Takes a second. The seats whose id begins with `stingy` refuse until the repair.
    #[message]
    async fn free(&mut self, what: u32, ctx: &mut Ctx<Self>) -> Result<(), String> {
        self.notes.push(format!("free {what}"));
        sleep(SECOND).await;
        let refuses = ctx.id().as_str().starts_with("stingy") && !Cards::of(ctx.provided()).is_repaired();
        if refuses { Err("no refunds".to_owned()) } else { Ok(()) }
    }

    #[message]
    fn picture(&self, bytes: usize) -> String {
        "x".repeat(bytes)
    }

    #[message]
    fn frame(&mut self, picture: String) {
        self.notes.push(format!("frame {}", picture.len()));
    }

    /// Debits the bank of its id, and waits for `pay` or for its patience. The price 1 is debited without an undo.
    #[flow]
    async fn sell(flow: &mut Run<'_, Self>, price: u32, patience: Duration) -> Result<u32, String> {
        let bank = flow.entity::<Bank>("bank", flow.id());
        let receipt = if price == 1 {
            flow.call(&bank, Debit { cents: price }).await?
        } else {
            flow.call(&bank, Debit { cents: price }).undo(Refund { what: price }).await?
        };
        flow.until("payment", When::after(patience), |seat| seat.is_paid).await;
        Ok(receipt)
    }

    #[flow]
    async fn give_back(flow: &mut Run<'_, Self>, receipt: u32) -> Result<(), String> {
        flow.call(&flow.entity::<Bank>("bank", flow.id()), Refund { what: receipt }).await
    }

    /// Waits for the same flow in the next seats, after a second.
    #[flow]
    async fn swap(flow: &mut Run<'_, Self>, with: Vec<String>) -> Result<(), CancelCause> {
        let Some((next, rest)) = with.split_first() else { return Ok(()) };
        flow.sleep("pause", When::after(SECOND)).await;
        let swapped = flow.child(&flow.entity::<Self>("seat", &**next), Swap { with: rest.to_vec() }).await;
        swapped.map_err(|cancelled| cancelled.cause)?
    }

    #[message]
    fn pay(&mut self) {
        self.is_paid = true;
    }

    #[message]
    fn history(&self) -> Vec<String> {
        self.notes.clone()
    }
}

/// The seats of a fan-out, each with its price.
type Prices = Vec<(String, u32)>;

/// The action of a show after its fan-out.
#[message]
#[derive(Clone, Copy, Debug)]
enum Then {
    Return,
    Fail,
    Wait,
}

#[persistent]
#[derive(Default)]
struct Show {
    is_over: bool,
}

#[actor(name = "runs.Show", messages = "runs.show")]
impl Show {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    #[flow]
    async fn fill(
        flow: &mut Run<'_, Self>,
        prices: Prices,
        window: usize,
        takes: Duration,
        then: Then,
    ) -> Result<Vec<Result<u32, String>>, ()> {
        let items = prices.into_iter().map(|(id, price)| (flow.entity::<Seat>("seat", id), Take { price, takes }));
        let items = items.collect();
        let undo = |take: Take, receipt: u32| Free { what: 1_000 * take.price + receipt };
        let replies = flow.calls("seats", window, items).undo_with(undo).await;
        match then {
            Then::Return => {}
            Then::Fail => return Err(()),
            Then::Wait => _ = flow.until("end", When::after(Duration::MAX), |show| show.is_over).await,
        }
        Ok(replies)
    }

    /// The same without an undo.
    #[flow]
    async fn give_away(flow: &mut Run<'_, Self>, prices: Prices) {
        let take = |(id, price)| (flow.entity::<Seat>("seat", id), Take { price, takes: 10 * SECOND });
        let items = prices.into_iter().map(take).collect();
        flow.calls("seats", 2, items).await;
    }

    #[flow]
    async fn look(flow: &mut Run<'_, Self>, seats: u32, bytes: usize) {
        let items = (0..seats).map(|id| (flow.entity::<Seat>("seat", id.to_string()), Picture { bytes })).collect();
        flow.calls("pictures", 2, items).await;
    }

    /// Gets pictures of one size, and fails. Each undo has another size.
    #[flow]
    async fn exhibit(flow: &mut Run<'_, Self>, pictures: u32, bytes: usize, undo_bytes: usize) -> Result<(), ()> {
        let items = (0..pictures).map(|_| (flow.entity::<Seat>("seat", "0"), Picture { bytes })).collect();
        flow.calls("pictures", 1_000, items).undo_with(|_, _| Frame { picture: "x".repeat(undo_bytes) }).await;
        Err(())
    }

    #[flow]
    async fn sell_all(
        flow: &mut Run<'_, Self>,
        prices: Prices,
        window: usize,
        patience: Duration,
        then: Then,
    ) -> Result<Vec<Outcome<Result<u32, String>>>, ()> {
        let items = prices.into_iter().map(|(id, price)| (flow.entity::<Seat>("seat", id), Sell { price, patience }));
        let items = items.collect();
        let outcomes = flow.children("sales", window, items).undo_with(|_, receipt| GiveBack { receipt }).await;
        match then {
            Then::Return => {}
            Then::Fail => return Err(()),
            Then::Wait => _ = flow.until("end", When::after(Duration::MAX), |show| show.is_over).await,
        }
        Ok(outcomes)
    }

    #[flow]
    async fn sell_one(flow: &mut Run<'_, Self>, price: u32) -> Result<u32, String> {
        let seat = flow.entity::<Seat>("seat", "0");
        let sold = flow.child(&seat, Sell { price, patience: Duration::MAX }).undo(Free { what: 9 }).await;
        sold.map_err(|cancelled| format!("{:?}", cancelled.cause))?
    }

    #[message]
    fn close(&mut self, ctx: &mut Ctx<Self>) {
        ctx.delete();
    }
}

struct Theatre {
    shop: Shop,
    shows: Entities<Show>,
    seats: Entities<Seat>,
    show: EntityRef<Show>,
}

impl Theatre {
    async fn open() -> Self {
        let shop = Shop::open().await;
        let shows = shop.cluster.entities::<Show>("show").await;
        Self { seats: shop.cluster.entities("seat").await, show: shows.entity("ann"), shows, shop }
    }

    /// Waits for up to an hour.
    async fn outcome<M>(&self, run: RunId<M>) -> Outcome<<Show as HandlesFlow<M>>::Output>
    where
        Show: HandlesFlow<M>,
    {
        timeout(HOUR, self.shows.outcome("ann", run)).await.expect("the run does not end").unwrap()
    }

    async fn details<M>(&self, run: RunId<M>) -> RunDetails {
        self.shop.cluster.node().monitor().run(&RunName::new("show", "ann", run)).await.unwrap()
    }

    /// Returns the notes of the first seats, each as one text.
    async fn notes(&self, seats: u32) -> Vec<String> {
        let notes = async |id: u32| self.seats.entity(id.to_string()).history().await.unwrap().join(", ");
        join_all((0..seats).map(notes)).await
    }
}

/// Gives the seats from `0` on these prices.
fn prices(prices: impl IntoIterator<Item = u32>) -> Prices {
    (0_u32..).map(|id| id.to_string()).zip(prices).collect()
}

#[tokio::test]
async fn a_fan_out_makes_each_call_once_within_its_window_and_returns_the_replies_in_order() {
    let theatre = Theatre::open().await;
    let began = Instant::now();
    let run = theatre.show.fill(prices([5, 0, 3, 2, 1, 7]), 2, 10 * SECOND, Then::Return).await.unwrap();
    let replies = theatre.outcome(run).await.unwrap().unwrap();
    assert_eq!(replies, [Ok(105), Err("no price".to_owned()), Ok(103), Ok(102), Ok(101), Ok(107)]);
    assert!((30..40).contains(&began.elapsed().as_secs()), "{:?}", began.elapsed());
    assert_eq!(theatre.notes(6).await, ["take 5", "", "take 3", "take 2", "take 1", "take 7"]);
    let items = theatre.details(run).await.steps.remove(0).items.unwrap();
    assert_eq!([items.total, items.succeeded, items.refused, items.open, items.left], [6, 5, 1, 0, 0]);

    let run = theatre.show.fill(Vec::new(), 2, SECOND, Then::Return).await.unwrap();
    assert_eq!(theatre.outcome(run).await, Ok(Ok(Vec::new())));
}

#[tokio::test]
async fn an_err_undoes_the_successful_items_within_the_window() {
    let theatre = Theatre::open().await;
    let began = Instant::now();
    let run = theatre.show.fill(prices([1, 0, 2, 3, 4, 5, 6]), 2, Duration::ZERO, Then::Fail).await.unwrap();
    assert_eq!(theatre.outcome(run).await, Ok(Err(())));
    assert_eq!(began.elapsed().as_secs(), 3);
    assert_eq!(theatre.notes(3).await, ["take 1, free 1101", "", "take 2, free 2102"]);
}

#[tokio::test]
async fn a_cancel_or_a_delete_begins_no_further_item_and_undoes_the_others() {
    for deletes in [false, true] {
        let theatre = Theatre::open().await;
        let run = theatre.show.fill(prices(1..=6), 2, 10 * SECOND, Then::Return).await.unwrap();
        theatre.shop.pass(15 * SECOND).await;
        if deletes {
            theatre.show.close().await.unwrap();
        } else {
            theatre.shows.cancel("ann", run).await.unwrap();
        }
        let Cancelled { left, fan_outs, .. } = theatre.outcome(run).await.unwrap_err();
        assert_eq!(left, []);
        assert!(fan_outs.iter().map(|it| (it.items, it.succeeded, it.failed)).eq([(6, 4, 0)]), "{fan_outs:?}");
        let undone = (1..=4).map(|price| format!("take {price}, free {price}10{price}"));
        assert_eq!(theatre.notes(6).await, undone.chain([String::new(), String::new()]).collect::<Vec<_>>());
        assert_eq!(theatre.details(run).await.steps[0].state, "partly");
    }
}

#[tokio::test]
async fn a_fan_out_without_an_undo_binds_and_a_forced_cancel_names_each_item_that_is_left() {
    let theatre = Theatre::open().await;
    let run = theatre.show.give_away(prices(1..=6)).await.unwrap();
    theatre.shop.pass(5 * SECOND).await;
    theatre.shows.cancel("ann", run).await.unwrap();
    theatre.shop.pass(10 * SECOND).await;
    theatre.shop.cluster.node().monitor().force_cancel(&RunName::new("show", "ann", run)).await.unwrap();
    let left = theatre.outcome(run).await.unwrap_err().left;
    assert!(left.iter().map(|item| item.target.as_ref().unwrap().1.as_str()).eq(["0", "1", "2", "3"]), "{left:?}");
    assert_eq!(theatre.notes(5).await, ["take 1", "take 2", "take 3", "take 4", ""]);
}

#[tokio::test]
async fn an_undo_that_fails_blocks_no_other_item_and_is_repeated_until_it_succeeds_or_is_skipped() {
    for skips in [false, true] {
        let theatre = Theatre::open().await;
        let mut seats = prices([1, 2]);
        seats.push(("stingy".to_owned(), 3));
        let run = theatre.show.fill(seats, 1, Duration::ZERO, Then::Fail).await.unwrap();
        theatre.shop.pass(10 * MINUTE).await;
        assert_eq!(theatre.notes(2).await, ["take 1, free 1101", "take 2, free 2102"]);
        let details = theatre.details(run).await;
        assert!(details.stuck.as_ref().is_some_and(|why| why.contains("no refunds")), "{details:?}");
        let stingy = theatre.seats.entity("stingy");
        if skips {
            theatre.shop.cluster.node().monitor().skip_undo(&details.name, details.skip.unwrap()).await.unwrap();
            let left = theatre.outcome(run).await.unwrap_err().left;
            assert!(left.iter().map(|item| item.target.as_ref().unwrap().1.as_str()).eq(["stingy"]), "{left:?}");
            assert_eq!(stingy.history().await.unwrap(), ["take 3"]);
        } else {
            theatre.shop.repair();
            assert_eq!(theatre.outcome(run).await, Ok(Err(())));
            assert_eq!(stingy.history().await.unwrap(), ["take 3", "free 3103"]);
        }
        assert_eq!(theatre.notes(2).await, ["take 1, free 1101", "take 2, free 2102"]);
    }
}

#[tokio::test]
async fn a_fan_out_beyond_its_limits_is_cancelled_or_stuck_and_says_why() {
    let theatre = Theatre::open().await;
    let reason = |cancelled: Cancelled| match cancelled.cause {
        CancelCause::Refused(reason) => reason,
        cause => panic!("{cause:?}"),
    };
    let run = theatre.show.fill(prices([1; 10_001]), 100, SECOND, Then::Return).await.unwrap();
    assert!(reason(theatre.outcome(run).await.unwrap_err()).contains("10001 items"));
    assert_eq!(theatre.notes(1).await, [""]);
    theatre.show.look(20, 900_000).await.unwrap();
    sleep(2 * SECOND).await;
    assert!(theatre.shows.stuck().await.unwrap()[0].reason().contains("no room for the replies"));
}

#[tokio::test]
async fn each_item_is_undone_also_if_the_replies_or_the_undos_are_large() {
    // The undos exceed a record, one exceeds a post, and the replies exceed twice the room of a run.
    for (pictures, bytes, undo_bytes) in [(200, 1, 25_000), (1, 1, (1 << 20) - 8), (20, 1_000_000, 1)] {
        let theatre = Theatre::open().await;
        let run = theatre.show.exhibit(pictures, bytes, undo_bytes).await.unwrap();
        if bytes > 1 {
            // The items have succeeded, so a lack of room does not undo them.
            sleep(2 * SECOND).await;
            assert_eq!(theatre.notes(1).await, [""]);
            assert!(theatre.shows.stuck().await.unwrap()[0].reason().contains("no room for the replies"));
            theatre.shows.cancel("ann", run).await.unwrap();
        }
        let outcome = theatre.outcome(run).await;
        assert!(outcome.as_ref().map_or_else(|cancelled| cancelled.left.is_empty(), Result::is_err), "{outcome:?}");
        let frames = theatre.seats.entity("0").history().await.unwrap();
        assert_eq!(frames, vec![format!("frame {undo_bytes}"); pictures as usize]);
    }
}

#[tokio::test]
async fn a_parent_waits_for_its_child_for_days_and_gets_its_outcome() {
    let theatre = Theatre::open().await;
    let run = theatre.show.sell_one(0).await.unwrap();
    assert_eq!(theatre.outcome(run).await, Ok(Err("nothing to debit".to_owned())));

    let run = theatre.show.sell_one(5).await.unwrap();
    theatre.shop.cluster.advance(50 * HOUR).await;
    let child = theatre.seats.runs::<Sell>().all().await.unwrap().remove(0).id;
    let child = theatre.shop.cluster.node().monitor().run(&RunName::new("seat", "0", child)).await.unwrap();
    assert_eq!(child.parent, Some(RunName::new("show", "ann", run)));
    theatre.shop.cluster.restart().await;
    theatre.seats.entity("0").pay().await.unwrap();
    assert_eq!(theatre.outcome(run).await, Ok(Ok(105)));
}

#[tokio::test]
async fn a_parent_gets_the_cancel_of_its_child_as_a_value() {
    let theatre = Theatre::open().await;
    let run = theatre.show.sell_one(5).await.unwrap();
    theatre.shop.cluster.settle().await;
    let child = theatre.seats.runs::<Sell>().all().await.unwrap().remove(0).id;
    theatre.seats.cancel("0", child).await.unwrap();
    assert_eq!(theatre.outcome(run).await, Ok(Err("Program".to_owned())));
    assert_eq!(theatre.shop.bank("0").await, ["debit 5", "refund 5"]);
    assert_eq!(theatre.notes(1).await, [""]);
}

#[tokio::test]
async fn a_cancel_reaches_open_and_queued_children_and_a_bound_one_is_awaited_and_undone() {
    let theatre = Theatre::open().await;
    theatre.seats.entity("0").pay().await.unwrap();
    let mut seats = prices([5, 6, 1]);
    seats.extend([("1".to_owned(), 7), ("3".to_owned(), 8)]);
    let run = theatre.show.sell_all(seats, 3, Duration::MAX, Then::Return).await.unwrap();
    theatre.shop.cluster.settle().await;
    theatre.shows.cancel("ann", run).await.unwrap();
    theatre.shop.cluster.advance(HOUR).await;
    assert_eq!(theatre.details(run).await.state, RunState::Open);
    assert_eq!(theatre.shop.bank("1").await, ["debit 6", "refund 6"]);
    theatre.seats.entity("2").pay().await.unwrap();
    assert_eq!(theatre.outcome(run).await.unwrap_err().left, []);
    assert_eq!(theatre.shop.bank("0").await, ["debit 5", "refund 105"]);
    assert_eq!(theatre.shop.bank("2").await, ["debit 1", "refund 101"]);
    assert!(theatre.shop.bank("3").await.is_empty());
    for child in theatre.seats.runs::<Sell>().of("1").all().await.unwrap() {
        assert_eq!(theatre.seats.outcome("1", child.id).await.unwrap().unwrap_err().cause, CancelCause::Parent);
    }
}

#[tokio::test]
async fn an_undo_that_is_a_flow_is_repeated_until_its_run_succeeds() {
    let theatre = Theatre::open().await;
    let run = theatre.show.sell_all(vec![("stingy".to_owned(), 5)], 1, SECOND, Then::Fail).await.unwrap();
    theatre.shop.pass(10 * MINUTE).await;
    let details = theatre.details(run).await;
    assert!(details.state == RunState::Undoing && details.stuck.is_some(), "{details:?}");
    theatre.shop.repair();
    assert_eq!(theatre.outcome(run).await, Ok(Err(())));
}

#[tokio::test]
async fn the_err_of_a_parent_hides_no_effect_that_its_child_has_left() {
    let theatre = Theatre::open().await;
    let run = theatre.show.sell_one(1).await.unwrap();
    theatre.shop.cluster.settle().await;
    let child = theatre.seats.runs::<Sell>().all().await.unwrap().remove(0).id;
    theatre.shop.cluster.node().monitor().force_cancel(&RunName::new("seat", "0", child)).await.unwrap();
    assert_eq!(theatre.outcome(run).await.unwrap_err().left.len(), 1);
}

#[tokio::test]
async fn what_a_child_has_left_is_left_by_its_parent() {
    let theatre = Theatre::open().await;
    let monitor = theatre.shop.cluster.node().monitor();
    let run = theatre.show.sell_one(1).await.unwrap();
    theatre.shop.cluster.settle().await;
    monitor.force_cancel(&RunName::new("show", "ann", run)).await.unwrap();
    theatre.shop.pass(10 * MINUTE).await;
    let details = theatre.details(run).await;
    assert!(
        details.stuck.as_ref().is_some_and(|why| why.contains("force the cancel of these children")),
        "{details:?}"
    );
    let child = theatre.seats.runs::<Sell>().all().await.unwrap().remove(0).id;
    monitor.force_cancel(&RunName::new("seat", "0", child)).await.unwrap();
    let left = theatre.outcome(run).await.unwrap_err().left;
    assert!(matches!(&left[..], [child] if child.is_in_doubt), "{left:?}");
}

#[tokio::test]
async fn children_that_wait_for_each_other_are_stuck_until_one_run_is_cancelled() {
    let theatre = Theatre::open().await;
    let swap = async |one: &str, other: &str| theatre.seats.entity(one).swap(vec![other.to_owned()]).await.unwrap();
    let own = swap("a", "a").await;
    let cause = theatre.seats.outcome("a", own).await.unwrap().unwrap_err().cause;
    assert!(matches!(&cause, CancelCause::Refused(why) if why.contains("the same flow")), "{cause:?}");

    let runs = [swap("a", "b").await, swap("b", "a").await];
    let stuck = theatre.shop.cluster.try_advance(5 * MINUTE).await.unwrap_err();
    assert!(stuck.work().iter().all(|work| work.reason().contains("wait for each other")), "{stuck}");
    theatre.seats.cancel("a", runs[0]).await.unwrap();
    assert_eq!(timeout(HOUR, theatre.seats.outcome("b", runs[1])).await.unwrap(), Ok(Ok(Ok(()))));
}

#[tokio::test]
async fn ten_thousand_calls_are_made_and_undone() {
    let theatre = Theatre::open().await;
    let seats = (0..10_000).map(|item| ((item % 500).to_string(), 1)).collect();
    let run = theatre.show.fill(seats, 1_000, Duration::ZERO, Then::Fail).await.unwrap();
    assert_eq!(theatre.outcome(run).await, Ok(Err(())));
    let each = [["take 1"; 20], ["free 1101"; 20]].concat().join(", ");
    assert!(theatre.notes(500).await.iter().all(|notes| *notes == each));
}

#[tokio::test(start_paused = true)]
async fn children_are_cancelled_and_undone_through_splits_and_a_failover() {
    let children = repetitions(400, 10_000);
    let mut cluster = Cluster::start_paused(3, |config| config).await;
    let banks = cluster.entities::<Bank>("bank").await.remove(2);
    let seats = cluster.entities::<Seat>("seat").await.remove(2);
    let shows = cluster.entities::<Show>("show").await.remove(2);
    cluster.replicated(3).await;
    // The children of every hundredth seat take turns.
    let prices = (0..children).map(|item| ((item % 100).to_string(), 2)).collect();
    let run = shows.entity("ann").sell_all(prices, 50, SECOND, Then::Wait).await.unwrap();
    cluster.split(1, 64).await;
    while seats.runs::<Sell>().in_state(RunState::Succeeded).all().await.unwrap().len() < children * 3 / 4 {
        sleep(SECOND).await;
    }
    shows.cancel("ann", run).await.unwrap();
    cluster.split(2, 32).await;
    cluster.crash(0);
    assert_eq!(timeout(10 * DEADLINE, shows.outcome("ann", run)).await.unwrap().unwrap().unwrap_err().left, []);
    let mut debits = 0;
    for id in 0..100 {
        let notes = banks.entity(id.to_string()).statement().await.unwrap();
        let made = notes.iter().filter(|note| *note == "debit 2").count();
        assert_eq!(2 * made, notes.len(), "{notes:?}");
        debits += made;
    }
    assert!((children * 3 / 4..=children).contains(&debits), "{debits}");
}

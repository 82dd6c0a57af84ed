//! Steps that change the flow's own entity, and deletes that look for runs first.

use casty::data::Map;
use casty::durable::{CancelCause, Flow};
use casty_tests::log::Log;

use super::*;

const WARNING: &str = "a cancel would keep the change";

/// A step of a script.
#[message]
#[derive(Clone, Copy, Debug)]
enum Act {
    Read,
    Write,
    WriteEntry,
    Post,
    WriteMarked,
    Bind,
    CallWithUndo,
    CallWithoutUndo,
    ReadingCall,
    Child,
    Attempt,
    Sleep,
    Fail,
}

#[persistent(maps(entries))]
#[derive(Default)]
struct Trader {
    items: u32,
    entries: Map<u64, u32>,
    /// Whether `has_runs` was true in each `then`.
    saw_runs: Vec<bool>,
}

#[actor(name = "runs.Trader", messages = "runs.trader")]
impl Trader {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    #[flow(then = Self::traded, deadline = "90m")]
    async fn trade(flow: &mut Run<'_, Self>, script: Vec<Act>) -> Result<(), String> {
        let bank = flow.entity::<Bank>("bank", "a");
        for act in script {
            // The source lists the calls first, so only the steps that a run makes decide about a warning.
            let name = format!("{act:?}");
            match act {
                Act::CallWithUndo => _ = flow.call(&bank, Debit { cents: 1 }).undo(Refund { what: 1 }).await?,
                Act::CallWithoutUndo => _ = flow.call(&bank, Debit { cents: 2 }).await?,
                Act::ReadingCall => _ = flow.call(&bank, Statement).await,
                Act::Child => _ = flow.child(&flow.entity::<Self>("trader", "bob"), Idle).await,
                Act::Attempt => _ = flow.attempt(&name, Retry::times(1), |_| async { Ok::<_, String>(()) }).await,
                Act::Read => _ = flow.with(&name, |trader, _| trader.items).await,
                Act::Write => flow.with(&name, |trader, _| trader.items += 1).await,
                Act::WriteEntry => _ = flow.with(&name, |trader, _| trader.entries.insert(0, 1)).await,
                Act::Post => flow.with(&name, |_, ctx| ctx.post(&bank, File { paper: String::new() })).await,
                Act::WriteMarked => flow.with(&name, |trader, _| trader.items += 1).undo_nothing().await,
                Act::Bind => flow.bind(&name, |trader, _| trader.items += 1).await,
                Act::Sleep => flow.sleep(&name, When::after(HOUR)).await,
                Act::Fail => return Err("on purpose".to_owned()),
            }
        }
        Ok(())
    }

    fn traded(&mut self, _: Outcome<Result<(), String>>, ctx: &mut Ctx<Self>) {
        self.saw_runs.push(ctx.has_runs());
    }

    #[flow]
    async fn idle(flow: &mut Run<'_, Self>) {
        flow.sleep("nap", When::after(HOUR)).await;
    }

    #[flow]
    async fn give_later(flow: &mut Run<'_, Self>) {
        flow.with("take", |trader, _| trader.items += 1).await;
        flow.sleep("nap", When::after(HOUR)).await;
        flow.call(&flow.entity::<Bank>("bank", "a"), File { paper: String::new() }).await;
    }

    #[message(flow)]
    async fn idle_as_released(flow: &mut Flow<'_, Self>) {
        flow.sleep("nap", When::after(HOUR)).await;
    }

    /// Returns `has_runs` before and after it has begun a run.
    #[message]
    fn begin_idling(&mut self, is_released: bool, ctx: &mut Ctx<Self>) -> [bool; 2] {
        ctx.remind("no run", When::after(100 * HOUR), IsBusy);
        let before = ctx.has_runs();
        if is_released {
            ctx.remind("idle", When::now(), IdleAsReleased);
        } else {
            ctx.begin(Idle);
        }
        [before, ctx.has_runs()]
    }

    #[message]
    fn is_busy(&self, ctx: &Ctx<Self>) -> bool {
        ctx.has_runs()
    }

    #[message]
    fn inventory(&self) -> (u32, Vec<bool>) {
        (self.items, self.saw_runs.clone())
    }
}

async fn open() -> (Shop, Entities<Trader>) {
    let shop = Shop::open().await;
    let traders = shop.cluster.entities("trader").await;
    (shop, traders)
}

#[tokio::test]
async fn a_cancel_and_a_deadline_come_too_late_after_a_bind_but_not_after_a_with() {
    for is_cancel in [true, false] {
        for (change, statement) in [
            (Act::Bind, ["debit 1", "debit 2"]),
            (Act::Write, ["debit 1", "refund 1"]),
            (Act::WriteMarked, ["debit 1", "refund 1"]),
        ] {
            let (shop, traders) = open().await;
            let script = vec![Act::CallWithUndo, change, Act::Sleep, Act::Sleep, Act::CallWithoutUndo];
            let run = traders.entity("ann").trade(script).await.unwrap();
            shop.cluster.settle().await;
            shop.cluster.restart().await;
            if is_cancel {
                traders.cancel("ann", run).await.unwrap();
            }

            let outcome = traders.outcome("ann", run).await.unwrap();
            assert_eq!(outcome.is_ok(), matches!(change, Act::Bind), "{change:?}: {outcome:?}");
            assert_eq!(shop.bank("a").await, statement);
            assert_eq!(traders.entity("ann").inventory().await.unwrap().0, 1);
        }
    }
}

#[tokio::test]
async fn a_cancel_before_a_bind_prevents_its_change() {
    let (shop, traders) = open().await;
    let run = traders.entity("ann").trade(vec![Act::CallWithUndo, Act::Sleep, Act::Bind]).await.unwrap();
    shop.cluster.settle().await;
    traders.cancel("ann", run).await.unwrap();

    assert_eq!(traders.outcome("ann", run).await.unwrap().unwrap_err().cause, CancelCause::Program);
    assert_eq!(shop.bank("a").await, ["debit 1", "refund 1"]);
    assert_eq!(traders.entity("ann").inventory().await.unwrap().0, 0);
}

#[tokio::test]
async fn a_forced_cancel_lists_a_bind_as_left() {
    let (shop, traders) = open().await;
    let run = traders.entity("ann").trade(vec![Act::CallWithUndo, Act::Bind, Act::Sleep]).await.unwrap();
    shop.cluster.settle().await;
    shop.cluster.node().monitor().force_cancel(&RunName::new("trader", "ann", run)).await.unwrap();

    let left = traders.outcome("ann", run).await.unwrap().unwrap_err().left;
    assert_eq!(left.iter().map(|step| (&*step.name, step.is_in_doubt)).collect::<Vec<_>>(), [("Bind", false)]);
    assert_eq!(shop.bank("a").await, ["debit 1", "refund 1"]);
}

#[tokio::test]
async fn an_error_after_a_bind_makes_the_undos_and_keeps_the_change() {
    let (shop, traders) = open().await;
    let run = traders.entity("ann").trade(vec![Act::CallWithUndo, Act::Bind, Act::Fail]).await.unwrap();

    assert_eq!(traders.outcome("ann", run).await.unwrap(), Ok(Err("on purpose".to_owned())));
    assert_eq!(shop.bank("a").await, ["debit 1", "refund 1"]);
    assert_eq!(traders.entity("ann").inventory().await.unwrap().0, 1);
}

#[tokio::test]
async fn the_first_ordinary_run_warns_once_of_a_change_that_a_cancel_could_leave_alone() {
    use Act::*;

    let cases: &[(&[Act], Option<Act>)] = &[
        (&[CallWithUndo, Write, CallWithoutUndo], Some(Write)),
        (&[CallWithUndo, Write, Sleep], Some(Write)),
        (&[CallWithUndo, WriteEntry, Sleep], Some(WriteEntry)),
        (&[CallWithUndo, Post, Sleep], Some(Post)),
        (&[Write, CallWithoutUndo], Some(Write)),
        (&[Write, CallWithUndo], Some(Write)),
        (&[Write, Child], Some(Write)),
        (&[Write, WriteMarked, CallWithoutUndo], Some(Write)),
        (&[WriteMarked, Write, CallWithoutUndo], Some(Write)),
        // The change is meant to stay, or there is none. Storing a new entity is no change.
        (&[CallWithUndo, WriteMarked, CallWithoutUndo], None),
        (&[CallWithUndo, Read, CallWithoutUndo], None),
        (&[Read, CallWithoutUndo], None),
        // No cancel can follow the change.
        (&[CallWithUndo, Bind, CallWithoutUndo], None),
        (&[CallWithUndo, Write, Bind, CallWithoutUndo], None),
        (&[CallWithUndo, Write], None),
        (&[CallWithUndo, Write, Fail], None),
        (&[CallWithUndo, Write, Attempt], None),
        (&[CallWithoutUndo, Write, CallWithoutUndo], None),
        // A cancel would lose nothing.
        (&[Write, Sleep], None),
        (&[Write, ReadingCall], None),
    ];
    for (script, named) in cases {
        let log = Log::default();
        let _recording = log.record();
        let (_shop, traders) = open().await;
        for id in ["ann", "eve"] {
            let run = traders.entity(id).trade(script.to_vec()).await.unwrap();
            assert!(traders.outcome(id, run).await.unwrap().is_ok(), "{script:?}");

            let lines = log.lines_with(WARNING);
            assert_eq!(lines.len(), usize::from(named.is_some()), "{script:?}: {lines:?}");
            if let Some(step) = named {
                assert!(lines[0].contains(&format!("flow=trade step={step:?}")), "{script:?}: {lines:?}");
            }
        }
    }
}

#[tokio::test]
async fn a_wait_between_a_change_and_a_call_does_not_hide_the_warning() {
    let log = Log::default();
    let _recording = log.record();
    let (shop, traders) = open().await;
    traders.entity("ann").give_later().await.unwrap();
    shop.cluster.settle().await;

    assert_eq!(log.lines_with("flow=give_later step=take").len(), 1);
}

#[tokio::test]
async fn has_runs_counts_a_run_of_either_form_from_its_begin_to_its_end() {
    for is_released in [false, true] {
        let (shop, traders) = open().await;
        let ann = traders.entity("ann");
        assert_eq!(ann.begin_idling(is_released).await.unwrap(), [false, true]);

        shop.cluster.advance(HOUR / 2).await;
        shop.cluster.restart().await;
        assert!(ann.is_busy().await.unwrap());
        assert!(!traders.entity("bob").is_busy().await.unwrap());

        shop.cluster.advance(HOUR).await;
        assert!(!ann.is_busy().await.unwrap());
    }
}

#[tokio::test]
async fn then_sees_the_next_run_but_not_its_own() {
    let (shop, traders) = open().await;
    let ann = traders.entity("ann");
    for _ in 0..3 {
        ann.trade(vec![Act::Sleep]).await.unwrap();
    }
    shop.cluster.advance(4 * HOUR).await;
    // This run begins and ends in one record.
    ann.trade(Vec::new()).await.unwrap();
    shop.cluster.settle().await;

    assert_eq!(ann.inventory().await.unwrap().1, [true, true, false, false]);
}

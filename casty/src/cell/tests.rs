//! Tests a cell with a host of the test.

use std::sync::Arc;
use std::sync::mpsc as blocking;
use std::task::{Context, Poll};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};

use super::threads::BLOCKING_PER_WORKER_MAX;
use super::*;
use crate::actor::registration::Outbound;
use crate::actor::{ActorSystem, ByteTarget};
use crate::actor::{Env, Rejected, WireMessage};
use crate::base::{BoxError, EntityId, NodeKey, RequestId, SessionId};
use crate::ledger::testing::{Table, key_guard, message, post_guard};
use crate::ledger::{GroupView, Guard, NoTable, Refusal, Rows};

const LIMIT: Duration = Duration::from_secs(20);

const REQUEST: RequestId =
    RequestId { session: SessionId { origin: NodeKey(1), entity_type: 1, shard: 0 }, sequence: 1 };

/// `Doze` blocks until the sender of this channel is dropped.
static ALARM: Mutex<Option<blocking::Receiver<()>>> = Mutex::new(None);

struct Sleeper;

#[crate::actor(name = "cell_tests.Sleeper")]
impl Sleeper {
    fn new(_: EntityId) -> Self {
        Self
    }

    #[message]
    fn doze(&self) {
        let _ = ALARM.lock().as_ref().map(blocking::Receiver::recv);
    }

    #[message]
    fn blink(&self) {}

    #[message]
    fn yawn(&self) {}
}

static HOOKS: Mutex<Vec<&str>> = Mutex::new(Vec::new());

/// Notes its hooks and its end.
struct Hooked;

#[crate::actor(name = "cell_tests.Hooked")]
impl Hooked {
    fn new(_: EntityId) -> Self {
        Self
    }

    fn on_start(&mut self) -> Result<(), BoxError> {
        HOOKS.lock().push("on_start");
        Ok(())
    }

    fn on_stop(&mut self) {
        HOOKS.lock().push("on_stop");
    }
}

impl Drop for Hooked {
    fn drop(&mut self) {
        HOOKS.lock().push("drop");
    }
}

/// Passes on the requests that were answered. Only `Blink` is quick.
struct Answers(mpsc::UnboundedSender<Option<RequestId>>);

impl GroupView for Answers {}

impl Host for Answers {
    fn report(&self, report: Report) {
        if let Report::Handled(handled) = report {
            let _ = self.0.send(handled.cause.request());
        }
    }

    fn is_quick(&self, message: &'static str) -> bool {
        message.ends_with("Blink")
    }
}

/// A route that the entity does not use.
struct Nowhere(Arc<Env>);

impl ByteTarget for Nowhere {
    fn poll_submit(
        &self,
        _: &mut Context<'_>,
        _: &mut Option<Outbound>,
        _: &mut Option<u64>,
    ) -> Poll<Result<(), Rejected<Outbound>>> {
        Poll::Ready(Err(Rejected::Closed(None)))
    }

    fn try_submit(&self, _: Outbound) -> Result<(), Rejected<Outbound>> {
        Err(Rejected::Closed(None))
    }

    fn cancel(&self, _: u64) -> bool {
        false
    }

    fn env(&self) -> &Env {
        &self.0
    }

    fn name(&self) -> Option<&str> {
        None
    }
}

fn parts_in(system: ActorSystem, host: impl Host) -> CellParts {
    CellParts {
        id: "sleeper".into(),
        version: 0,
        state: None,
        events: Vec::new(),
        kept: None,
        held_maps: Vec::new(),
        is_singleton: false,
        first_hook: RequestId { session: SessionId { shard: HOOK_SHARD, ..REQUEST.session }, sequence: 0 },
        callers: None,
        begins_later: false,
        begins_with_repair: false,
        host: Arc::new(host),
        route: Arc::new(Nowhere(system.env().clone())),
        system,
    }
}

async fn eventually(what: &str, holds: impl Fn() -> bool) {
    let deadline = Instant::now() + LIMIT;
    while !holds() {
        assert!(Instant::now() < deadline, "not within {LIMIT:?}: {what}");
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn while_other_handlers_hold_all_threads_quick_messages_are_handled_and_hooks_wait() {
    let (system, (answers, mut answered)) = (ActorSystem::new("test"), mpsc::unbounded_channel());
    system.env().set_handler_threads(HandlerThreads::of(&Handle::current()));
    let (alarm, rings) = blocking::channel();
    *ALARM.lock() = Some(rings);
    let start_as = |actor: &dyn EntityType| actor.start(parts_in(system.clone(), Answers(answers.clone()))).unwrap();
    let start = || start_as(&Of::<Sleeper, Nothing>::NEW);
    let deliver = |cell: &dyn CellHandle, tag| {
        cell.deliver(Delivery { request: REQUEST, tag, body: &[], guard: None, lineage: None.into() }, true).unwrap();
    };
    let mut ask = async |cell: &dyn CellHandle, tag| {
        deliver(cell, tag);
        assert_eq!(timeout(LIMIT, answered.recv()).await, Ok(Some(Some(REQUEST))));
    };

    let used = start();
    ask(&*used, Yawn::TAG).await;
    let dozing: Vec<_> = (0..BLOCKING_PER_WORKER_MAX).map(|_| start()).collect();
    dozing.iter().for_each(|cell| deliver(&**cell, Doze::TAG));
    eventually("all threads are held", || dozing.iter().all(|cell| cell.holds_thread().is_some())).await;
    let hooked = start_as(&Of::<Hooked, Nothing>::NEW);
    for cell in [used, start()] {
        ask(&*cell, Blink::TAG).await;
    }
    hooked.stop();
    drop(alarm);
    eventually("the entity is dropped", || HOOKS.lock().contains(&"drop")).await;
    assert_eq!(*HOOKS.lock(), ["drop"], "an entity that has not started has nothing to stop");
}

/// A leader that has not learned the level of its cluster yet. It passes on the replies.
struct Lagging(mpsc::UnboundedSender<Reply>);

impl GroupView for Lagging {
    fn rows(&self) -> Result<Arc<dyn Rows>, NoTable> {
        Ok(Arc::new(Table::default()))
    }
}

impl Host for Lagging {
    fn report(&self, report: Report) {
        if let Report::Handled(handled) = report {
            let _ = self.0.send(handled.reply);
        }
    }
}

#[tokio::test]
async fn a_post_waits_for_a_leader_that_has_yet_to_learn_the_level_and_a_key_is_refused() {
    let (sender, mut replies) = mpsc::unbounded_channel();
    let parts = CellParts { begins_later: true, ..parts_in(ActorSystem::new("test"), Lagging(sender)) };
    let cell = Of::<Sleeper, Nothing>::NEW.start(parts).unwrap();
    for guard in [post_guard(1, message("Blink", 0)), Guard::Key(key_guard("k", "Blink", 0))] {
        let delivery =
            Delivery { request: REQUEST, tag: 0, body: &[], guard: Some(guard.into()), lineage: None.into() };
        cell.deliver(delivery, true).unwrap();
    }
    assert!(matches!(replies.recv().await, Some(Reply::Full)));
    assert!(matches!(replies.recv().await, Some(Reply::Refused(Refusal::RowsBelowLevel))));
}

struct Quiet;

#[crate::actor(name = "cell_tests.Quiet")]
impl Quiet {
    fn new(_: EntityId) -> Self {
        Self
    }

    fn on_stop(&mut self) {}
}

#[tokio::test]
async fn an_on_stop_without_effects_is_reported() {
    let (sender, mut replies) = mpsc::unbounded_channel();
    let parts = parts_in(ActorSystem::new("test"), Lagging(sender));
    let cell = Of::<Quiet, Nothing>::NEW.start(parts).unwrap();

    cell.finish();

    assert!(matches!(timeout(LIMIT, replies.recv()).await, Ok(Some(Reply::None))));
}

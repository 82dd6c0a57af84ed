//! The task of a cell. It takes one request or timer at a time, runs its handler, and reports the effects to the region.
//!
//! Only the files of this folder touch the fields of [`CellTask`]. They lend some of them to the [`Recorder`] for one step.
//! A request passes [`receiving`], [`guards`] if it has one, [`handling`], and then [`effects`] or [`failures`].

mod effects;
mod failures;
mod guards;
mod handling;
mod receiving;
mod starting;
mod stopping;

use std::sync::Arc;

use futures_util::FutureExt;
use tokio::time::Instant;

use super::deep::WithStack;
use super::inbox::Shared;
use super::instance::{AnyInstance, CreateInstance};
use super::may_block::CellFuture;
use super::recorder::{Committed, Recorder, Records, caught};
use super::scope::CellScope;
use super::states::{Begin, Kind, Pace, Phase};
use super::{CellParts, Host};
use crate::base::{BoxError, Callers, EntityId, RequestId};
use crate::ledger::{Asker, Handlers, Ledger, Owner};
use crate::state::Layout;

/// After this many messages of timers, the next one waits until their effects are released. No window limits them.
const TICKS_AHEAD_MAX: u32 = 256;

/// A running instance of an entity, and its last recorded state.
pub(super) struct CellTask {
    instance: Box<dyn AnyInstance>,
    shared: Arc<Shared>,
    scope: Arc<CellScope>,
    host: Arc<dyn Host>,
    records: Records,
    kind: Kind,
    phase: Phase,
    pace: Pace,
    /// The number of handlers that have sent messages.
    sends: u64,
    /// The number of deliveries that were taken out of the mailbox.
    taken: u64,
    /// The entities that wait for the next `on_start`.
    callers: Callers,
    /// The request that has to be refused if the cell ends with an error now.
    current: Option<RequestId>,
    /// The kind of caller that waits for the running or the next handler. It is `Plain` again after the report.
    asker: Asker,
    /// The message whose handler has passed the gate.
    passed: Option<&'static str>,
    /// The messages of timers since their effects were last known to be released.
    ticks: u32,
    /// The version and the sends after the last of them.
    last_tick: (u64, u64),
    /// Counts the messages. The cell yields to other tasks whenever this wraps around.
    handled: u8,
    /// When a cell that has to finish leaves the rest of its mailbox.
    finish_at: Option<Instant>,
}

impl CellTask {
    /// Creates an instance with its stored state, and spawns the task that runs it.
    pub(super) fn start(
        parts: CellParts,
        shared: Arc<Shared>,
        layout: Option<&'static Layout>,
        handlers: &'static Handlers,
        create: CreateInstance<'_>,
    ) -> Result<(), BoxError> {
        let _inside = shared.env.clone().enter();
        let begin = match (parts.is_singleton, parts.begins_with_repair) {
            (true, true) => Begin::AfterRepair,
            (false, is_repair) if is_repair || parts.begins_later => Begin::WithFirstHandler,
            _ => Begin::AtOnce,
        };
        let task = caught(|| Self::new(parts, shared.clone(), layout.unwrap_or(&Layout::NONE), handlers, create))?;
        let host = task.host.clone();
        let may_block = shared.may_block.clone();
        let threads = shared.env.handler_threads();
        let run = WithStack::new(task.run(begin), shared).boxed();
        // This future fits into the padding of tokio's task, so a box would only take memory.
        tokio::spawn(CellFuture::new(run, may_block, host, threads));
        Ok(())
    }

    fn new(
        parts: CellParts,
        shared: Arc<Shared>,
        layout: &'static Layout,
        handlers: &'static Handlers,
        create: CreateInstance<'_>,
    ) -> Result<Self, BoxError> {
        let scope =
            Arc::new(CellScope::new(parts.id, parts.first_hook, shared.progress.clone(), Some(shared.env.clone())));
        let ledger = Ledger::new(scope.clone(), parts.host.clone(), handlers);
        let mut instance = create(ledger, parts.route, parts.system)?;
        let committed = Committed {
            version: parts.version,
            state: parts.state,
            events: parts.events,
            kept: parts.kept,
            held_maps: parts.held_maps,
            may_be_unreadable: parts.begins_with_repair,
        };
        let records = Records::load(committed, layout, &mut *instance, &shared)?;
        Ok(Self {
            instance,
            shared,
            scope,
            host: parts.host,
            records,
            kind: if parts.is_singleton { Kind::Singleton } else { Kind::Entity },
            phase: Phase::New,
            pace: Pace::Idle,
            sends: 0,
            taken: 0,
            callers: parts.callers,
            current: None,
            asker: Asker::Plain,
            passed: None,
            ticks: 0,
            last_tick: (0, 0),
            handled: 0,
            finish_at: None,
        })
    }

    fn id(&self) -> &EntityId {
        self.scope.id()
    }

    fn ledger(&mut self) -> &mut Ledger {
        self.instance.ledger()
    }

    #[inline]
    fn recorder(&mut self) -> Recorder<'_> {
        Recorder {
            records: &mut self.records,
            instance: &mut *self.instance,
            shared: &self.shared,
            host: &*self.host,
            id: self.scope.id(),
        }
    }

    /// Lets the ledger forget the records that are committed by now.
    #[inline]
    fn note_commits(&mut self) {
        let committed = self.shared.progress.committed();
        self.ledger().committed(committed);
    }
}

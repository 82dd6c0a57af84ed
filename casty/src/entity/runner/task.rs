//! The task of a runner. It passes events to the parts, and carries out their requests and moves.

use std::io;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::Waker;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::Abortable;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};

use super::keys::Keys;
use super::meters::RunnerMeters;
use super::posts::Posts;
use super::reminders::Reminders;
use super::turn::{Request, Setback, Target, Turn};
use super::{RunnerParts, Shared};
use crate::actor::entity::Completing;
use crate::actor::reply::ReplySlot;
use crate::actor::stored::{Number, Operation, POST, REMINDER, Space, StoredMessage, millis};
use crate::actor::{Access, AskFailure, Failure};
use crate::base::{Home, Level, deadline, line, spawn_boxed};
use crate::entity::open_sends::OpenSends;
use crate::entity::router::{NewRequest, Submit};
use crate::entity::shard::shard_of;
use crate::entity::table::{Command, EntityRow, RowName, Step, Timing, decode_command, rows_prefix};

/// Reminders may take `1 / REMINDER_SHARE` of the window of their group.
const REMINDER_SHARE: usize = 8;

/// The posts of one group may take `1 / POST_SHARE` of the window of each group.
const POST_SHARE: usize = 16;

/// The most events in one turn.
const TURN_EVENTS: usize = 1_024;

/// The longest sleep while rows wait, because the time of the cluster can jump.
const LONGEST_SLEEP: Duration = Duration::from_secs(1);

/// How often a runner checks whether it may begin or continue.
const CHECK_PERIOD: Duration = Duration::from_millis(50);

pub(super) enum Event {
    /// A log entry with steps.
    Committed(Bytes),
    Answered(RowName, Number, Result<(), Setback>),
    /// The handler of a reminder has called `complete_later`.
    LeftOpen(RowName, Number, Completing),
    Completed(RowName, Number, Result<StoredMessage, String>),
}

pub(super) struct Task {
    parts: RunnerParts,
    shared: Arc<Shared>,
    reminders: Reminders,
    posts: Posts,
    keys: Keys,
    meters: RunnerMeters,
    started: Instant,
    /// The time of the cluster at `started`, as it was last known.
    started_at: u64,
    /// A request has no deadline while a leader holds it, like a send. Unlike for a send, a node that stops does not wait for it.
    open: Arc<OpenSends>,
}

impl Task {
    pub(super) fn new(parts: RunnerParts, shared: Arc<Shared>) -> io::Result<Self> {
        let (group, window) = (parts.group.id(), parts.router.settings.window);
        let (families, router) = (parts.router.families().unwrap_or(1), parts.router.clone());
        let mut posts =
            Posts::new(group, families, Box::new(move |home| router.group_of(home)), window.div_ceil(POST_SHARE));
        let started_at = millis(parts.router.env().now());
        let turn = Turn::new(started_at, 0, &parts.table);
        let mut add = |key: &[u8]| {
            let name = RowName::of_key(Space::Posts, key).ok_or(io::ErrorKind::InvalidData)?;
            let row = parts.table.entity_row(&name)?.ok_or(io::ErrorKind::InvalidData)?;
            posts.add(name, &row, true, &turn).map(|(target, bytes)| shared.outbox.lock().add(target, bytes))
        };
        parts.table.visit_keys(&rows_prefix(Space::Posts, None), &mut |key| {
            // If the store has failed, the next page fails too.
            if let Err(error) = add(key) {
                tracing::error!(%group, error = %line(&error), "cannot read a post; it is not delivered");
            }
            Ok(true)
        })?;
        let (reminders, meters) = (
            Reminders::new(parts.opening, window.div_ceil(REMINDER_SHARE)),
            RunnerMeters::new(parts.router.env().system(), group),
        );
        Ok(Self {
            parts,
            shared,
            reminders,
            posts,
            keys: Keys::new(),
            meters,
            started: Instant::now(),
            started_at,
            open: Arc::default(),
        })
    }

    pub(super) async fn run(mut self, mut received: mpsc::UnboundedReceiver<Event>) {
        let (mut leaders, mut events) = (self.parts.router.watch_leaders(), Vec::new());
        loop {
            let pause = match self.turn(&mut events) {
                Ok(pause) => pause,
                // The store has failed, and the node stops.
                Err(error) => {
                    return tracing::error!(group = %self.parts.group.id(), error = %line(&error), "cannot read reminders, keys and posts");
                }
            };
            let paused = async { sleep(pause.unwrap_or_default()).await };
            tokio::select! {
                biased;
                _ = received.recv_many(&mut events, TURN_EVENTS) => {}
                Ok(()) = leaders.changed(), if self.posts.len() > 0 => {}
                () = paused, if pause.is_some() => {}
            }
        }
    }

    /// Handles events, and begins what is due. Returns the time until the next turn, if one is needed without an event.
    fn turn(&mut self, events: &mut Vec<Event>) -> io::Result<Option<Duration>> {
        let (table, router) = (self.parts.table.clone(), self.parts.router.clone());
        let (time, uptime) = (router.env().cluster_time().map(millis), self.started.elapsed().as_millis() as u64);
        self.started_at = time.map_or(self.started_at, |time| time.saturating_sub(uptime));
        let mut turn = Turn::new(self.started_at + uptime, uptime, &table);
        // A node that has just started may not know the level yet. Its entities would refuse the work.
        let has_level = self.parts.types.level().load(Ordering::Relaxed) >= Level::OPERATIONS;
        let may_run = time.is_some() && has_level && !router.is_closing();
        let fires = may_run && !self.parts.holds_reminders && !self.parts.group.is_full();
        self.reminders.is_held = !fires;
        events.drain(..).try_for_each(|event| self.handle(event, &mut turn))?;
        if may_run {
            self.keys.run(&mut turn)?;
            self.posts.run(&|group| router.leader(group).is_some(), &mut turn)?;
        }
        self.reminders.run(&mut turn)?;
        self.meters.record(&turn, self.posts.len(), &self.parts.types);
        turn.requests.drain(..).for_each(|request| self.submit(request));
        if !turn.moves.is_empty() {
            (self.parts.commit)(std::mem::take(&mut turn.moves));
        }
        let reminders = self.reminders.next_time().filter(|_| !self.parts.holds_reminders);
        let reminders = reminders.map(|due| if fires { due } else { turn.now + LONGEST_SLEEP.as_millis() as u64 });
        let next = [reminders, self.posts.next_time(&turn), self.keys.next_time()].into_iter().flatten().min();
        let pause = next.map(|due| Duration::from_millis(due.saturating_sub(turn.now)).min(LONGEST_SLEEP));
        Ok(if may_run { pause } else { Some(CHECK_PERIOD) })
    }

    fn handle(&mut self, event: Event, turn: &mut Turn<'_>) -> io::Result<()> {
        match event {
            Event::Committed(entry) => self.committed(&entry, turn)?,
            Event::Answered(row, number, answer) if row.space == Space::Posts => {
                self.posts.answered(row, number, answer, turn)
            }
            Event::Answered(row, number, answer) => {
                let Some((future, cancel)) = self.reminders.answered(row.clone(), number, answer, turn)? else {
                    return Ok(());
                };
                let (future, events) =
                    (Abortable::new(AssertUnwindSafe(future).catch_unwind(), cancel), self.shared.events.clone());
                spawn_boxed(future.map(move |ended| {
                    let panicked =
                        |panic| Err(format!("its future has panicked: {}", Failure::from_panic(panic).reason));
                    if let Ok(result) = ended {
                        let _ = events.send(Event::Completed(row, number, result.unwrap_or_else(panicked)));
                    }
                }));
            }
            Event::LeftOpen(row, number, future) => self.reminders.left_open(&row, number, future),
            Event::Completed(row, number, result) => self.reminders.completed(row, number, result, turn),
        }
        Ok(())
    }

    fn committed(&mut self, entry: &[u8], turn: &mut Turn<'_>) -> io::Result<()> {
        let Ok(Command::Batch(records, steps)) = decode_command(entry) else { return Ok(()) };
        for step in steps {
            match step {
                Step::Of(position, operation) => {
                    let Some((record, (space, name, _))) = records.get(position as usize).zip(operation.row()) else {
                        continue;
                    };
                    let row = RowName {
                        space,
                        entity_type: record.entity_type,
                        entity: record.entity.into(),
                        name: name.clone(),
                    };
                    if let Operation::Put { number, due, content, .. } = &operation {
                        let timing = Timing { due: *due, ..Timing::default() };
                        match space {
                            Space::Reminders => self.reminders.agenda.add(&row, timing),
                            Space::Keys => self.keys.agenda.add(&row, timing),
                            Space::Posts => {
                                _ = self.posts.add(
                                    row.clone(),
                                    &EntityRow {
                                        number: *number,
                                        timing,
                                        why: String::new(),
                                        content: content.clone(),
                                    },
                                    false,
                                    turn,
                                )?
                            }
                        }
                    }
                    self.reminders.committed(&row, None, turn)?;
                }
                Step::Move(step) => match step.row.space {
                    Space::Reminders => {
                        step.to.iter().for_each(|(timing, _)| self.reminders.agenda.add(&step.row, *timing));
                        self.reminders.committed(&step.row, Some(step.number), turn)?;
                    }
                    Space::Keys => self.keys.removed(),
                    Space::Posts => {
                        let removed = self.posts.moved(&step, turn)?;
                        removed.into_iter().for_each(|(target, bytes)| self.shared.outbox.lock().remove(target, bytes));
                    }
                },
            }
        }
        Ok(())
    }

    /// Passes a request to the router. Its answer returns as an event.
    fn submit(&self, Request { row, number, to, body, is_suspect }: Request) {
        let (router, tag) = (&self.parts.router, if to.is_some() { POST } else { REMINDER });
        let owner = || {
            let shard = shard_of(row.entity.as_str(), self.parts.types.shards(row.entity_type)?);
            Some(Target {
                home: Home { family: self.parts.group.id().family(), bucket: row.bucket() },
                entity_type: row.entity_type,
                shard,
                entity: row.entity.clone(),
            })
        };
        let to = to.or_else(owner);
        let slot = Arc::new(Slot { events: self.shared.events.clone(), row, number });
        let Some(Target { home, entity_type, shard, entity }) = to else {
            return slot.fail(AskFailure::unavailable("this node does not know the entity type"));
        };
        let timeout = router.settings.ask_timeout;
        let request = NewRequest {
            entity_type,
            shard,
            entity,
            tag,
            access: Access::Write,
            body: body.into(),
            reply: Some(slot.clone()),
            open: Some(self.open.open()),
            deadline: deadline(timeout),
            timeout,
            nested: false,
            is_suspect,
            lineage: Default::default(),
        };
        match router.submit(home, request, Some(Waker::noop())) {
            Submit::Taken | Submit::Waiting(_) => {}
            Submit::Full(_) => slot.fail(AskFailure::MailboxFull),
            Submit::Unavailable(_, reason) => slot.fail(AskFailure::Unavailable { reason }),
        }
    }
}

/// Turns the answer to a request into an event. The router answers each request that it has taken, and only once.
struct Slot {
    events: mpsc::UnboundedSender<Event>,
    row: RowName,
    number: Number,
}

impl Slot {
    fn end(&self, answer: Result<(), Setback>) {
        let _ = self.events.send(Event::Answered(self.row.clone(), self.number, answer));
    }
}

impl ReplySlot for Slot {
    fn complete(&self, _: &[u8]) {
        self.end(Ok(()));
    }

    fn fail(&self, failure: AskFailure) {
        self.end(Err(failure.into()));
    }

    fn deadline(&self) -> Option<Instant> {
        None
    }

    fn is_abandoned(&self) -> bool {
        self.events.is_closed()
    }
}

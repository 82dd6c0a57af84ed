//! The protocol between a group and its sink: the check of the positions, and the way of one batch.

use std::io;
use std::ops::Range;
use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::join;
use rand::RngExt;
use tokio::time::{Instant, timeout};

use crate::base::{BUCKETS, ThreadRng, line};
use crate::codec::fields::version_of;
use crate::codec::stack;
use crate::entity::table::mirrors::{Action, Head, MirrorStep, ReadEntity, View};
use crate::entity::table::{SharedState, encode_mirror_step};
use crate::node::ops::mirror::Mirroring;
use crate::node::ops::mirror::delivery::Delivery;
use crate::node::ops::mirror::program::Program;
use crate::node::ops::mirror::status::Obstacle;
use crate::raft::{Group, LeaderId};
use crate::storage::mirror::{Batch, Position, SinkError};

/// How long a call to a sink may take. After a timeout, the next write gets twice the time, because a sweep may need it.
const SINK_TIMEOUT: Duration = Duration::from_secs(30);

/// The longest time for a write.
const SINK_TIMEOUT_MAX: Duration = Duration::from_secs(960);

/// A batch that is under way for this long has not crashed its leader.
const SURVIVED_AFTER: Duration = Duration::from_secs(1);

/// How long a leader waits to hear of the version of a row.
const DECLARATION_WAIT_MAX: Duration = Duration::from_secs(30);

/// A data group under one leadership of this node.
#[derive(Clone)]
pub(crate) struct LedGroup {
    pub(crate) group: Arc<Group>,
    pub(crate) leader: LeaderId,
    pub(crate) table: SharedState,
}

/// Why a turn of a feeder has ended early.
pub(super) enum Setback {
    /// The group has split, or has not committed a step. The next turn begins with what the table has.
    Outdated,
    Blocked(Obstacle),
}

/// The result of a check.
pub(super) enum Standing {
    /// The sink has a position of this history of the group.
    Known,
    /// The sink has nothing to lose.
    Empty,
    /// The sink may have rows that the group has lost.
    Foreign(Obstacle),
}

pub(super) struct Link {
    pub(super) mirroring: Arc<Mirroring>,
    pub(super) name: String,
    pub(super) led: LedGroup,
    /// The revision of the head on which all of the feeder's memory depends.
    pub(super) revision: u64,
    /// The sink has all changes before this time.
    pub(super) since_ms: u64,
    /// The last position that was read from the sink, or written to it.
    position: Option<Position>,
    write_timeout: Duration,
    /// Whether a declaration has not arrived in time. The meta group may have lost it, so later batches do not wait.
    has_waited_in_vain: bool,
}

impl LedGroup {
    pub(crate) fn is(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.group, &other.group) && self.leader == other.leader
    }
}

impl From<SinkError> for Setback {
    fn from(error: SinkError) -> Self {
        Self::Blocked(match error {
            SinkError::OtherCluster(name) => Obstacle::OtherCluster(line(&name).to_string()),
            SinkError::Unswept(why) => Obstacle::Unswept(line(&why).to_string()),
            error => Obstacle::Sink(line(&error).to_string()),
        })
    }
}

impl From<io::Error> for Setback {
    fn from(error: io::Error) -> Self {
        Self::Blocked(Obstacle::Table(line(&error).to_string()))
    }
}

impl Link {
    pub(super) fn new(mirroring: Arc<Mirroring>, name: String, led: LedGroup) -> Self {
        let view = led.table.mirror(&name);
        let now = mirroring.now_ms();
        let since_ms = view.head.and_then(|head| head.behind_since_ms).map_or(now, |since| since.min(now));
        Self {
            mirroring,
            name,
            led,
            revision: view.revision,
            since_ms,
            position: None,
            write_timeout: SINK_TIMEOUT,
            has_waited_in_vain: false,
        }
    }

    /// Returns the present state, if nobody else has changed the head.
    pub(super) fn view(&self) -> Result<View, Setback> {
        let view = self.led.table.mirror(&self.name);
        if view.revision == self.revision { Ok(view) } else { Err(Setback::Outdated) }
    }

    /// Commits a step, unless somebody else has changed the head.
    pub(super) async fn commit(&mut self, action: Action) -> Result<(), Setback> {
        if let Some(turns) = self.mirroring.core.env().turns() {
            // A test cluster waits while its groups make turns.
            turns.send_modify(|turns| *turns += 1);
        }
        let step = MirrorStep { mirror: self.name.clone(), revision: self.revision, since_ms: self.since_ms, action };
        let output = self.led.group.write(encode_mirror_step(&step)).await.map_err(|_| Setback::Outdated)?;
        self.revision = u64::from_le_bytes(output[..].try_into().map_err(|_| Setback::Outdated)?);
        Ok(())
    }

    pub(super) fn cluster(&self) -> u64 {
        self.mirroring.core.links().cluster_id().unwrap_or_default()
    }

    /// Compares the positions in the sink with those of the group. Afterwards, the table has all writes that were committed before.
    pub(super) async fn check(&mut self, program: &Program, view: &View) -> Result<Standing, Setback> {
        let read = |parts| call(SINK_TIMEOUT, async move { program.sink.positions(&program.source, parts).await });
        let parts = self.parts(view);
        let stored = read(parts.clone()).await?;
        let own_head = view.head.as_ref().filter(|head| head.cluster == self.cluster());
        let standing = match (stored.as_deref(), own_head) {
            (Some([]), Some(_)) => Standing::Empty,
            (Some([]), None) => {
                // A cluster with fewer groups had the same entities in other parts.
                let all = read(0..i32::MAX).await?.unwrap_or_default();
                let is_ours = all.iter().all(|position| position.cluster == self.cluster());
                if is_ours { Standing::Empty } else { Standing::Foreign(Obstacle::OtherHistory) }
            }
            (Some(stored @ [first, ..]), Some(head)) => {
                let is_whole = stored.len() == parts.len() && stored.iter().all(|position| position == first);
                if is_whole && head.knows(*first) {
                    Standing::Known
                } else {
                    Standing::Foreign(Obstacle::UnknownPosition)
                }
            }
            // The sink is not checked, so only a restore of the cluster shows.
            (None, Some(_)) => Standing::Known,
            (None, None) if view.head.is_none() => Standing::Empty,
            (_, None) => Standing::Foreign(Obstacle::OtherHistory),
        };
        // The positions may be those of a later leader, or of the other half of a split.
        self.led.group.confirm(self.led.leader).await.map_err(|_| Setback::Outdated)?;
        if self.view()?.end != view.end {
            return Err(Setback::Outdated);
        }
        self.position = stored.and_then(|stored| stored.first().copied());
        Ok(standing)
    }

    /// Deletes the positions of the group in the sink.
    pub(super) async fn reset(&mut self, program: &Program, view: &View) -> Result<(), Setback> {
        let parts = self.cleared_parts(view);
        call(SINK_TIMEOUT, async { program.sink.reset(&program.source, parts).await }).await?;
        self.position = None;
        Ok(())
    }

    /// Announces a batch with entities that were just read, and writes it. A batch without any is the sweep.
    ///
    /// The announcement follows the read, so a history of the group that has lost these writes has lost the position too.
    pub(super) async fn send(
        &mut self,
        program: &Arc<Program>,
        view: &View,
        head: &Head,
        entities: Vec<ReadEntity>,
    ) -> Result<(Position, Delivery), Setback> {
        self.await_declarations(program, &entities).await;
        let number = head.last_number.saturating_add(1).max(self.mirroring.now_ms().saturating_mul(1_000));
        let position = Position { cluster: self.cluster(), number, token: ThreadRng.random() };
        self.commit(Action::Announce { seen: self.position, position }).await?;

        let sweep = entities.is_empty().then(|| self.cleared_parts(view));
        let env = self.mirroring.core.env().clone();
        let types = self.mirroring.replicas.entity_types().clone();
        let first_part = self.first_part();
        let decoder = program.clone();
        let render = move || {
            let _inside = env.enter();
            Ok(Delivery::render(entities, &decoder, &types, first_part))
        };
        let (mut delivery, rows) = self.mirroring.core.on_disk(|| stack::on_large(render)).await?;
        let mut batch = Batch {
            source: program.source.clone(),
            parts: self.parts(view),
            expected: self.position,
            position,
            copy: head.copy,
            rows,
            sweep,
            level: self.mirroring.core.level(),
        };
        loop {
            match self.write(program, &batch).await {
                Ok(()) => break,
                Err(SinkError::Refused(refused)) => delivery.refuse(&mut batch.rows, &refused)?,
                Err(error) => {
                    if matches!(&error, SinkError::Unavailable(cause) if cause.is::<TimedOut>()) {
                        self.write_timeout = (2 * self.write_timeout).min(SINK_TIMEOUT_MAX);
                    }
                    return Err(error.into());
                }
            }
        }
        self.position = Some(position);
        Ok((position, delivery))
    }

    /// Waits until this node has heard of the versions of these entities. Its copy of the meta group can be behind its data group, and
    /// without the `back_to` of a version it would refuse rows that it can read.
    async fn await_declarations(&mut self, program: &Program, entities: &[ReadEntity]) {
        if self.has_waited_in_vain {
            return;
        }
        let types = self.mirroring.replicas.entity_types();
        let is_ahead = |entity: &ReadEntity| {
            let version = entity.state.as_ref().and_then(|(state, _)| version_of(state));
            version.is_some_and(|version| types.lacks_declaration(entity.entity_type, version))
                && program.types.contains_key(&entity.entity_type)
        };
        let deadline = Instant::now() + DECLARATION_WAIT_MAX;
        self.has_waited_in_vain = !self.mirroring.core.wait_until(deadline, || !entities.iter().any(is_ahead)).await;
    }

    async fn write(&mut self, program: &Program, batch: &Batch) -> Result<(), SinkError> {
        let mut write = pin!(call(self.write_timeout, async { program.sink.write(batch).await }));
        match timeout(SURVIVED_AFTER, &mut write).await {
            Ok(written) => written,
            // A hand-over must not count as a crash. If this step is outdated, so is the confirmation.
            Err(_) => join(write, self.commit(Action::Wait)).await.0,
        }
    }

    pub(super) fn reset_timeout(&mut self) {
        self.write_timeout = SINK_TIMEOUT;
    }

    /// Returns the first part of the group's family.
    fn first_part(&self) -> i32 {
        i32::from(self.led.group.id().family().0 - 1) * i32::from(BUCKETS)
    }

    fn parts(&self, view: &View) -> Range<i32> {
        self.first_part() + i32::from(self.led.group.id().first())..self.first_part() + i32::from(view.end)
    }

    /// Returns the parts that a copy replaces. The last group also clears those of an earlier cluster with more groups.
    fn cleared_parts(&self, view: &View) -> Range<i32> {
        let parts = self.parts(view);
        let is_last_family = self.mirroring.core.router().families() == Some(self.led.group.id().family().0);
        if is_last_family && view.end == BUCKETS { parts.start..i32::MAX } else { parts }
    }
}

#[derive(Debug, thiserror::Error)]
#[error("no answer within {0:?}")]
struct TimedOut(Duration);

/// Calls a sink, which may hang or panic.
async fn call<T>(patience: Duration, call: impl Future<Output = Result<T, SinkError>>) -> Result<T, SinkError> {
    match timeout(patience, AssertUnwindSafe(call).catch_unwind()).await {
        Ok(Ok(result)) => result,
        Ok(Err(_)) => Err(SinkError::unavailable("it has panicked; see the log")),
        Err(_) => Err(SinkError::unavailable(TimedOut(patience))),
    }
}

//! The part of a leader in a backup: it stops its groups, freezes their states, continues, and sends the states.

mod archive;
mod error;
mod meters;

use std::io;
use std::mem::{Discriminant, discriminant};
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};

use self::error::StepError;
use super::protocol::{Answer, BackupMessage, Part, Step};
use super::{Backups, HOLD_TIMEOUTS_MAX};
use crate::base::{GroupId, NodeKey, StableMap, try_join_all};
use crate::entity::{FrameTransport, region};
use crate::raft::{self, Freezing, Frozen, Group, LeaderId};
use crate::storage::StoredSnapshot;

/// The number of nodes whose backups a leader serves at a time. Each backup keeps frozen states.
const COORDINATORS_MAX: usize = 4;

/// How long a leader keeps its frozen states without a question from the coordinator.
const FROZEN_IDLE_MAX: Duration = Duration::from_secs(60);

/// How many read indexes a leader tries for each group. On a busy machine, one can time out although the leader has a majority.
const CONFIRM_TRIES: usize = 5;

/// The steps of an attempt that follow the hold, each with the id of its question.
type Steps = mpsc::Receiver<(u64, Step)>;

/// The attempts in which this node takes part. Removing one ends its task.
#[derive(Default)]
pub(super) struct Sessions(Mutex<Vec<Session>>);

struct Session {
    coordinator: NodeKey,
    attempt: u64,
    /// The kind of its first step. One node may write a backup, a base and a point at the same time.
    kind: Discriminant<Step>,
    steps: mpsc::Sender<(u64, Step)>,
}

impl Sessions {
    /// Begins an attempt, and ends an earlier one of the same coordinator and kind. Returns `None` if there are too many.
    fn begin(&self, coordinator: NodeKey, attempt: u64, first: &Step) -> Option<Steps> {
        let kind = discriminant(first);
        let mut sessions = self.0.lock();
        sessions.retain(|it| (it.coordinator, it.kind) != (coordinator, kind) && !it.steps.is_closed());
        if sessions.iter().filter(|it| it.kind == kind).count() >= COORDINATORS_MAX {
            return None;
        }
        let (steps, receiver) = mpsc::channel(1);
        sessions.push(Session { coordinator, attempt, kind, steps });
        Some(receiver)
    }

    /// Passes a step to its attempt. Returns `false` if the attempt is over.
    fn pass(&self, coordinator: NodeKey, attempt: u64, id: u64, step: Step) -> bool {
        let sessions = self.0.lock();
        let session = sessions.iter().find(|it| (it.coordinator, it.attempt) == (coordinator, attempt));
        session.is_some_and(|it| it.steps.try_send((id, step)).is_ok())
    }

    pub(super) fn end(&self, coordinator: NodeKey, attempt: u64) {
        self.0.lock().retain(|it| (it.coordinator, it.attempt) != (coordinator, attempt));
    }
}

impl Backups {
    /// Handles a question of a coordinator.
    pub(super) fn take_step(self: &Arc<Self>, coordinator: NodeKey, attempt: u64, id: u64, step: Step) {
        let answer = match step {
            Step::Survey => {
                let led =
                    self.core.host().groups().into_iter().filter(|group| group.leadership().borrow().ours.is_some());
                Answer::Leads(led.map(|group| group.id()).collect())
            }
            Step::Hold { .. } | Step::Close { .. } | Step::Freeze(_) | Step::Entries { .. } => {
                match self.sessions.begin(coordinator, attempt, &step) {
                    Some(steps) => {
                        let task = Task { backups: self.clone(), coordinator, attempt, question: id, steps };
                        return self.core.tasks().spawn(task.run(step));
                    }
                    None => StepError::Busy.into(),
                }
            }
            Step::Continue | Step::Read(_) => match self.sessions.pass(coordinator, attempt, id, step) {
                true => return,
                false => StepError::Continued.into(),
            },
        };
        self.send(coordinator, &BackupMessage::Answer { attempt, id, answer });
    }

    /// Stops a group that this node leads, after the results that callers may know are committed.
    async fn hold_group(&self, id: GroupId) -> Result<Held, StepError> {
        let group = self.core.host().group(id).ok_or(StepError::Deposed(id))?;
        let leader = group.leadership().borrow().ours.ok_or(StepError::Deposed(id))?;
        let results = match self.replicas.regions().get(id) {
            Some(region) => Some(region.commit_and_hold().await),
            None => None,
        };
        let (proposals, freezing) = self.core.host().freeze(&group).await.ok_or(StepError::Deposed(id))?;
        if self.core.topology().is_none_or(|topology| self.replicas.unplaced_child(id, &topology).is_some()) {
            return Err(StepError::Splitting(id));
        }
        Ok(Held { state: FrozenState { group, leader, freezing }, _proposals: proposals, _results: results })
    }
}

/// The part of this node in one attempt.
struct Task {
    backups: Arc<Backups>,
    coordinator: NodeKey,
    attempt: u64,
    /// The id of the last question.
    question: u64,
    steps: Steps,
}

/// A stopped group. It continues when this is dropped.
struct Held {
    state: FrozenState,
    // Dropped first, so that the group takes the next batch of the region.
    _proposals: raft::Hold,
    _results: Option<region::Hold>,
}

/// The state of a group, and the leadership under which it was frozen.
struct FrozenState {
    group: Arc<Group>,
    leader: LeaderId,
    freezing: Freezing,
}

/// The rest of a state that is being sent.
struct Source {
    frozen: Frozen,
    hash: u64,
}

impl Task {
    async fn run(mut self, first: Step) {
        let served = match first {
            Step::Hold { groups, timeouts } => self.back_up(groups, timeouts.min(HOLD_TIMEOUTS_MAX)).await,
            Step::Close { groups, limit_micros } => self.cut(groups, Duration::from_micros(limit_micros)).await,
            Step::Freeze(groups) => self.send_base(groups).await,
            Step::Entries { group, after, through } => self.send_entries(group, after, through).await,
            Step::Survey | Step::Continue | Step::Read(_) => Ok(()),
        };
        if let Err(error) = served {
            self.answer(error.into()).await;
        }
    }

    async fn back_up(&mut self, groups: Vec<GroupId>, timeouts: u32) -> Result<(), StepError> {
        let backups = self.backups.clone();
        let begun = Instant::now();
        let limit = backups.core.host().settings().election_max * timeouts;
        let held =
            self.hold(groups.into_iter().map(|group| backups.hold_group(group).boxed()).collect(), limit).await?;
        let confirms: Vec<_> = held.into_iter().map(|held| held.continued().confirm().boxed()).collect();
        let held_micros = begun.elapsed().as_micros() as u64;
        let sources = try_join_all(confirms).await?.into_iter().collect();
        self.send_states(sources, Answer::Continued { held_micros }, 0).await
    }

    /// Gives this answer, and then sends the parts for which the coordinator asks, while the disk has this many free bytes.
    async fn send_states(
        &mut self,
        mut sources: StableMap<GroupId, Source>,
        mut answer: Answer,
        free_min: u64,
    ) -> Result<(), StepError> {
        let backups = self.backups.clone();
        let chunk_bytes = backups.core.host().settings().snapshot_chunk_bytes;
        loop {
            self.answer(answer).await;
            let Ok(Some(Step::Read(group))) = timeout(FROZEN_IDLE_MAX, self.next()).await else { return Ok(()) };
            if backups.core.free_bytes().is_some_and(|free| free < free_min) {
                return Err(StepError::DiskFills);
            }
            let mut source = sources.remove(&group).ok_or(StepError::Deposed(group))?;
            let read = backups.core.on_disk(move || Ok((source.next(chunk_bytes)?, source))).await;
            let (part, source) = read.map_err(|error| StepError::Read(group, error))?;
            if !matches!(part, Part::End { .. }) {
                sources.insert(group, source);
            }
            answer = Answer::Part(part);
        }
    }

    /// Stops the groups, and waits until the coordinator says that all others have stopped too.
    async fn hold<T: Send>(
        &mut self,
        holds: Vec<BoxFuture<'_, Result<T, StepError>>>,
        limit: Duration,
    ) -> Result<Vec<T>, StepError> {
        let held = async {
            let held = self.unless_over(try_join_all(holds)).await?;
            self.answer(Answer::Held).await;
            match self.next().await {
                Some(Step::Continue) => Ok(held),
                _ => Err(StepError::GivenUp),
            }
        };
        timeout(limit, held).await.map_err(|_| StepError::NotTogether(limit))?
    }

    /// Does work for which the coordinator waits, until the attempt is over.
    async fn unless_over<T>(&mut self, work: impl Future<Output = Result<T, StepError>>) -> Result<T, StepError> {
        tokio::select! {
            biased;
            _ = self.steps.recv() => Err(StepError::GivenUp),
            done = work => done,
        }
    }

    /// Waits for the next step. Returns `None` if the attempt is over.
    async fn next(&mut self) -> Option<Step> {
        let (question, step) = self.steps.recv().await?;
        self.question = question;
        Some(step)
    }

    /// Answers the last question. Waits while the link is full, until the attempt is over.
    async fn answer(&self, answer: Answer) {
        let Self { backups, coordinator, attempt, question, steps } = self;
        let message = BackupMessage::Answer { attempt: *attempt, id: *question, answer };
        let until = Instant::now() + FROZEN_IDLE_MAX;
        while !backups.send(*coordinator, &message)
            && backups.core.links().is_linked(*coordinator)
            && !steps.is_closed()
            && Instant::now() < until
        {
            sleep(backups.core.host().settings().heartbeat).await;
        }
    }
}

impl Held {
    fn continued(self) -> FrozenState {
        self.state
    }
}

impl FrozenState {
    /// Returns the state if no other leader has committed anything so far. This leader has committed nothing during its hold, so the
    /// state was then the newest one for the whole hold.
    async fn confirm(self) -> Result<(GroupId, Source), StepError> {
        let Self { group, leader, freezing } = self;
        let frozen = freezing.await.map_err(|why| StepError::Snapshot(group.id(), why))?;
        confirm(&group, leader).await?;
        Ok((group.id(), Source { frozen, hash: 0 }))
    }
}

/// Fails unless this node still has this leadership.
async fn confirm(group: &Group, leader: LeaderId) -> Result<(), StepError> {
    for _ in 0..CONFIRM_TRIES {
        if group.confirm(leader).await.is_ok() {
            return Ok(());
        }
    }
    Err(StepError::Deposed(group.id()))
}

impl Source {
    /// Reads the next part. This may block.
    fn next(&mut self, chunk_bytes: usize) -> io::Result<Part> {
        let Frozen { snapshot: StoredSnapshot { through, meta, head }, rows } = &mut self.frozen;
        let part = if !head.is_empty() {
            Part::Head(head.split_to(chunk_bytes.min(head.len())))
        } else if let Some(rows) = rows.as_mut().map(|it| it.read(chunk_bytes)).transpose()?.filter(|it| !it.is_empty())
        {
            Part::Rows(rows.bytes().clone())
        } else {
            Part::End { term: through.term, index: through.index, meta: meta.clone(), hash: self.hash }
        };
        self.hash = part.hash_after(self.hash);
        Ok(part)
    }
}

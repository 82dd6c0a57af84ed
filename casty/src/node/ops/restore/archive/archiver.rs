//! The loop of the node that leads the meta group. It makes one point after the other, and runs a base and a review beside them.
//!
//! An object is in the store before the meta group names it, and the meta group stops naming it before it is deleted.

use std::convert::Infallible;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::task::AbortOnDropHandle;

use super::Archiving;
use super::base::NewBase;
use super::cut::{Cutter, Moment};
use super::fault::Fault;
use super::orders::{ARCHIVE_ORDERS_MAX, Order, Reply, Waiting};
use super::review::Review;
use super::status::{ArchiverState, Job};
use super::upload::Writer;
use crate::base::{Backoff, GroupId, Level, ThreadRng, line, spawn_boxed};
use crate::node::cluster::meta::archive::{Base, Change, GapCause, Progress, Reach};
use crate::node::cluster::meta::{Command, Verdict};
use crate::raft::{LeaderId, Leadership};
use crate::storage::archive::catalog::Catalog;
use crate::storage::archive::timeline::Timeline;
use crate::storage::archive::{Archive, ArchiveError};

/// How long the meta group may take for a decision.
const DECISION_WAIT: Duration = Duration::from_secs(10);

/// Elections and splits interrupt points. That is worth a report only after this many in a row.
const USUAL_FAILURES: u32 = 3;

/// A reported failure of a review degrades the status, so it is reported only after this time.
const REVIEW_GRACE: Duration = Duration::from_secs(60);

/// A task that ends when this is dropped.
pub(super) struct Background<T> {
    result: oneshot::Receiver<Result<T, Fault>>,
    _task: AbortOnDropHandle<()>,
}

impl<T: Send + 'static> Background<T> {
    pub(super) fn spawn(work: BoxFuture<'static, Result<T, Fault>>) -> Self {
        let (sender, result) = oneshot::channel();
        Self { result, _task: AbortOnDropHandle::new(spawn_boxed(work.map(|done| drop(sender.send(done))))) }
    }

    /// Waits for the result of a task, if there is one. The caller then has to drop the task.
    async fn end(task: Option<&mut Self>) -> Result<T, Fault> {
        let Some(task) = task else { return pending().await };
        (&mut task.result).await.map_err(ArchiveError::unavailable)?
    }
}

/// When a job may begin next, and the orders that wait for it.
struct Schedule {
    due: Instant,
    backoff: Backoff,
    waiting: Waiting,
}

struct Archiver {
    writer: Arc<Writer>,
    /// The state in the meta group.
    progress: Option<Progress>,
    /// Why the next point has to begin a new chain.
    broken: Option<GapCause>,
    cutter: Cutter,
    failed_points: u32,
    /// Since when each review or its deletion has failed.
    reviews_fail_since: Option<Instant>,
    schedules: [Schedule; 3],
    base: Option<NewBase>,
    review: Option<Background<Review>>,
    deletion: Option<Background<()>>,
    /// An operator has dropped the numbers below this one.
    dropped: u64,
}

impl Archiving {
    /// Writes the archive whenever this node leads the meta group.
    pub(crate) async fn lead(self: Arc<Self>, mut leadership: watch::Receiver<Leadership>) {
        let Some(settings) = &self.settings else { return };
        let mut topology = self.core.watch_topology();
        // The node holds the sender.
        let _ = topology.wait_for(|it| it.as_ref().is_some_and(|it| it.level().number >= Level::ARCHIVE)).await;
        loop {
            let Ok(Some(leader)) = leadership.wait_for(|now| now.ours.is_some()).await.map(|now| now.ours) else {
                return;
            };
            let work = async {
                loop {
                    let Err(fault) = self.archive_as(leader, settings).boxed().await;
                    if !matches!(fault, Fault::Replaced) {
                        self.note_failure(Job::Point, &fault);
                    }
                    sleep(settings.pace.retry).await;
                }
            };
            tokio::select! {
                biased;
                () = self.core.readiness().stopping() => return,
                _ = leadership.wait_for(|now| now.ours != Some(leader)) => {}
                () = work => {}
            }
            *self.troubles.lock() = ArchiverState::default();
        }
    }

    async fn archive_as(self: &Arc<Self>, leader: LeaderId, settings: &Archive) -> Result<Infallible, Fault> {
        let meta = self.core.host().group(GroupId::META).ok_or(Fault::Replaced)?;
        // After this, the state has all points of earlier archivers.
        meta.confirm(leader).await.map_err(|_| Fault::Replaced)?;
        // The next point takes the cause away. Trouble that lasts stops the points, whichever job has met it first.
        let node = self.clone();
        let objects = settings.clone().on_retry(move |error| node.note_failure(Job::Point, error)).open()?;
        let writer = Writer { node: self.clone(), settings: settings.clone(), objects, place: self.place() };
        self.set_awaits_leaders(false);
        let (sender, orders) = mpsc::channel(ARCHIVE_ORDERS_MAX);
        *self.orders.lock() = Some(sender);
        Archiver::new(writer).await?.run(orders).await
    }

    /// Has the meta group change the state of the archive.
    pub(super) async fn agree(&self, change: Change) -> Option<Verdict> {
        self.proposals.agree(&Command::Archive(change), Instant::now() + DECISION_WAIT).await
    }
}

impl Archiver {
    async fn new(writer: Writer) -> Result<Self, Fault> {
        let progress = writer.node.state().map(|state| state.progress.clone());
        let broken = match &progress {
            Some(progress) if writer.is_overtaken(progress.last).await? => Some(GapCause::Lost(GroupId::META)),
            Some(progress) => writer.read_back(progress.last).await?,
            None => None,
        };
        let retry = writer.settings.pace.retry;
        // A base or a review that keeps failing is expensive.
        let schedules = [2, 600, 600].map(|longest| Schedule {
            due: Instant::now(),
            backoff: Backoff::new(retry, longest * retry),
            waiting: Waiting::default(),
        });
        Ok(Self {
            writer: Arc::new(writer),
            progress,
            broken,
            cutter: Cutter::new(),
            failed_points: 0,
            reviews_fail_since: None,
            schedules,
            base: None,
            review: None,
            deletion: None,
            dropped: 0,
        })
    }

    fn schedule(&mut self, job: Job) -> &mut Schedule {
        &mut self.schedules[job as usize]
    }

    fn point_due(&mut self) -> Instant {
        // The full rest after a slow cut can be longer than an order waits.
        let is_ordered = self.schedule(Job::Point).waiting.has_any();
        let rested = if is_ordered { self.cutter.urgent_from } else { self.cutter.rests_until };
        self.schedule(Job::Point).due.max(rested)
    }

    /// Runs until the meta group refuses a change, or gives no answer.
    async fn run(mut self, mut orders: mpsc::Receiver<(Order, Reply)>) -> Result<Infallible, Fault> {
        loop {
            let point_due = self.point_due();
            let review_due = self.schedule(Job::Review).due;
            let may_review =
                self.progress.is_some() && self.broken.is_none() && self.review.is_none() && self.deletion.is_none();
            tokio::select! {
                biased;
                base = Background::end(self.base.as_mut().map(|base| &mut base.task)) => self.end_base(base).await?,
                review = Background::end(self.review.as_mut()) => self.end_review(review).await?,
                deleted = Background::end(self.deletion.as_mut()) => {
                    self.deletion = None;
                    self.end(Job::Review, deleted);
                }
                Some((order, reply)) = orders.recv() => self.take(order, reply),
                () = sleep_until(review_due), if may_review => self.begin_review(),
                () = sleep_until(point_due) => self.make_point().await?,
            }
        }
    }

    fn take(&mut self, order: Order, reply: Reply) {
        let job = match order {
            Order::Point => Job::Point,
            Order::Base => Job::Base,
            Order::Review { dropped } => {
                self.dropped = self.dropped.max(dropped);
                Job::Review
            }
        };
        self.schedule(job).waiting.add(reply);
        self.hurry(job);
    }

    fn hurry(&mut self, job: Job) {
        self.schedule(job).due = Instant::now();
        if job == Job::Base {
            // A base begins directly before a point.
            self.hurry(Job::Point);
        }
    }

    /// Reports the end of a job to the status and to its orders.
    fn end(&mut self, job: Job, result: Result<(), Fault>) {
        let node = &self.writer.node;
        let schedule = &mut self.schedules[job as usize];
        let Err(fault) = result else {
            node.note_success(job);
            schedule.backoff.reset();
            if job == Job::Review {
                self.reviews_fail_since = None;
            }
            let point = self.progress.as_ref().and_then(|progress| match job {
                Job::Point => progress.base.and(progress.restorable),
                Job::Base => progress.base.map(|base| base.point),
                Job::Review => progress.reach.first,
            });
            // After a gap, an order waits for a point that can be restored.
            if let Some(point) = point {
                schedule.waiting.answer(&Ok(point));
            }
            return;
        };
        schedule.due = Instant::now() + schedule.backoff.next_delay(&mut ThreadRng);
        let is_reported = match job {
            Job::Point => self.failed_points > USUAL_FAILURES || matches!(fault, Fault::Store(_)),
            Job::Base => true,
            Job::Review => self.reviews_fail_since.get_or_insert_with(Instant::now).elapsed() >= REVIEW_GRACE,
        };
        if is_reported {
            node.note_failure(job, &fault);
        }
        if let Fault::Store(_) = fault {
            schedule.waiting.answer(&Err(Arc::new(fault)));
        }
    }

    async fn commit(&mut self, mut progress: Progress) -> Result<(), Fault> {
        progress.revision = self.progress.as_ref().map_or(0, |last| last.revision + 1);
        if progress.base.is_some() {
            progress.restorable = Some(progress.last.point());
        }
        if self.writer.node.agree(Change::Progress(progress.clone().into())).await != Some(Verdict::Agreed) {
            return Err(Fault::Replaced);
        }
        self.progress = Some(progress);
        Ok(())
    }

    async fn make_point(&mut self) -> Result<(), Fault> {
        self.schedule(Job::Point).due = Instant::now() + self.writer.settings.every;
        self.schedule(Job::Point).waiting.begin();
        let made = self.try_point().await;
        if let Err(Fault::Replaced) = made {
            return made;
        }
        self.failed_points = if made.is_ok() { 0 } else { self.failed_points + 1 };
        self.end(Job::Point, made);
        Ok(())
    }

    async fn try_point(&mut self) -> Result<(), Fault> {
        self.writer.node.set_awaits_leaders(false);
        if let (Some(progress), None) = (&self.progress, self.broken) {
            self.broken = self.writer.read_back(progress.last).await?;
        }
        let Some(mut progress) = self.progress.clone().filter(|_| self.broken.is_none()) else {
            return self.begin_chain(self.broken).await;
        };
        self.begin_base_if_due().await;
        let moment = self.cutter.cut(&self.writer).await?;
        let frozen = self.base.as_ref().map(|base| base.positions.clone()).unwrap_or_default();
        let written = match moment.write(&self.writer, &progress, &frozen).await {
            Err(Fault::Gap(cause)) => return self.begin_chain(Some(cause)).await,
            written => written?,
        };
        if let Some(base) = &mut progress.base {
            base.entry_bytes += written.entry_bytes;
            base.machine_bytes += written.machine_bytes;
        }
        self.commit(Progress { last: written.head, positions: moment.positions, ..progress }).await?;
        if let Some(point) = self.base.as_mut().and_then(|base| base.point.take()) {
            if !written.continues_base {
                return self.end_base(Err(Fault::Unrelated)).await;
            }
            // A base that has failed reports that itself.
            let _ = point.send(written.head.point());
        }
        Ok(())
    }

    /// Writes the first point, or the first one after a gap. A base follows at once.
    async fn begin_chain(&mut self, cause: Option<GapCause>) -> Result<(), Fault> {
        self.base = None;
        let Writer { objects, place, .. } = &*self.writer;
        // The store has higher numbers than the meta group if that has lost entries, or the archive was retired.
        let own = Catalog::read(objects, place.path("").trim_end_matches('/')).await?;
        let listed = own.timeline(place.timeline).map_or(0, Timeline::highest);
        let previous = self.progress.as_ref().map(|progress| progress.last.id);
        let number = listed.max(previous.map_or(0, |id| id.number)) + 1;
        sleep_until(self.cutter.urgent_from).await;
        let moment = self.cutter.cut(&self.writer).await?;
        let last = moment.write_gap(&self.writer, number, previous.map_or(0, |id| id.token)).await?;
        let Moment { positions, time_ms, .. } = moment;
        let gap = cause.map(|cause| (time_ms, cause));
        let progress = match self.progress.clone() {
            Some(earlier) => Progress { last, positions, base: None, gap, ..earlier },
            None => Progress {
                revision: 0,
                began_ms: time_ms,
                last,
                positions,
                base: None,
                restorable: None,
                gap,
                reach: Reach::default(),
            },
        };
        self.commit(progress).await?;
        if let Some(cause) = cause {
            tracing::warn!(
                target: "casty::node::ops::restore::archive::archiver",
                cause = %line(&cause),
                "the archive has a gap; it continues with a new base"
            );
        }
        self.broken = None;
        self.hurry(Job::Base);
        Ok(())
    }

    async fn begin_base_if_due(&mut self) {
        let Some(progress) = self.progress.as_ref().filter(|_| self.base.is_none()) else {
            return;
        };
        let schedule = &mut self.schedules[Job::Base as usize];
        let is_wanted = schedule.waiting.has_any() || progress.base.is_none_or(|base| self.writer.is_base_due(&base));
        if !is_wanted {
            // The operator whose base has failed no longer waits for it.
            self.writer.node.note_success(Job::Base);
        } else if schedule.due <= Instant::now() {
            schedule.waiting.begin();
            match self.writer.begin_base(progress.last.id.number + 1, &self.cutter.left_out).await {
                Ok(base) => self.base = Some(base),
                Err(fault) => self.end(Job::Base, Err(fault)),
            }
        }
    }

    async fn end_base(&mut self, result: Result<Base, Fault>) -> Result<(), Fault> {
        self.base = None;
        if let (Ok(base), Some(mut progress)) = (&result, self.progress.clone()) {
            progress.reach.gaps += u32::from(progress.base.is_none() && progress.restorable.is_some());
            progress.reach.first.get_or_insert(base.point);
            self.commit(Progress { base: Some(*base), ..progress }).await?;
            tracing::info!(
                target: "casty::node::ops::restore::archive::archiver",
                point = %line(&base.point),
                bytes = base.bytes,
                "the archive has a new base"
            );
            // A listing that has begun earlier may lack the base.
            self.review = None;
            self.hurry(Job::Review);
            for job in [Job::Point, Job::Base] {
                if self.schedule(job).waiting.has_any() {
                    self.hurry(job);
                }
            }
        }
        self.end(Job::Base, result.map(drop));
        Ok(())
    }

    fn begin_review(&mut self) {
        let Some(progress) = self.progress.clone() else { return };
        self.schedule(Job::Review).due = Instant::now() + self.writer.settings.pace.review_every;
        self.schedule(Job::Review).waiting.begin();
        let review = self.writer.clone().review(progress, self.dropped, self.base.as_ref().map(|base| base.id));
        self.review = Some(Background::spawn(review.boxed()));
    }

    async fn end_review(&mut self, result: Result<Review, Fault>) -> Result<(), Fault> {
        self.review = None;
        let Review { reach, is_whole, newest, expired } = match result {
            Ok(review) => review,
            Err(fault) => {
                self.end(Job::Review, Err(fault));
                return Ok(());
            }
        };
        let mut progress = Progress { reach, ..self.progress.clone().ok_or(Fault::Replaced)? };
        if !is_whole {
            tracing::error!(
                target: "casty::node::ops::restore::archive::archiver",
                "objects of the archive are missing; it continues with a new base"
            );
            progress.base = None;
            progress.restorable = newest;
            progress.gap = Some((self.writer.node.now_ms(), GapCause::Unreadable));
            self.hurry(Job::Base);
        }
        let first = progress.reach.first.map(|first| first.to_string()).unwrap_or_default();
        self.commit(progress).await?;

        if !expired.is_empty() {
            let keep = humantime::format_duration(self.writer.settings.keep);
            tracing::info!(
                target: "casty::node::ops::restore::archive::archiver",
                items = expired.len(),
                point = %line(&first),
                limit = %line(&keep),
                "deleting the objects of the archive that are older than `archive_keep`, or dropped; it now begins with this point"
            );
        }
        let writer = self.writer.clone();
        let deletion = async move { Ok(writer.objects.delete(&writer.place, &expired).await?) };
        self.deletion = Some(Background::spawn(deletion.boxed()));
        Ok(())
    }
}

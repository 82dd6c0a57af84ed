//! Feeds the sink of one mirror with the rows of one group, while this node leads it.
//!
//! Each turn reads the head again, and does one thing: it checks the sink, begins a copy, or sends a batch of one of the [rounds] through
//! the [link]. A feeder can end at any moment, because the next one needs only the table.

mod link;
mod rounds;

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rand::RngExt;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep, sleep_until};

pub(super) use self::link::LedGroup;
use self::link::{Link, Setback, Standing};
use self::rounds::{Kind, Round, Rounds};
use super::orders::Answer;
use super::program::Program;
use super::status::{Obstacle, Progress};
use super::{Feed, MIRROR_ORDERS_MAX, Mirroring};
use crate::base::{Backoff, Level, ThreadRng, label, line};
use crate::entity::table::mirrors::{Action, BatchSize, Head, List, View, Walk};

/// The time between the beginnings of two rounds over the waiting marks.
const ROUND_PERIOD: Duration = Duration::from_millis(200);

/// How often a feeder reads the positions of a sink that it has no other reason to call.
const CHECK_PERIOD: Duration = Duration::from_secs(20);

/// How often a copy that waits for a deploy asks the other nodes.
const DEPLOY_PERIOD: Duration = Duration::from_secs(1);

/// The delay after a failure. It doubles with each further one.
const SINK_DELAY_MIN: Duration = Duration::from_millis(50);

/// The longest such delay.
const SINK_DELAY_MAX: Duration = Duration::from_secs(5);

/// The longest delay of a feeder whose predecessors have ended in the middle of a batch.
const CRASH_DELAY_MAX: Duration = Duration::from_secs(600);

type Reply = oneshot::Sender<Answer>;

/// An order that needs the sink.
pub(super) enum Request {
    CatchUp(Reply),
    Copy(Reply),
}

pub(super) struct Feeder {
    link: Link,
    program: Option<Arc<Program>>,
    progress: Arc<Mutex<Progress>>,
    rounds: Rounds,
    check_at: Instant,
    deploy_check_at: Instant,
    /// All marks up to this stamp are delivered or refused.
    delivered: u64,
    backoff: Backoff,
    /// The kind of the batch that this turn sends.
    sending: Option<Kind>,
    size: BatchSize,
    copies: Vec<Reply>,
    /// The callers that wait for the stamp `target`, and those that have come later.
    served: Vec<Reply>,
    target: u64,
    later: Vec<Reply>,
}

impl Feeder {
    pub(super) fn new(mirroring: Arc<Mirroring>, name: String, feed: &Feed) -> Self {
        let env = mirroring.core.env();
        // In a test cluster, time passes only when the test says so.
        let period = if env.turns().is_some() { Duration::ZERO } else { ROUND_PERIOD };
        let backoff = Backoff::new(SINK_DELAY_MIN, env.idle_period(SINK_DELAY_MAX));
        let now = Instant::now();
        Self {
            link: Link::new(mirroring, name, feed.led.clone()),
            program: feed.program.clone(),
            progress: feed.progress.clone(),
            rounds: Rounds::new(period, now),
            check_at: now,
            deploy_check_at: now,
            delivered: 0,
            backoff,
            sending: None,
            size: BatchSize::default(),
            copies: Vec::new(),
            served: Vec::new(),
            target: 0,
            later: Vec::new(),
        }
    }

    pub(super) async fn run(mut self, mut requests: mpsc::Receiver<Request>) {
        let mut news = self.link.led.table.watch_mirrors();
        self.progress.lock().since_ms = Some(self.link.since_ms);
        self.wait_after_crashes().await;
        loop {
            while let Ok(request) = requests.try_recv() {
                self.take(request);
            }
            news.mark_unchanged();
            let request = match self.turn().await {
                Ok(None) => None,
                Ok(Some(next)) => tokio::select! {
                    biased;
                    Some(request) = requests.recv() => Some(request),
                    Ok(()) = news.changed() => None,
                    () = sleep_until(next) => None,
                },
                Err(setback) => {
                    let next = Instant::now() + self.set_back(setback).await;
                    // A caller shortens the delay, but many callers must not keep a failing sink busy.
                    sleep(SINK_DELAY_MIN).await;
                    tokio::time::timeout_at(next, requests.recv()).await.ok().flatten()
                }
            };
            if let Some(request) = request {
                self.take(request);
            }
        }
    }

    /// Keeps a row that crashes each leader from taking the whole cluster down. Two ended batches are common in a rolling restart.
    async fn wait_after_crashes(&mut self) {
        let head = self.link.led.table.mirror(&self.link.name).head;
        if let Some(crashes) = head.and_then(|head| head.unanswered.checked_sub(3)) {
            self.report(Obstacle::Crashes);
            sleep(Backoff::nth(SINK_DELAY_MAX, CRASH_DELAY_MAX, crashes.into()).next_delay(&mut ThreadRng)).await;
        }
    }

    fn take(&mut self, request: Request) {
        let (list, reply) = match request {
            Request::CatchUp(reply) => (&mut self.later, reply),
            Request::Copy(reply) => (&mut self.copies, reply),
        };
        // An order that is dropped is sent again.
        if list.len() < MIRROR_ORDERS_MAX {
            list.push(reply);
        }
    }

    /// Does the next thing. If there is nothing to do, returns when there may be.
    async fn turn(&mut self) -> Result<Option<Instant>, Setback> {
        let now = Instant::now();
        let now_ms = self.link.mirroring.now_ms();
        let view = self.refresh(now, now_ms);
        if let (true, Some(head)) = (view.is_retired, &view.head) {
            return self.purge(head.clone()).await.map(|()| None);
        }
        let program = self.usable_program(&view).map_err(Setback::Blocked)?;
        let has_new_callers = self.served.is_empty() && !self.later.is_empty();
        let head = match &view.head {
            Some(head) if now < self.check_at && self.copies.is_empty() && !has_new_callers => head,
            _ => return self.check(&program, &view).await.map(|()| None),
        };
        if head.shape != program.shape {
            return self.link.commit(Action::Adopt(program.shape.clone())).await.map(|()| None);
        }
        let next_round = self.rounds.begin(head, view.counter, now, now_ms);
        if self.delivered >= self.target && head.is_copied_through(self.target) && !self.rounds.has(Kind::Retry) {
            answer(&mut self.served, &Answer::CaughtUp { refused: head.refused.rows() });
        }
        let wants_copy = head.awaits_copy() && head.has_room_for_refusals();
        // After a lapse, the old marks have to make room first.
        if !head.is_marking && head.waiting.rows() == 0 || wants_copy && self.is_deployed(&program).await {
            return self.begin_copy(&program, false).await.map(|()| None);
        }
        if let Some(round) = self.rounds.take(now) {
            let kind = *self.sending.insert(round.kind);
            self.send(&program, &view, head, round).await?;
            self.sending = None;
            self.rounds.succeed(kind);
            self.recover();
            return Ok(None);
        }
        self.recover();
        if self.served.is_empty() && !self.later.is_empty() {
            return Ok(None);
        }
        if !head.is_behind() {
            // The next mark wakes the feeder, and the lag begins then.
            self.progress.lock().since_ms = None;
        }
        Ok([Some(self.check_at), next_round, wants_copy.then_some(self.deploy_check_at)].into_iter().flatten().min())
    }

    /// Reads the head, and forgets all that no longer fits it.
    fn refresh(&mut self, now: Instant, now_ms: u64) -> View {
        let view = self.link.led.table.mirror(&self.link.name);
        if view.revision != self.link.revision {
            self.link.revision = view.revision;
            self.rounds.cancel_all();
            self.check_at = now;
        }
        for replies in [&mut self.copies, &mut self.served, &mut self.later] {
            replies.retain(|reply| !reply.is_closed());
        }
        if view.head.as_ref().is_none_or(|head| head.waiting.rows() == 0) {
            self.delivered = view.counter;
        }
        let mut progress = self.progress.lock();
        if progress.since_ms.is_none() || !view.head.as_ref().is_some_and(Head::is_behind) {
            self.link.since_ms = now_ms;
        }
        progress.since_ms = Some(self.link.since_ms);
        view
    }

    fn usable_program(&self, view: &View) -> Result<Arc<Program>, Obstacle> {
        let mirroring = &self.link.mirroring;
        if view.is_retired && self.copies.is_empty() {
            return Err(Obstacle::Retired);
        }
        if mirroring.is_held {
            return Err(Obstacle::Held);
        }
        if mirroring.core.level() < Level::MIRRORS {
            return Err(Obstacle::Level);
        }
        if view.head.is_none() && !view.has_free_slot {
            return Err(Obstacle::NoSlot);
        }
        self.program.clone().ok_or(Obstacle::NoProgram)
    }

    /// Checks the sink, and carries out the orders that depend on the result.
    async fn check(&mut self, program: &Program, view: &View) -> Result<(), Setback> {
        let standing = self.link.check(program, view).await?;
        let is_ordered = !self.copies.is_empty();
        match standing {
            Standing::Known if !is_ordered => {}
            Standing::Known | Standing::Empty => self.begin_copy(program, is_ordered).await?,
            Standing::Foreign(obstacle) if !is_ordered => return Err(Setback::Blocked(obstacle)),
            Standing::Foreign(_) => {
                // A permission in the head would return with each backup that has it.
                self.link.reset(program, view).await?;
                self.begin_copy(program, true).await?;
            }
        }
        // Only a write shows that a failure has ended.
        self.progress.lock().obstacle.take_if(|(obstacle, _)| !obstacle.is_failure());
        answer(&mut self.copies, &Answer::Done);
        let now = Instant::now();
        if self.served.is_empty() && !self.later.is_empty() {
            self.target = self.link.view()?.counter;
            self.served.append(&mut self.later);
            self.rounds.hurry(now);
        }
        self.check_at = now + self.link.mirroring.core.env().idle_period(CHECK_PERIOD);
        Ok(())
    }

    /// Returns whether the other nodes would send the same rows. Otherwise each change of the leader would need another copy.
    async fn is_deployed(&mut self, program: &Program) -> bool {
        if Instant::now() < self.deploy_check_at {
            return false;
        }
        let is_deployed = self.link.mirroring.all_run(&self.link.name, program.shape.fingerprint).await;
        self.deploy_check_at = Instant::now() + DEPLOY_PERIOD;
        is_deployed
    }

    async fn begin_copy(&mut self, program: &Program, is_ordered: bool) -> Result<(), Setback> {
        self.rounds.cancel(Kind::Copy);
        let cluster = self.link.cluster();
        let copy = ThreadRng.random_range(1..1 << f64::MANTISSA_DIGITS);
        self.link.commit(Action::Begin { cluster, shape: program.shape.clone(), copy, is_ordered }).await
    }

    /// Reads, writes and confirms the next batch of a round.
    async fn send(
        &mut self,
        program: &Arc<Program>,
        view: &View,
        head: &Head,
        mut round: Round,
    ) -> Result<(), Setback> {
        let table = self.link.led.table.clone();
        let read_head = head.clone();
        let size = if round.kind == Kind::Retry { self.size.of_retry() } else { self.size };
        let read = move || Ok((round.walk.read(&table, &read_head, size)?, round));
        let (entities, mut round) = self.link.mirroring.core.on_disk(read).await?;
        let is_copy = round.kind == Kind::Copy;
        let is_empty = entities.is_empty();
        if is_empty && !is_copy {
            // The other half of a split may have taken the marks.
            self.link.view()?;
            self.end(&round, head);
            return Ok(());
        }
        let (position, delivery) = match self.link.send(program, view, head, entities).await {
            Ok(sent) => sent,
            Err(setback) => {
                if matches!(setback, Setback::Blocked(Obstacle::Sink(_))) && !is_empty {
                    self.size.failed();
                }
                self.rounds.resume(round);
                return Err(setback);
            }
        };
        self.size.succeeded();
        let mut cursor = head.cursor.clone();
        let mut copied = head.copied;
        let rows = round.walk.advance();
        if is_copy {
            cursor = (!is_empty).then(|| round.walk.cursor());
            copied += rows as u64;
        }
        // If this fails, the round is dropped, and begins again with what the table has.
        self.link.commit(Action::Confirm { position, settled: delivery.settled(is_copy), cursor, copied }).await?;
        if is_empty || !is_copy && round.walk.is_done() {
            self.end(&round, head);
        } else {
            self.rounds.resume(round);
        }
        Ok(())
    }

    fn end(&mut self, round: &Round, head: &Head) {
        self.rounds.end(round.kind, Instant::now());
        match round.kind {
            Kind::Changes => {
                self.delivered = self.delivered.max(round.counter);
                if !head.has_gap {
                    self.link.since_ms = round.began_ms;
                }
            }
            Kind::Copy => {
                let group = self.link.led.group.id();
                tracing::info!(
                    target: "casty::node::ops::mirror::feeder",
                    mirror = %label(&self.link.name),
                    %group,
                    items = head.copied,
                    "a group has completed its copy for a mirror"
                );
            }
            Kind::Retry => {}
        }
    }

    /// Removes a page of the marks of a retired mirror.
    async fn purge(&mut self, head: Head) -> Result<(), Setback> {
        let table = self.link.led.table.clone();
        let list = if head.waiting.rows() > 0 { List::Waiting } else { List::Refused };
        let page = move || Ok(Walk::over(list).page(&table, &head)?.to_vec());
        let marks = self.link.mirroring.core.on_disk(page).await?;
        self.link.commit(Action::Purge(marks)).await
    }

    /// Reports a setback, and returns the delay of the next turn.
    async fn set_back(&mut self, setback: Setback) -> Duration {
        self.check_at = Instant::now();
        let sending = self.sending.take();
        let Setback::Blocked(obstacle) = setback else { return Duration::ZERO };
        self.report(obstacle.clone());
        if obstacle.needs_operator() {
            self.served.append(&mut self.later);
            answer(&mut self.served, &Answer::Blocked(obstacle.clone()));
        }
        // A node that has just started lacks its mirrors for a moment.
        if obstacle != Obstacle::NoProgram {
            answer(&mut self.copies, &Answer::Blocked(obstacle));
        }
        if let Ok(View { head: Some(head), .. }) = self.link.view()
            && (head.unanswered > 0 && sending.is_some() || head.is_behind() && head.behind_since_ms.is_none())
        {
            // The next setback tries again.
            let _ = self.link.commit(Action::Wait).await;
        }
        let delay = self.backoff.next_delay(&mut ThreadRng);
        if sending.is_some_and(|kind| self.rounds.fail(kind, Instant::now() + delay)) { Duration::ZERO } else { delay }
    }

    fn report(&self, obstacle: Obstacle) {
        let mut progress = self.progress.lock();
        let since = match &progress.obstacle {
            Some((earlier, since)) if *earlier == obstacle || earlier.is_failure() && obstacle.is_failure() => *since,
            _ => {
                if !matches!(obstacle, Obstacle::NoProgram | Obstacle::Level | Obstacle::Retired) {
                    let group = self.link.led.group.id();
                    let remedy = obstacle.remedy(&self.link.name);
                    tracing::warn!(
                        target: "casty::node::ops::mirror::feeder",
                        mirror = %label(&self.link.name),
                        %group,
                        cause = %line(&obstacle),
                        remedy = %line(&remedy),
                        "cannot feed a mirror"
                    );
                }
                Instant::now()
            }
        };
        progress.obstacle = Some((obstacle, since));
    }

    /// Ends the report of an obstacle, unless a kind of batch still fails.
    fn recover(&mut self) {
        if self.rounds.is_failing() {
            return;
        }
        self.backoff.reset();
        self.link.reset_timeout();
        if self.progress.lock().obstacle.take().is_some() {
            tracing::info!(
                target: "casty::node::ops::mirror::feeder",
                mirror = %label(&self.link.name),
                group = %self.link.led.group.id(),
                "a mirror continues"
            );
        }
    }
}

fn answer(replies: &mut Vec<Reply>, answer: &Answer) {
    for reply in replies.drain(..) {
        // The caller may have stopped waiting.
        let _ = reply.send(answer.clone());
    }
}

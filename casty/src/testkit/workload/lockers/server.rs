//! The sink as a server with faults. It runs between the steps of the nodes, so a call can take effect after its node has crashed.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use rand::RngExt;
use rand::rngs::StdRng;
use tokio::sync::oneshot;

use super::MIRROR;
use super::database::{Database, check_values, locker_of};
use super::journal::Journal;
use super::plan::Plan;
use crate::storage::mirror::{Batch, Change, Position, Row, SinkError, Source};
use crate::testkit::sim::Cluster;

/// How long the server keeps a condition, in milliseconds.
const CONDITION_MS: Range<u64> = 100..900;

/// The number of answers that a server which goes back gives between two restores, on average.
const ANSWERS_PER_RESTORE: u32 = 80;

pub(super) type Answer = Result<Option<Vec<Position>>, SinkError>;

pub(super) enum Request {
    Write(Batch),
    Positions(Source, Range<i32>),
    Reset(Source, Range<i32>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Condition {
    Works,
    Slow,
    Fails,
    /// Calls take effect, and are answered, after up to seconds.
    Hangs,
    /// Writes fail at once, and take effect later.
    AppliesLate,
    LosesAnswers,
    /// It refuses a third of the rows. The number says which.
    Refuses(u64),
}

struct Call {
    /// It is `None` when the call has taken effect, or never will.
    request: Option<Request>,
    /// Whether the batch must leave its entities with all their entries.
    is_whole: bool,
    effect_at: Duration,
    answer_at: Duration,
    /// Without one, the caller sees a broken connection.
    answer: Option<Answer>,
    loses_answer: bool,
    caller: Option<oneshot::Sender<Answer>>,
}

pub(super) struct Server {
    pub(super) database: Database,
    /// How often it was restored, emptied or reset.
    pub(super) setbacks: u64,
    /// The batches of which it has refused rows.
    pub(super) refused: Vec<Position>,
    pub(super) was_copy_ordered: bool,
    pub(super) was_retired: bool,
    plan: Plan,
    rng: StdRng,
    condition: Condition,
    changes_at: Duration,
    is_healed: bool,
    arrived: Vec<(Request, oneshot::Sender<Answer>)>,
    calls: Vec<Call>,
    backup: Database,
    /// For each part: the number of its latest batch, and of the position that this has expected. A restore does not change them.
    latest: BTreeMap<i32, (u64, u64)>,
}

impl Server {
    pub(super) fn new(plan: Plan, rng: StdRng) -> Self {
        Self {
            database: Database::default(),
            setbacks: 0,
            refused: Vec::new(),
            was_copy_ordered: false,
            was_retired: false,
            plan,
            rng,
            condition: Condition::Works,
            changes_at: Duration::ZERO,
            is_healed: false,
            arrived: Vec::new(),
            calls: Vec::new(),
            backup: Database::default(),
            latest: BTreeMap::new(),
        }
    }

    pub(super) fn call(&mut self, request: Request) -> oneshot::Receiver<Answer> {
        let (caller, answer) = oneshot::channel();
        self.arrived.push((request, caller));
        answer
    }

    /// Ends all faults. The open calls end in the next step.
    pub(super) fn heal(&mut self) {
        self.is_healed = true;
        self.condition = Condition::Works;
    }

    /// Returns whether anything has happened after which a mirror may need an operator.
    pub(super) fn may_stop(&self, journal: &Journal) -> bool {
        self.setbacks > 0 || self.was_retired || journal.has_gone_back
    }

    /// Takes the new calls, and carries out those that are due. Fails if one breaks a guarantee.
    pub(super) fn step(&mut self, cluster: &Cluster<'_>, journal: &mut Journal) -> Result<(), String> {
        let now = if self.is_healed { Duration::MAX } else { cluster.now() };
        if !self.is_healed && now >= self.changes_at {
            self.change_condition(now);
        }
        for (request, caller) in std::mem::take(&mut self.arrived) {
            match &request {
                Request::Write(batch) => check_values(batch, &self.plan, journal)?,
                Request::Reset(..) if !self.was_copy_ordered => {
                    return Err("no operator has ordered a reset".to_owned());
                }
                Request::Reset(..) if !self.may_stop(journal) => {
                    return Err("a copy needs a reset, but nothing went back".to_owned());
                }
                Request::Reset(..) | Request::Positions(..) => {}
            }
            self.schedule(request, caller, cluster);
        }
        for mut call in std::mem::take(&mut self.calls) {
            if now >= call.effect_at
                && let Some(request) = call.request.take()
            {
                let answer = self.carry_out(&request, &call, journal)?;
                call.answer = (!call.loses_answer).then_some(answer);
            }
            if now >= call.answer_at
                && let Some(caller) = call.caller.take()
                && let Some(answer) = call.answer.take()
            {
                // The node may have crashed.
                let _ = caller.send(answer);
                self.maybe_go_back();
            }
            if call.request.is_some() || call.caller.is_some() {
                self.calls.push(call);
            }
        }
        Ok(())
    }

    fn change_condition(&mut self, now: Duration) {
        self.changes_at = now + Duration::from_millis(self.rng.random_range(CONDITION_MS));
        self.condition = match self.rng.random_range(0..14) {
            0 => Condition::Fails,
            1 => Condition::Hangs,
            2 | 3 => Condition::AppliesLate,
            4 => Condition::LosesAnswers,
            5 | 6 => Condition::Slow,
            7..=10 if self.plan.sink_refuses => Condition::Refuses(self.rng.random_range(0..3)),
            _ => Condition::Works,
        };
        tracing::debug!(
            target: "casty::testkit::workload::lockers::server",
            "the sink of the mirror: {:?}",
            self.condition
        );
    }

    /// Takes or restores a backup. The backups are only a few batches old, because a small step back is the hardest to notice.
    fn maybe_go_back(&mut self) {
        if !self.plan.sink_goes_back || self.is_healed {
            return;
        }
        if self.rng.random_ratio(1, ANSWERS_PER_RESTORE) {
            self.setbacks += 1;
            if self.rng.random_ratio(1, 3) {
                tracing::debug!(target: "casty::testkit::workload::lockers::server", "the sink is emptied");
                self.database = Database::default();
            } else {
                tracing::debug!(
                    target: "casty::testkit::workload::lockers::server",
                    "the sink goes back to its backup"
                );
                self.database = self.backup.backup();
            }
        } else if self.rng.random_ratio(1, 4) {
            tracing::debug!(target: "casty::testkit::workload::lockers::server", "the sink takes a backup");
            self.backup = self.database.backup();
        }
    }

    fn schedule(&mut self, request: Request, caller: oneshot::Sender<Answer>, cluster: &Cluster<'_>) {
        let is_whole = matches!(&request, Request::Write(batch) if self.must_be_whole(batch, cluster));
        // A leader whose reads fail sends no batches. And a late batch needs others that overtake it.
        let is_hit = !matches!(request, Request::Positions(..)) && self.rng.random_ratio(2, 3);
        let is_late = is_hit && self.condition == Condition::AppliesLate;
        let longest_ms = match self.condition {
            Condition::Slow => 80,
            Condition::Hangs => 1_500,
            _ if is_late => 50 << self.rng.random_range(0..6),
            _ => 2,
        };
        let effect_at = cluster.now() + Duration::from_millis(self.rng.random_range(0..longest_ms));
        let answer_at = effect_at + Duration::from_millis(self.rng.random_range(0..longest_ms));
        self.calls.push(Call {
            request: (self.condition != Condition::Fails).then_some(request),
            is_whole,
            effect_at,
            answer_at,
            answer: None,
            loses_answer: is_hit && self.condition == Condition::LosesAnswers,
            caller: (!is_late).then_some(caller),
        });
    }

    /// Returns whether a batch that has just arrived is of a complete mirror without refused rows, and has room for whole entities.
    fn must_be_whole(&self, batch: &Batch, cluster: &Cluster<'_>) -> bool {
        if self.plan.entity_rows.is_some() || self.refused.contains(&batch.position()) {
            return false;
        }
        let heads = cluster.replicas().iter().filter_map(|replica| replica.table.as_ref()?.mirror(MIRROR).head);
        let heads: Vec<_> = heads
            .filter(|head| head.last_number == batch.position().number() && head.knows(batch.position()))
            .collect();
        !heads.is_empty()
            && heads.iter().all(|head| head.copy == batch.copy() && head.is_complete() && head.refused.rows() == 0)
    }

    fn carry_out(&mut self, request: &Request, call: &Call, journal: &Journal) -> Result<Answer, String> {
        let batch = match request {
            Request::Write(batch) => batch,
            Request::Positions(source, parts) => return Ok(self.database.positions(source, parts.clone())),
            Request::Reset(source, parts) => {
                tracing::debug!(
                    target: "casty::testkit::workload::lockers::server",
                    "the sink resets the parts {parts:?}"
                );
                self.setbacks += 1;
                return Ok(self.database.reset(source, parts.clone()).map(|()| None));
            }
        };
        let kind = match &call.caller {
            None => "a late batch",
            Some(caller) if caller.is_closed() => "a batch whose leader is gone",
            Some(_) if call.loses_answer => "a batch and loses the answer",
            Some(_) => "a batch",
        };
        if let Err(error) = self.refuse(batch).and_then(|()| self.database.write(batch)) {
            tracing::debug!(
                target: "casty::testkit::workload::lockers::server",
                "the sink rejects {kind}: {error}: {}",
                describe(batch)
            );
            return Ok(Err(error));
        }
        tracing::debug!(
            target: "casty::testkit::workload::lockers::server",
            is_whole = call.is_whole,
            "the sink applies {kind}: {}",
            describe(batch)
        );
        self.check_expected(batch, journal)?;
        self.database.check_written(batch, call.is_whole, journal)?;
        // A sweep also removes the rows that were refused during its copy.
        if batch.sweep().is_some() && self.refused.is_empty() {
            self.database.check_swept(journal)?;
        }
        Ok(Ok(None))
    }

    fn refuse(&mut self, batch: &Batch) -> Result<(), SinkError> {
        let Condition::Refuses(third) = self.condition else { return Ok(()) };
        let rows = batch.rows().iter().enumerate().filter(|(_, row)| third_of(row) == third);
        let refused: Vec<_> = rows.map(|(index, _)| (index, "the seed has chosen this row".to_owned())).collect();
        if refused.is_empty() {
            return Ok(());
        }
        self.refused.push(batch.position());
        Err(SinkError::Refused(refused))
    }

    /// Checks that a batch continues neither another cluster, nor a sink that has gone back behind a position that its group has seen.
    fn check_expected(&mut self, batch: &Batch, journal: &Journal) -> Result<(), String> {
        let Some(expected) = batch.expected else { return Ok(()) };
        if expected.cluster != batch.position().cluster {
            return Err(format!("{batch:?} overwrites the rows of another cluster"));
        }
        // The group may have forgotten its positions.
        if journal.has_gone_back || self.was_retired {
            return Ok(());
        }
        for part in batch.parts() {
            let (number, seen) = self.latest.entry(part).or_default();
            if batch.position().number() > *number {
                if expected.number() < *seen {
                    return Err(format!("{batch:?} overwrites a sink that has gone back"));
                }
                *number = batch.position().number();
                *seen = expected.number();
            }
        }
        Ok(())
    }
}

fn third_of(row: &Row) -> u64 {
    let offset = match &row.change {
        Change::Entity { .. } | Change::Deleted => 0,
        Change::MapDropped { map } => map.unsigned_abs(),
        Change::Entry { key, .. } | Change::EntryRemoved { key, .. } => key.parse().unwrap_or_default(),
    };
    locker_of(row).wrapping_add(offset) % 3
}

/// Returns a batch as a line of the trace.
fn describe(batch: &Batch) -> String {
    let expected = batch.expected.map(|position| position.number());
    let mut text =
        format!("parts {:?}, {expected:?} to {}, copy {}", batch.parts(), batch.position().number(), batch.copy());
    for Row { id, change, .. } in batch.rows() {
        text.push_str(&match change {
            Change::Entity { fields, maps, .. } => {
                format!("; locker {id} {fields} {:?}", maps.iter().map(|map| map.id).collect::<Vec<_>>())
            }
            Change::Deleted => format!("; locker {id} is deleted"),
            Change::MapDropped { map } => format!(", -{id}/{map}"),
            Change::Entry { map, key, value } => format!(", {id}/{map}/{key}={value}"),
            Change::EntryRemoved { map, key } => format!(", -{id}/{map}/{key}"),
        });
    }
    if batch.sweep().is_some() {
        text.push_str("; the sweep");
    }
    text
}

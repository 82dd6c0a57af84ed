//! The one cancel of programs, operators, deadlines, parents and deletes.
//!
//! A cancel is a mark in the row of its run. [`order`] says what that mark does.

use std::fmt;
use std::time::SystemTime;

use serde::{Deserialize, Serialize};

use super::{Course, Ending, RunKey};
use crate::base::line;
use crate::ledger::flows::{Form, Kind, RunRow, Stop};
use crate::ledger::refusal::FlowFault;
use crate::ledger::{Ledger, Operation, Refusal, Seen, Space, millis};

/// Why a run was cancelled.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum CancelCause {
    /// The program has cancelled it.
    Program,
    /// An operator has cancelled it, or has skipped an undo after its flow has returned an `Err`.
    Operator,
    /// The `deadline` of its flow has passed.
    Deadline,
    /// Its entity was deleted.
    Deleted,
    /// One of its calls can never be made, for this reason.
    Refused(String),
    /// It is a [child](crate::durable::Run::child) of a run that was cancelled.
    Parent,
}

impl fmt::Display for CancelCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Program => f.write_str("the program has cancelled it"),
            Self::Operator => f.write_str("an operator has cancelled it"),
            Self::Deadline => f.write_str("its deadline has passed"),
            Self::Deleted => f.write_str("its entity was deleted"),
            Self::Parent => f.write_str("its parent was cancelled"),
            Self::Refused(why) => write!(f, "a call can never be made: {}", line(why)),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Cancel {
    pub(crate) cause: CancelCause,
    /// Whether it also ends a run that is bound.
    pub(crate) is_forced: bool,
}

/// An operator's order for the run whose row has this name. A repetition changes nothing more.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Steer {
    /// It is meant for the run that has begun at `began`, because a later run of a `#[message(flow)]` can have the same name.
    Cancel { name: String, began: u64, is_forced: bool },
    /// Passes what the run waits for, while that has this [number](RunRow::skippable).
    Skip { name: String, number: u16 },
}

/// Where a run is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::ledger) enum At {
    /// It has no open step, and its function is not running.
    Between,
    /// Its function has come to a step of this kind, which has not begun.
    Before(Kind),
    In(Kind),
    Undoing,
}

/// The next move of a run that may have a cancel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::ledger) enum Order {
    /// It has no cancel, is bound, or has its outcome already.
    GoOn,
    /// No item begins. Its open calls are withdrawn, its children get the cancel, and it waits for their answers.
    Withdraw,
    /// No attempt begins, and one that is under way gets a short time.
    Cut,
    /// It begins with its undos.
    Undo,
    /// It is bound, and cannot go on without its entity. Its undos could create money, and its end could lose some, so it is stuck.
    Stay,
}

/// The facts of a run that decide about its cancel.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Marks {
    pub(super) is_cancelled: bool,
    pub(super) is_forced: bool,
    pub(super) is_deleted: bool,
    /// Whether a step without an undo may have taken effect.
    pub(super) is_bound: bool,
}

/// Returns what a run does at this point.
pub(super) fn order(at: At, Marks { is_cancelled, is_forced, is_deleted, is_bound }: Marks) -> Order {
    // These steps need the state, and the run of a deleted entity must neither read nor write a later one.
    let needs_state = matches!(at, At::Before(Kind::With | Kind::Until) | At::In(Kind::Until));
    if !is_cancelled {
        return Order::GoOn;
    }
    if is_bound && !is_forced {
        return if is_deleted && needs_state { Order::Stay } else { Order::GoOn };
    }
    match at {
        At::Undoing => Order::GoOn,
        At::In(Kind::Call | Kind::Child | Kind::Calls | Kind::Children) => Order::Withdraw,
        At::In(Kind::Attempt) => Order::Cut,
        At::Between | At::Before(_) | At::In(_) => Order::Undo,
    }
}

impl At {
    pub(in crate::ledger) fn of(run: &RunRow) -> Self {
        match run.waits_for() {
            _ if run.undoing().is_some() => Self::Undoing,
            Some(kind) => Self::In(kind),
            None => Self::Between,
        }
    }
}

impl Cancel {
    pub(crate) fn by(cause: CancelCause) -> Self {
        Self { cause, is_forced: false }
    }
}

impl RunRow {
    fn marks(&self) -> Marks {
        let Some(Course { cancel, bound_by, .. }) = self.course() else { return Marks::default() };
        Marks {
            is_cancelled: cancel.is_some(),
            is_forced: cancel.as_ref().is_some_and(|cancel| cancel.is_forced),
            is_deleted: self.stop == Some(Stop::Deleted),
            is_bound: bound_by.is_some(),
        }
    }

    pub(in crate::ledger) fn order(&self, at: At) -> Order {
        order(at, self.marks())
    }

    /// Marks the run of a `#[flow]` as cancelled. The first cause stays.
    pub(in crate::ledger) fn take_cancel(&mut self, cancel: &Cancel) {
        if cancel.cause == CancelCause::Deleted {
            self.stop = Some(Stop::Deleted);
        }
        if let Some(Course { cancel: mark, undoing: None, .. }) = self.course_mut() {
            mark.get_or_insert_with(|| cancel.clone()).is_forced |= cancel.is_forced;
        }
    }

    /// Cancels the run if its deadline has come. Returns whether it has.
    pub(super) fn pass_deadline(&mut self, now: u64) -> bool {
        let passed = self.course_mut().and_then(|course| course.deadline.take_if(|deadline| *deadline <= now));
        if passed.is_some() {
            self.take_cancel(&Cancel::by(CancelCause::Deadline));
        }
        passed.is_some()
    }

    /// Returns whether an operator has forced the cancel of a run whose outcome is not fixed.
    pub(super) fn is_forced(&self) -> bool {
        self.marks().is_forced && self.undoing().is_none()
    }

    /// Returns whether the runner has to withdraw the open calls, whatever their targets would answer.
    pub(crate) fn withdraws(&self) -> bool {
        let is_skipping = self.undoing().is_some_and(|undoing| undoing.skips);
        (self.waits_for() == Some(Kind::Call) || self.fan().is_some())
            && (is_skipping || self.form == Form::Forced || self.order(At::of(self)) == Order::Withdraw)
    }

    /// Returns whether the run [stays](Order::Stay) in its wait, or would stay at a `with`.
    fn may_stay(&self) -> bool {
        let at = if At::of(self) == At::Between { At::Before(Kind::With) } else { At::of(self) };
        self.order(at) == Order::Stay
    }

    /// Returns the number of the undo, the `then`, the withdrawn call or the step without an entity that an operator could pass. No later
    /// one has this number.
    pub(crate) fn skippable(&self) -> Option<u16> {
        let withdraws = self.course().is_some() && self.withdraws();
        let is_in_step = withdraws || self.may_stay();
        (is_in_step || self.undoing().is_some()).then(|| self.place().wrapping_mul(2) | u16::from(is_in_step))
    }

    /// Returns the time from which the open attempt must not begin again, and has to end soon.
    pub(crate) fn cut_at(&self) -> Option<u64> {
        let at = At::of(self);
        if self.order(at) == Order::Cut {
            return Some(0);
        }
        let after_deadline = order(at, Marks { is_cancelled: true, ..self.marks() });
        if after_deadline == Order::Cut { self.course()?.deadline } else { None }
    }
}

impl Ledger {
    /// Fails unless the running handler may begin or cancel the run of a `#[flow]`.
    pub(super) fn allow_runs(&self) -> Result<(), Refusal> {
        self.table()?;
        if self.group.level() < crate::base::Level::RUNS {
            return Err(FlowFault::RunsBelowLevel.into());
        }
        if self.is_starting {
            return Err(FlowFault::InStart.into());
        }
        Ok(())
    }

    /// Cancels a run, unless it has ended.
    pub(crate) fn cancel_run(&mut self, key: RunKey, cancel: &Cancel, now: SystemTime) -> Result<(), Refusal> {
        self.allow_runs()?;
        let name = key.name();
        match self.row(Space::Reminders, &name)? {
            Some(seen) => self.cancel_open(&name, &seen, cancel, millis(now)),
            None => self.cancel_queued(key, cancel, millis(now)),
        }
    }

    /// Cancels all runs of the flow with this [tag](RunKey::flow).
    pub(crate) fn cancel_flow(&mut self, flow: u32, now: SystemTime) -> Result<(), Refusal> {
        self.allow_runs()?;
        self.cancel_all(self.open_runs(flow)?, CancelCause::Program, millis(now))
    }

    /// Returns the open runs of the flow with this tag, in their order.
    pub(super) fn open_runs(&self, flow: u32) -> Result<Vec<RunKey>, Refusal> {
        let keys = self.names(&*self.rows()?)?.into_iter().filter_map(|name| RunKey::of_name(name.as_bytes()));
        Ok(keys.filter(|key| key.flow() == flow).collect())
    }

    /// Cancels these open runs, which are sorted, and all runs that are queued behind them.
    pub(in crate::ledger) fn cancel_all(
        &mut self,
        open: Vec<RunKey>,
        cause: CancelCause,
        now: u64,
    ) -> Result<(), Refusal> {
        let cancel = Cancel::by(cause);
        for of_flow in open.chunk_by(|one, other| one.flow() == other.flow()) {
            for key in of_flow {
                let name = key.name();
                if let Some(seen) = self.row(Space::Reminders, &name)? {
                    self.cancel_open(&name, &seen, &cancel, now)?;
                }
            }
            self.cancel_queue(of_flow[0].flow(), &cancel.cause, now)?;
        }
        Ok(())
    }

    fn cancel_open(&mut self, name: &str, seen: &Seen, cancel: &Cancel, now: u64) -> Result<(), Refusal> {
        if self.flow_firing().is_some_and(|firing| firing.name == name) {
            // The closure of one of its own steps runs. The replay has the present row, and takes the cancel after that step.
            self.draft().own.cancels_own_run = Some(cancel.clone());
            return Ok(());
        }
        let Some(before) = seen.run()? else { return Ok(()) };
        let mut run = before.clone();
        run.take_cancel(cancel);
        // The cancel of a held run takes effect only when an operator orders it.
        let releases = seen.is_held && cancel.cause == CancelCause::Operator;
        if run == before && !releases {
            return Ok(());
        }

        // The runner delays a row while it makes an attempt that may have crashed a node.
        let may_be_under_way = seen.due <= now || seen.is_suspect;
        let cuts_now = if seen.is_held { releases } else { !may_be_under_way };
        match run.order(At::of(&run)) {
            Order::Withdraw if run.fan().is_some() => {
                self.watch_items(&mut run, now)?;
                let due = run.due(now);
                self.draft().own.operations.extend(run.store(name, due));
            }
            Order::Cut if cuts_now => self.draft().own.operations.extend(run.store(name, now)),
            Order::Undo | Order::Stay => self.draft().own.operations.extend(run.store(name, now)),
            // The row keeps its number and its time, so the future of an attempt continues, and so does a hold.
            Order::GoOn | Order::Withdraw | Order::Cut => self.push(Operation::amend(name, run.pack())),
        }
        Ok(())
    }

    /// Carries out an operator's order. It does nothing if the run has come further meanwhile.
    pub(in crate::ledger) fn steer(&mut self, steer: Steer, now: SystemTime) -> Result<(), Refusal> {
        match steer {
            Steer::Cancel { name, began, is_forced } => match RunKey::of_name(name.as_bytes()) {
                Some(key) => self.cancel_run(key, &Cancel { cause: CancelCause::Operator, is_forced }, now),
                None => self.cancel_released(&name, began, is_forced, now),
            },
            Steer::Skip { name, number } => self.skip(&name, number, millis(now)),
        }
    }

    fn skip(&mut self, name: &str, number: u16, now: u64) -> Result<(), Refusal> {
        let Some(mut run) = self.run(name)?.filter(|run| run.skippable() == Some(number)) else { return Ok(()) };
        if run.withdraws() {
            // Not even the withdrawal is answered. A group that has lost committed entries may have lost the call or its answer.
            run.abandon_call(now);
        } else if run.may_stay() {
            run.cut_step(now);
            run.begin_undoing(Ending::Abandoned);
        } else if let Some(Course { undoing: Some(undoing), .. }) = run.course_mut() {
            undoing.skips = true;
        }
        if run.withdraws() && !run.has_work() {
            self.push(Operation::amend(name, run.pack()));
        } else {
            self.draft().own.operations.extend(run.store(name, now));
        }
        Ok(())
    }
}

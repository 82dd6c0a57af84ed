//! Sets, lists and removes the reminders of an entity, and leaves a firing open for `complete_later`.

use std::collections::BTreeSet;
use std::time::SystemTime;

use super::{Ledger, Trigger};
use crate::actor::entity::{Completing, Rows, Seen};
use crate::actor::stored::{
    Action, InvocationId, Number, OpenFiring, Operation, Space, Stop, StoredPost, StoredReminder, When, millis, pack,
    pack_with, unpack_with,
};
use crate::actor::{Payload, Refusal};
use crate::base::Level;

/// The most reminders of one entity.
const REMINDERS_MAX: usize = 256;

/// The longest name of a reminder, in bytes.
const REMINDER_NAME_BYTES_MAX: usize = 128;

/// The largest message of a reminder, in bytes.
const REMINDER_BYTES_MAX: usize = 64 << 10;

/// The firing whose handler runs.
pub(in crate::actor::entity) struct Firing {
    pub(in crate::actor::entity) id: InvocationId,
    pub(in crate::actor::entity) name: String,
    pub(in crate::actor::entity) number: Number,
    /// The content of its row.
    pub(in crate::actor::entity) reminder: StoredReminder,
    /// Whether the row says already that the firing is open.
    pub(in crate::actor::entity) is_open: bool,
    /// Whether the handler gets the result of `complete_later`.
    pub(in crate::actor::entity) is_result: bool,
}

impl Ledger {
    fn firing(&self) -> Option<&Firing> {
        if let Some(Trigger::Firing(firing)) = self.trigger() { Some(firing) } else { None }
    }

    /// Returns the planned time of the firing whose handler runs.
    pub(in crate::actor) fn planned(&self) -> Option<u64> {
        self.firing().map(|firing| firing.reminder.planned).or_else(|| Some(self.flow_firing()?.began))
    }

    pub(super) fn names(&self, table: &dyn Rows) -> Result<BTreeSet<String>, String> {
        let mut names = table.reminders(self.host.entity_type(), self.id())?;
        for (_, name, content) in self.ahead().filter_map(Operation::row).filter(|row| row.0 == Space::Reminders) {
            let name = String::from_utf8_lossy(name);
            if content.is_some() {
                names.insert(name.into_owned());
            } else {
                names.remove(&*name);
            }
        }
        Ok(names)
    }

    /// Returns the name of each reminder, and when it is due.
    pub(in crate::actor) fn reminders(&self) -> Result<Vec<(String, u64)>, String> {
        // An entity that cannot have rows has none.
        let Ok(table) = self.table() else { return Ok(Vec::new()) };
        let mut reminders = Vec::new();
        for name in self.names(&*table)? {
            let Some(row) = self.row_in(&*table, Space::Reminders, &name)? else { continue };
            if row.run()?.is_some_and(|run| run.is_forgotten()) {
                continue;
            }
            let (firing, open) = row.reminder()?;
            let next = open.and_then(|open| open.next);
            // A new setting waits for the open firing. That is the later one if the time of the cluster has gone back.
            reminders.push((name, next.map_or(row.due, |next| next.planned.max(firing.planned))));
        }
        Ok(reminders)
    }

    /// Sets a reminder.
    pub(in crate::actor) fn remind(
        &mut self,
        name: &str,
        when: When,
        mut action: Action,
        now: SystemTime,
    ) -> Result<(), String> {
        Refusal::check_size(Payload::ReminderName, name.len(), REMINDER_NAME_BYTES_MAX)?;
        if let Action::Post(post) = &mut action {
            self.address(post)?;
        }
        if let Action::Handle(message) | Action::Post(StoredPost { message, .. }) = &action {
            Refusal::check_size(Payload::StoredMessage, message.body.len(), REMINDER_BYTES_MAX)?;
        }
        if let Some(row) = self.row(Space::Reminders, name)? {
            return match row.run()? {
                Some(run) => self.set_behind_run(name, run, when, action, now),
                None => self.set_again(name, &row, when, action, now),
            };
        }
        if self.names(&*self.rows()?)?.len() >= REMINDERS_MAX {
            return Err(format!(
                "cannot set a reminder: the entity has {REMINDERS_MAX}; spread them over more entities"
            ));
        }
        let planned = when.first(now)?;
        self.push(Operation::put(Space::Reminders, name, planned, pack(&StoredReminder { when, planned, action })));
        Ok(())
    }

    /// Replaces the setting of a reminder. A firing that is open ends first.
    fn set_again(&mut self, name: &str, row: &Seen, when: When, action: Action, now: SystemTime) -> Result<(), String> {
        let (old, open) = row.reminder()?;
        let next = open.as_ref().and_then(|open| open.next.as_ref());
        let setting = next.unwrap_or(&old);
        let is_firing = open.is_some() && next.is_none();
        let may_amend = self.host.level() >= Level::OPEN_FIRINGS;
        // `on_start` runs at each load, and must not start the time again.
        let keeps_time = setting.when == when && (when.repeats() || self.is_starting);
        if keeps_time && setting.action == action {
            return Ok(());
        }
        // A firing loads the entity, so `on_start` must not replace a reminder that is due.
        let is_due = !keeps_time && self.is_starting && !is_firing && setting.planned <= millis(now);
        if is_due && (open.is_some() || !may_amend) {
            // The row has no room for this setting. The next load sets it again.
            return Ok(());
        }
        let planned = match (keeps_time, is_firing) {
            (false, _) => when.first(now)?,
            (true, false) => setting.planned,
            (true, true) => match when.next(old.planned, millis(now))? {
                Some(planned) => planned,
                // Its only firing has begun.
                None => return Ok(()),
            },
        };
        let new = StoredReminder { when, planned, action };
        self.push(if open.is_some() || is_due {
            Operation::amend(name, pack_with(&old, Some(&OpenFiring { next: Some(new) })))
        } else if keeps_time && may_amend {
            // Attempts may have begun, and the next one must have their id.
            Operation::amend(name, pack(&new))
        } else {
            Operation::put(Space::Reminders, name, planned, pack(&new))
        });
        Ok(())
    }

    /// Returns whether a reminder is set. That of a stopped run is not.
    pub(in crate::actor) fn is_set(&self, name: &str) -> Result<bool, String> {
        let Some(row) = self.row(Space::Reminders, name)? else { return Ok(false) };
        Ok(row.run()?.is_none_or(|run| !run.is_forgotten()))
    }

    /// Removes a reminder. Returns whether it was set.
    pub(in crate::actor) fn forget(&mut self, name: &str, now: SystemTime) -> Result<bool, String> {
        let row = self.row(Space::Reminders, name)?;
        match row.as_ref().map(Seen::run).transpose()? {
            Some(Some(run)) if run.is_forgotten() => return Ok(false),
            Some(Some(run)) => self.stop_run(name, run, Stop::Forgotten, None, now),
            Some(None) => self.push(Operation::forget(name)),
            None => {}
        }
        if self.firing().is_some_and(|firing| firing.name == name) {
            *self.work().own.completing.get_mut() = None;
        }
        Ok(row.is_some())
    }

    /// Removes all reminders of an entity that is deleted, and stops its runs.
    pub(super) fn forget_all(&mut self, now: SystemTime) -> Result<(), String> {
        // An entity that cannot have rows has none.
        let Ok(table) = self.table() else { return Ok(()) };
        for name in self.names(&*table)? {
            match self.row_in(&*table, Space::Reminders, &name)?.map_or(Ok(None), |row| row.run())? {
                Some(run) => self.stop_run(&name, run, Stop::Deleted, None, now),
                None => self.push(Operation::forget(name)),
            }
        }
        Ok(())
    }

    /// Leaves the running reminder open until a future has ended.
    pub(in crate::actor) fn complete_later(&mut self, future: Completing) -> Result<(), String> {
        if self.firing().is_none_or(|firing| firing.is_result) {
            return Err("cannot call `complete_later` here; call it in the handler of a reminder, and set that with `When::now()`".into());
        }
        match self.work().own.completing.get_mut().replace(future) {
            Some(_) => Err("cannot call `complete_later` twice in one handler; set one reminder for each call".into()),
            None => Ok(()),
        }
    }

    /// Passes the future of the handler to the runner, and leaves the guard of its reminder open.
    pub(super) fn seal_call(&mut self) -> Result<(), String> {
        let future = self.work().own.completing.get_mut().take();
        let (Some(future), Some(firing)) = (future, self.firing()) else { return Ok(()) };
        let is_own_row = |(space, name, _): (_, &bytes::Bytes, _)| space == Space::Reminders && *name == firing.name;
        if self.work.iter().flat_map(|work| &work.own.operations).filter_map(Operation::row).any(is_own_row) {
            let why =
                "cannot change a reminder that `complete_later` leaves open; change it in the handler of the result";
            return Err(why.to_owned());
        }
        let opens = !firing.is_open && self.host.level() >= Level::OPEN_FIRINGS;
        let open = OpenFiring { next: None };
        let opening = opens.then(|| Operation::amend(&firing.name, pack_with(&firing.reminder, Some(&open))));
        self.rows()?.complete_later(self.host.entity_type(), self.id(), &firing.name, firing.number, future);
        self.work().closing = opening;
        Ok(())
    }

    /// Keeps the reminders that `on_start` has set out of its record, unless the entity has some already. Otherwise a read would create
    /// the entity.
    pub(in crate::actor::entity) fn defer_reminders(&mut self) -> Result<(), String> {
        let Some(work) = self.work.as_deref_mut().filter(|work| !work.own.operations.is_empty()) else { return Ok(()) };
        let mut operations = std::mem::take(&mut work.own.operations);
        let earlier = self.names(&*self.rows()?)?;
        for name in &earlier {
            // The runs of a deleted entity do not count.
            if self.run(name)?.is_none_or(|run| run.stop != Some(Stop::Deleted)) {
                self.work().own.operations = operations;
                return Ok(());
            }
        }
        // The row of such a run changes before the first write, so a setting behind it cannot wait for that write.
        let count = operations.len();
        operations.retain(|it| it.row().is_none_or(|(_, name, _)| !earlier.contains(&*String::from_utf8_lossy(name))));
        self.lacks_setting |= operations.len() < count;
        self.work().deferred = operations;
        Ok(())
    }

    /// Drops the deferred reminders of an earlier instance.
    pub(in crate::actor::entity) fn drop_deferred(&mut self) {
        if let Some(work) = &mut self.work {
            work.deferred.clear();
        }
    }
}

impl Seen {
    /// Decodes the row of a reminder.
    pub(in crate::actor::entity) fn reminder(&self) -> Result<(StoredReminder, Option<OpenFiring>), String> {
        unpack_with(&self.content).map_err(|error| error.to_string())
    }
}

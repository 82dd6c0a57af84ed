//! The timers of an actor. The actor's own task waits for them, so a cancelled timer never delivers a message.

use std::collections::BTreeMap;
use std::future::Future;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::time::{Instant, MissedTickBehavior, Sleep, sleep_until};

use super::firings::{Current, Firings};
use crate::actor::reminders::{Plan, Reminder};
use crate::base::{StableMap, deadline, saturating_add};

/// Identifies a timer of one actor, so that it can be cancelled.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Timer(u64);

/// The timers of one actor.
pub(in crate::actor) struct Timers<T> {
    /// Sorted by due time, then by number.
    due: BTreeMap<(Instant, u64), Entry<T>>,
    /// The due time of each timer.
    by_number: StableMap<u64, Instant>,
    next: u64,
    idle: Option<Idle<T>>,
    /// Created when a reminder of an actor that is no entity first fires.
    firings: Option<Box<Firings>>,
    /// Whether the last message came from a timer. The next one then comes from the queue.
    last_from_timer: bool,
    /// Sleeps until the first timer is due.
    sleep: Option<Pin<Box<Sleep>>>,
}

enum Entry<T> {
    Once(T),
    Every {
        period: Duration,
        missed: MissedTickBehavior,
        make: Make<T>,
    },
    /// The reminder of an actor that is no entity. Not each one has a message.
    Reminder {
        name: String,
        plan: Plan,
        fire: Make<Option<T>>,
    },
}

type Make<T> = Box<dyn FnMut() -> T + Send>;

/// The message to send when the actor has handled nothing for a while.
struct Idle<T> {
    after: Duration,
    make: Make<T>,
    /// When the actor became idle. `None` while it has something to do.
    since: Option<Instant>,
}

impl<T> Default for Timers<T> {
    fn default() -> Self {
        Self {
            due: BTreeMap::new(),
            by_number: StableMap::default(),
            next: 0,
            idle: None,
            firings: None,
            last_from_timer: false,
            sleep: None,
        }
    }
}

impl<T: 'static> Timers<T> {
    /// Adds a timer that sends one message after `delay`.
    pub(in crate::actor) fn once(&mut self, delay: Duration, msg: T) -> Timer {
        self.add(deadline(delay), Entry::Once(msg))
    }

    /// Adds a timer that sends a message every `period`. The first message is sent after one period.
    pub(in crate::actor) fn every(&mut self, period: Duration, missed: MissedTickBehavior, make: Make<T>) -> Timer {
        let period = period.max(Duration::from_millis(1));
        self.add(deadline(period), Entry::Every { period, missed, make })
    }

    /// Cancels a timer. Returns `false` if it was already over.
    pub(in crate::actor) fn cancel(&mut self, timer: Timer) -> bool {
        let due = self.by_number.remove(&timer.0);
        due.is_some_and(|due| self.due.remove(&(due, timer.0)).is_some())
    }

    /// Adds a reminder, or replaces the one with this name.
    pub(in crate::actor) fn remind(&mut self, name: &str, plan: Plan, fire: Make<Option<T>>) {
        let plan = self.take_reminder(name).map(|(old, _)| old).filter(|old| old.outlasts(&plan)).unwrap_or(plan);
        self.add_reminder(name.to_owned(), plan, fire);
    }

    /// Removes a reminder, and cancels its open firing. Returns whether it was set.
    pub(in crate::actor) fn forget(&mut self, name: &str) -> bool {
        let was_open = self.firings.as_mut().is_some_and(|firings| firings.cancel(name));
        self.take_reminder(name).is_some() || was_open
    }

    /// Returns the firings, if a reminder has ever fired.
    pub(in crate::actor) fn firings(&mut self) -> Option<&mut Firings> {
        self.firings.as_deref_mut()
    }

    /// Sets the timer of a reminder again, after its firing was left open or has ended.
    pub(in crate::actor) fn reschedule(&mut self, name: &str) {
        if let Some((plan, fire)) = self.take_reminder(name)
            && let Some(plan) = plan.without_missed_times()
        {
            self.add_reminder(name.to_owned(), plan, fire);
        }
    }

    fn add_reminder(&mut self, name: String, plan: Plan, fire: Make<Option<T>>) {
        let mut due = plan.due();
        for ((other_due, _), entry) in &self.due {
            // Each plan has read the clocks by itself. With one instant for equal times, they fire in the order of setting.
            if matches!(entry, Entry::Reminder { name, plan: other, .. } if other.time() == plan.time() && !self.is_open(name))
            {
                due = *other_due;
            }
        }
        if self.is_open(&name) {
            // The open firing ends first.
            due = deadline(Duration::MAX);
        }
        self.add(due, Entry::Reminder { name, plan, fire });
    }

    fn is_open(&self, name: &str) -> bool {
        self.firings.as_ref().is_some_and(|firings| firings.is_open(name))
    }

    fn take_reminder(&mut self, wanted: &str) -> Option<(Plan, Make<Option<T>>)> {
        let (&key, _) =
            self.due.iter().find(|(_, entry)| matches!(entry, Entry::Reminder { name, .. } if name == wanted))?;
        self.by_number.remove(&key.1);
        if let Entry::Reminder { plan, fire, .. } = self.due.remove(&key)? { Some((plan, fire)) } else { None }
    }

    /// Returns the reminders in the order of their names.
    pub(in crate::actor) fn reminders(&self) -> Vec<Reminder> {
        let mut times = BTreeMap::new();
        for (name, time) in self.firings.iter().flat_map(|firings| firings.open()) {
            times.insert(name.to_owned(), time);
        }
        for entry in self.due.values() {
            if let Entry::Reminder { name, plan, .. } = entry {
                times.insert(name.clone(), plan.time());
            }
        }
        times.into_iter().map(|(name, next)| Reminder { name, next }).collect()
    }

    /// Returns whether any timer will send a message.
    pub(in crate::actor) fn is_running(&self) -> bool {
        !self.due.is_empty()
    }

    /// Sets the message for an idle actor, and how long the actor must be idle. `None` disables it.
    pub(in crate::actor) fn set_idle(&mut self, idle: Option<(Duration, Make<T>)>) {
        self.idle = idle.map(|(after, make)| Idle { after, make, since: None });
    }

    /// Returns the message of a timer that is due, or else the last message in the batch. If both have messages, they take
    /// turns.
    pub(in crate::actor) fn next(&mut self, batch: &mut Vec<T>) -> Option<T> {
        if let Some(firings) = &mut self.firings {
            firings.current = Current::None;
        }
        self.last_from_timer = !self.last_from_timer;
        if self.last_from_timer
            && let Some(msg) = self.take_due()
        {
            self.reset_idle();
            return Some(msg);
        }
        self.last_from_timer = false;
        let msg = batch.pop()?;
        self.reset_idle();
        Some(msg)
    }

    /// Resets the idle time, because there is a message to handle.
    fn reset_idle(&mut self) {
        if let Some(idle) = &mut self.idle {
            idle.since = None;
        }
    }

    /// Called when the actor has nothing to do. Ready when [`next`](Self::next) has a message from a timer.
    pub(in crate::actor) fn poll_wait(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        self.last_from_timer = false;
        if self.firings.as_mut().is_some_and(|firings| firings.poll_ended(cx).is_ready()) {
            return Poll::Ready(());
        }
        let first = self.due.first_key_value().map(|(&(due, _), _)| due);
        let idle =
            self.idle.as_mut().map(|idle| saturating_add(*idle.since.get_or_insert_with(Instant::now), idle.after));
        let Some(due) = first.into_iter().chain(idle).min() else { return Poll::Pending };
        match &mut self.sleep {
            Some(sleep) if sleep.deadline() == due && !sleep.is_elapsed() => {}
            Some(sleep) => sleep.as_mut().reset(due),
            sleep => *sleep = Some(Box::pin(sleep_until(due))),
        }
        self.sleep.as_mut().map_or(Poll::Pending, |sleep| sleep.as_mut().poll(cx))
    }

    fn take_due(&mut self) -> Option<T> {
        if let Some(firings) = &mut self.firings
            && let Some((name, message)) = firings.take_ended()
        {
            if message.is_some() {
                firings.current = Current::Spent;
            }
            self.reschedule(&name);
            return message?.downcast().ok().map(|message| *message);
        }
        let first = self.due.first_key_value().map(|(&key, _)| key);
        if first.is_none() && self.idle.is_none() {
            return None;
        }
        let now = Instant::now();
        if let Some((due, number)) = first
            && due <= now
        {
            return self.tick(due, number, now);
        }
        let idle = self.idle.as_mut()?;
        if now.duration_since(idle.since?) < idle.after {
            return None;
        }
        Some((idle.make)())
    }

    fn add(&mut self, due: Instant, entry: Entry<T>) -> Timer {
        let number = self.next;
        self.next += 1;
        self.by_number.insert(number, due);
        self.due.insert((due, number), entry);
        Timer(number)
    }

    fn tick(&mut self, due: Instant, number: u64, now: Instant) -> Option<T> {
        match self.due.remove(&(due, number))? {
            Entry::Once(msg) => {
                self.by_number.remove(&number);
                Some(msg)
            }
            Entry::Reminder { name, plan, mut fire } => {
                self.by_number.remove(&number);
                let msg = catch_unwind(AssertUnwindSafe(&mut fire));
                if matches!(msg, Ok(Some(_))) {
                    let reminder = Reminder { name: name.clone(), next: plan.time() };
                    self.firings.get_or_insert_default().current = Current::Reminder(reminder);
                }
                if let Some(plan) = plan.next() {
                    self.add_reminder(name, plan, fire);
                }
                msg.unwrap_or_else(|panic| resume_unwind(panic))
            }
            Entry::Every { period, missed, mut make } => {
                // This runs the user's code. If it panics, the timer still continues, because the actor may continue too.
                let msg = catch_unwind(AssertUnwindSafe(&mut make));
                let next = next_due(due, now, period, missed);
                self.by_number.insert(number, next);
                self.due.insert((next, number), Entry::Every { period, missed, make });
                Some(msg.unwrap_or_else(|panic| resume_unwind(panic)))
            }
        }
    }
}

/// Returns the next due time of a timer that was due at `due` and is handled at `now`.
fn next_due(due: Instant, now: Instant, period: Duration, missed: MissedTickBehavior) -> Instant {
    let late = now.duration_since(due);
    match missed {
        MissedTickBehavior::Burst => saturating_add(due, period),
        MissedTickBehavior::Delay => saturating_add(now, period),
        MissedTickBehavior::Skip => {
            let past = Duration::from_nanos((late.as_nanos() % period.as_nanos()).try_into().unwrap_or(0));
            saturating_add(now, period - past)
        }
    }
}

//! Reads from a table which reminders and posts are stuck.

use std::io;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{EntityRow, RowName, SharedState, Timing, due_of, order_prefix, rows_prefix};
use crate::base::{EntityId, StableMap};
use crate::ledger::{
    Action, Kind, Number, RunKey, RunRow, SHOWN_MESSAGE_BYTES_MAX, Space, StoredMessage, StoredPost, StoredReminder,
    unpack,
};

/// The most reminders, and the most posts, that a group lists.
const STUCK_ROWS_MAX: usize = 256;

/// The most reminders that a group counts.
const STUCK_COUNTED_MAX: usize = 1_000_000;

/// A row counts as stuck when it is this late.
const STUCK_AFTER: Duration = Duration::from_secs(60);

/// The delays after this many failures add up to [`STUCK_AFTER`].
pub(crate) const STUCK_FAILURES: u16 = 7;

/// The most late or failed reminders of a type that are read to tell whether they are at a `run` step. Further ones count as stuck.
const EXCUSED_ROWS_MAX: usize = 16_384;

/// No failure delays a row for longer. Later rows need not be read.
const HORIZON: Duration = Duration::from_secs(2 * 3_600);

/// Marks the message of a run. No wire name has a space.
pub(crate) const OF_RUN: &str = "flow ";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StuckRow {
    pub(crate) row: RowName,
    pub(crate) number: Number,
    /// For a post: the type and the id of its target, and the number of posts in its queue.
    pub(crate) target: Option<(String, EntityId, u32)>,
    /// The wire name of the message. That of a run begins with [`OF_RUN`], because earlier clients know no other field.
    pub(crate) message: Option<String>,
    /// When it was due first, in milliseconds.
    pub(crate) since: u64,
    pub(crate) timing: Timing,
    pub(crate) why: String,
}

/// A number of stuck reminders and queues of posts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StuckCount {
    pub(crate) count: usize,
    /// Whether there may be more.
    pub(crate) is_cut: bool,
}

impl StuckCount {
    /// Counts the rows that one group has listed.
    pub(crate) fn of(rows: &[StuckRow]) -> Self {
        let posts = rows.iter().filter(|row| row.target.is_some()).count();
        Self { count: rows.len(), is_cut: posts.max(rows.len() - posts) >= STUCK_ROWS_MAX }
    }

    pub(crate) fn add(&mut self, other: Self) {
        self.count = self.count.saturating_add(other.count);
        self.is_cut |= other.is_cut;
    }
}

impl EntityRow {
    /// Returns whether [`SharedState::stuck`] lists this reminder or run.
    pub(super) fn is_stuck(&self, now: u64) -> bool {
        let may_be_excused = self.timing.failed < STUCK_FAILURES && self.timing.lost <= 1;
        is_stuck(self.timing, now) && !(may_be_excused && is_excused(self, now))
    }
}

/// One lost attempt is normal after a failover.
fn is_stuck(Timing { due, failed, lost }: Timing, now: u64) -> bool {
    failed > 0 || lost > 1 || due.saturating_add(STUCK_AFTER.as_millis() as u64) < now
}

/// Returns whether a row that [`is_stuck`] by its timing is a run at an `attempt` or a `run` step which has not failed for a minute. Another system may
/// take long, and may fail now and then.
fn is_excused(row: &EntityRow, now: u64) -> bool {
    let Ok(Some(RunRow { open: Some(open), .. })) = RunRow::of(&row.content) else { return false };
    let is_long_ago = |time: u64| time.saturating_add(STUCK_AFTER.as_millis() as u64) < now;
    let has_failed_for_long = match row.timing.failed {
        0 => false,
        _ if row.timing.is_held() => true,
        // The first attempt may have been long and healthy.
        1 => is_long_ago(row.timing.due),
        _ => is_long_ago(open.since),
    };
    match open.kind {
        Kind::Run => !has_failed_for_long,
        // Its row has failures only after a minute of them, and each attempt has a timeout.
        Kind::Attempt => row.timing.failed == 0,
        _ => false,
    }
}

impl SharedState {
    /// Returns the first stuck reminders and posts of an entity type. This may take long, and does not hold the table meanwhile.
    pub(crate) fn stuck(&self, entity_type: u32, now: u64) -> io::Result<Vec<StuckRow>> {
        Ok([self.stuck_reminders(entity_type, now, EXCUSED_ROWS_MAX)?, self.stuck_posts(entity_type, now)?.0].concat())
    }

    /// Works like [`stuck`](Self::stuck), and also lists each `run` step that is late or has failed once.
    #[cfg(feature = "testkit")]
    pub(crate) fn unfinished(&self, entity_type: u32, now: u64) -> io::Result<Vec<StuckRow>> {
        Ok([self.stuck_reminders(entity_type, now, 0)?, self.stuck_posts(entity_type, now)?.0].concat())
    }

    /// Calls `visit` with the stuck reminders of a type, until it returns `false`. The first `excused_max` of them may be excused.
    fn visit_stuck(
        &self,
        entity_type: u32,
        now: u64,
        mut excused_max: usize,
        visit: &mut dyn FnMut(RowName, Timing) -> io::Result<bool>,
    ) -> io::Result<()> {
        self.visit_keys(&order_prefix(Space::Reminders), &mut |key| {
            if due_of(key) >= now + HORIZON.as_millis() as u64 {
                return Ok(false);
            }
            let Some((row, timing)) = RowName::of_order_key(Space::Reminders, key) else { return Ok(true) };
            if row.entity_type != entity_type || !is_stuck(timing, now) {
                return Ok(true);
            }
            if timing.failed < STUCK_FAILURES && timing.lost <= 1 && excused_max > 0 {
                excused_max -= 1;
                if self.entity_row(&row)?.is_none_or(|row| is_excused(&row, now)) {
                    return Ok(true);
                }
            }
            visit(row, timing)
        })
    }

    /// Counts the stuck reminders and posts of an entity type, also those that [`stuck`](Self::stuck) leaves out.
    pub(crate) fn count_stuck(&self, entity_type: u32, now: u64) -> io::Result<StuckCount> {
        let mut reminders = 0;
        self.visit_stuck(entity_type, now, EXCUSED_ROWS_MAX, &mut |_, _| {
            reminders += 1;
            Ok(reminders < STUCK_COUNTED_MAX)
        })?;
        let (_, queues) = self.stuck_posts(entity_type, now)?;
        Ok(StuckCount { count: reminders + queues, is_cut: reminders == STUCK_COUNTED_MAX })
    }

    /// Returns the message of a reminder, a run or a post, unless the row has another number or the message is too large.
    pub(crate) fn message(&self, name: &RowName, number: Number) -> io::Result<Option<StoredMessage>> {
        let Some(row) = self.entity_row(name)?.filter(|row| row.number == number) else { return Ok(None) };
        let message = if name.space == Space::Posts {
            unpack::<StoredPost>(&row.content).map_err(io::Error::other)?.message
        } else if let Some(run) = RunRow::of(&row.content).map_err(io::Error::other)? {
            let Some(message) = self.transcript(name, &run)?.and_then(|transcript| run.message(&transcript)) else {
                return Ok(None);
            };
            message
        } else {
            match unpack::<StoredReminder>(&row.content).map_err(io::Error::other)?.action {
                Action::Handle(message) | Action::Post(StoredPost { message, .. }) => message,
                Action::Delete => return Ok(None),
            }
        };
        // A client of an earlier release could not decode a seed or a context.
        let message = StoredMessage::new(&message.name, message.version, &message.schema, message.body);
        Ok((message.body.len() <= SHOWN_MESSAGE_BYTES_MAX).then_some(message))
    }

    /// Returns whether a row is the run of a `#[flow]`, or one of its calls or answers. Without that row, the run could never end.
    pub(crate) fn belongs_to_run(&self, name: &RowName) -> io::Result<bool> {
        if name.space != Space::Posts {
            return Ok(RunKey::of_name(&name.name).is_some());
        }
        let Some(row) = self.entity_row(name)? else { return Ok(false) };
        let Ok(StoredPost { message, .. }) = unpack(&row.content) else { return Ok(false) };
        let step = if message.is_answer() {
            message.answer().ok().map(|(answer, _)| answer.step)
        } else {
            let cancelled = message.cancelled_step().ok().flatten();
            cancelled.or_else(|| Some(message.caller().ok()?.0?.step))
        };
        Ok(step.is_some_and(|step| step.key().is_some()))
    }

    fn stuck_reminders(&self, entity_type: u32, now: u64, excused_max: usize) -> io::Result<Vec<StuckRow>> {
        let mut stuck = Vec::new();
        self.visit_stuck(entity_type, now, excused_max, &mut |row, timing| {
            if let Some(EntityRow { number, why, content, .. }) =
                self.entity_row(&row)?.filter(|it| it.timing == timing)
            {
                let StoredReminder { planned, action, .. } = unpack(&content).map_err(io::Error::other)?;
                let run = RunRow::of(&content).map_err(io::Error::other)?;
                let open = run.as_ref().and_then(|run| run.open.as_ref());
                // The row of a call is due only when the call is already late, and that of an attempt at its next try.
                let open = open.filter(|open| {
                    matches!(open.kind, Kind::Call | Kind::Attempt | Kind::Undo) || open.kind.has_items()
                });
                let since = open.map_or(planned, |open| open.since);
                let message = match action {
                    Action::Handle(message) if run.is_some() => Some([OF_RUN, &message.name].concat()),
                    Action::Handle(message) | Action::Post(StoredPost { message, .. }) => Some(message.name),
                    Action::Delete => None,
                };
                stuck.push(StuckRow { row, number, target: None, message, since, timing, why });
            }
            Ok(stuck.len() < STUCK_ROWS_MAX)
        })?;
        Ok(stuck)
    }

    /// Returns the first stuck queues of posts, and the number of all.
    fn stuck_posts(&self, entity_type: u32, now: u64) -> io::Result<(Vec<StuckRow>, usize)> {
        let mut count = 0;
        // The posts of a sender are in their order. Each queue has its place in `stuck`, if its first post is stuck.
        let (mut stuck, mut queues) = (Vec::<StuckRow>::new(), StableMap::default());
        self.visit_keys(&rows_prefix(Space::Posts, Some((entity_type, None))), &mut |key| {
            let row = RowName::of_key(Space::Posts, key).ok_or(io::ErrorKind::InvalidData)?;
            let Some(EntityRow { number, timing, why, content }) = self.entity_row(&row)? else { return Ok(true) };
            let post: StoredPost = unpack(&content).map_err(io::Error::other)?;
            let place = *queues.entry((row.entity.clone(), post.target())).or_insert_with(|| {
                let message = Some(post.message.wire_name().to_owned());
                let target = Some((post.entity_type, post.entity, 0));
                count += usize::from(is_stuck(timing, now));
                let is_listed = is_stuck(timing, now) && stuck.len() < STUCK_ROWS_MAX;
                stuck.extend(is_listed.then_some(StuckRow {
                    row,
                    number,
                    target,
                    message,
                    since: post.since,
                    timing,
                    why,
                }));
                is_listed.then(|| stuck.len() - 1)
            });
            place.and_then(|place| stuck[place].target.as_mut()).into_iter().for_each(|(.., posts)| *posts += 1);
            Ok(true)
        })?;
        Ok((stuck, count))
    }
}

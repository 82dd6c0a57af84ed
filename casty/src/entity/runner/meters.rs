//! The metrics and the log of a runner.

use std::borrow::Cow;
use std::time::Duration;

use tokio::time::Instant;

use super::turn::Turn;
use crate::base::meters::{Counter, Gauge, Histogram, describe_counter, describe_gauge, describe_seconds};
use crate::base::{GroupId, label, line};
use crate::entity::EntityTypes;
use crate::ledger::{RunEvent, RunKey, Space};

const ATTEMPTS: &str = "casty_runner_attempts_total";
const FAILURES: &str = "casty_runner_failures_total";
const DELAY: &str = "casty_reminder_delay_seconds";
const OUTBOX: &str = "casty_outbox_posts";
const DROPPED: &str = "casty_dropped_maps";
const EXPIRED: &str = "casty_keys_expired_total";

/// A runner logs one failure in this time at most.
const FAILURE_LOG_PERIOD: Duration = Duration::from_secs(10);

pub(super) struct RunnerMeters {
    system: String,
    group: GroupId,
    /// Of reminders, and of posts.
    attempts: [Counter; 2],
    failures: [Counter; 2],
    delay: Histogram,
    expired: Counter,
    outbox: Gauge,
    /// The share of this runner in `outbox`.
    posts: usize,
    dropped: Gauge,
    /// The share of this runner in `dropped`.
    dropped_maps: usize,
    silent_until: Option<Instant>,
    /// The log does not mention crowded chains again before this time.
    crowded_until: Option<Instant>,
}

impl RunnerMeters {
    pub(super) fn new(system: &str, group: GroupId) -> Self {
        describe_counter(ATTEMPTS, "Requests with which this node has fired a reminder or delivered a post.");
        describe_counter(FAILURES, "Attempts that have failed. Their reminders and posts wait, and are tried again.");
        describe_seconds(DELAY, "How long after its time a reminder is first tried.");
        describe_gauge(OUTBOX, "Posts that wait in the groups which this node leads.");
        describe_gauge(
            DROPPED,
            "Cleared or deleted maps whose entries are still stored in the groups which this node leads.",
        );
        describe_counter(EXPIRED, "Keys of requests that were removed after their time.");
        let labels = [("system", Cow::from(system.to_owned()))];
        let by_kind =
            |name| ["reminder", "post"].map(|kind| Counter::new(name, &[labels[0].clone(), ("kind", kind.into())]));
        let delay = Histogram::new(DELAY, &labels);
        let expired = Counter::new(EXPIRED, &labels);
        let outbox = Gauge::new(OUTBOX, &labels);
        Self {
            system: system.to_owned(),
            group,
            attempts: by_kind(ATTEMPTS),
            failures: by_kind(FAILURES),
            delay,
            expired,
            outbox,
            posts: 0,
            dropped: Gauge::new(DROPPED, &labels),
            dropped_maps: 0,
            silent_until: None,
            crowded_until: None,
        }
    }

    pub(super) fn set_dropped_maps(&mut self, maps: usize) {
        self.dropped.increment(maps as f64 - self.dropped_maps as f64);
        self.dropped_maps = maps;
    }

    /// Records that the outbox now has this many crowded chains.
    pub(super) fn crowded(&mut self, chains: usize) {
        if chains > 0 && self.crowded_until.is_none_or(|until| until <= Instant::now()) {
            self.crowded_until = Some(Instant::now() + FAILURE_LOG_PERIOD);
            tracing::warn!(
                target: "casty::entity::runner::meters",
                group = %self.group,
                "too many posts of handlers of posts wait; calls that would begin more of this work get `MailboxFull` until they are handled"
            );
        }
    }

    /// Records a turn after which the outbox has this many posts.
    pub(super) fn record(&mut self, turn: &Turn<'_>, posts: usize, types: &EntityTypes) {
        let kind = |space| usize::from(space == Space::Posts);
        for request in &turn.requests {
            self.attempts[kind(request.row.space)].increment(1);
        }
        for (row, _) in &turn.failures {
            self.failures[kind(row.space)].increment(1);
        }
        for (entity_type, flow) in &turn.stuck_runs {
            if let Some(name) = types.name(*entity_type) {
                types.meters(&self.system, &name).count_run(flow, RunEvent::Stuck);
            }
        }
        for name in turn.first_failures.iter().filter_map(|entity_type| types.name(*entity_type)) {
            types.meters(&self.system, &name).failed_unasked();
        }
        for millis in &turn.delays {
            self.delay.record(*millis as f64 / 1e3);
        }
        self.expired.increment(turn.moves.iter().filter(|it| it.row.space == Space::Keys).count() as u64);
        // The runners of a node share the gauge, so each adds only its difference.
        self.outbox.increment(posts as f64 - self.posts as f64);
        self.posts = posts;
        if let Some((row, why)) = turn.failures.first()
            && self.silent_until.is_none_or(|until| until <= Instant::now())
        {
            self.silent_until = Some(Instant::now() + FAILURE_LOG_PERIOD);
            let entity_type = types.name(row.entity_type).unwrap_or_default();
            let what = match row.space {
                Space::Posts => "a post".to_owned(),
                _ if RunKey::of_name(&row.name).is_some() => format!("the run {}", RunKey::shown(&row.name)),
                _ => format!("the reminder `{}`", String::from_utf8_lossy(&row.name)),
            };
            tracing::warn!(
                target: "casty::entity::runner::meters",
                group = %self.group,
                entity_type = %label(&entity_type),
                entity = %label(&row.entity),
                work = %label(&what),
                why = %line(&why),
                "a reminder, a post or a flow has failed, and is tried again later; `Entities::stuck` lists all of them"
            );
        }
    }
}

impl Drop for RunnerMeters {
    fn drop(&mut self) {
        self.outbox.decrement(self.posts as f64);
        self.set_dropped_maps(0);
    }
}

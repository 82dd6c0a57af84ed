//! The calls of the last minute on one node: how many have failed, how long they took, and which entities got them.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::history::HistoryWatch;
use super::meters::{count_calls, name_message};
use crate::base::{EntityId, SharedSort, SmallMap, label};
use crate::entity::{CallCount, EntityTypes, LOOK_UP_NAME, LOOK_UP_TAG};
use crate::node::core::Core;
use crate::node::ops::monitor::protocol::Ranks;
use crate::node::ops::monitor::protocol::vitals::NodeCalls;

/// How often a node takes its counts.
pub(crate) const PERIOD: Duration = Duration::from_secs(5);

/// The number of periods that a node keeps.
const PERIODS: usize = 12;

/// The number of periods in each of the [latest spans](NodeCalls::latest).
const SPAN_PERIODS: usize = 2;

/// The most messages in the answer of a node. These have the most failures, and then the most calls.
const REPORTED_CALLS_MAX: usize = 512;

/// The log names an entity after this many of its calls have timed out or found no room in one period.
const LOGGED_FAILURES_MIN: u64 = 10;

/// The log names one such entity in this time at most.
const LOG_PERIOD: Duration = Duration::from_secs(30);

/// The periods of the last minute, the newest first.
#[derive(Default)]
struct Traffic {
    periods: VecDeque<Period>,
    logged_at: Option<Instant>,
    /// The tags of the entity types whose messages the metrics name.
    named: BTreeSet<u32>,
}

struct Period {
    length: Duration,
    /// By the names of the type and of the message.
    calls: SmallMap<(String, &'static str), CallCount>,
    ranks: Ranks,
}

/// Keeps the calls of the last minute.
pub(crate) struct TrafficWatch {
    core: Arc<Core>,
    entity_types: EntityTypes,
    traffic: Mutex<Traffic>,
}

impl TrafficWatch {
    pub(super) fn new(core: Arc<Core>, entity_types: EntityTypes) -> Self {
        Self { core, entity_types, traffic: Mutex::default() }
    }

    /// Returns the time that the periods cover, in milliseconds.
    pub(crate) fn span_ms(&self) -> u64 {
        self.traffic.lock().periods.iter().map(|period| period.length.as_millis() as u64).sum()
    }

    pub(crate) fn ranks(&self) -> Ranks {
        Ranks::merged(self.traffic.lock().periods.iter().map(|period| &period.ranks))
    }

    pub(crate) fn calls(&self) -> Vec<NodeCalls> {
        let traffic = self.traffic.lock();
        let mut sums = SmallMap::<_, NodeCalls>::new();
        for (age, period) in traffic.periods.iter().enumerate() {
            for (key, count) in &period.calls {
                let sum = sums.entry(key).or_default();
                sum.count.add(count);
                if let Some((calls, failed)) = sum.latest.get_mut(age / SPAN_PERIODS) {
                    *calls += count.calls();
                    *failed += count.failed();
                }
            }
        }

        let named = |((entity_type, message), sum): (&(String, &str), NodeCalls)| NodeCalls {
            entity_type: entity_type.clone(),
            message: (*message).to_owned(),
            ..sum
        };
        let mut calls: Vec<_> = sums.into_iter().map(named).collect();
        calls.shared_sort_by_key(|it| std::cmp::Reverse((it.count.failed(), it.count.calls())));
        calls.truncate(REPORTED_CALLS_MAX);
        calls
    }

    /// Ends a period of this length. Returns the sum of its calls.
    pub(crate) fn end_period(&self, length: Duration, history: &HistoryWatch) -> CallCount {
        self.name_messages();
        let taken = self.core.router().take_calls();
        let mut calls = SmallMap::<_, CallCount>::new();
        let mut sum = CallCount::default();
        for ((entity_type, message), count) in taken.counts {
            sum.add(&count);
            if let Some(names) = self.names_of(entity_type, message) {
                count_calls(self.core.system().name(), &names, &count);
                calls.entry(names).or_default().add(&count);
            }
        }
        history.see_calls(length, &calls);

        let loads = self.entity_types.all_meters().into_iter().map(|meters| meters.take_load());
        let mut parts: Vec<_> = loads
            .map(|load| Ranks {
                delivered: load.delivered.top(),
                waiting: load.waiting.top(),
                failed: Vec::new(),
                panicked: load.panicked.top(),
            })
            .collect();
        parts.push(Ranks { failed: taken.overloaded.top(), ..Ranks::default() });
        let ranks = Ranks::merged(parts.iter());
        if let Some(((entity_type, id), failed)) = ranks.failed.first() {
            self.log_overload(*entity_type, id, *failed);
        }

        let mut traffic = self.traffic.lock();
        traffic.periods.truncate(PERIODS - 1);
        traffic.periods.push_front(Period { length, calls, ranks });
        sum
    }

    /// Adds the names of the messages of new entity types to the metrics.
    fn name_messages(&self) {
        for (tag, entity_type, _) in self.entity_types.all_shards() {
            if !self.traffic.lock().named.insert(tag) {
                continue;
            }
            let actor = self.entity_types.named(&entity_type).and_then(|it| self.entity_types.actor(&it.actor));
            for message in actor.map_or(&[][..], |actor| actor.messages) {
                name_message(self.core.system().name(), &entity_type, (message.rust_name)(), message.name);
            }
        }
    }

    /// Returns the names of an entity type and of one of its messages. The versions of a message share their name.
    fn names_of(&self, entity_type: u32, message: u32) -> Option<(String, &'static str)> {
        let declaration = self.entity_types.named(&self.entity_types.name(entity_type)?)?;
        if message == LOOK_UP_TAG {
            return Some((declaration.name, LOOK_UP_NAME));
        }

        let messages = self.entity_types.actor(&declaration.actor).map_or(&[][..], |actor| actor.messages);
        let message = messages.iter().find(|it| it.tag == message).map_or("a message", |it| it.name);
        Some((declaration.name, message))
    }

    fn log_overload(&self, entity_type: u32, id: &EntityId, calls: u64) {
        let mut traffic = self.traffic.lock();
        if calls < LOGGED_FAILURES_MIN || traffic.logged_at.is_some_and(|at| at.elapsed() < LOG_PERIOD) {
            return;
        }
        traffic.logged_at = Some(Instant::now());
        drop(traffic);
        let entity_type = self.entity_types.name(entity_type).unwrap_or_default();
        tracing::warn!(
            target: "casty::node::ops::monitor::watch::traffic",
            entity_type = %label(&entity_type),
            entity = %label(id),
            calls,
            "calls to an entity have timed out or found no room; `casty top` lists the overloaded entities"
        );
    }
}

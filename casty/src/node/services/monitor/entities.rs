//! The reports of single entities, and of stuck work.

use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use serde::Serialize;
use tokio::time::Instant;

use super::MonitorError;
use super::Monitoring;
use super::flows::RunReport;
use crate::actor::entity::EFFECT_BYTES_MAX;
use crate::actor::registration::Registration;
use crate::actor::stored::REWRITE;
use crate::actor::stored::{FOLLOW_UP, KEYED, POST, REMINDER, millis};
use crate::actor::{Env, FromId, Registered};
use crate::base::{EntityId, GroupId, Level, NodeId, label, line};
use crate::codec::fields::StateBytes;
use crate::codec::stack;
use crate::entity::orders::Activity;
use crate::entity::table::MapEnds;
use crate::entity::table::{Committed, StuckCount};
use crate::entity::{Inspector, ScanError, Stuck, StuckKind};
use crate::state::{self, Layout, Persistent, ShowFields};
use crate::state::{Restoring, maps_in, split_name};

/// The shortest time between two counts of the stuck work.
const COUNT_PERIOD: Duration = Duration::from_secs(10);

/// A count is followed by a pause that is at least this many times as long, because it reads many rows.
const PAUSE_FACTOR: u32 = 20;

/// The committed state of an entity, and its work.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct EntityReport {
    /// The name of its type.
    #[serde(rename = "type")]
    pub entity_type: String,
    /// Its id.
    pub id: EntityId,
    /// The wire name of its actor.
    pub actor: String,
    /// Its group.
    pub group: GroupId,
    /// The leader of its group.
    pub node: Option<NodeId>,
    /// When its state was read.
    pub read_ms: u64,
    /// The number of its committed records.
    pub records: u64,
    /// The size of its state, and of the events since.
    pub bytes: u64,
    /// The largest state that a handler may leave.
    pub bytes_max: u64,
    /// The version in which its state is stored. `None` if the state is too large to read.
    pub version: Option<u32>,
    /// The newest version of its type in the cluster.
    pub current_version: u32,
    /// Its stored fields, by name. [`show`](Self::show) gives their values.
    #[serde(skip)]
    pub fields: Vec<StoredField>,
    /// Its work, if it is in memory.
    pub live: Option<LiveEntity>,
    /// Its reminders that have begun no flow, by name.
    pub reminders: Vec<ReminderReport>,
    /// The runs of its flows, by name.
    pub flows: Vec<RunReport>,
    /// Its stuck reminders and posts, from the last count.
    pub stuck: Vec<StuckReport>,
    #[serde(skip)]
    state: Encoded,
    /// The oldest version whose programs can read the state.
    #[serde(skip)]
    readable_from: Option<u32>,
}

/// The state of an entity and the events after it. `Debug` leaves them out.
#[derive(Clone)]
struct Encoded(Option<(Bytes, Vec<Bytes>)>, Arc<MapEnds>, Arc<Env>);

impl fmt::Debug for Encoded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("..")
    }
}

/// A stored field of an entity.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StoredField {
    /// The name under which it is stored.
    pub name: String,
    /// Its size. `None` if events may have changed it.
    pub bytes: Option<usize>,
}

/// The work of an entity in memory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct LiveEntity {
    /// Its oldest request that is not handled. A timer or a hook that runs before it counts as its time.
    pub handler: Option<RunningHandler>,
    /// The number of requests behind that one.
    pub waiting: u64,
}

/// A handler that runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct RunningHandler {
    /// The wire name of its message, or a phrase such as "a reminder".
    pub message: String,
    /// How long it has run.
    pub running_ms: u64,
}

/// A reminder of an entity.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct ReminderReport {
    /// Its name.
    pub name: String,
    /// When it is due.
    pub due_ms: u64,
    /// Whether it repeats.
    pub repeats: bool,
}

/// The stuck work of all entity types.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct StuckList {
    /// The stuck reminders and posts, the oldest first.
    pub stuck: Vec<StuckReport>,
    /// The number of all stuck reminders and posts. It is above the length of the list if a group has more than it lists.
    pub count: usize,
    /// Whether there may be even more than `count`.
    pub is_cut: bool,
    /// Why the work of some types is missing.
    pub errors: Vec<String>,
}

/// A stuck reminder, or the first post of a stuck queue. The methods of [`Stuck`] explain the fields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct StuckReport {
    /// Names it for [`retry`](super::Monitor::retry) and [`discard`](super::Monitor::discard), on any node.
    pub key: String,
    /// The type of its entity.
    #[serde(rename = "type")]
    pub entity_type: String,
    /// The id of its entity.
    pub id: EntityId,
    /// `"reminder"`, `"post"` or `"flow"`.
    pub kind: &'static str,
    /// The name of a reminder, or of a flow's run.
    pub name: Option<String>,
    /// The type of a post's target.
    pub target_type: Option<String>,
    /// The id of a post's target.
    pub target_id: Option<EntityId>,
    /// The number of posts in its queue.
    pub posts: Option<u32>,
    /// The wire name of its message.
    pub message: Option<String>,
    /// When it should have been handled.
    pub since_ms: u64,
    /// How many attempts have failed.
    pub failures: u32,
    /// Why the last one has failed.
    pub reason: String,
}

/// The result of the last listing of stuck work.
#[derive(Default)]
pub(super) struct LastListing {
    stuck: Option<(Arc<[Stuck]>, StuckCount)>,
    /// When the next count may begin, unless one is under way.
    next: Option<Instant>,
    is_counting: bool,
    /// Whether an operator has changed stuck work since the last count began.
    is_outdated: bool,
}

impl EntityReport {
    /// Creates an actor with this state as the entity's node would, and passes its persistent fields to `show`. Migrations, defaults and
    /// events apply. `on_start` does not run. This can take a while, so call it on a thread that may block.
    ///
    /// # Errors
    ///
    /// Fails if the entity is no `A`, or `A` cannot read the state. The error contains no value of the state.
    pub fn show<A: Registered + Persistent + FromId>(&self, show: &mut impl ShowFields) -> Result<(), MonitorError> {
        self.rebuild(A::NAME, A::LAYOUT, &mut |state, events| {
            let mut actor = A::create(&self.id).ok_or("it has no `new(EntityId)`")?;
            // The error may quote a value.
            state::rebuild(&mut actor, state, events).map_err(|_| "this program cannot decode or migrate them")?;
            state::show(&actor, show);
            Ok(())
        })
    }

    fn rebuild(&self, actor: &str, layout: &Layout, rebuild: Rebuild<'_>) -> Result<(), MonitorError> {
        let Encoded(state, entries, env) = &self.state;
        let shown = match state {
            _ if actor != self.actor => Err("the entity has another actor"),
            _ if self.readable_from > Some(layout.version) => {
                Err("a newer program has stored them; ask one of its nodes")
            }
            None => Err("the state and its events are too large"),
            Some((state, events)) => stack::on_large(|| {
                let _inside = env.enter();
                let _maps = Restoring::with(entries.clone());
                let mut state = state.clone();
                state::narrow(&mut state, layout).map_err(|_| "the stored bytes are damaged")?;
                catch_unwind(AssertUnwindSafe(|| rebuild(&state, events))).unwrap_or(Err("the program has panicked"))
            }),
        };
        shown.map_err(|why| MonitorError::Refused(format!("cannot show the values: {why}")))
    }
}

type Rebuild<'a> = &'a mut dyn FnMut(&Bytes, &[Bytes]) -> Result<(), &'static str>;

pub(super) fn key_of(stuck: &Stuck) -> String {
    format!("{:012x}", stuck.key() >> 16)
}

pub(super) fn report_of(stuck: &Stuck) -> StuckReport {
    let (kind, name, target_type, target_id, posts) = match stuck.kind().clone() {
        StuckKind::Reminder { name } => ("reminder", Some(name), None, None, None),
        StuckKind::Flow { name } => ("flow", Some(name), None, None, None),
        StuckKind::Post { entity_type, entity, posts } => ("post", None, Some(entity_type), Some(entity), Some(posts)),
    };
    StuckReport {
        key: key_of(stuck),
        entity_type: stuck.entity_type().to_owned(),
        id: stuck.entity().clone(),
        kind,
        name,
        target_type,
        target_id,
        posts,
        message: stuck.message().map(str::to_owned),
        since_ms: millis(stuck.since()),
        failures: stuck.failures(),
        reason: stuck.reason().to_owned(),
    }
}

fn live(actor: Option<&Registration>, Activity { running, waiting }: Activity) -> LiveEntity {
    let messages = actor.map_or(&[][..], |registration| registration.messages);
    let name_of = |tag| match tag {
        REMINDER => "a reminder",
        POST | FOLLOW_UP => "a post",
        KEYED => "a request with a key",
        REWRITE => "the build of an index",
        _ => messages.iter().find(|message| message.tag == tag).map_or("a message", |message| message.name),
    };
    let handler = running.map(|(tag, running_ms)| RunningHandler { message: name_of(tag).to_owned(), running_ms });
    LiveEntity { handler, waiting }
}

fn unread(error: ScanError) -> MonitorError {
    match error {
        ScanError::Unavailable { group, reason, .. } => {
            MonitorError::Unavailable(format!("cannot read an entity of group {group}: {reason}"))
        }
        other => other.into(),
    }
}

impl Monitoring {
    pub(super) fn inspector(&self, entity_type: &str) -> Result<Inspector, MonitorError> {
        let unknown = || MonitorError::NotFound(format!("the entity type `{}`", label(&entity_type)));
        let declaration = self.entity_types.named(entity_type).ok_or_else(unknown)?;
        Ok(Inspector::new(self.core.router().clone(), &self.entity_types, declaration))
    }

    pub(super) async fn entity_report(
        self: &Arc<Self>,
        entity_type: &str,
        id: EntityId,
    ) -> Result<EntityReport, MonitorError> {
        let inspector = self.inspector(entity_type)?;
        let stateless = || MonitorError::NotFound(format!("stored state of `{}/{}`", label(&entity_type), label(&id)));
        let Committed { records, bytes, state, mut reminders } =
            inspector.committed(&id).await.map_err(unread)?.ok_or_else(stateless)?;
        // A leader of an earlier release would not understand the question, and its entities have no maps.
        let has_maps = state.as_ref().is_some_and(|(state, _)| !maps_in(state).is_empty());
        let entries = if has_maps { inspector.map_ends(&id).await.map_err(unread)? } else { MapEnds::default() };
        let may_have_runs = !reminders.is_empty() && self.core.level() >= Level::FLOWS;
        let runs = if may_have_runs { inspector.runs(&id).await.map_err(unread)? } else { Vec::new() };
        reminders.retain(|(name, ..)| runs.iter().all(|run| run.name != *name));
        let read_ms = millis(self.core.env().now());
        let group = inspector.group_of(&id);
        let actor = &inspector.declaration.actor;
        let live = inspector.activity(&id).await.map(|activity| live(self.entity_types.actor(actor), activity));
        let decoded =
            state.as_ref().and_then(|(state, events)| Some((StateBytes::decode(state).ok()?, events.is_empty())));
        let fields = decoded.iter().flat_map(|(state, is_current)| {
            state.fields.iter().map(|(name, value)| StoredField {
                name: split_name(name).0.to_owned(),
                bytes: is_current.then_some(value.len()),
            })
        });
        let version = decoded.as_ref().map(|(state, _)| state.version);
        self.count_stuck();
        let stuck = self.last_stuck();
        let stuck = stuck.iter().filter(|stuck| (stuck.entity_type(), stuck.entity()) == (entity_type, &id));
        Ok(EntityReport {
            entity_type: entity_type.to_owned(),
            actor: actor.clone(),
            group,
            node: self.known_leader(group).and_then(|node| self.core.name_of(node)),
            read_ms,
            records,
            bytes,
            bytes_max: EFFECT_BYTES_MAX as u64,
            version,
            readable_from: version
                .map(|version| self.entity_types.needed_version(inspector.declaration.tag(), version)),
            current_version: inspector.declaration.state.last().map_or(1, |shape| shape.version),
            fields: fields.collect(),
            live,
            reminders: reminders
                .into_iter()
                .map(|(name, due_ms, repeats)| ReminderReport { name, due_ms, repeats })
                .collect(),
            flows: runs.into_iter().map(RunReport::of).collect(),
            stuck: stuck.map(report_of).collect(),
            state: Encoded(state, Arc::new(entries), self.core.env().clone()),
            id,
        })
    }

    /// Lists the stuck work of all types, the oldest first. Also returns its number, and why types are missing.
    pub(super) async fn list_stuck(&self) -> (Arc<[Stuck]>, StuckCount, Vec<String>) {
        let mut stuck = Vec::new();
        let mut count = StuckCount::default();
        let mut errors = Vec::new();
        let mut declared = self.entity_types.declared();
        // Entities have no reminders or posts in a database, or at level 0.
        declared.retain(|declaration| declaration.store.is_none() && self.core.level() > 0);
        for declaration in declared {
            match Inspector::new(self.core.router().clone(), &self.entity_types, declaration)
                .stuck(self.core.level())
                .await
            {
                Ok((listed, counted)) => {
                    stuck.extend(listed);
                    count.add(counted);
                }
                Err(error) => errors.push(line(&error).to_string()),
            }
        }
        stuck.sort_unstable_by_key(|stuck| (stuck.since(), stuck.key()));
        let stuck = Arc::<[Stuck]>::from(stuck);
        self.listing.lock().stuck = errors.is_empty().then(|| (stuck.clone(), count));
        (stuck, count, errors)
    }

    pub(super) fn last_stuck(&self) -> Arc<[Stuck]> {
        self.listing.lock().stuck.clone().unwrap_or_default().0
    }

    /// Returns the count of the last listing, and begins the next one if it is due.
    pub(crate) fn count_stuck(self: &Arc<Self>) -> Option<StuckCount> {
        let mut listing = self.listing.lock();
        let begun = Instant::now();
        if !listing.is_counting
            && (listing.is_outdated || listing.next.is_none_or(|next| next <= begun))
            && !self.core.readiness().stops()
        {
            listing.is_counting = true;
            listing.is_outdated = false;
            let monitoring = self.clone();
            self.core.tasks().spawn(async move {
                let (.., errors) = monitoring.list_stuck().await;
                // A count that has waited for a group in vain was no work.
                let pause = if errors.is_empty() { PAUSE_FACTOR * begun.elapsed() } else { Duration::ZERO };
                let mut listing = monitoring.listing.lock();
                listing.is_counting = false;
                listing.next = Some(Instant::now() + pause.max(COUNT_PERIOD));
            });
        }
        listing.stuck.as_ref().map(|(_, count)| *count)
    }

    /// Has the next report count again.
    pub(super) fn stuck_has_changed(&self) {
        self.listing.lock().is_outdated = true;
    }
}

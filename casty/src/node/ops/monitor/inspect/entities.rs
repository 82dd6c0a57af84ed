//! The reports of single entities.

use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use bytes::Bytes;
use serde::Serialize;

use super::Inspectors;
use super::flows::RunReport;
use super::run_lists::RunSummary;
use super::stuck::{StuckReport, StuckWork, is_post_to};
use crate::actor::registration::Registration;
use crate::actor::{Env, FromId, Registered};
use crate::base::{EntityId, GroupId, Level, NodeId, label};
use crate::codec::fields::StateBytes;
use crate::codec::stack;
use crate::entity::orders::Activity;
use crate::entity::table::{Committed, MapEnds};
use crate::ledger::{EFFECT_BYTES_MAX, FOLLOW_UP, KEYED, POST, PUT, REMINDER, REWRITE, millis};
use crate::node::ops::report::{MonitorError, unread};
use crate::state::{self, Layout, NewEntries, NewerEntry, Persistent, Restoring, ShowFields, maps_in, split_name};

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
    /// Its running runs with their steps, by name.
    pub flows: Vec<RunReport>,
    /// Its running, queued and finished runs, in this order. It has the ten newest of each kind.
    pub runs: Vec<RunSummary>,
    /// Whether [`Monitor::runs`](crate::monitor::Monitor::runs) would list more.
    pub has_more_runs: bool,
    /// Its stuck reminders, posts and flows, from the last count.
    pub stuck: Vec<StuckReport>,
    /// The stuck posts of other entities to this one, from the last count.
    pub stuck_incoming: Vec<StuckReport>,
    #[serde(skip)]
    state: Encoded,
    /// The oldest version whose programs can read the state.
    #[serde(skip)]
    readable_from: Option<u32>,
    /// The entries that some earlier version cannot read.
    #[serde(skip)]
    new_entries: Option<NewEntries>,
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

impl EntityReport {
    /// Creates an actor with this state as the entity's node would, and passes its persistent fields to `show`.
    /// Migrations, defaults and events apply. `on_start` does not run. This can take a while, so call it on a thread
    /// that may block.
    ///
    /// # Errors
    ///
    /// Fails if the entity is no `A`, or `A` cannot read the state. The error contains no value of the state.
    pub fn show<A: Registered + Persistent + FromId>(&self, show: &mut impl ShowFields) -> Result<(), MonitorError> {
        self.rebuild(A::NAME, A::LAYOUT, &mut |state, events| {
            let mut actor = A::create(&self.id).ok_or(ShowError::NoConstructor)?;
            // The error may quote a value.
            state::rebuild(&mut actor, state, events).map_err(|_| ShowError::Undecodable)?;
            state::show(&actor, show);
            Ok(())
        })
    }

    fn rebuild(&self, actor: &str, layout: &Layout, rebuild: Rebuild<'_>) -> Result<(), MonitorError> {
        let Encoded(state, entries, env) = &self.state;
        let shown = match state {
            _ if actor != self.actor => Err(ShowError::OtherActor),
            _ if let Some(needed) = self.readable_from.filter(|it| *it > layout.version) => {
                Err(ShowError::Newer(needed))
            }
            None => Err(ShowError::TooLarge),
            Some((state, events)) => stack::on_large(|| {
                let _inside = env.enter();
                let new_entries = self.new_entries.clone().map(|it| NewEntries { program: layout.version, ..it });
                let _maps = Restoring::with(entries.clone(), new_entries);
                let mut state = state.clone();
                state::narrow(&mut state, layout).map_err(|_| ShowError::Damaged)?;
                // `after_restore` may read a map.
                catch_unwind(AssertUnwindSafe(|| rebuild(&state, events))).unwrap_or_else(|panic| {
                    Err(panic.downcast().map_or(ShowError::Panicked, |it| ShowError::NewerEntry(*it)))
                })
            }),
        };
        shown.map_err(|why| MonitorError::Refused(format!("cannot show the values: {why}")))
    }
}

/// Why the values of an entity cannot be shown.
#[derive(Debug, thiserror::Error)]
enum ShowError {
    #[error("it has no `new(EntityId)`")]
    NoConstructor,
    #[error("this program cannot decode or migrate them")]
    Undecodable,
    #[error("the entity has another actor")]
    OtherActor,
    #[error("only version {0} of the state can read them; ask a node of that version, or deploy it again")]
    Newer(u32),
    #[error(transparent)]
    NewerEntry(NewerEntry),
    #[error("the state and its events are too large")]
    TooLarge,
    #[error("the stored bytes are damaged")]
    Damaged,
    #[error("the program has panicked")]
    Panicked,
}

type Rebuild<'a> = &'a mut dyn FnMut(&Bytes, &[Bytes]) -> Result<(), ShowError>;

fn live(actor: Option<&Registration>, Activity { running, waiting }: Activity) -> LiveEntity {
    let messages = actor.map_or(&[][..], |registration| registration.messages);
    let name_of = |tag| match tag {
        REMINDER => "a reminder",
        POST | FOLLOW_UP => "a post",
        KEYED => "a request with a key",
        REWRITE => "the build of an index",
        PUT => "a repair",
        _ => messages.iter().find(|message| message.tag == tag).map_or("a message", |message| message.name),
    };
    let handler = running.map(|(tag, running_ms)| RunningHandler { message: name_of(tag).to_owned(), running_ms });
    LiveEntity { handler, waiting }
}

impl Inspectors {
    pub(crate) async fn entity_report(
        &self,
        entity_type: &str,
        id: EntityId,
        stuck_work: &Arc<StuckWork>,
    ) -> Result<EntityReport, MonitorError> {
        let inspector = self.of(entity_type)?.urgent();
        // Listing stuck work takes long, so the report has the last list, and begins the next one.
        stuck_work.count();
        let stuck = stuck_work.last();
        let stuck_incoming: Vec<_> =
            stuck.iter().filter(|stuck| is_post_to(stuck, entity_type, &id)).map(StuckReport::of).collect();

        let committed = inspector.committed(&id).await.map_err(unread)?;
        let recent = self.runs_of_entity(&inspector, &id).await?;
        let stateless = || {
            let runs = if recent.runs.is_empty() { "" } else { "; it still has runs, see `casty runs`" };
            let posts = if stuck_incoming.is_empty() { "" } else { "; posts to it are stuck, see `casty stuck`" };
            MonitorError::NotFound(format!("stored state of `{}/{}`{posts}{runs}", label(&entity_type), label(&id)))
        };
        let Committed { records, bytes, state, mut reminders } = committed.ok_or_else(stateless)?;
        // A leader of an earlier release would not understand the question, and its entities have no maps.
        let has_maps = state.as_ref().is_some_and(|(state, _)| !maps_in(state).is_empty());
        let entries = if has_maps { inspector.map_ends(&id).await.map_err(unread)? } else { MapEnds::default() };
        let may_have_runs = inspector.declaration.store.is_none() && self.core.level() >= Level::FLOWS;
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
        let stuck = stuck.iter().filter(|stuck| (stuck.entity_type(), stuck.entity()) == (entity_type, &id));
        let tag = inspector.declaration.tag();

        Ok(EntityReport {
            entity_type: entity_type.to_owned(),
            actor: actor.clone(),
            group,
            node: self.core.known_leader(group).and_then(|node| self.core.name_of(node)),
            read_ms,
            records,
            bytes,
            bytes_max: EFFECT_BYTES_MAX as u64,
            version,
            readable_from: state.as_ref().map(|(state, events)| self.entity_types.needed_by(tag, state, events)),
            new_entries: state.as_ref().and_then(|(state, _)| self.entity_types.new_entries(tag, state, 0)),
            current_version: inspector.declaration.state.last().map_or(1, |shape| shape.version),
            fields: fields.collect(),
            live,
            reminders: reminders
                .into_iter()
                .map(|(name, due_ms, repeats)| ReminderReport { name, due_ms, repeats })
                .collect(),
            flows: runs.into_iter().map(RunReport::of).collect(),
            runs: recent.runs,
            has_more_runs: recent.has_more,
            stuck: stuck.map(StuckReport::of).collect(),
            stuck_incoming,
            state: Encoded(state, Arc::new(entries), self.core.env().clone()),
            id,
        })
    }
}

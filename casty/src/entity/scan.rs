//! Scans: requests that ask a group which entities exist, what one has stored, or which work is stuck. They travel like reads, so routers and gateways have no case for them.
//!
//! A scan has the session of a shard that no type has. So a node of 0.1.0 refuses it, and it does not wait for calls to entities.

use std::time::SystemTime;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::builds::{Build, quoted};
use super::protocol::Outcome;
use super::table::{
    Committed, EntryPage, IdPage, IdRange, IndexPage, IndexRange, MapEnds, RowName, RunCounts, SeenRun, SharedState,
    Sizes, StuckCount, StuckRow,
};
use super::table::{RunFilter, RunPage, RunProgress, RunSearch, RunView};
use super::types::TypeStatus;
use super::{EntityTypes, SLOTS};
use crate::base::{BUCKETS, BoxError, Direction, EntityId, GroupId, SessionId, Span, label, line};
use crate::codec::{DecodeError, decode, encode_transient, tag};
use crate::ledger::{Number, RunKey, Space, StoredMessage, Story, millis, unpack};

/// The tag of a scan.
pub(super) const SCAN: u32 = tag("casty.scan");

/// The body of a scan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Query {
    /// The number of shards from which the caller has computed the group.
    pub(crate) shards: u32,
    pub(crate) wanted: Wanted,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Wanted {
    Exists(String),
    Ids(IdRange),
    Stuck,
    /// Only nodes may ask for this.
    Entity(String),
    /// Level 2.
    StuckCount,
    /// Level 2.
    Index(IndexRange),
    /// Only nodes may ask for this. Level 2.
    MapEnds(String),
    /// The runs of an entity. Only nodes may ask for this. Level 2.
    Runs(String),
    /// The numbers of runs in a span of the table. Only nodes may ask for this. Level 2.
    RunCounts(Span),
    /// The sizes of the entities from this id on. Only nodes may ask for this. Level 2.
    Sizes(Vec<u8>),
    /// The message of a reminder or a post, if its row has this number. Only nodes may ask for this. Level 2.
    Message(RowName, Number),
    /// The first entries in a span of the map with this id. Only nodes may ask for this. Level 2.
    Entries {
        id: String,
        map: u64,
        span: Span,
        direction: Direction,
    },
    /// This and the next questions belong to level 3.
    Progress(EntityId, RunKey),
    RunList(RunFilter, Span),
    /// The run of an entity whose row has this name. Only nodes may ask for this.
    Run(EntityId, String),
    /// The numbers of ended runs in a span of the table. Only nodes may ask for this.
    OutcomeCounts(Span),
    /// The entries of an index, even if entities are left out of it.
    PartialIndex(IndexRange),
    /// The states of these entities, as far as they are small. Only nodes may ask for this.
    States(Vec<EntityId>),
    /// Like `Run`, with the story. This and the next question belong to level 4, and only nodes may ask them.
    Story(EntityId, String),
    NewestRuns(Box<RunSearch>, Space, Span),
}

/// The reply to a scan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Found {
    Exists(bool),
    Ids(IdPage),
    /// The store with this name has the entities.
    InDatabase(String),
    /// The scan has failed for this reason.
    Failed(String),
    Stuck(Vec<StuckRow>),
    Entity(Option<Committed>),
    StuckCount(StuckCount),
    Index(IndexPage),
    /// The index lacks entities of the group.
    Building(Build),
    MapEnds(MapEnds),
    Runs(Vec<SeenRun>),
    /// Counts, and the span that they do not cover.
    RunCounts(RunCounts, Option<Span>),
    /// Sizes, and where the next page begins.
    Sizes(Sizes, Option<Vec<u8>>),
    Message(Option<StoredMessage>),
    Entries(EntryPage),
    Progress(RunProgress),
    RunList(RunPage),
    Run(Option<RunView>),
    /// Entries, and the first entities that are left out of the index.
    PartialIndex(IndexPage, Vec<EntityId>),
    /// The states of the first entities, without their reminders.
    States(Vec<Option<Committed>>),
    Story(Option<Box<(RunView, Story)>>),
}

impl Found {
    /// Answers [`Wanted::Progress`] if outcomes of that age were dropped. Release 0.1.3 reads it as an unknown run.
    pub(super) const DROPPED_RUN: Self = Self::Run(None);
}

/// Returns the shard in the session of scans of a family.
pub(super) fn shard_for(family: GroupId) -> u32 {
    SLOTS + u32::from(family.0)
}

pub(super) fn is_scan(session: SessionId) -> bool {
    session.shard >= SLOTS
}

/// Returns whether an encoded [`Query`] asks for the state of an entity.
pub(super) fn reveals_state(query: &[u8]) -> bool {
    decode(query).is_ok_and(|Query { wanted, .. }| match wanted {
        Wanted::Exists(_) | Wanted::Ids(_) | Wanted::Stuck | Wanted::StuckCount | Wanted::Index(_) => false,
        Wanted::Progress(..) | Wanted::RunList(..) | Wanted::PartialIndex(_) => false,
        Wanted::Entity(_)
        | Wanted::States(_)
        | Wanted::MapEnds(_)
        | Wanted::Runs(_)
        | Wanted::Run(..)
        | Wanted::Story(..)
        | Wanted::NewestRuns(..)
        | Wanted::RunCounts(_)
        | Wanted::OutcomeCounts(_)
        | Wanted::Sizes(_)
        | Wanted::Message(..)
        | Wanted::Entries { .. } => true,
    })
}

/// Returns whether a query takes less time than a change of the thread, if its rows are in memory.
pub(super) fn is_small(query: &Query) -> bool {
    /// A first page has no more entries.
    const SMALL_PAGE: usize = 256;
    match &query.wanted {
        Wanted::Index(range) | Wanted::PartialIndex(range) => range.limit <= SMALL_PAGE,
        Wanted::Progress(..) => true,
        _ => false,
    }
}

/// Answers a query from the committed rows. This may take milliseconds.
///
/// The answer also has the [end](SharedState::end) of the table, because the caller may not know that the group has split.
pub(super) fn answer(
    group: GroupId,
    table: &SharedState,
    types: &EntityTypes,
    entity_type: u32,
    query: Result<Query, DecodeError>,
    now: SystemTime,
) -> Outcome {
    let found = find(group, table, types, entity_type, query, now)
        .unwrap_or_else(|error| Found::Failed(line(&error).to_string()));
    encode_transient(&(found, table.end())).map_or(Outcome::Failed, |found| Outcome::Value(found.into()))
}

/// Returns the answer to [`Wanted::Progress`] for the ended run with this row.
pub(super) fn answer_of_ended(content: &[u8]) -> Option<Bytes> {
    let found = Found::Progress(RunProgress::Ended(Box::new(unpack(content).ok()?)));
    // The caller asks only the group of one entity, and needs no end of the table.
    encode_transient(&(found, BUCKETS)).ok().map(Bytes::from)
}

fn find(
    group: GroupId,
    table: &SharedState,
    types: &EntityTypes,
    entity_type: u32,
    query: Result<Query, DecodeError>,
    now: SystemTime,
) -> Result<Found, BoxError> {
    let Query { shards, mut wanted } = query?;
    if let Wanted::Index(range) | Wanted::PartialIndex(range) = &mut wanted {
        range.index = types.index_id(entity_type, range.index);
    }
    if types.shards(entity_type) != Some(shards) || types.is_external(entity_type) {
        let declared =
            types.name(entity_type).and_then(|name| types.named(&name)).ok_or("the entity type is unknown")?;
        // A client may have found the type in an earlier cluster of the same nodes.
        if declared.shards != shards {
            return Err(
                format!("`{}` now has {} shards; look it up again", label(&declared.name), declared.shards).into()
            );
        }
        if let Some(store) = declared.store {
            return Ok(Found::InDatabase(store));
        }
    }
    Ok(match wanted {
        Wanted::Exists(id) => Found::Exists(table.exists(entity_type, &id)?),
        Wanted::Ids(range) => Found::Ids(table.ids(entity_type, &range)?),
        Wanted::Stuck => Found::Stuck(table.stuck(entity_type, millis(now))?),
        Wanted::StuckCount => Found::StuckCount(table.count_stuck(entity_type, millis(now))?),
        Wanted::Entity(id) => Found::Entity(table.look(entity_type, &id)?),
        Wanted::States(ids) => Found::States(table.small_states(entity_type, &ids)),
        Wanted::MapEnds(id) => Found::MapEnds(table.map_ends(entity_type, &id)?),
        Wanted::Runs(id) => Found::Runs(table.runs(entity_type, &id)?),
        Wanted::Progress(id, run) => match table.run_progress(entity_type, id, run)? {
            RunProgress::Unknown if types.retention().has_dropped(entity_type, run, millis(now)) => Found::DROPPED_RUN,
            progress => Found::Progress(progress),
        },
        Wanted::RunList(filter, span) => Found::RunList(table.list_runs(entity_type, &filter, span, millis(now))?),
        Wanted::Run(id, name) => Found::Run(table.run(entity_type, id, name, millis(now))?.map(|(view, _)| view)),
        Wanted::Story(id, name) => Found::Story(table.run(entity_type, id, name, millis(now))?.map(Box::new)),
        Wanted::NewestRuns(search, space, span) => {
            Found::RunList(table.search_runs(entity_type, *search, space, span, millis(now))?)
        }
        Wanted::Sizes(from) => {
            let (sizes, next) = table.sizes(entity_type, from)?;
            Found::Sizes(sizes, next)
        }
        Wanted::Message(row, number) => Found::Message(table.message(&row, number)?),
        Wanted::Entries { id, map, span, direction } => {
            Found::Entries(table.entries(entity_type, &id, map, &span, direction)?)
        }
        Wanted::RunCounts(span) => {
            let flows = types.flows(entity_type).unwrap_or_default();
            let (counts, rest) = table.count_runs(entity_type, flows, span)?;
            Found::RunCounts(counts, rest)
        }
        Wanted::OutcomeCounts(span) => {
            let (counts, rest) = table.count_outcomes(entity_type, span, millis(now))?;
            Found::RunCounts(counts, rest)
        }
        Wanted::PartialIndex(range) => match table.look_up(entity_type, range)? {
            Some((page, left_out)) => Found::PartialIndex(page, left_out),
            None => Found::Building(types.builds().get(group, entity_type)),
        },
        Wanted::Index(range @ IndexRange { index, .. }) => match table.look_up(entity_type, range)? {
            Some((page, left_out)) if left_out.is_empty() => Found::Index(page),
            // A client of 0.1.2 can read this answer. A later caller then asks for the partial index.
            Some((_, left_out)) => {
                let obstacle = Some(format!("the values of {} exceed its limits", quoted(&left_out)));
                Found::Building(Build { done: 0, obstacle, has_failed: true })
            }
            // The leader of a group without such entities need not know the type.
            None if table.ids(entity_type, &IdRange { prefix: String::new(), from: Vec::new(), limit: 1 })?
                == (IdPage { ids: Vec::new(), next: None }) =>
            {
                Found::Index(IndexPage::default())
            }
            None if has_index(types, entity_type, index) => Found::Building(types.builds().get(group, entity_type)),
            None => {
                let obstacle = Some("the program of its leader does not have this index".to_owned());
                Found::Building(Build { obstacle, ..Build::default() })
            }
        },
    })
}

fn has_index(types: &EntityTypes, entity_type: u32, index: u64) -> bool {
    match types.get(entity_type) {
        TypeStatus::Known { run, .. } => {
            run.declared().indexes.iter().any(|it| types.index_id(entity_type, it.id()) == index)
        }
        TypeStatus::Missing { .. } | TypeStatus::Undeclared => false,
    }
}

//! The busiest, the largest, the most overloaded and the panicking entities, and the number of entities of each type.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use serde::Serialize;
use tokio::sync::watch;
use tokio::time::timeout;

use super::Inspectors;
use super::recount::Recount;
use crate::base::{EntityId, Level, NodeKey, SharedSort, join_all, label, line};
use crate::entity::ranking::{Ranked, TOP_ENTITIES_MAX};
use crate::entity::table::Sizes;
use crate::ledger::millis;
use crate::node::core::Core;
use crate::node::ops::monitor::protocol::{Answer, Question, Ranks};
use crate::node::ops::monitor::queries::{Queries, VITALS_MAX};

/// How long a report waits for a count that is under way.
const COUNT_WAIT_MAX: Duration = Duration::from_secs(2);

/// The entities that stand out. Each list has up to 20, the highest figure first.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct TopReport {
    /// The entity types, by name.
    pub types: Vec<TypeSize>,
    /// The entities with the most requests in the last minute.
    pub busiest: Vec<BusyEntity>,
    /// The entities whose calls have timed out or found no room in the last minute, or for which at least 16 requests
    /// have waited.
    pub overloaded: Vec<OverloadedEntity>,
    /// The entities whose handlers have panicked in the last minute. Nodes before casty 0.1.3 name none.
    pub panicking: Vec<PanickingEntity>,
    /// The largest entities of the last count.
    pub largest: Vec<LargeEntity>,
    /// When the last count has ended. It reads all states, so it runs in the background, and takes a twentieth of the
    /// time at most.
    pub counted_ms: Option<u64>,
    /// Why some figures are missing.
    pub errors: Vec<String>,
}

/// The stored entities of a type.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct TypeSize {
    /// Its name.
    pub name: String,
    /// The number of its entities. `None` until they are counted, and for entities in a database.
    pub stored: Option<u64>,
    /// The size of their states, events and maps, in one replica.
    pub bytes: Option<u64>,
}

/// An entity with many requests.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[non_exhaustive]
pub struct BusyEntity {
    /// The name of its type.
    #[serde(rename = "type")]
    pub entity_type: String,
    /// Its id.
    pub id: EntityId,
    /// The rate of its requests, including reminders and posts. It is an estimate, which may be too low.
    pub per_second: f64,
}

/// An entity that gets more requests than it handles.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct OverloadedEntity {
    /// The name of its type.
    #[serde(rename = "type")]
    pub entity_type: String,
    /// Its id.
    pub id: EntityId,
    /// The calls that have timed out or found no room.
    pub failed: u64,
    /// The most requests that have waited in its mailbox at one time, or 0 if these were fewer than 16.
    pub waiting: u64,
}

/// An entity whose handlers panic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct PanickingEntity {
    /// The name of its type.
    #[serde(rename = "type")]
    pub entity_type: String,
    /// Its id.
    pub id: EntityId,
    /// The number of panics, including those of reminders, posts and timers. It may be too low if many entities panic.
    pub panics: u64,
}

/// An entity with a large state or large maps.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct LargeEntity {
    /// The name of its type.
    #[serde(rename = "type")]
    pub entity_type: String,
    /// Its id.
    pub id: EntityId,
    /// The size of its state, events and maps.
    pub bytes: u64,
}

/// The result of the last count of all entities.
#[derive(Default)]
struct Census {
    /// By the name of the type.
    sizes: BTreeMap<String, Sizes>,
    counted_ms: Option<u64>,
    errors: Vec<String>,
    recount: Recount,
}

/// Finds the entities that stand out, and keeps the last count.
pub(crate) struct Top {
    core: Arc<Core>,
    inspectors: Arc<Inspectors>,
    queries: Arc<Queries>,
    census: watch::Sender<Census>,
}

impl Top {
    pub(crate) fn new(core: Arc<Core>, inspectors: Arc<Inspectors>, queries: Arc<Queries>) -> Arc<Self> {
        Arc::new(Self { core, inspectors, queries, census: watch::Sender::default() })
    }

    /// Begins the next count of all entities if it is due.
    fn count_entities(self: &Arc<Self>) {
        let mut begins = false;
        self.census.send_modify(|census| begins = census.recount.begin());
        if !begins {
            return;
        }
        let top = self.clone();
        self.core.tasks().spawn(async move {
            let (sizes, errors) = top.sizes().await;
            let counted_ms = Some(millis(top.core.env().now()));
            top.census.send_modify(|census| {
                census.recount.end(errors.is_empty());
                census.sizes = sizes;
                census.errors = errors;
                census.counted_ms = counted_ms;
            });
        });
    }

    async fn sizes(&self) -> (BTreeMap<String, Sizes>, Vec<String>) {
        let mut sizes = BTreeMap::new();
        let mut errors = Vec::new();
        if self.core.level() < Level::OPERATOR {
            errors.push("cannot count the entities before the cluster has the level of casty 0.1.2".to_owned());
            return (sizes, errors);
        }

        for inspector in self.inspectors.in_groups() {
            let name = inspector.declaration.name.clone();
            match inspector.sizes().await {
                Ok(counted) => drop(sizes.insert(name, counted)),
                Err(error) => errors.push(line(&error).to_string()),
            }
        }
        (sizes, errors)
    }

    /// Returns the ranks of a node, and the time that they cover.
    async fn ranks_of(&self, node: NodeKey) -> Option<(Ranks, u64)> {
        let Ok(Answer::Ranks { mut ranks, span_ms }) = self.queries.query(node, Question::Ranks, VITALS_MAX).await
        else {
            return None;
        };
        ranks.panicked = self.queries.vitals_of(node).await?.troubles.panicked;
        Some((ranks, span_ms))
    }

    /// Returns the ranks of all nodes, the longest time that they cover, and why nodes are missing.
    async fn ranks_of_all(&self) -> (Ranks, u64, Vec<String>) {
        let topology = self.core.topology();
        let nodes: Vec<_> = topology.iter().flat_map(|topology| topology.nodes()).collect();
        let answers = join_all(nodes.iter().map(|(node, _)| self.ranks_of(**node).boxed()).collect::<Vec<_>>()).await;

        let mut all = Vec::new();
        let mut longest = 1;
        let mut errors = Vec::new();
        for ((_, entry), answer) in nodes.iter().zip(answers) {
            if let Some((ranks, span_ms)) = answer {
                all.push(ranks);
                longest = span_ms.max(longest);
            } else {
                errors.push(format!("cannot include the calls of {}: it has sent no figures", label(&entry.id)));
            }
        }
        (Ranks::merged(all.iter()), longest, errors)
    }

    pub(crate) async fn report(self: &Arc<Self>) -> TopReport {
        self.count_entities();
        let (ranks, span_ms, mut errors) = self.ranks_of_all().await;
        let mut counts = self.census.subscribe();
        // After this time, the report has the last count.
        _ = timeout(COUNT_WAIT_MAX, counts.wait_for(|census| !census.recount.is_running()).map(drop)).await;
        let census = counts.borrow();
        errors.extend(census.errors.iter().cloned());

        let size_of = |name: String| {
            let sizes = census.sizes.get(&name);
            TypeSize { name, stored: sizes.map(|it| it.entities), bytes: sizes.map(|it| it.bytes) }
        };
        let mut types: Vec<_> =
            self.inspectors.entity_types.declared().into_iter().map(|it| size_of(it.name)).collect();
        types.shared_sort_by(|one, other| one.name.cmp(&other.name));
        let mut all = Sizes::default();
        for sizes in census.sizes.values() {
            all.add(sizes.clone());
        }

        let named =
            |((entity_type, id), figure): Ranked| Some((self.inspectors.entity_types.name(entity_type)?, id, figure));
        let large = |(entity_type, id, bytes)| LargeEntity { entity_type, id, bytes };
        let panicking = |(entity_type, id, panics)| PanickingEntity { entity_type, id, panics };
        let busy = |(entity_type, id, requests): (_, _, u64)| BusyEntity {
            entity_type,
            id,
            per_second: requests as f64 * 1e3 / span_ms as f64,
        };
        TopReport {
            types,
            busiest: ranks.delivered.into_iter().filter_map(named).map(busy).collect(),
            overloaded: overloaded(
                ranks.failed.into_iter().filter_map(named),
                ranks.waiting.into_iter().filter_map(named),
            ),
            panicking: ranks.panicked.into_iter().filter_map(named).map(panicking).collect(),
            largest: all.largest.into_iter().filter_map(named).map(large).collect(),
            counted_ms: census.counted_ms,
            errors,
        }
    }
}

/// Joins the entities with failed calls and those with waiting requests.
fn overloaded(
    failed: impl Iterator<Item = (String, EntityId, u64)>,
    waiting: impl Iterator<Item = (String, EntityId, u64)>,
) -> Vec<OverloadedEntity> {
    let mut all: Vec<_> =
        failed.map(|(entity_type, id, failed)| OverloadedEntity { entity_type, id, failed, waiting: 0 }).collect();
    for (entity_type, id, waiting) in waiting {
        match all.iter_mut().find(|it| it.entity_type == entity_type && it.id == id) {
            Some(known) => known.waiting = waiting,
            None => all.push(OverloadedEntity { entity_type, id, failed: 0, waiting }),
        }
    }
    all.shared_sort_by_key(|it| Reverse((it.failed, it.waiting)));
    all.truncate(TOP_ENTITIES_MAX);
    all
}

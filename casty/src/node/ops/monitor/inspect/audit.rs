//! Reads this node's copy of the audit record.

use std::sync::Arc;
use std::time::Duration;

use serde::Serialize;

use super::Inspectors;
use crate::base::{EntityId, GroupId, Level, NodeId, label, line};
pub use crate::node::cluster::meta::audit::AuditOutcome;
use crate::node::cluster::meta::audit::{Act, Entry, OfType, Published, hash_of};
use crate::node::core::Core;
use crate::node::ops::monitor::queries::Queries;
use crate::node::ops::monitor::view::Event;
use crate::node::ops::report::words::form;
use crate::node::ops::report::{MonitorError, Status};

/// The most events about the changes of operators.
const CHANGE_EVENTS_MAX: usize = 30;

/// A filter for [`Monitor::audit`](crate::monitor::Monitor::audit). The default lists the newest 100 entries.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct AuditQuery {
    /// Lists only the changes of this entity type.
    pub entity_type: Option<String>,
    /// Lists only the changes that have reached an entity with this id, or may have.
    pub id: Option<EntityId>,
    /// Lists only the changes of this author.
    pub by: Option<String>,
    /// Lists only the changes that have ended at or after this time.
    pub since_ms: u64,
    /// Lists only the entries with lower numbers.
    pub before: Option<u64>,
    /// The most entries in the list.
    pub limit: usize,
}

impl Default for AuditQuery {
    fn default() -> Self {
        Self { entity_type: None, id: None, by: None, since_ms: 0, before: None, limit: 100 }
    }
}

/// A page of the audit record.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct AuditList {
    /// The entries, the newest first.
    pub entries: Vec<AuditEntry>,
    /// The [`before`](AuditQuery::before) of the next page, if there is one.
    pub next: Option<u64>,
    /// The time for which entries are kept. `None` below level 3, which has no record.
    pub keep_ms: Option<u64>,
    /// Changes up to this time may be missing, because the record was full.
    pub dropped_until_ms: Option<u64>,
    /// Whether the leader of the meta group has confirmed that this node has the newest entries.
    pub is_current: bool,
}

/// One change by an operator. It has no values of entities.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct AuditEntry {
    /// Its number, which the log of its node has too.
    pub number: u64,
    /// The time of its beginning, by the clock of its node.
    pub time_ms: u64,
    /// The time of its end, or of the beginning of a part that has not ended.
    pub until_ms: u64,
    /// Its author. `None` for a restore or the recovery of a group. These may have set back any entity, and the record
    /// itself.
    pub by: Option<String>,
    /// The node that has got the request.
    pub node: NodeId,
    /// Its kind, such as `import`.
    pub action: String,
    /// Its arguments without ids, such as `node=node-3`.
    pub detail: String,
    /// Its outcome.
    pub outcome: AuditOutcome,
    /// Its entities that match the query.
    pub entities: Vec<AuditedEntities>,
}

/// The entities of one type in an [`AuditEntry`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct AuditedEntities {
    /// The name of the type.
    #[serde(rename = "type")]
    pub entity_type: String,
    /// Their number in the whole change, or 0 if that is unknown.
    pub count: u64,
    /// Their ids. Those of large changes and of erased entities are missing.
    pub ids: Vec<EntityId>,
    /// The fields that have changed in any of them, or the kind of their changed work.
    pub fields: Vec<String>,
    /// Whether they have changed for certain. Otherwise an answer is missing, or the change was too large to know the
    /// wanted id.
    pub is_certain: bool,
}

impl AuditQuery {
    fn entities(&self, entity_type: &str, of_type: &OfType, mut is_certain: bool) -> Option<AuditedEntities> {
        if self.entity_type.as_ref().is_some_and(|wanted| wanted != entity_type) {
            return None;
        }
        let mut fields = &of_type.fields;
        let ids = match &self.id {
            None => of_type.named.keys().map(|id| EntityId::from(id.as_str())).collect(),
            Some(id) => {
                if let Some(own) = of_type.named.get(id.as_str()) {
                    fields = own;
                } else if of_type.has_others {
                    is_certain = false;
                } else if !of_type.hashed.contains(&hash_of(entity_type, id.as_str())) {
                    return None;
                }
                vec![id.clone()]
            }
        };
        let fields = fields.iter().cloned().collect();
        Some(AuditedEntities { entity_type: entity_type.to_owned(), count: of_type.count, ids, fields, is_certain })
    }

    /// Returns the part of an entry that matches.
    fn select(&self, entry: &Entry) -> Option<AuditEntry> {
        let Entry { number, time_ms, until_ms, outcome, .. } = *entry;
        let is_of_other = self.by.is_some() && self.by != entry.act.by;
        if is_of_other || until_ms < self.since_ms || self.before.is_some_and(|before| number >= before) {
            return None;
        }
        let mut entities = Vec::new();
        for (targets, is_certain) in [(&entry.changed, true), (&entry.in_doubt, false), (&entry.intended, false)] {
            entities.extend(targets.0.iter().filter_map(|(name, of_type)| self.entities(name, of_type, is_certain)));
        }
        let matches = match (&self.entity_type, &self.id) {
            // A recovery concerns all entities.
            _ if !entities.is_empty() || entry.act.by.is_none() => true,
            (_, Some(_)) => false,
            // A pause or an erasure has a type, and no entities.
            (Some(wanted), None) => format!(" {} ", entry.act.detail).contains(&format!(" type={wanted} ")),
            (None, None) => true,
        };
        if !matches {
            return None;
        }
        let Act { by, node, action, detail } = entry.act.clone();
        Some(AuditEntry { number, time_ms, until_ms, by, node, action, detail, outcome, entities })
    }
}

/// Returns the event of an entry. It names no entity, because ids need a higher role than events.
fn event_of(entry: &Entry) -> Event {
    let Act { by, node, action, detail } = &entry.act;
    let order = format!("{action} {detail}");
    let mut text = format!("{} ran `{}` on {}", by.as_deref().unwrap_or("An operator"), order.trim_end(), label(node));
    for (position, (entity_type, OfType { count, .. })) in entry.changed.0.iter().enumerate() {
        let joint = if position == 0 { ", for" } else { " and" };
        text += &format!("{joint} {count} {} of `{entity_type}`", form(*count as usize, "entity", "entities"));
    }
    let (status, end) = match entry.outcome {
        AuditOutcome::Done => (Status::Ok, ""),
        AuditOutcome::Partial => (Status::Ok, "; only a part is done"),
        AuditOutcome::Failed => (Status::Degraded, "; it has stopped early"),
        AuditOutcome::Unknown => (Status::Degraded, "; its outcome is not known"),
    };
    Event { time_ms: entry.time_ms, status, text: format!("{}{end}", line(&text)) }
}

/// This node's copy of the audit record.
pub(crate) struct AuditRecord {
    core: Arc<Core>,
    inspectors: Arc<Inspectors>,
    queries: Arc<Queries>,
    record: Published,
    keep: Duration,
}

impl AuditRecord {
    pub(crate) fn new(
        core: Arc<Core>,
        inspectors: Arc<Inspectors>,
        queries: Arc<Queries>,
        keep: Duration,
    ) -> Arc<Self> {
        Arc::new(Self { core, inspectors, queries, record: Published::default(), keep })
    }

    /// Returns the sender with which the meta group publishes the record on this node.
    pub(crate) fn published(&self) -> &Published {
        &self.record
    }

    pub(crate) fn keep_ms(&self) -> u64 {
        self.keep.as_millis().try_into().unwrap_or(u64::MAX)
    }

    pub(crate) fn change_events(&self) -> Vec<Event> {
        let record = self.record.borrow().clone();
        let changes = record.entries.iter().rev().filter(|entry| !entry.is_refusal());
        changes.take(CHANGE_EVENTS_MAX).map(|entry| event_of(entry)).collect()
    }

    /// Waits until this node has applied all that the leader of the meta group has. Returns `false` if that takes too
    /// long.
    pub(crate) async fn catch_up(&self) -> bool {
        let Some(leader) = self.core.known_leader(GroupId::META) else { return false };
        let Some(vitals) = self.queries.vitals_of(leader).await else { return false };
        let still_leads = vitals.led.iter().any(|led| led.group == GroupId::META && led.is_followed());
        still_leads && self.queries.catch_up(vitals.concerns.and_then(|concerns| concerns.decided)).await
    }

    pub(crate) async fn list(&self, query: &AuditQuery) -> Result<AuditList, MonitorError> {
        let is_current = self.catch_up().await;
        if let Some(entity_type) = &query.entity_type {
            // A mistyped name must not look like a type that nobody has changed.
            self.inspectors.of(entity_type)?;
        }

        let record = self.record.borrow().clone();
        let mut selected = record.entries.iter().rev().filter_map(|entry| query.select(entry));
        let entries: Vec<_> = selected.by_ref().take(query.limit).collect();
        Ok(AuditList {
            next: selected.next().map(|entry| entry.number.saturating_add(1)),
            entries,
            keep_ms: (self.core.level() >= Level::AUDIT).then(|| self.keep_ms()),
            dropped_until_ms: record.dropped_until_ms.filter(|until_ms| *until_ms >= query.since_ms),
            is_current,
        })
    }
}

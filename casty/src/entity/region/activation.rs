//! Starts the cells of entities in an open region.

use std::io::ErrorKind;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::time::Instant;

use super::cells::{Cell, CellKey};
use super::external::ExternalState;
use super::open::OpenRegion;
use super::replies::CellEvent;
use super::sends::Sends;
use super::{Region, Source};
use crate::actor::entity::{CellSpec, Effect, EntityType, HandlerOutcome, HandlerTime, Journal};
use crate::base::{Callers, EntityId, RequestId, label, line};
use crate::codec::fields::version_of;
use crate::codec::tag;
use crate::entity::handle::EntityPath;
use crate::entity::meters::EntityMeters;
use crate::entity::shard::{group_of, shard_of, slot_of};
use crate::entity::table::Row;
use crate::entity::types::TypeStatus;

/// The journal of one cell. It passes the effects of handlers to the region that started the cell.
struct CellJournal {
    region: Arc<Region>,
    source: Source,
    meters: Arc<EntityMeters>,
    /// Whether the region has events of the cell that it was not notified of.
    has_news: AtomicBool,
}

impl Journal for CellJournal {
    fn record(&self, effect: Effect) {
        let event = self.region.replies.record(effect);
        self.region.add(|events| events.cells.push((self.source, event)));
        self.has_news.store(true, Ordering::Relaxed);
    }

    fn deliver(&self) {
        if self.has_news.swap(false, Ordering::Relaxed) {
            self.region.notify.notify_one();
        }
    }

    fn has_room(&self, request: RequestId) -> bool {
        !self.region.replies.is_full(request.session.origin)
    }

    fn callers(&self, request: RequestId) -> Callers {
        self.region.callers.get(request)
    }

    fn is_wanted(&self, request: RequestId) -> bool {
        !self.region.given_up.contains(request)
    }

    fn postpone(&self, request: RequestId) {
        self.region.push(|events| events.cells.push((self.source, CellEvent::Postponed(request))));
    }

    fn measure(&self, message: &'static str, outcome: HandlerOutcome, took: HandlerTime) {
        self.meters.handled(message, outcome, took);
    }

    fn holds_thread(&self, message: &'static str, blocked: Duration) {
        self.meters.blocked(message, blocked);
    }

    fn is_quick(&self, message: &'static str) -> bool {
        self.meters.is_quick(message)
    }
}

/// An entity whose cell is about to start.
pub(super) struct StartingCell {
    pub(super) entity_type: u32,
    pub(super) shard: u32,
    pub(super) entity: EntityId,
    /// The name of the entity type.
    pub(super) name: String,
    run: &'static dyn EntityType,
    /// Whether the cell stays in memory when it is idle.
    stays_loaded: bool,
}

/// The state of an entity's activation.
pub(super) enum Activation {
    /// The cell runs.
    Live(CellKey),
    /// An external store is loading the entity.
    Loading,
    /// The entity starts on the next leader, because this node hands the group over.
    Held,
    /// This node does not know the entity type yet, or the state version of its program is not declared yet.
    Undeclared,
    /// The storage of this node has failed. The node stops, and another one will lead.
    Unreadable,
}

impl OpenRegion {
    /// Starts the cell of an entity from its replicated state, or begins to load it.
    pub(super) fn activate(&mut self, entity_type: u32, shard: u32, entity: &EntityId) -> Result<Activation, String> {
        let (name, run, store, stays_loaded, shards) = match self.parts.entity_types.get(entity_type) {
            TypeStatus::Known { name, run, store, single, shards } => (name, run, store, single, shards),
            TypeStatus::Undeclared => return Ok(Activation::Undeclared),
            TypeStatus::Missing { name, why } => {
                let why = format!("node {} cannot run the entity type `{name}`: {why}", self.parts.node);
                return self.leave_to_another(why);
            }
        };
        // A client may have found the type in an earlier cluster of the same nodes.
        let is_here = group_of(slot_of(&name, shard), self.parts.groups) == self.region.group();
        if shard_of(entity.as_str(), shards) != shard || !is_here {
            return Err(format!("the entity type `{}` now has {shards} shards; look it up again", label(&name)));
        }
        if self.ending.is_some() && run.has_on_stop() {
            return Ok(Activation::Held);
        }
        let starting = StartingCell { entity_type, shard, entity: entity.clone(), name, run, stays_loaded };
        if let Some(store) = store {
            self.load(starting, store);
            return Ok(Activation::Loading);
        }
        let row = self.parts.state.lock().row(entity_type, entity.as_str());
        let row = match row {
            Ok(row) => row.unwrap_or_default(),
            Err(error) if error.kind() == ErrorKind::InvalidData => {
                return Err(format!("cannot read the state of `{}`: {error}", label(&entity)));
            }
            Err(error) => {
                tracing::debug!(entity = %label(&entity), error = %line(&error), "cannot read the state of an entity");
                return Ok(Activation::Unreadable);
            }
        };
        self.start_cell(starting, row, None)
    }

    /// Starts the cell of an entity from its row, if this node can run it.
    pub(super) fn start_cell(
        &mut self,
        starting: StartingCell,
        row: Row,
        external: Option<ExternalState>,
    ) -> Result<Activation, String> {
        let StartingCell { entity_type, shard, entity, name, run, stays_loaded } = starting;
        let Row { version, state, events } = row;
        let (stored, ours) = (state.as_deref().and_then(version_of), run.layout().map(|layout| layout.version));
        if stored > ours.or(Some(u32::MAX)) {
            return self.leave_to_another(format!(
                "node {} cannot run `{name}/{entity}`: its program is older than the one that last changed the entity; update the node",
                self.parts.node
            ));
        }
        let key = self.cells.next_key();
        let source = Source { epoch: self.epoch, cell: key };
        let meters = self.parts.entity_types.meters(self.parts.system.name(), &name);
        self.router.register_type(&name);
        let path = EntityPath::of(self.router.clone(), self.region.group(), entity_type, shard, entity.clone());
        let spec = CellSpec {
            id: entity.clone(),
            version,
            state,
            events,
            journal: Arc::new(CellJournal {
                region: self.region.clone(),
                source,
                meters: meters.clone(),
                has_news: AtomicBool::new(false),
            }),
            route: Arc::new(path),
            system: self.parts.system.clone(),
        };
        let cell = run
            .activate(spec)
            .map_err(|error| format!("cannot start `{name}/{}`: {}", label(&entity), line(&error)))?;
        let (now, settings) = (Instant::now(), self.parts.entity_types.settings(entity_type));
        let sends = Sends::of(entity_type, &entity);
        // The new cell is not in the idle queue yet, so that it can handle its first request before it may end.
        self.make_room_for_one(now);
        let mut started = Cell {
            entity_type,
            entity,
            cell,
            external,
            last_batch: 0,
            ended: false,
            version: 0,
            has_on_stop: run.has_on_stop(),
            finishing: false,
            running: 0,
            last_used: now,
            check_at: None,
            stays_until: None,
            waiting: None,
            sends,
            settings,
            meters,
        };
        if !stays_loaded {
            let idle = started.settings.passivate_after();
            self.idle.schedule_check(key, &mut started, now, idle);
        }
        self.cells.insert(key, started);
        self.cell_started(key);
        Ok(Activation::Live(key))
    }

    /// Starts the singletons of the group that are not running.
    pub(super) fn start_singletons(&mut self) {
        for name in self.parts.entity_types.singletons() {
            let (entity, entity_type) = (EntityId::from(name.as_str()), tag(&name));
            if group_of(slot_of(&name, 0), self.parts.groups) != self.region.group()
                || self.cells.find(entity_type, &entity).is_some()
                || self.is_loading(entity_type, &entity)
            {
                continue;
            }
            if let Err(error) = self.activate(entity_type, 0, &entity) {
                tracing::warn!(singleton = %label(&name), error = %line(&error), "cannot start a singleton");
            }
        }
    }
}

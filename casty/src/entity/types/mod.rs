//! The entity types that the meta group has declared for the cluster.

mod variants;
mod versions;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, AtomicU64, Ordering};

use parking_lot::RwLock;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

pub(crate) use self::versions::Versions;
use super::acknowledge::Acknowledge;
use super::builds::Builds;
use super::external::ExternalStore;
use super::meters::EntityMeters;
use super::needs::Needs;
use super::newer_rows::NewerRows;
use super::programs::Programs;
use super::retention::Retention;
use super::settings::EntityTypeSettings;
use super::steering::Steering;
use crate::actor::registration::{Registration, Registry, RegistryError};
use crate::actor::remote::NoEntity;
use crate::base::{Level, SmallMap, StableMap, label, line};
use crate::cell::EntityType;
use crate::codec::tag;
use crate::ledger::FlowOf;
use crate::state::{Reader, Schemas, Standing, StateMismatch, StateShape, Variants, kept_indexes};

/// The most entity types of a cluster, including singletons. Entity types are never removed: they stay in the memory
/// of every node and in every snapshot of the meta group, and each region iterates over all singletons.
pub(crate) const ENTITY_TYPES_MAX: usize = 4_096;

/// A declared entity type: the first `entities(name).shards(n).start()` in the cluster declares it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Declaration {
    /// The name of the entity type: `"account"`.
    pub(crate) name: String,
    /// The wire name of the entity type's actor.
    pub(crate) actor: String,
    /// The number of shards. It never changes.
    pub(crate) shards: u32,
    /// Whether the type is a singleton. Its only entity has the name of the type, and starts without a call.
    pub(crate) single: bool,
    /// The external store that keeps the entities; `None` if their groups keep them.
    pub(crate) store: Option<String>,
    /// Every shape that the state ever had, the oldest first. Empty if the type has no state.
    pub(crate) state: Vec<StateShape>,
    /// The schemas of these shapes. The releases before level 1 do not know them, so they are encoded separately.
    #[serde(skip)]
    pub(crate) schemas: Schemas,
}

impl Declaration {
    /// Returns the tag that names the type in requests.
    pub(crate) fn tag(&self) -> u32 {
        tag(&self.name)
    }

    /// Returns whether both declarations are of the same entity type. Their states may differ.
    pub(crate) fn is_of_type(&self, other: &Self) -> bool {
        let parts = |it: &Self| (it.name.clone(), it.actor.clone(), it.shards, it.single, it.store.clone());
        parts(self) == parts(other)
    }

    /// Returns whether this declaration includes the other one: it may have later shapes of the state, and more schemas. A declaration
    /// with state never includes one without state, nor the other way round.
    pub(crate) fn covers(&self, other: &Self) -> bool {
        self.is_of_type(other)
            && self.state.starts_with(&other.state)
            && other.schemas.iter().all(|(version, schema)| self.schemas.get(version) == Some(schema))
            && (self.state.is_empty() || !other.state.is_empty())
    }
}

/// The parts of a declaration that the address of an entity needs.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Found {
    pub(crate) shards: u32,
    pub(crate) single: bool,
    pub(crate) is_in_database: bool,
}

/// A declaration, and whether this program can run its entities.
struct Declared {
    declaration: Declaration,
    support: Support,
    /// The `back_to` of each version that has one.
    back_to: BTreeMap<u32, u32>,
    /// The level from which the cluster stores the `back_to` of this program.
    level_of_back_to: u16,
    variants: Option<Arc<Variants>>,
    /// The ids that tables use for the indexes whose enums have gained variants.
    kept_indexes: SmallMap<u64, u64>,
}

impl Declared {
    /// Returns whether a cluster at this level could store the `back_to` of a program, and has not.
    fn lacks_back_to(&self, run: &dyn EntityType, level: u16) -> bool {
        let Some((ours, layout)) = run.back_to().zip(run.layout()) else { return false };
        level >= self.level_of_back_to && self.back_to.get(&layout.version).is_none_or(|stored| *stored > ours)
    }
}

/// The Rust type that a node runs for each wire name, if a test has linked several versions of an actor. `None` leaves the actor out.
pub(crate) type Choices = SmallMap<&'static str, Option<&'static Registration>>;

/// Whether a program can run an entity type.
enum Support {
    /// The program can run it.
    Runnable(&'static dyn EntityType, Standing),
    /// The program does not have the actor.
    NoActor,
    /// The program cannot read the state.
    WrongState(StateMismatch),
    /// This node does not have the external store that keeps the entities.
    NoStore(String),
}

/// The entity types that this node knows, and how to run them.
#[derive(Clone)]
pub(crate) struct EntityTypes {
    stores: Arc<[ExternalStore]>,
    declared: Arc<RwLock<SmallMap<u32, Declared>>>,
    /// Notified of each new entity type, and of each new shape of a state.
    learned: Arc<watch::Sender<()>>,
    /// When requests are answered if the program does not set it for the type.
    acknowledge: Acknowledge,
    settings: Arc<RwLock<StableMap<u32, EntityTypeSettings>>>,
    needs: Arc<Needs>,
    programs: Arc<Programs>,
    steering: Arc<Steering>,
    newer_rows: Arc<NewerRows>,
    builds: Arc<Builds>,
    retention: Arc<Retention>,
    choices: Arc<RwLock<Choices>>,
    meters: Arc<RwLock<StableMap<u32, Arc<EntityMeters>>>>,
    level: Arc<AtomicU16>,
    founding_id: Arc<AtomicU64>,
}

/// Whether a region can run an entity type.
pub(crate) enum TypeStatus {
    /// The region can run it.
    Known {
        /// The name of the entity type.
        name: String,
        /// How to run it.
        run: &'static dyn EntityType,
        /// The external store that keeps the entities; `None` if their groups keep them.
        store: Option<ExternalStore>,
        /// Whether the type is a singleton, which starts without a call.
        single: bool,
        /// The number of its shards.
        shards: u32,
    },
    /// This node cannot run it.
    Missing {
        /// The name of the entity type.
        name: String,
        /// The reason.
        why: String,
    },
    /// This node does not know the declaration yet, or the declaration does not have the state version of this program
    /// yet.
    Undeclared,
}

impl EntityTypes {
    /// Creates a list without declared types.
    pub(crate) fn new(acknowledge: Acknowledge) -> Self {
        Self {
            stores: Arc::default(),
            declared: Arc::default(),
            learned: Arc::default(),
            acknowledge,
            settings: Arc::default(),
            needs: Arc::default(),
            programs: Arc::default(),
            steering: Arc::default(),
            newer_rows: Arc::default(),
            builds: Arc::default(),
            retention: Arc::default(),
            choices: Arc::default(),
            meters: Arc::default(),
            level: Arc::default(),
            founding_id: Arc::default(),
        }
    }

    /// Returns the place of the cluster's level, which decides what the records of entities may contain.
    pub(crate) fn level(&self) -> &Arc<AtomicU16> {
        &self.level
    }

    /// Notes the level of the cluster.
    pub(crate) fn set_level(&self, level: u16) {
        if self.level.swap(level, Ordering::Relaxed) != level {
            self.learned.send_replace(());
        }
    }

    /// Returns a number that differs between clusters, and that a restore keeps. It is set before any group opens.
    pub(crate) fn founding_id(&self) -> u64 {
        self.founding_id.load(Ordering::Relaxed)
    }

    pub(crate) fn set_founding_id(&self, id: u64) {
        self.founding_id.store(id, Ordering::Relaxed);
    }

    /// Adds the external stores of this node.
    pub(crate) fn with_stores(self, stores: impl IntoIterator<Item = ExternalStore>) -> Self {
        Self { stores: stores.into_iter().collect(), ..self }
    }

    /// Returns the options of the type with this tag. Later changes also apply to the returned value.
    pub(crate) fn settings(&self, tag: u32) -> EntityTypeSettings {
        let known = self.settings.read().get(&tag).cloned();
        known.unwrap_or_else(|| {
            let mut known = self.settings.write();
            if known.len() >= ENTITY_TYPES_MAX {
                // A program may set options for types that are never declared.
                let declared = self.declared.read();
                known.retain(|tag, _| declared.contains_key(tag));
            }
            known.entry(tag).or_insert_with(|| EntityTypeSettings::new(self.acknowledge)).clone()
        })
    }

    /// Returns the provided values that the types need.
    pub(crate) fn needs(&self) -> &Needs {
        &self.needs
    }

    /// Returns the programs of this node and its peers.
    pub(crate) fn programs(&self) -> &Programs {
        &self.programs
    }

    /// Returns the pauses, and the builds of this node and its peers.
    pub(crate) fn steering(&self) -> &Steering {
        &self.steering
    }

    /// Returns whether this node would have to pass some requests to a peer that may lead instead.
    pub(crate) fn is_behind(&self) -> bool {
        self.programs.is_behind(|peer| self.steering.yields_to(peer))
    }

    /// Returns the entities in databases that have a newer version than this program.
    pub(crate) fn newer_rows(&self) -> &NewerRows {
        &self.newer_rows
    }

    /// Returns the room that the groups of this node have for ended runs.
    pub(crate) fn retention(&self) -> &Retention {
        &self.retention
    }

    /// Returns the indexes that the groups of this node build.
    pub(crate) fn builds(&self) -> &Builds {
        &self.builds
    }

    /// Replaces the versions of actors that this node runs, and returns the earlier ones. Running entities keep their version.
    pub(crate) fn choose(&self, choices: Choices) -> Choices {
        let earlier = std::mem::replace(&mut *self.choices.write(), choices);
        for (_, known) in self.declared.write().iter_mut() {
            known.support = self.support(&known.declaration);
            known.level_of_back_to = self.level_of_back_to(&known.declaration);
            known.find_variants();
        }
        earlier
    }

    /// Returns the actor that this program has under a wire name.
    pub(crate) fn actor(&self, name: &str) -> Option<&'static Registration> {
        let chosen = self.choices.read().get(name).copied();
        chosen.unwrap_or_else(|| Registry::get_or_load().get(name))
    }

    /// Returns whether a test runs this node as a program without an actor.
    pub(crate) fn is_left_out(&self, actor: &str) -> bool {
        self.choices.read().get(actor).is_some_and(Option::is_none)
    }

    /// Returns why this program cannot tell which actor has a wire name.
    pub(crate) fn conflict(&self, name: &str) -> Option<&'static RegistryError> {
        Registry::get_or_load().conflict(name).filter(|_| !self.choices.read().contains_key(name))
    }

    /// Returns the metrics of a declared type in this system.
    pub(super) fn meters(&self, system: &str, name: &str) -> Arc<EntityMeters> {
        let tag = tag(name);
        let known = self.meters.read().get(&tag).cloned();
        known.unwrap_or_else(|| {
            self.meters.write().entry(tag).or_insert_with(|| Arc::new(EntityMeters::new(system, name))).clone()
        })
    }

    /// Returns the metrics of all types that have run on this node.
    pub(crate) fn all_meters(&self) -> Vec<Arc<EntityMeters>> {
        self.meters.read().values().cloned().collect()
    }

    /// Adds declarations. Declarations only grow, so an outdated list changes nothing.
    pub(crate) fn learn(&self, declarations: impl IntoIterator<Item = Declaration>) {
        let mut declared = self.declared.write();
        for declaration in declarations {
            let tag = declaration.tag();
            if declared
                .get(&tag)
                .is_none_or(|known| declaration != known.declaration && declaration.covers(&known.declaration))
            {
                let support = self.support(&declaration);
                warn(&declaration, &support);
                let back_to = declared.remove(&tag).map(|known| known.back_to).unwrap_or_default();
                let mut known = Declared {
                    level_of_back_to: self.level_of_back_to(&declaration),
                    variants: None,
                    kept_indexes: kept_indexes(&declaration.schemas),
                    declaration,
                    support,
                    back_to,
                };
                known.find_variants();
                declared.insert(tag, known);
                self.learned.send_replace(());
            }
        }
    }

    /// Returns the declaration that the cluster has `stored`, followed by the shape of this program if it is new. If `with_schemas`,
    /// adds the schemas of this program too, unless its version has some.
    pub(crate) fn extended(&self, stored: &Declaration, with_schemas: bool) -> Result<Declaration, StateMismatch> {
        let mut extended = stored.clone();
        let reader = self.runner(stored).and_then(<dyn EntityType>::reader);
        let standing = compare(reader.as_ref(), stored)?;
        if let Some(mut reader) = reader {
            if let (Standing::Newer, Some(previous)) = (standing, stored.state.last())
                && self.level.load(Ordering::Relaxed) >= Level::VARIANTS
            {
                reader.keep_indexes(previous.version, &stored.schemas);
            }
            let Reader { shape, schema, .. } = reader;
            if with_schemas {
                extended.schemas.entry(shape.version).or_insert(schema);
            }
            extended.state.extend((standing == Standing::Newer).then_some(shape));
        }
        Ok(extended)
    }

    /// Returns the declarations that lack something of this program's state that a cluster at this level stores: its version, its schemas,
    /// or its `back_to`.
    pub(crate) fn incomplete(&self, level: u16) -> Vec<Declaration> {
        let declared = self.declared.read();
        let is_incomplete = |known: &&Declared| match known.support {
            Support::Runnable(_, Standing::Newer) => true,
            Support::Runnable(run, _) => run.layout().is_some_and(|layout| {
                let lacks_schemas = !known.declaration.schemas.contains_key(&layout.version);
                lacks_schemas && level >= Level::SCHEMAS || known.lacks_back_to(run, level)
            }),
            _ => false,
        };
        declared.values().filter(is_incomplete).map(|known| known.declaration.clone()).collect()
    }

    /// Returns a receiver that changes with each new entity type, each new shape of a state, and each new level.
    pub(crate) fn learned(&self) -> watch::Receiver<()> {
        self.learned.subscribe()
    }

    /// Returns the flows of an entity type, if this node runs it.
    pub(crate) fn flows(&self, tag: u32) -> Option<&'static [FlowOf]> {
        if let TypeStatus::Known { run, .. } = self.get(tag) { Some(run.flows()) } else { None }
    }

    /// Returns why this node cannot run each type that it lacks, by the name of the type.
    pub(crate) fn missing(&self) -> BTreeMap<String, String> {
        let tags: Vec<u32> = self.declared.read().keys().copied().collect();
        let mut missing = BTreeMap::new();
        for tag in tags {
            if let TypeStatus::Missing { name, why } = self.get(tag) {
                missing.insert(name, why);
            }
        }
        missing
    }

    /// Returns the names of the singletons.
    pub(crate) fn singletons(&self) -> Vec<String> {
        let declared = self.declared.read();
        let declarations = declared.values().map(|known| &known.declaration);
        declarations.filter(|declaration| declaration.single).map(|declaration| declaration.name.clone()).collect()
    }

    /// Returns whether another node should lead, because its program can do more. A peer that `is_silent` about its program may run
    /// whatever the cluster has declared.
    pub(crate) fn prefers_other_leader(&self, is_silent: bool) -> bool {
        let lacks_something = |(tag, known): (&u32, &Declared)| {
            !matches!(known.support, Support::Runnable(_, Standing::Current | Standing::Newer))
                || self.needs.missing(*tag).is_some()
        };
        self.is_behind() || is_silent && self.declared.read().iter().any(lacks_something)
    }

    /// Returns the declaration of the type with this name.
    pub(crate) fn named(&self, name: &str) -> Option<Declaration> {
        let declared = self.declared.read();
        let known = declared.get(&tag(name)).map(|known| &known.declaration);
        known.filter(|declaration| declaration.name == name).cloned()
    }

    /// Returns all declarations.
    pub(crate) fn declared(&self) -> Vec<Declaration> {
        let declared = self.declared.read();
        declared.values().map(|known| known.declaration.clone()).collect()
    }

    /// Returns the tag, the name and the number of shards of each declared type.
    pub(crate) fn all_shards(&self) -> Vec<(u32, String, u32)> {
        self.declared
            .read()
            .iter()
            .map(|(tag, it)| (*tag, it.declaration.name.clone(), it.declaration.shards))
            .collect()
    }

    /// Returns how the entities of the type with this name are addressed, if `actor` is its actor.
    pub(crate) fn find(&self, name: &str, actor: &str) -> Result<Found, NoEntity> {
        let (declared, entity_type) = (self.declared.read(), || name.to_owned());
        match declared.get(&tag(name)).map(|known| &known.declaration).filter(|found| found.name == name) {
            Some(found) if found.actor == actor => {
                Ok(Found { shards: found.shards, single: found.single, is_in_database: found.store.is_some() })
            }
            Some(found) => Err(NoEntity::OtherActor {
                entity_type: entity_type(),
                expected: actor.to_owned(),
                found: found.actor.clone(),
            }),
            None => Err(NoEntity::Undeclared { entity_type: entity_type() }),
        }
    }

    /// Returns whether an external store keeps the entities of the type with this tag.
    pub(crate) fn is_external(&self, tag: u32) -> bool {
        self.declared.read().get(&tag).is_some_and(|known| known.declaration.store.is_some())
    }

    /// Returns the number of shards of the type with this tag, if it is declared.
    pub(crate) fn shards(&self, tag: u32) -> Option<u32> {
        self.declared.read().get(&tag).map(|known| known.declaration.shards)
    }

    /// Returns the name of the entity type with this tag, if it is declared.
    pub(crate) fn name(&self, tag: u32) -> Option<String> {
        self.declared.read().get(&tag).map(|declared| declared.declaration.name.clone())
    }

    /// Returns how to run the type with this tag.
    pub(crate) fn get(&self, tag: u32) -> TypeStatus {
        let declared = self.declared.read();
        let Some(known @ Declared { declaration, support, .. }) = declared.get(&tag) else {
            return TypeStatus::Undeclared;
        };
        let name = declaration.name.clone();
        if let Some(value) = self.needs.missing(tag) {
            let value = line(&value);
            let why =
                format!("it does not have a `{value}`, which the entities need; add it with `NodeConfig::provide`");
            return TypeStatus::Missing { name, why };
        }
        match support {
            // The version of this program is not declared yet. No entity may have state of a version that the other
            // nodes do not know.
            Support::Runnable(_, Standing::Newer) => TypeStatus::Undeclared,
            // If this node wrote an entity and crashed, older programs would not know that they may run it.
            Support::Runnable(run, _) if known.lacks_back_to(*run, self.level.load(Ordering::Relaxed)) => {
                TypeStatus::Undeclared
            }
            Support::Runnable(run, _) => {
                let store = declaration.store.as_deref().and_then(|store| self.store(store)).cloned();
                TypeStatus::Known { name, run: *run, store, single: declaration.single, shards: declaration.shards }
            }
            Support::NoActor => {
                let actor = &declaration.actor;
                let why = match self.conflict(actor) {
                    Some(conflict) => conflict.to_string(),
                    None => format!(
                        "its program does not have the actor `{actor}`; link its crate and `use` it, or deploy a program that has it"
                    ),
                };
                TypeStatus::Missing { name, why }
            }
            Support::WrongState(why) => {
                TypeStatus::Missing { name, why: format!("its program cannot read the state: {why}") }
            }
            Support::NoStore(store) => {
                let why = format!("it does not have the store `{store}`; add it with `NodeConfig::entity_store`");
                TypeStatus::Missing { name, why }
            }
        }
    }

    /// Returns whether this node can run a declared type.
    fn support(&self, declaration: &Declaration) -> Support {
        match &declaration.store {
            Some(store) if self.store(store).is_none() => Support::NoStore(store.clone()),
            _ => support(self.runner(declaration), declaration),
        }
    }

    pub(super) fn store(&self, name: &str) -> Option<&ExternalStore> {
        self.stores.iter().find(|store| *store.name == *name)
    }

    /// Returns how this program runs the actor of a declaration.
    pub(crate) fn runner(&self, declaration: &Declaration) -> Option<&'static dyn EntityType> {
        let registration = self.actor(&declaration.actor)?;
        registration.entity.or(registration.stateless.filter(|_| declaration.single))
    }
}

/// Returns whether a program can run a declared type, where `run` is the type's actor in that program.
fn support(run: Option<&'static dyn EntityType>, declaration: &Declaration) -> Support {
    let Some(run) = run else { return Support::NoActor };
    match compare(run.reader().as_ref(), declaration) {
        Ok(standing) => Support::Runnable(run, standing),
        Err(why) => Support::WrongState(why),
    }
}

/// Compares the state of a program with the shapes that were ever stored.
fn compare(reader: Option<&Reader>, stored: &Declaration) -> Result<Standing, StateMismatch> {
    match (reader, stored.state.last()) {
        (Some(reader), _) => reader.stands(&stored.state, &stored.schemas),
        (None, None) => Ok(Standing::Current),
        (None, Some(newest)) => Err(StateMismatch::None { stored: newest.version }),
    }
}

fn warn(declaration: &Declaration, support: &Support) {
    let Declaration { name, actor, .. } = declaration;
    match support {
        Support::Runnable(..) => {}
        Support::NoActor => tracing::warn!(
            target: "casty::entity::types",
            entity_type = %label(&name),
            actor = %label(&actor),
            "this program does not have an actor that the cluster uses; unless a deploy is under way or was undone, link its crate and `use` it"
        ),
        Support::WrongState(why) => {
            tracing::warn!(
                target: "casty::entity::types",
                entity_type = %label(&name),
                actor = %label(&actor),
                why = %line(&why),
                "this program cannot read the state of an entity type"
            )
        }
        Support::NoStore(store) => {
            tracing::warn!(
                target: "casty::entity::types",
                entity_type = %label(&name),
                store = %label(&store),
                "this node does not have the external store of an entity type; add it with `NodeConfig::entity_store`"
            )
        }
    }
}

#[cfg(test)]
mod tests;

//! Starts entity types. The meta group decides on each of them, whichever node proposes it.

use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::time::timeout;
use tokio::time::{Instant, timeout_at};

use crate::actor::Actor;
use crate::base::{GroupId, Level, NodeKey, label, line};
use crate::codec::own::encode;
use crate::entity::EntityTypes;
use crate::entity::MAP_BYTES_MAX;
use crate::entity::{
    Acknowledge, Declaration, ENTITY_TYPES_MAX, Entities, EntityOptions, EntityTypeError, Router, SLOTS, TypeNeeds,
    added_field_of, check_flows, warn_of_types,
};
use crate::node::cluster::meta::{Command, Topology, Verdict};
use crate::node::cluster::proposals::Proposals;
use crate::node::control::{ControlMessage, WORD_BYTES_MAX};
use crate::node::core::Core;
use crate::node::peers::Capability;
use crate::node::services::level::Upgrades;
use crate::node::services::polls::Polls;
use crate::state::{Schemas, StateMismatch};

/// How long `start` tries to reach the meta group.
const DECLARE_MAX: Duration = Duration::from_secs(30);

/// The largest declaration, encoded: half of the control frame that carries it. A declaration has the shape of every version of
/// the state. This is enough for a thousand versions of a state with 20 fields.
const DECLARATION_BYTES_MAX: usize = WORD_BYTES_MAX / 2;

/// The most that the schemas of a declaration take, encoded. Later versions are compared by their fingerprints.
const SCHEMAS_BYTES_MAX: usize = WORD_BYTES_MAX / 4;

/// How long `start` waits for the level that maps and indexes need.
const LEVEL_WAIT_MAX: Duration = Duration::from_secs(10);

/// The highest `map_bytes_max` on a node with a `data_dir`. It is half of a table that splits.
const DISK_MAP_BYTES_MAX: u64 = 1 << 30;

/// How many shards an entity type has by default.
const SHARDS_DEFAULT: u32 = 100;

/// Starts an entity type. [`Node::entities`](crate::node::Node::entities) returns it.
#[must_use = "nothing is started until `.start()` is awaited"]
pub struct StartEntities<A> {
    start: Box<StartType>,
    actor: PhantomData<fn() -> A>,
}

// Only `Node::entities` has the full bounds on `A`. With the same bounds here, the compiler would repeat its errors at each
// call.
impl<A: Actor> StartEntities<A> {
    pub(crate) fn new(declarations: Arc<Declarations>, name: String) -> Self {
        Self { start: StartType::new(declarations, name, SHARDS_DEFAULT), actor: PhantomData }
    }

    /// Sets the number of shards of the type. It cannot change later. Default: 100.
    pub fn shards(mut self, shards: u32) -> Self {
        self.start.shards = shards;
        self
    }

    /// Sets when requests that change an entity of this type are acknowledged. Default: the node's
    /// [`Durability::acknowledge`](crate::node::Durability::acknowledge). Each node uses the last setting of its own program, so set
    /// the same on all nodes.
    pub fn acknowledge(mut self, acknowledge: Acknowledge) -> Self {
        self.start.options.acknowledge = Some(acknowledge);
        self
    }

    /// Sets how long an entity of this type may be idle before its node removes it from memory. The entity's `on_stop` runs
    /// first. Requests that arrive during `on_stop` wait for it, so `on_stop` should not ask the entity itself.
    /// The next request loads the entity from its state, as after a failover: only fields that are not persistent are lost.
    ///
    /// Each node uses the last setting of its own program, and looks for idle entities once a second. Default: two minutes. With
    /// `Duration::MAX`, entities stay in memory.
    ///
    /// An entity with a timer or with a future [of its own](crate::Ctx::pipe_to_self) is not idle. A node that has [too many
    /// entities in memory](crate::cluster::NodeConfig::live_entities_max), or is [short of
    /// memory](crate::cluster::NodeConfig::entity_memory_budget), removes idle entities earlier.
    pub fn passivate_after(mut self, idle: Duration) -> Self {
        self.start.options.passivate_after = Some(idle);
        self
    }

    /// Sets how many bytes the keys and values in all [maps](crate::data::Map) of one entity may have. Default: 128 MiB.
    ///
    /// One entity is never divided, so it must fit well into a group. [`start`](Self::start) refuses more than 1 GiB, and more than the
    /// default on a node without a `data_dir`. Each node uses the last setting of its own program.
    pub fn map_bytes_max(mut self, bytes: u64) -> Self {
        self.start.options.map_bytes_max = Some(bytes);
        self
    }

    /// Stores the entities in a store outside the cluster: the store that has this name in the
    /// [configuration](crate::cluster::NodeConfig::entity_store) of each node. The store of a type cannot change later. A node
    /// without the store leaves the entities to the other nodes.
    ///
    /// The guarantees are those of other entities, except that a write is as durable as the store makes it. A request that
    /// changes an entity is acknowledged when the store has saved the change, regardless of [`acknowledge`](Self::acknowledge).
    ///
    /// While the store does not work, requests fail after some seconds with [`Unavailable`](crate::AskError::Unavailable), or
    /// with [`Unknown`](crate::AskError::Unknown) if the store did not report whether it has saved the change. Both errors name
    /// the store.
    pub fn stored_in(mut self, store: impl Into<String>) -> Self {
        self.start.store = Some(store.into());
        self
    }

    /// Runs the entities only on nodes that have a value of this type ([`NodeConfig::provide`](crate::node::NodeConfig::provide)). A node
    /// without it leaves the entities to the other nodes, as if its program did not have the actor. Call this method once for each type.
    ///
    /// A node that has started the type uses the needs of its own program, so set the same on all of them. The other nodes use the
    /// needs that a peer has reported last, and compare the values by the names of their types. Needs are not stored: after a restart
    /// of all nodes, they apply from the first call of [`start`](Self::start) on.
    ///
    /// ```
    /// # use casty::prelude::*;
    /// struct Db(String);
    ///
    /// #[persistent]
    /// struct Account {
    ///     balance: u64,
    /// }
    ///
    /// #[actor]
    /// impl Account {
    ///     fn new(_: EntityId) -> Self {
    ///         Self { balance: 0 }
    ///     }
    ///
    ///     #[message]
    ///     fn deposit(&mut self, amount: u64, ctx: &Ctx<Self>) -> Option<String> {
    ///         self.balance += amount;
    ///         ctx.provided::<Db>().map(|db| format!("{} in {}", self.balance, db.0))
    ///     }
    /// }
    ///
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), BoxError> {
    /// let config = NodeConfig::new("127.0.0.1:0").tls(Tls::insecure()).provide(Db("ledger".to_owned()));
    /// let node = Node::start(config).await?;
    /// let accounts = node.entities::<Account>("account").needs::<Db>().start().await?;
    /// assert_eq!(accounts.entity("alice").deposit(5).await?.as_deref(), Some("5 in ledger"));
    /// # Ok(())
    /// # }
    /// ```
    pub fn needs<T: Send + Sync + 'static>(mut self) -> Self {
        self.start.needs.push(std::any::type_name::<T>().to_owned());
        self
    }

    /// Declares the type in the whole cluster, and waits until the cluster has agreed.
    ///
    /// Every node may start the type, with the same parameters. A node whose program does not have the actor answers requests
    /// with `Unavailable`.
    ///
    /// # Errors
    ///
    /// If the state of the program does not match what the cluster has stored, `start` fails and names the field and the
    /// version, unless the program [declares the change](crate::guide::state#schema-migrations). Programs of an earlier and a
    /// later version may run side by side.
    ///
    /// If a type of the actor has values that [would not read back](crate::guide::state#types), `start` only logs a warning.
    pub async fn start(self) -> Result<Entities<A>, EntityTypeError> {
        let (shards, is_in_database) = (self.start.shards, self.start.store.is_some());
        let (router, name) = self.start.run(A::NAME, false).await?;
        Ok(Entities::new(router, &name, shards).in_database(is_in_database))
    }
}

/// The start of an entity type or a singleton. It is not generic, so that it is compiled with casty.
pub(crate) struct StartType {
    declarations: Arc<Declarations>,
    name: String,
    shards: u32,
    pub(crate) options: EntityOptions,
    pub(crate) needs: Vec<String>,
    pub(crate) store: Option<String>,
}

impl StartType {
    pub(crate) fn new(declarations: Arc<Declarations>, name: String, shards: u32) -> Box<Self> {
        Box::new(Self { declarations, name, shards, options: EntityOptions::default(), needs: Vec::new(), store: None })
    }

    /// Reports the needs of the type to all nodes, and then declares the type. Returns the node's router and the name.
    pub(crate) fn run(
        self: Box<Self>,
        actor: &'static str,
        single: bool,
    ) -> BoxFuture<'static, Result<(Arc<Router>, String), EntityTypeError>> {
        async move {
            let Self { declarations, name, shards, options, needs, store } = *self;
            if shards == 0 || shards > SLOTS {
                return Err(EntityTypeError::Shards { name, shards, max: SLOTS });
            }
            let declaration = Declaration {
                name,
                actor: actor.to_owned(),
                shards,
                single,
                store,
                state: Vec::new(),
                schemas: Schemas::new(),
            };
            // The start function of a test also names the types that its older program does not have.
            if declarations.entity_types.is_left_out(actor) {
                return Ok((declarations.core.router().clone(), declaration.name));
            }
            if let Some(actor) = declarations.entity_types.actor(actor) {
                check_flows(&declaration.name, actor)?;
            }
            let needs = TypeNeeds { entity_type: declaration.tag(), values: needs };
            let needs = declarations.entity_types.needs().start(needs, declarations.core.env().provided());
            for member in declarations.core.links().members() {
                declarations.report_needs(member.key, vec![needs.clone()]);
            }
            declarations.declare(&declaration, options).await?;
            declarations.polls.wait_for_type(declaration.tag()).await;
            if let Some(actor) = declarations.entity_types.actor(actor) {
                warn_of_types(&declaration.name, actor);
            }
            Ok((declarations.core.router().clone(), declaration.name))
        }
        .boxed()
    }
}

/// Why a type cannot use a feature of some level.
#[derive(Debug, thiserror::Error)]
enum LevelNotReached {
    #[error(
        "the cluster has no leader; check that a majority of its nodes runs, and that `election_timeout` is at least three times \
         the round trip between them"
    )]
    NoLeader,
    #[error(
        "the cluster has not risen to the level of casty {}, or cannot be reached; upgrade all nodes first, and see \
         `NodeConfig::level_after` and `level_max`",
        .0.release
    )]
    Below(Level),
}

/// Declares the entity types of this node's program in the cluster.
pub(crate) struct Declarations {
    core: Arc<Core>,
    proposals: Arc<Proposals>,
    entity_types: EntityTypes,
    upgrades: Arc<Upgrades>,
    polls: Arc<Polls>,
    /// The highest `map_bytes_max` that a type may have on this node.
    map_bytes_max: u64,
}

impl Declarations {
    pub(crate) fn new(
        core: Arc<Core>,
        proposals: Arc<Proposals>,
        entity_types: EntityTypes,
        upgrades: Arc<Upgrades>,
        polls: Arc<Polls>,
        is_in_memory: bool,
    ) -> Arc<Self> {
        let map_bytes_max = if is_in_memory { MAP_BYTES_MAX } else { DISK_MAP_BYTES_MAX };
        Arc::new(Self { core, proposals, entity_types, upgrades, polls, map_bytes_max })
    }

    /// Sends a peer the needs with which this node has started entity types.
    pub(crate) fn report_needs(&self, peer: NodeKey, needs: Vec<TypeNeeds>) {
        if peer != self.core.me() && !needs.is_empty() && self.core.links().supports(peer, Capability::Needs) {
            self.core.links().control(peer, &ControlMessage::Needs(needs));
        }
    }

    /// Asks the cluster to agree on an entity type, and on the shape of its state in this program. The options apply to this
    /// node only.
    fn declare<'a>(
        &'a self,
        ours: &'a Declaration,
        options: EntityOptions,
    ) -> BoxFuture<'a, Result<(), EntityTypeError>> {
        async move {
            if let Some(why) = self.entity_types.conflict(&ours.actor) {
                return Err(EntityTypeError::Ambiguous { name: ours.name.clone(), why: why.clone() });
            }
            if self.entity_types.runner(ours).is_some_and(|run| !run.declared().is_empty()) {
                self.check_data(ours, options).await?;
            }
            if let Some(field) = self.entity_types.actor(&ours.actor).and_then(added_field_of) {
                let name = ours.name.clone();
                let below = |why: LevelNotReached| EntityTypeError::AddedField { name, field, why: why.to_string() };
                self.await_level(Level::ADDED_FIELDS).await.map_err(below)?;
            }
            self.entity_types.settings(ours.tag()).apply(options);
            let until = Instant::now() + DECLARE_MAX;
            let level = timeout_at(until, self.upgrades.first_rise()).await.unwrap_or(0);
            let back_to = self.entity_types.runner(ours).and_then(|run| Some((run.layout()?.version, run.back_to()?)));
            let Some((version, back_to)) = back_to else {
                self.entity_types.learn([self.agree(ours, level, None, until).await?]);
                return Ok(());
            };
            if level < Level::BACK_TO {
                // A node that has just started may not know the level yet. It does when its own replica has the declaration.
                let agreed = self.agree(ours, level, None, until).await?;
                let mut learned = self.entity_types.learned();
                while !self.entity_types.named(&ours.name).is_some_and(|known| known.covers(&agreed)) {
                    let unavailable = |_| EntityTypeError::Unavailable { name: ours.name.clone(), after: DECLARE_MAX };
                    _ = timeout_at(until, learned.changed()).await.map_err(unavailable)?;
                }
                if self.core.level() < Level::BACK_TO {
                    if agreed.state.len() > 1 {
                        tracing::warn!(
                            target: "casty::node::services::entity_types",
                            entity_type = %label(&ours.name),
                            version,
                            "this version is one-way until the cluster has risen to the level of casty 0.1.2, which stores `back_to`"
                        );
                    }
                    return Ok(());
                }
            }
            let level = self.core.level().max(Level::BACK_TO);
            let agreed = self.agree(ours, level, Some((version, back_to)), until).await?;
            let is_stored = level >= self.entity_types.level_of_back_to(&agreed);
            self.entity_types.learn([agreed]);
            if is_stored {
                self.entity_types.learn_back_to(ours.tag(), version, back_to);
            } else {
                tracing::warn!(
                    target: "casty::node::services::entity_types",
                    entity_type = %label(&ours.name),
                    version,
                    "this version adds variants, so it is one-way until the cluster has risen to the level of casty 0.1.3"
                );
            }
            Ok(())
        }
        .boxed()
    }

    /// Checks that a type can have maps and indexes in this cluster.
    async fn check_data(&self, ours: &Declaration, options: EntityOptions) -> Result<(), EntityTypeError> {
        let refused = |why: &str| Err(EntityTypeError::Data { name: ours.name.clone(), why: why.to_owned() });
        if ours.store.is_some() {
            return refused("only its group can store them with its state; remove `stored_in`");
        }
        if options.map_bytes_max > Some(self.map_bytes_max) {
            let mib = self.map_bytes_max >> 20;
            let most = DISK_MAP_BYTES_MAX >> 20;
            return refused(&format!("`map_bytes_max` is above {mib} MiB; a node with a `data_dir` allows {most} MiB"));
        }
        self.await_level(Level::DATA).await.or_else(|why| refused(&why.to_string()))
    }

    /// Waits a short time for the cluster to have a level.
    async fn await_level(&self, level: u16) -> Result<(), LevelNotReached> {
        let has_level = async {
            self.upgrades.first_rise().await;
            // A node that has just started learns the level from its replica of the meta group.
            let is_enough =
                |topology: &Option<Arc<Topology>>| topology.as_ref().is_some_and(|it| it.level().number >= level);
            self.core.watch_topology().wait_for(is_enough).await.is_ok()
        };
        match timeout(LEVEL_WAIT_MAX, has_level).await {
            Ok(true) => Ok(()),
            _ if self.core.router().leader(GroupId::META).is_none() => Err(LevelNotReached::NoLeader),
            _ => Err(LevelNotReached::Below(Level::of(level))),
        }
    }

    /// Proposes the state of this program to a cluster that has at least this level, until the proposal includes all that the cluster has
    /// stored. `back_to` has the version of the state, and its value. Returns the declaration that was agreed.
    async fn agree(
        &self,
        ours: &Declaration,
        level: u16,
        back_to: Option<(u32, u32)>,
        until: Instant,
    ) -> Result<Declaration, EntityTypeError> {
        let mut with_schemas = level >= Level::SCHEMAS;
        let mut stored = Declaration { state: Vec::new(), schemas: Schemas::new(), ..ours.clone() };
        loop {
            let refused = |why| EntityTypeError::State { name: ours.name.clone(), actor: ours.actor.clone(), why };
            let mut proposed = self.entity_types.extended(&stored, with_schemas).map_err(refused)?;
            fits(&proposed)?;
            if encode(&proposed.schemas).map_or(usize::MAX, |encoded| encoded.len()) > SCHEMAS_BYTES_MAX {
                tracing::warn!(
                    target: "casty::node::services::entity_types",
                    entity_type = %label(&ours.name),
                    "the schemas of a state are too large to store, so edits of nested types may not be noticed"
                );
                proposed.schemas.clone_from(&stored.schemas);
            }
            let declaration = proposed.clone();
            let schemas = proposed.schemas.clone();
            let command = match back_to {
                Some((version, back_to)) if level >= self.entity_types.level_of_back_to(&proposed) => {
                    Command::DeclareBackTo { declaration, schemas, version, back_to }
                }
                _ if with_schemas => Command::DeclareSchemas(declaration, schemas),
                _ => Command::Declare(declaration),
            };
            stored = match self.proposals.agree(&command, until).await {
                Some(Verdict::Agreed) => return Ok(proposed),
                Some(Verdict::Conflict(theirs)) => theirs,
                Some(Verdict::Declared(theirs, schemas)) => {
                    // The level has risen meanwhile.
                    with_schemas = true;
                    Declaration { schemas, ..theirs }
                }
                // A declaration is refused this way only if the cluster has the largest number of entity types.
                Some(Verdict::Overtaken) => {
                    return Err(EntityTypeError::TooMany { name: ours.name.clone(), max: ENTITY_TYPES_MAX });
                }
                _ => return Err(EntityTypeError::Unavailable { name: ours.name.clone(), after: DECLARE_MAX }),
            };
            if !stored.is_of_type(ours) {
                return Err(conflict(ours, &stored));
            }
            // No proposal with state continues a declaration without state.
            if stored.state.is_empty() && !proposed.state.is_empty() {
                return Err(refused(StateMismatch::Stateless));
            }
        }
    }

    /// Declares the state of this program for each type of the cluster that it has, as its start would.
    #[cfg(feature = "testkit")]
    pub(crate) async fn declare_all(&self) -> Result<(), EntityTypeError> {
        let mut declared = self.entity_types.declared();
        declared.retain(|declaration| self.entity_types.runner(declaration).is_some());
        // A declaration cannot be taken back, so all are checked first.
        for stored in &declared {
            let refused = |why| EntityTypeError::State { name: stored.name.clone(), actor: stored.actor.clone(), why };
            self.entity_types.extended(stored, true).map_err(refused)?;
            if let Some(actor) = self.entity_types.actor(&stored.actor) {
                check_flows(&stored.name, actor)?;
            }
        }
        for declaration in &declared {
            self.declare(declaration, EntityOptions::default()).await?;
        }
        Ok(())
    }

    /// Declares what the cluster lacks of this program's state, until the node stops: a newer version, or its schemas and its `back_to`
    /// after the level has risen. This node can run the entities of a newer version only after the cluster has agreed.
    pub(crate) async fn run(self: Arc<Self>) {
        let mut learned = self.entity_types.learned();
        let mut agreed = self.core.watch_topology();
        loop {
            let level = self.core.level();
            let mut is_complete = true;
            for declaration in self.entity_types.incomplete(level) {
                match self.declare(&declaration, EntityOptions::default()).await {
                    Ok(()) => {
                        tracing::info!(
                            target: "casty::node::services::entity_types",
                            entity_type = %label(&declaration.name),
                            "the cluster has stored the shape of this program's state"
                        )
                    }
                    Err(error) => {
                        // Other errors would only repeat.
                        is_complete &= !matches!(error, EntityTypeError::Unavailable { .. });
                        tracing::warn!(
                            target: "casty::node::services::entity_types",
                            entity_type = %label(&declaration.name),
                            error = %line(&error),
                            "cannot declare the state of this program"
                        );
                    }
                }
            }
            let risen = agreed.wait_for(|topology| topology.as_ref().is_some_and(|it| it.level().number > level));
            let is_open = tokio::select! {
                biased;
                changed = learned.changed() => changed.is_ok(),
                risen = risen, if level < Level::NEWEST => risen.is_ok(),
                () = std::future::ready(()), if !is_complete => true,
            };
            if !is_open {
                return;
            }
        }
    }
}

/// Checks that a declaration is small enough for the cluster to agree on it.
fn fits(declaration: &Declaration) -> Result<(), EntityTypeError> {
    let bytes = encode(declaration).map_or(usize::MAX, |encoded| encoded.len());
    if bytes > DECLARATION_BYTES_MAX {
        let name = declaration.name.clone();
        let versions = declaration.state.len();
        return Err(EntityTypeError::TooLong { name, versions, bytes, max: DECLARATION_BYTES_MAX });
    }
    Ok(())
}

fn conflict(ours: &Declaration, theirs: &Declaration) -> EntityTypeError {
    if ours.name != theirs.name {
        return EntityTypeError::SameTag { name: ours.name.clone(), other: theirs.name.clone() };
    }
    let describe = |Declaration { actor, shards, single, store, .. }: &Declaration| {
        let place = store.as_ref().map_or(String::new(), |store| format!(", kept in the store `{store}`"));
        match single {
            true => format!("the actor `{actor}` as a singleton{place}"),
            false => format!("the actor `{actor}` and {shards} shards{place}"),
        }
    };
    let has_moved = ours.is_of_type(&Declaration { actor: ours.actor.clone(), ..theirs.clone() });
    let remedy = if has_moved {
        format!(" (if the actor was moved or renamed, write `{}`)", names_of(&theirs.actor))
    } else {
        String::new()
    };
    EntityTypeError::Conflict { name: ours.name.clone(), theirs: describe(theirs), ours: describe(ours) + &remedy }
}

/// Returns the attribute that gives an actor this wire name, and its messages the names that they had with it.
fn names_of(actor: &str) -> String {
    match actor.rsplit_once("::") {
        Some((module, _)) => format!("#[actor(name = {actor:?}, messages = {module:?})]"),
        None => format!("#[actor(name = {actor:?})]"),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::state::StateShape;

    #[test]
    fn a_declaration_with_too_many_versions_is_refused() {
        let fields: BTreeMap<_, _> = (0..20).map(|n| (format!("a field of a state, {n:2}"), n)).collect();
        let shape = |version| StateShape { version, fields: fields.clone(), events: None };
        let of = |versions: u32| {
            let (name, actor) = ("account".to_owned(), "bank.Account".to_owned());
            let state = (1..=versions).map(shape).collect();
            Declaration { name, actor, shards: 9, single: false, store: None, state, schemas: Schemas::new() }
        };
        assert_eq!(fits(&of(500)), Ok(()));
        let error = fits(&of(5_000)).unwrap_err();
        assert!(
            matches!(&error, EntityTypeError::TooLong { name, versions: 5_000, .. } if name == "account"),
            "{error}"
        );
    }
}

//! Nodes of a cluster.

mod ask;
mod calls;
pub(super) mod cluster;
mod config;
mod context;
mod control;
mod core;
mod durability;
mod error;
mod following;
mod inbound;
mod inner;
mod links;
mod membership;
mod opening;
mod operations;
pub(super) mod ops;
mod peers;
#[cfg(feature = "sim-core")]
mod probes;
mod readiness;
mod record;
mod references;
mod remote;
#[cfg(test)]
mod rig;
pub(crate) mod services;
mod shutdown;
mod singleton;
mod spawn_on;
mod start;
mod tasks;
#[cfg(feature = "testkit")]
mod testing;
mod topic;
mod upkeep;

use std::collections::BTreeSet;
use std::fmt;
use std::ops::Deref;
use std::path::PathBuf;
use std::sync::Arc;

#[cfg(feature = "sim")]
pub(crate) use self::cluster::meta::audit::Change as AuditChange;
use self::inner::Inner;
use crate::actor::remote::Addressed;
use crate::actor::{ActorSystem, FromId, Registered};
use crate::base::{CollectTree, GroupId, NodeId, NodeKey};
use crate::entity::allocation::Placement;
use crate::net::{Cluster, Member};
use crate::raft::GroupStatus;
use crate::state::Persistent;
use crate::storage::BackupError;
pub(crate) use calls::Calls;
#[cfg(feature = "sim")]
pub(crate) use cluster::admission::Expected;
#[cfg(feature = "sim")]
pub(crate) use cluster::bootstrap::{Charter, Founder, Terms};
#[cfg(feature = "sim-core")]
pub(crate) use cluster::meta::archive as archived;
#[cfg(feature = "sim")]
pub(crate) use cluster::meta::{Command, Verdict};
pub use config::{ConfigError, NodeConfig};
pub(crate) use config::{RestartCheck, WINDOW_MIN};
#[cfg(feature = "sim")]
pub(crate) use control::ControlMessage;
pub(crate) use control::decode_control;
pub use durability::Durability;
pub use error::{LeaveError, NotReady, StartError};
pub use ops::repairs::compaction::CompactError;
pub use ops::restore::offline::archive::{Verification, Writes, WrittenEntity};
pub use ops::restore::offline::inspection::{InspectedEntity, InspectedGroup, Inspection, inspect};
pub use ops::restore::offline::recovery::{Recover, RecoverError, RecoveredCluster, RecoveredGroup, Recovery, recover};
pub use services::entity_types::StartEntities;
pub use services::events::ClusterEvent;
pub(crate) use services::gateway::{ClientMessage, GatewayMessage, LookupResult, LookupTarget, QUESTION_MAX};
pub use services::group_recovery::{GroupRecovery, RecoverGroupError};
#[cfg(feature = "sim")]
pub(crate) use services::group_recovery::{RecoveryAnswer, ReplicaReport};
#[cfg(feature = "sim")]
pub(crate) use services::machines::{Applied, MachineMessage};
pub use services::machines::{ApplyError, Replicate, ReplicateError, Replicated, StateMachine};
pub use services::names::{Lookup, NameWatch};
#[cfg(feature = "sim")]
pub(crate) use services::polls::Poll;
pub use singleton::StartSingleton;
pub use spawn_on::SpawnOnError;
pub(crate) use start::incarnation;
pub use topic::{ClusterTopic, Reached};

/// A node of a cluster.
///
/// A node is also an [`ActorSystem`], for actors that only this node uses. [`shutdown`](Self::shutdown) stops the node
/// in order.
///
/// Clones are cheap handles of the same node. Dropping the last one stops the node at once, as a crash does. A clone in one
/// of the node's own actors is never dropped before that actor stops, so call `shutdown` then.
#[derive(Clone)]
pub struct Node {
    inner: Arc<Inner>,
    cluster: Arc<Cluster>,
    _stop_on_drop: Arc<shutdown::StopOnDrop>,
}

impl Node {
    fn new(inner: Arc<Inner>, cluster: Arc<Cluster>) -> Self {
        let stop_on_drop = Arc::new(shutdown::StopOnDrop::new(inner.clone(), cluster.clone()));
        Self { inner, cluster, _stop_on_drop: stop_on_drop }
    }

    /// Returns the system of this node's own actors. A `Node` dereferences to it, too.
    pub fn system(&self) -> &ActorSystem {
        self.inner.core.system()
    }

    /// Returns a builder that starts an entity type in the cluster.
    ///
    /// ```no_run
    /// # use casty::prelude::*;
    /// # #[message] pub struct Deposit { pub amount: u64 }
    /// # #[persistent] pub struct Account { balance: u64 }
    /// # #[actor] impl Account {
    /// #     fn new(_id: EntityId) -> Self { Self { balance: 0 } }
    /// #     #[handler] fn deposit(&mut self, msg: Deposit) -> u64 { self.balance += msg.amount; self.balance }
    /// # }
    /// # async fn example(node: casty::cluster::Node) -> Result<(), Box<dyn std::error::Error>> {
    /// let accounts = node.entities::<Account>("account").shards(100).start().await?;
    /// let balance = accounts.entity("user-1").deposit(Deposit { amount: 100 }).await?;
    /// # Ok(()) }
    /// ```
    pub fn entities<A: Registered + Persistent + FromId>(&self, name: impl Into<String>) -> StartEntities<A> {
        StartEntities::new(self.inner.declarations.clone(), name.into())
    }

    /// Finds the actor with this name on any node of the cluster. The actor was spawned with
    /// [`named`](crate::actor::Spawn::named). The look-up waits for a name that does not exist yet. It sends nothing
    /// over the network, because every node has a copy of all names.
    ///
    /// ```no_run
    /// # use casty::prelude::*;
    /// # #[message] pub struct Say(String);
    /// # pub struct ChatRoom; #[actor] impl ChatRoom { #[handler] fn say(&mut self, _: Say) {} }
    /// # async fn example(node: casty::cluster::Node, other: casty::cluster::Node) -> Result<(), Box<dyn std::error::Error>> {
    /// let _room = node.spawn(ChatRoom).named("general").await?;
    /// let room: ActorRef<ChatRoom> = other.lookup("general").await?;
    /// room.say(Say("hello".into())).await?;
    /// # Ok(()) }
    /// ```
    pub fn lookup<A: Addressed>(&self, name: impl Into<String>) -> Lookup<A> {
        Lookup::new(self.inner.names.clone(), name.into())
    }

    /// Watches which node has the actor with this name.
    pub fn watch_name(&self, name: impl Into<String>) -> NameWatch {
        NameWatch::new(self.inner.names.clone(), name.into())
    }

    /// Returns a builder that starts a singleton: an actor with one instance in the whole cluster. A singleton is
    /// called like an entity and has the same guarantees. If its type is [`Persistent`], the cluster stores its state.
    /// Otherwise each new instance starts with the state from `new`.
    ///
    /// ```no_run
    /// # use casty::prelude::*;
    /// # #[message] pub struct Get { pub key: String }
    /// # #[persistent] pub struct Config { values: std::collections::BTreeMap<String, String> }
    /// # #[actor] impl Config {
    /// #     fn new(_id: EntityId) -> Self { Self { values: Default::default() } }
    /// #     #[handler] fn get(&self, msg: Get) -> Option<String> { self.values.get(&msg.key).cloned() }
    /// # }
    /// # async fn example(node: casty::cluster::Node) -> Result<(), Box<dyn std::error::Error>> {
    /// let config = node.singleton::<Config>("config").start().await?;
    /// let colour = config.get(Get { key: "colour".into() }).await?;
    /// # Ok(()) }
    /// ```
    pub fn singleton<A: Registered + FromId>(&self, name: impl Into<String>) -> StartSingleton<A> {
        StartSingleton::new(self.inner.declarations.clone(), name.into())
    }

    /// Replicates a state machine. It gets its own consensus group, with a copy on every node that calls this method
    /// with the same name. The machine starts when a majority of its future voters have called. The call then waits up
    /// to one second for the other nodes.
    ///
    /// ```no_run
    /// # use casty::machine::StateMachine;
    /// # use casty::base::BoxError;
    /// #[derive(Default)]
    /// struct Tally(u64);
    ///
    /// impl StateMachine for Tally {
    ///     type Command = u64;
    ///     type Output = u64;
    ///
    ///     fn apply(&mut self, more: u64) -> u64 {
    ///         self.0 += more;
    ///         self.0
    ///     }
    ///
    ///     fn snapshot(&self) -> Result<Vec<u8>, BoxError> {
    ///         Ok(self.0.to_le_bytes().to_vec())
    ///     }
    ///
    ///     fn restore(&mut self, snapshot: &[u8]) -> Result<(), BoxError> {
    ///         self.0 = u64::from_le_bytes(snapshot.try_into()?);
    ///         Ok(())
    ///     }
    /// }
    ///
    /// # async fn example(node: casty::cluster::Node) -> Result<(), Box<dyn std::error::Error>> {
    /// let tally = node.replicate("tally", Tally::default()).await?;
    /// tally.apply(5_u64).await?;
    /// let now = tally.read(|tally| tally.0).await?;
    /// # Ok(()) }
    /// ```
    pub fn replicate<M: StateMachine>(&self, name: impl Into<String>, machine: M) -> Replicate<M> {
        Replicate::new(self.inner.machines.clone(), name.into(), machine)
    }

    /// Copies the `data_dir` of this node, as it is at one moment, to a folder that has no copy yet. The node continues
    /// to run.
    ///
    /// Copies of different nodes are of different moments, so a cluster that [`recover`] builds from them can have an effect without its
    /// cause. To back up a cluster, use [`backup_cluster`](Self::backup_cluster).
    pub async fn backup(&self, folder: impl Into<PathBuf>) -> Result<(), BackupError> {
        self.inner.core.stores().back_up(folder.into()).await
    }

    /// Returns the address at which other nodes reach this node.
    pub fn address(&self) -> String {
        self.cluster.me().addr.clone()
    }

    /// Returns the name of this node.
    pub fn id(&self) -> NodeId {
        self.cluster.me().id.clone()
    }

    /// Returns the name, the incarnation and the address of this node.
    pub fn me(&self) -> Member {
        self.cluster.me().clone()
    }

    /// Returns the reachable nodes, including this node, sorted by id.
    pub fn members(&self) -> Vec<Member> {
        self.cluster.members()
    }

    /// Returns whether this node leads the cluster's meta group and a majority still follows it.
    pub fn is_leader(&self) -> bool {
        self.inner.core.leads_meta()
    }

    /// Returns the node that leads the cluster's meta group, as far as this node knows.
    pub fn leader_id(&self) -> Option<NodeId> {
        self.leader_of(GroupId::META)
    }

    /// Returns every data group and its leader, as far as this node knows. The list grows when groups split.
    pub fn leaders(&self) -> Vec<(GroupId, Option<NodeId>)> {
        let groups: BTreeSet<_> =
            self.inner.core.router().groups().iter().skip(1).map(|known| known.group).collect_tree();
        groups.into_iter().map(|group| (group, self.leader_of(group))).collect()
    }

    /// Returns the planned placement of every group, the meta group first, as far as this node knows. The list is empty
    /// until the node belongs to a cluster.
    pub fn placements(&self) -> Vec<GroupPlacement> {
        let Some(topology) = self.inner.core.topology() else { return Vec::new() };
        let name = |node: &NodeKey| topology.nodes().get(node).map(|entry| entry.id.clone());
        let placement = |(group, at): (&GroupId, &Placement)| GroupPlacement {
            group: *group,
            replicas: at.replicas.iter().filter_map(name).collect(),
            settled: at.is_settled(),
        };
        topology.placements().iter().map(placement).collect()
    }

    /// Returns the status of each consensus group that this node follows: the groups of its replicas, and the meta
    /// group.
    pub fn groups(&self) -> Vec<(GroupId, GroupStatus)> {
        self.inner.core.host().groups().iter().map(|group| (group.id(), group.status())).collect()
    }

    fn leader_of(&self, group: GroupId) -> Option<NodeId> {
        self.inner.core.name_of(self.inner.core.router().leader(group)?.leader.node)
    }
}

/// The planned placement of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupPlacement {
    /// The group.
    pub group: GroupId,
    /// The nodes that vote in the group. The first node should lead it.
    pub replicas: Vec<NodeId>,
    /// Whether the group has reached this placement: no replica is moving.
    pub settled: bool,
}

impl Deref for Node {
    type Target = ActorSystem;

    fn deref(&self) -> &ActorSystem {
        self.inner.core.system()
    }
}

impl fmt::Debug for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Node").field("id", &self.id()).field("address", &self.address()).finish_non_exhaustive()
    }
}

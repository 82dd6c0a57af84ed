//! Names of the first release. Programs that use them still compile, but the documentation shows only the current names.

use futures_util::future::BoxFuture;

use crate::actor::{ActorSystem, FromId, Registered};
use crate::client::{Client, Find};
use crate::entity::Entities;
use crate::node::{Durability, Node, NodeConfig, StartEntities, StartError};
use crate::state::Persistent;

/// The names at the root of the crate. They are hidden here, because rustdoc ignores that attribute on a glob import.
pub(crate) mod front {
    #[doc(hidden)]
    pub use crate::admin::{
        InspectedEntity, InspectedGroup, Inspection, RecoverError, RecoveredGroup, Recovery, inspect, recover,
    };
    #[doc(hidden)]
    pub use crate::cluster::{
        Acknowledge, Client, ClientConfig, ClusterEvent, ClusterTopic, Compression, ConfigError, ConnectError,
        Durability as Replication, Entities as Sharded, EntityRef, EntityTypeError as ShardingError, Find, FindError,
        GroupPlacement, LeaveError, Lookup, NameWatch, Node, NodeConfig as ClusterConfig, NotReady, Reached,
        SpawnOnError, StartEntities as StartSharded, StartError, StartSingleton, Tls,
    };
    #[doc(hidden)]
    pub use crate::machine::{ApplyError, Replicate, ReplicateError, Replicated, StateMachine};
    #[doc(hidden)]
    pub use crate::storage::{BackupError, Fsync};
}

/// The names of the module `cluster` that it no longer documents.
pub(crate) mod cluster {
    #[doc(hidden)]
    pub use crate::net::{
        BULK_BYTES_MAX, CONTROL_BYTES_MAX, Cluster, ClusterError, Halves, Inbound, Kind, Lane, Listener,
        NAME_BYTES_MAX, Net, PeerEvent, SECRET_BYTES_MIN, Secret, SendFailure, Settings, Stream, TcpNet, Timings,
    };
}

/// The names of the module `sharding`.
pub mod sharding {
    pub use crate::entity::{
        Acknowledge, AskEntity, Entities as Sharded, EntityRef, EntityTypeError as ShardingError, GROUPS_PER_NODE,
        SLOTS, SendEntity, shard_of, slot_of,
    };
}

impl ActorSystem {
    /// [`Node::start`].
    #[doc(hidden)]
    pub fn cluster(config: NodeConfig) -> BoxFuture<'static, Result<Node, StartError>> {
        Node::start(config)
    }
}

impl Node {
    /// [`Node::entities`].
    #[doc(hidden)]
    pub fn sharded<A: Registered + Persistent + FromId>(&self, name: impl Into<String>) -> StartEntities<A> {
        self.entities(name)
    }
}

impl Client {
    /// [`Client::entities`].
    #[doc(hidden)]
    pub fn sharded<A: Registered + Persistent + FromId>(&self, name: impl Into<String>) -> Find<Entities<A>> {
        self.entities(name)
    }
}

impl NodeConfig {
    /// [`NodeConfig::durability`].
    #[doc(hidden)]
    #[must_use]
    pub fn replication(self, durability: Durability) -> Self {
        self.durability(durability)
    }
}

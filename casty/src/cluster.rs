//! Nodes, clients, and the entities that a cluster runs.
//!
//! Start a [`Node`] with [`Node::start`] and a [`NodeConfig`]. Start an entity type with [`Node::entities`], which returns its
//! [`Entities`], and call one entity through an [`EntityRef`]. A [`Client`] calls a cluster without being a node.

pub use crate::actor::remote::NoEntity;
pub use crate::base::{GroupId, NodeId, TraceContext, with_caller};
pub use crate::client::{Client, ClientConfig, ClientEnded, ConnectError, Find, FindError};
pub use crate::entity::{Acknowledge, AskEntity, Entities, EntityRef, EntityTypeError, Propagator, SendEntity};
pub use crate::net::{Compression, Discovery, DnsDiscovery, Member, Role, Tls, TlsError};
#[cfg(feature = "dns-srv")]
pub use crate::net::{SrvDiscovery, SrvError};
pub use crate::node::{
    ClusterEvent, ClusterTopic, ConfigError, Durability, GroupPlacement, LeaveError, Lookup, NameWatch, Node,
    NodeConfig, NotReady, Reached, SpawnOnError, StartEntities, StartError, StartSingleton,
};
pub use crate::raft::GroupStatus;

// casty's own tests and benches replace the network, and compute the places of entities.
#[doc(hidden)]
pub use crate::entity::{SLOTS, shard_of, slot_of};
#[doc(hidden)]
pub use crate::net::{ClusterError, Halves, Kind, Listener, NAME_BYTES_MAX, Net, Stream, TcpNet, Timings};

//! Makes actors reachable from other nodes: their addresses, which messages can contain, and the delivery of encoded
//! messages. The network is in `crate::remote`, which gives each actor system its [`Exchange`].

mod address;
mod entities;
mod exchange;
mod export;
mod exported;
mod far;
pub(crate) mod format_check;
mod home;
mod naming;
mod relay;
mod sender;
mod spawned;
mod stand_in;
mod streaming;
mod topic_error;
mod wire;

pub use self::address::Address;
pub(crate) use self::entities::entity;
pub use self::entities::{EntityRoutes, NoEntity};
pub(super) use self::exchange::EncodingReply;
pub(super) use self::exchange::Entered;
pub use self::exchange::{Exchange, TooManyExported, TooManyLinks};
pub use self::export::ExportError;
pub(super) use self::export::export_cell;
pub use self::exported::{Destination, Exported, InboundMessage, MessageError, Of, RemoteType};
pub(super) use self::far::Far;
pub use self::naming::Naming;
pub(crate) use self::sender::Sender;
pub use self::spawned::{MadeOf, NotSpawned, NotSpawnedHere, SpawnArgs, SpawnOf, SpawnProbe, SpawnType};
pub(super) use self::streaming::Inflow;
pub use self::streaming::{Flowing, Outflow, STREAM_WINDOW, TooManyStreams};
pub use self::topic_error::ClusterTopicError;
pub use self::wire::Addressed;

/// The most unacknowledged messages that one node may have sent to one actor of another node. With this limit, a sender
/// waits for the actor's mailbox and not only for the network.
pub const WINDOW: u64 = 1024;

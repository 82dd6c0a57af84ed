//! Entities: actors with replicated state, of which the cluster runs one instance each.
//!
//! [`Entities`] and [`EntityRef`] are the handles that a program holds. They are in `api`. [`shard_of`] and [`slot_of`] tell where the
//! cluster keeps an entity.
//!
//! An [`EntityRef`] hands a request to the router of its node. The router sends it to the region on the leader of the
//! entity's group. The region runs the entity's handler, has the group commit the handler's changes, and only then
//! sends the answer.

mod acknowledge;
pub(crate) mod allocation;
mod api;
mod builds;
pub(crate) mod controls;
mod crowding;
mod doubts;
mod entities;
mod error;
mod external;
mod inspector;
mod meters;
mod needs;
mod newer_rows;
pub(crate) mod older_clients;
mod open_sends;
pub(crate) mod orders;
mod origins;
mod programs;
mod protocol;
pub(crate) mod ranking;
mod raw;
pub(crate) mod region;
pub(crate) mod retention;
mod router;
mod runner;
pub(crate) mod scan;
mod settings;
mod shard;
mod steering;
pub(crate) mod table;
mod tracer;
mod transport;
mod types;

pub use acknowledge::Acknowledge;
pub use api::follow::{Follow, Followed};
pub use api::futures::{AskEntity, SendEntity};
pub use api::handle::{Entities, EntityRef};
pub use api::keyed::Key;
pub use api::listing::{Ids, ScanError};
pub use api::look_up::{Entry, LookUp, ReplyLookUp};
pub use api::runs::{ListedRun, OutcomeError, Runs};
pub use api::stuck::{Stuck, StuckKind};
pub use api::subscribe::Subscription;
pub(crate) use builds::{Build, LeftOut, quoted};
pub(crate) use crowding::Crowding;
pub(crate) use doubts::{added_field_of, check_flows, warn_of_types};
pub(crate) use entities::{KnownTypes, RouterRoutes};
pub use error::EntityTypeError;
pub(crate) use external::ExternalStore;
pub(crate) use inspector::Inspector;
pub(crate) use needs::TypeNeeds;
pub(crate) use open_sends::LAST_SENDS_MAX;
pub(crate) use origins::Origins;
pub(crate) use programs::AnnouncedProgram;
#[cfg(feature = "sim")]
pub(crate) use programs::{ActorOutline, Outline};
pub(crate) use protocol::{Announcement, Leading, confirm_replies, decode_to_region, decode_to_router};
#[cfg(feature = "sim")]
pub(crate) use protocol::{Call, Outcome, RegionMessage, Request, RouterMessage, encode_to_router};
pub(crate) use region::{EntityBudget, EntityMemory, Expiry, LiveEntities, Region, Regions, Replies};
pub(crate) use router::{CallCount, FailureKind, LOOK_UP_NAME, LOOK_UP_TAG, SentCalls};
pub(crate) use router::{Router, RouterSettings};
pub(crate) use settings::EntityOptions;
pub(crate) use settings::MAP_BYTES_MAX;
pub(crate) use shard::{GROUPS_PER_NODE, group_of, home_of};
pub use shard::{SLOTS, shard_of, slot_of};
pub(crate) use steering::{AnnouncedBuild, Steering};
pub use tracer::Propagator;
pub(crate) use tracer::Tracer;
pub(crate) use transport::FrameTransport;
pub(crate) use types::{Choices, Declaration, ENTITY_TYPES_MAX, EntityTypes, Versions};

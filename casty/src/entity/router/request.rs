//! A request when it enters the router, and when it leaves it.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::actor::reply::ReplySlot;
use crate::actor::{Access, AskFailure};
use crate::base::{EntityId, Lineage, SmallBytes};
use crate::entity::open_sends::OpenSend;

/// A request that does not have a sequence yet.
pub(in crate::entity) struct NewRequest {
    pub(in crate::entity) entity_type: u32,
    pub(in crate::entity) shard: u32,
    pub(in crate::entity) entity: EntityId,
    pub(in crate::entity) tag: u32,
    pub(in crate::entity) access: Access,
    pub(in crate::entity) body: SmallBytes,
    pub(in crate::entity) reply: Option<Arc<dyn ReplySlot>>,
    /// Set for a send.
    pub(in crate::entity) open: Option<OpenSend>,
    /// A send outlasts it, as long as its group has a leader.
    pub(in crate::entity) deadline: Instant,
    /// The time that the caller has set for the request.
    pub(in crate::entity) timeout: Duration,
    /// Whether a handler of an entity sent it.
    pub(in crate::entity) nested: bool,
    /// Whether it may have crashed a node before. If its leader is lost, it is not sent to the next one.
    pub(in crate::entity) is_suspect: bool,
    pub(in crate::entity) lineage: Lineage,
}

impl NewRequest {
    /// Returns the entity that the request is for.
    pub(super) fn key(&self) -> (u32, EntityId) {
        (self.entity_type, self.entity.clone())
    }
}

/// The result of submitting a request.
pub(in crate::entity) enum Submit {
    /// The request is in flight.
    Taken,
    /// The request waits for room in the window, under this ticket.
    Waiting(u64),
    /// The window is full and the request may not wait, or too many requests follow the oldest unanswered one of the
    /// session.
    Full(NewRequest),
    /// The request cannot be sent, for this reason: the group has had no leader for too long, this node is in no cluster
    /// yet, or the router is closed.
    Unavailable(NewRequest, String),
}

/// A finished request and its result. The caller gets the result once no lock is held.
pub(in crate::entity) struct Finished {
    pub(in crate::entity) entity_type: u32,
    pub(in crate::entity) entity: EntityId,
    pub(in crate::entity) reply: Option<Arc<dyn ReplySlot>>,
    /// Closing its span runs the program's subscriber.
    pub(in crate::entity) lineage: Lineage,
    pub(in crate::entity) end: Result<SmallBytes, AskFailure>,
}

//! The texts with which the core refuses requests.

use super::Accepted;
use crate::base::{Caller, EntityId, GroupId, NodeId, label, line};
use crate::cell::{Reply, Undelivered};
use crate::entity::EntityTypes;
use crate::entity::protocol::Outcome;
use crate::ledger::{Payload, Refusal, Rule};

/// The largest reply, in bytes. Replies of writes are limited to far less, because they are part of the log.
const REPLY_BYTES_MAX: usize = 16 << 20;

/// Returns the answer to a request with this reply.
pub(super) fn outcome_of(reply: Reply) -> Outcome {
    match reply {
        Reply::Value(bytes) if bytes.len() > REPLY_BYTES_MAX => {
            Outcome::Refused(Refusal::too_large(Payload::Reply, bytes.len(), REPLY_BYTES_MAX))
        }
        Reply::Value(bytes) => Outcome::Value(bytes.into()),
        Reply::Failed | Reply::None => Outcome::Failed,
        Reply::Refused(why) => Outcome::Refused(why),
        Reply::Full => Outcome::Full,
        Reply::Unknown(reason) => Outcome::Unknown(reason),
    }
}

/// Returns the answer to an order.
pub(super) fn flag(flag: bool) -> Outcome {
    Outcome::Value(vec![flag.into()].into())
}

pub(super) fn forbidden() -> Outcome {
    Outcome::Refused(Rule::OnlyForNodes.into())
}

/// Returns the answer to a request that its cell on this node has not taken.
pub(super) fn undelivered(why: Undelivered, accepted: &Accepted, node: &NodeId) -> Outcome {
    let entity = label(&accepted.request.entity);
    let cause = match why {
        Undelivered::Malformed(error) => return Outcome::Refused(Refusal::to_decode(Payload::Message, &error)),
        Undelivered::Panicked(panic) => {
            format!("cannot decode a message to `{entity}`: its `Deserialize` panicked: {}", line(&panic))
        }
        // If another node has room, the node hands the group over to it (see `placement`).
        Undelivered::ReadOnly => {
            format!("there is no room on the disk of {node}, which leads the entity's group; free some space there")
        }
        Undelivered::Full => return Outcome::Full,
        Undelivered::Stopped => format!("`{entity}` is stopping"),
    };
    Outcome::Refused(Refusal::Other(cause))
}

/// Returns the answer to a request that would close this ring of waiting entities.
pub(super) fn cycle(ring: &[Caller], types: &EntityTypes) -> Outcome {
    let names = ring.iter().chain(ring.first()).map(|Caller { entity, request }| {
        let entity_type = request.session.entity_type;
        format!("{}/{}", types.name(entity_type).unwrap_or_else(|| entity_type.to_string()), label(entity))
    });
    Outcome::Refused(Refusal::Cycle(names.collect::<Vec<_>>().join(" -> ")))
}

pub(super) fn warn_of_singleton(name: &str, reason: &Refusal) {
    tracing::warn!(
        target: "casty::entity::region::open::reasons",
        singleton = %label(&name),
        error = %line(&reason),
        "cannot start a singleton"
    );
}

/// Says why a node hands its groups over.
pub(super) fn log_held_thread(group: GroupId, entity: &EntityId) {
    tracing::error!(
        target: "casty::entity::region::open::reasons",
        %group,
        entity = %label(entity),
        "a handler has held its thread for too long; this node hands its groups over, because it cannot serve other entities"
    );
}

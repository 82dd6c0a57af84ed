//! Confirms to regions which of their large replies have arrived. Regions hold back further requests until then.

use super::sender::{FrameSender, Way};
use crate::base::{GroupId, NodeKey, SessionId};
use crate::entity::protocol::{ARRIVED, Call, LARGE_REPLY_BYTES, NO_REQUEST, Outcome, RECEIVED, RegionMessage};

/// The confirmations that the regions of one group still have to get.
#[derive(Default)]
pub(super) struct Arrivals(Vec<(NodeKey, SessionId, u64)>);

impl Arrivals {
    /// Returns whether there is nothing to confirm.
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds a confirmation for the region on `node`: the answer to this request has arrived, or is no longer needed,
    /// so the region no longer has to reserve room for it.
    pub(super) fn add(&mut self, node: NodeKey, session: SessionId, sequence: u64) {
        self.0.push((node, session, sequence));
    }

    /// Sends the confirmations. Those that do not fit into the queue of a connected peer stay for the next call.
    pub(super) fn send_all(&mut self, group: GroupId, sender: &FrameSender) {
        self.0.retain(|(node, session, sequence)| {
            !sender.send(*node, Way::Link, confirmation(group, *session, *sequence))
                && sender.transport.is_linked(*node)
        });
    }
}

/// Returns whether the region waits for a confirmation of this answer.
pub(super) fn needs_confirmation(outcome: &Outcome) -> bool {
    matches!(outcome, Outcome::Value(value) | Outcome::Unconfirmed { value, .. } if value.len() >= LARGE_REPLY_BYTES)
}

/// Tells a region that this router confirms each large reply. Returns `false` if the message did not leave.
pub(super) fn announce_confirmations(
    to: NodeKey,
    way: Way,
    group: GroupId,
    session: SessionId,
    sender: &FrameSender,
) -> bool {
    to == sender.me || sender.send(to, way, confirmation(group, session, NO_REQUEST))
}

/// Tells a region that the group may drop its recorded reply to a write. If the frame is lost, the reply stays as long as a small one.
pub(super) fn release_record(to: NodeKey, group: GroupId, session: SessionId, sequence: u64, sender: &FrameSender) {
    sender.send(to, Way::Link, RegionMessage { group, session, counter: RECEIVED, what: Call::Skip { sequence } });
}

fn confirmation(group: GroupId, session: SessionId, sequence: u64) -> RegionMessage {
    RegionMessage { group, session, counter: ARRIVED, what: Call::Skip { sequence } }
}

//! Pauses the sessions whose [large requests](crate::entity::region::requests) find no room.
//!
//! Such a request is dropped, and its router keeps it. When there is room, that is reserved, and the router is asked to open the
//! session again.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use tokio::sync::Notify;

use super::Outbox;
use super::intake::Intake;
use crate::base::{SessionId, StableMap};
use crate::entity::protocol::RouterMessage;
use crate::entity::region::replies::Replies;
use crate::entity::region::requests::RequestCharge;

/// The number of sweeps after which a reservation ends, because its request may never come again.
const RESERVED_SWEEPS: u8 = 4;

pub(super) struct SessionPauses {
    node: Arc<Replies>,
    has_room: Weak<Notify>,
    /// The sessions in the order of their pauses, each with the size of its request.
    paused: Vec<(SessionId, usize)>,
    /// The room for the requests that are sent again, and the sweeps that it still lasts.
    reserved: BTreeMap<SessionId, (RequestCharge, u8)>,
}

impl SessionPauses {
    pub(super) fn new(node: Arc<Replies>, has_room: Weak<Notify>) -> Self {
        Self { node, has_room, paused: Vec::new(), reserved: BTreeMap::new() }
    }

    /// Counts a large request, or pauses its session. Returns whether the request may run.
    pub(super) fn admit(&mut self, session: SessionId, intake: &mut Intake, sequence: u64, bytes: usize) -> bool {
        let reserved = self.reserved.remove(&session).map(|(charge, _)| charge);
        let request = (session.origin, bytes);
        match reserved.or_else(|| self.node.requests.admit(request, self.node.memory_limit(), &self.has_room)) {
            Some(charge) => intake.track_request(sequence, charge),
            None => {
                intake.pause();
                // A router also opens a session again by itself, which keeps its place.
                if !self.paused.iter().any(|(other, _)| *other == session) {
                    self.paused.push((session, bytes));
                }
            }
        }
        !intake.is_paused()
    }

    /// Asks for the requests for which there is room now.
    #[inline]
    pub(super) fn resume(&mut self, intakes: &StableMap<SessionId, Intake>, out: &mut Outbox) {
        self.paused.retain(|&(session, bytes)| {
            let Some(intake) = intakes.get(&session).filter(|intake| intake.is_paused()) else { return false };
            let admitted = self.node.requests.admit((session.origin, bytes), self.node.memory_limit(), &self.has_room);
            let Some(charge) = admitted else { return true };

            self.reserved.insert(session, (charge, RESERVED_SWEEPS));
            out.entry(intake.peer).or_default().push(RouterMessage::Reopen { session, counter: intake.counter() });
            false
        });
    }

    /// Ends the reservations that were not used.
    pub(super) fn sweep(&mut self) {
        self.reserved.retain(|_, (_, sweeps)| {
            *sweeps -= 1;
            *sweeps > 0
        });
    }
}

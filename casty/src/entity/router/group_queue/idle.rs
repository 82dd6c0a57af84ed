//! Ends the sessions that are not used, so that the router and the group can forget them.

use tokio::time::Instant;

use super::GroupQueue;
use crate::base::SessionId;
use crate::entity::protocol::{Call, Leading, RegionMessage};
use crate::entity::router::sender::{FrameSender, Way};
use crate::entity::router::session::Session;

impl GroupQueue {
    /// Ends the sessions that are no longer used.
    pub(in crate::entity::router) fn end_unused(&mut self, now: Instant, sender: &FrameSender) {
        self.end_sessions(&|session| session.is_unused(now), sender);
    }

    /// Ends the sessions of a closed router. The group would otherwise keep them until their origin expires.
    pub(in crate::entity::router) fn end_all(&mut self, sender: &FrameSender) {
        self.end_sessions(&Session::is_idle, sender);
    }

    /// Ends sessions, and tells the leader which ones remain. Each list is complete, so it makes up for a lost one.
    fn end_sessions(&mut self, ends: &dyn Fn(&Session) -> bool, sender: &FrameSender) {
        let before = self.sessions.len();
        self.sessions.retain(|_, session| {
            let has_ended = ends(session);
            if has_ended {
                self.first_sequence = self.first_sequence.max(session.next());
            }
            !has_ended
        });
        if self.sessions.len() < before {
            self.must_report = true;
            // Each tick visits the whole map, also its empty places.
            self.sessions.shrink_to(2 * self.sessions.len());
        }
        if let Some(leader) = self.leader
            && self.must_report
            && sender.transport.ends_sessions(leader.leader.node)
        {
            self.must_report = !self.report(leader, sender);
        }
    }

    /// Sends the leader the sessions in use. Returns `false` if the frame did not leave.
    fn report(&self, Leading { leader, epoch, .. }: Leading, sender: &FrameSender) -> bool {
        let own = self.sessions.keys().filter(|id| id.origin == self.origin);
        let sessions = own.map(|id| (id.entity_type, id.shard)).collect();
        let session = SessionId { origin: self.origin, entity_type: 0, shard: 0 };
        let what = Call::InUse { leader, epoch, sessions };
        sender.send(
            leader.node,
            Way::Link,
            RegionMessage { group: self.group, session, counter: sender.next_counter(), what },
        )
    }
}

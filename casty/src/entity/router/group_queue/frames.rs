//! Sends the frames that open a session at a leader, and those of its requests.

use tokio::time::Instant;

use crate::actor::Access;
use crate::base::{GroupId, SessionId};
use crate::entity::protocol::{Call, Leading, RegionMessage, Request};
use crate::entity::router::arrivals::announce_confirmations;
use crate::entity::router::sender::{FrameSender, Way};
use crate::entity::router::session::{Pending, Session};
use crate::raft::LeaderId;

/// Opens a session at the leader, and sends everything from its floor on: the unanswered requests, and a skip for each
/// request that is answered or given up, so that the leader's cursor can pass it. Requests that were never sent leave only
/// `with_fresh`.
pub(super) fn reopen(
    group: GroupId,
    id: SessionId,
    session: &mut Session,
    leader: Leading,
    with_fresh: bool,
    sender: &FrameSender,
) {
    let to = leader.leader;
    let way = session.way;
    let first = session.floor();
    let fresh = session.next();
    let counter = sender.next_counter();
    let fresh = session
        .slots()
        .find(|(_, slot)| slot.as_ref().is_some_and(|p| p.sent_to.is_none()))
        .map_or(fresh, |(at, _)| at);
    let what = Call::Open { leader: leader.leader, epoch: leader.epoch, first, fresh };
    if !sender.send(to.node, way, RegionMessage { group, session: id, counter, what })
        || !announce_confirmations(to.node, way, group, id, sender)
    {
        return;
    }
    for (sequence, slot) in session.slots().take_while(|(sequence, _)| with_fresh || *sequence < fresh) {
        let sent = match slot {
            Some(pending) => send(group, id, counter, sequence, first, pending, to, way, sender),
            None => {
                sender.send(to.node, way, RegionMessage { group, session: id, counter, what: Call::Skip { sequence } })
            }
        };
        if !sent {
            return;
        }
    }
    session.open = Some(counter);
    session.fresh = fresh;
    session.opened(Instant::now());
}

#[expect(clippy::too_many_arguments, reason = "the parts of one frame, borrowed from a session that is being walked")]
pub(super) fn send(
    group: GroupId,
    session: SessionId,
    counter: u64,
    sequence: u64,
    floor: u64,
    pending: &mut Pending,
    to: LeaderId,
    way: Way,
    sender: &FrameSender,
) -> bool {
    let entity = pending.entity.clone();
    let body = pending.body.clone();
    let lineage = pending.lineage.clone();
    let is_asked_read = pending.access == Access::Read && pending.reply.is_some() && !lineage.is_send();
    // A repeated read leaves the confirmation to the leader, because this node may have rejected its last reply.
    let offers_witness = is_asked_read && pending.sent_to.is_none() && sender.transport.can_witness(group, to);
    let request =
        Request { sequence, floor, entity, tag: pending.tag, access: pending.access, body, lineage, offers_witness };
    let sent = sender.send(to.node, way, RegionMessage { group, session, counter, what: Call::Request(request) });
    if sent && pending.sent_to.replace(to).is_some() {
        sender.meters.repeated(session.entity_type);
    }
    sent
}

//! Lets clients of casty 0.1.0 call a cluster whose groups have split. They know only families, so their gateway shows each family as one
//! group. It keeps no state for that.
//!
//! Such a client has one session for all groups of a family. Each group gets its openings, and a skip for each request to another group.

use bytes::Bytes;

use super::protocol::{
    Call, Leading, RegionMessage, RouterMessage, decode_to_region, decode_to_router, encode_to_router,
};
use super::router::{KnownGroup, Router};
use crate::base::{GroupId, NodeKey, bucket_of};
use crate::codec::decode_prefix;
use crate::raft::LeaderId;

/// Returns one leader for each family in which a group has one.
pub(crate) fn leaders(router: &Router) -> Vec<Leading> {
    (0..=router.families().unwrap_or(0)).filter_map(|family| joined(&router.groups_of(GroupId(family)))).collect()
}

/// Returns the first leader of a family, with the sums of all terms and epochs. They rise with each change of any group, and the client
/// then opens its sessions again.
fn joined(groups: &[KnownGroup]) -> Option<Leading> {
    let Leading { group, leader, .. } = groups.iter().find_map(|it| it.leader)?;
    let sum = |of: fn(&KnownGroup) -> u64| groups.iter().map(of).fold(0, u64::saturating_add);
    let leader = LeaderId { term: sum(|it| it.newest.0), ..leader };
    Some(Leading { group: group.family(), leader, epoch: sum(|it| it.newest.1), open: true })
}

/// Returns the frames that replace a frame to a region, each with its receiver. `None` if the family has not split.
pub(crate) fn to_regions(router: &Router, body: &Bytes) -> Option<Vec<(NodeKey, Bytes)>> {
    let groups = Some(router.groups_of(decode_prefix(body).ok()?.0)).filter(|groups| groups.len() > 1)?;
    let frames = fan_out(&groups, &decode_to_region(body).ok()?).into_iter().map(|(to, frame)| {
        let mut body = Vec::new();
        frame.encode(&mut body);
        (to, body.into())
    });
    Some(frames.collect())
}

fn fan_out(groups: &[KnownGroup], frame: &RegionMessage) -> Vec<(NodeKey, RegionMessage)> {
    let current = joined(groups).map(|it| (it.leader, it.epoch));
    let frame_for = |known: &KnownGroup| {
        let Leading { group, leader, epoch, .. } = known.leader?;
        let what = match &frame.what {
            // A late opening would tell a later leader that requests are new, although they were sent again meanwhile.
            Call::Open { leader, epoch, .. } if current != Some((*leader, *epoch)) => return None,
            &Call::Open { first, fresh, .. } => Call::Open { leader, epoch, first, fresh },
            Call::Request(it) if !known.buckets.has(bucket_of(frame.session.entity_type, it.entity.as_str())) => {
                Call::Skip { sequence: it.sequence }
            }
            other => other.clone(),
        };
        Some((leader.node, RegionMessage { group, what, ..*frame }))
    };
    groups.iter().filter_map(frame_for).collect()
}

/// Returns the frame of a child's region as one of its family. `None` if the frame can stay as it is.
pub(crate) fn to_router(body: &Bytes) -> Option<Bytes> {
    decode_prefix::<GroupId>(body).ok().filter(|(group, _)| group.is_child())?;
    let ((group, mut messages), mut body) = (decode_to_router(body).ok()?, Vec::new());
    // Its epoch says nothing about the sum. The gateway reports the change.
    messages.retain(|message| !matches!(message, RouterMessage::Closed { .. }));
    encode_to_router(group.family(), &messages, &mut body);
    Some(body.into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::actor::Access;
    use crate::base::{BUCKETS, SessionId};
    use crate::entity::protocol::Request;

    #[test]
    fn a_request_goes_to_its_owner_and_a_skip_to_the_other_groups() {
        let (parent, first) = (GroupId(1), bucket_of(7, "alice"));
        let known = |group: GroupId, end, node| {
            let leader = Leading { group, leader: LeaderId { term: 1, node: NodeKey(node) }, epoch: 1, open: true };
            KnownGroup { group, buckets: group.until(end), leader: Some(leader), newest: (1, 1) }
        };
        let groups = [known(parent, first, 1), known(parent.at(first).unwrap(), BUCKETS, 2)];
        let (entity, access, body, lineage) = ("alice".into(), Access::Write, Vec::new().into(), Default::default());
        let what = Call::Request(Request {
            sequence: 5,
            floor: 0,
            entity,
            tag: 1,
            access,
            body,
            lineage,
            offers_witness: false,
        });
        let session = SessionId { origin: NodeKey(3), entity_type: 7, shard: 0 };
        let frames = fan_out(&groups, &RegionMessage { group: parent, session, counter: 1, what });
        let calls: Vec<_> = frames.into_iter().map(|(to, frame)| (to.0, frame.what)).collect();
        assert!(matches!(calls[..], [(1, Call::Skip { sequence: 5 }), (2, Call::Request(_))]));
    }
}

//! Encodes foca's headers and members, and checks the identities in packets that it decodes.

use std::sync::Arc;

use bytes::{Buf, BufMut};
use foca::Header;
use parking_lot::Mutex;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::base::{NodeId, StableMap};
use crate::codec::own::encode;
use crate::codec::{DecodeError, EncodeError, decode};
use crate::net::limits::KNOWN_NODES_MAX;
use crate::net::wire::Member;

/// Encodes each item with its length (u16, big-endian) in front.
///
/// The codec checks every identity before foca sees it. Otherwise foca would declare a newer incarnation of this node
/// down, and would accept any number of nodes.
pub(super) struct GossipCodec {
    me: Member,
    observed: Arc<Mutex<Observed>>,
}

/// The identities that the codec has seen.
#[derive(Default)]
pub(crate) struct Observed {
    /// The nodes that foca may know, by name, with their last incarnations. The membership task removes the names that foca has
    /// forgotten.
    pub(crate) known: StableMap<NodeId, u64>,
    /// A newer incarnation of this node.
    pub(super) newer_self: Option<Member>,
    /// The nodes that the last packet reported as alive.
    pub(super) reported_alive: Vec<Member>,
}

/// The reason why an item is refused.
#[derive(Debug, thiserror::Error)]
pub(super) enum GossipError {
    #[error(transparent)]
    Encode(#[from] EncodeError),
    #[error(transparent)]
    Decode(#[from] DecodeError),
    #[error("the packet has no room for {bytes} more bytes")]
    NoRoom { bytes: usize },
    #[error("the packet ends within an item")]
    Truncated,
    #[error("the packet names an unknown node, and this node already knows {KNOWN_NODES_MAX}, its limit")]
    TooManyNodes,
    #[error("{newer} is a newer incarnation of this node")]
    NewerIncarnation { newer: Member },
}

impl GossipCodec {
    pub(super) fn new(me: Member, observed: Arc<Mutex<Observed>>) -> Self {
        Self { me, observed }
    }

    fn observe(&self, member: &Member) -> Result<(), GossipError> {
        let mut observed = self.observed.lock();
        if member.id == self.me.id && member.incarnation > self.me.incarnation {
            observed.newer_self = Some(member.clone());
            return Err(GossipError::NewerIncarnation { newer: member.clone() });
        }
        let full = observed.known.len() >= KNOWN_NODES_MAX;
        match observed.known.get_mut(&member.id) {
            Some(last) => *last = member.incarnation.max(*last),
            None if full => return Err(GossipError::TooManyNodes),
            None => drop(observed.known.insert(member.id.clone(), member.incarnation)),
        }
        Ok(())
    }
}

impl foca::Codec<Member> for GossipCodec {
    type Error = GossipError;

    fn encode_header(&mut self, header: &Header<Member>, buf: impl BufMut) -> Result<(), GossipError> {
        put(header, buf)
    }

    fn decode_header(&mut self, buf: impl Buf) -> Result<Header<Member>, GossipError> {
        let header: Header<Member> = get(buf)?;
        self.observe(&header.src)?;
        Ok(header)
    }

    fn encode_member(&mut self, member: &foca::Member<Member>, buf: impl BufMut) -> Result<(), GossipError> {
        put(member, buf)
    }

    fn decode_member(&mut self, buf: impl Buf) -> Result<foca::Member<Member>, GossipError> {
        let member: foca::Member<Member> = get(buf)?;
        self.observe(member.id())?;
        if member.state() != foca::State::Down {
            let mut observed = self.observed.lock();
            observed.reported_alive.push(member.id().clone());
        }
        Ok(member)
    }
}

fn put(item: &impl Serialize, mut buf: impl BufMut) -> Result<(), GossipError> {
    let bytes = encode(item)?;
    let length = u16::try_from(bytes.len()).ok().filter(|_| bytes.len() + 2 <= buf.remaining_mut());
    buf.put_u16(length.ok_or(GossipError::NoRoom { bytes: bytes.len() })?);
    buf.put_slice(&bytes);
    Ok(())
}

fn get<T: DeserializeOwned>(mut buf: impl Buf) -> Result<T, GossipError> {
    if buf.remaining() < 2 {
        return Err(GossipError::Truncated);
    }
    let length = usize::from(buf.get_u16());
    let item = decode(buf.chunk().get(..length).ok_or(GossipError::Truncated)?)?;
    buf.advance(length);
    Ok(item)
}

#[cfg(test)]
mod tests {
    use foca::{Codec, Message};

    use super::*;
    use crate::net::wire::Role;

    fn member(id: &str, incarnation: u64) -> Member {
        Member::new(id.into(), incarnation, "h:1", Role::Replica)
    }

    fn codec() -> GossipCodec {
        GossipCodec::new(member("me", 3), Arc::default())
    }

    #[test]
    fn packets_can_be_encoded_and_decoded_and_truncated_ones_are_refused() {
        let header =
            Header { src: member("a", 1), src_incarnation: 0, dst: member("me", 3), message: Message::<Member>::Feed };
        let mut bytes = Vec::new();
        codec().encode_header(&header, &mut bytes).unwrap();
        codec().encode_member(&foca::Member::alive(member("b", 1)), &mut bytes).unwrap();
        let mut rest = &bytes[..];
        assert_eq!(codec().decode_header(&mut rest).unwrap(), header);
        assert_eq!(codec().decode_member(&mut rest).unwrap().id(), &member("b", 1));
        assert!(rest.is_empty());
        for end in 0..header_bytes(&bytes) {
            assert!(codec().decode_header(&bytes[..end]).is_err());
        }
    }

    fn header_bytes(bytes: &[u8]) -> usize {
        2 + usize::from(u16::from_be_bytes([bytes[0], bytes[1]]))
    }

    #[test]
    fn an_item_that_does_not_fit_leaves_no_bytes() {
        let mut small = Vec::new();
        let error = codec().encode_member(&foca::Member::alive(member("b", 1)), (&mut small).limit(5));
        assert!(matches!(error, Err(GossipError::NoRoom { .. })) && small.is_empty());
    }

    #[test]
    fn a_newer_incarnation_of_this_node_is_detected() {
        let mut bytes = Vec::new();
        codec().encode_member(&foca::Member::alive(member("me", 4)), &mut bytes).unwrap();
        let mut codec = codec();
        assert!(matches!(codec.decode_member(&bytes[..]), Err(GossipError::NewerIncarnation { .. })));
        assert_eq!(codec.observed.lock().newer_self, Some(member("me", 4)));
    }

    #[test]
    fn the_number_of_known_names_is_limited() {
        let codec = codec();
        let taken = (0..2 * KNOWN_NODES_MAX).filter(|n| codec.observe(&member(&n.to_string(), 1)).is_ok()).count();
        assert_eq!(taken, KNOWN_NODES_MAX);
    }
}

//! The decoders of messages between clients and nodes, and of messages about clients between nodes.

use bytes::Bytes;

use super::whole::{check_body, check_round_trip, encoded};
use crate::actor::remote::Address;
use crate::base::{GroupId, NodeKey};
use crate::entity::{CallCount, Declaration, Leading, SentCalls};
use crate::net::{Departed, Envelope, Kind, Member, News, Relayed, Role};
use crate::node::{ClientMessage, GatewayMessage, LookupResult, LookupTarget, RecoverGroupError, decode_control};
use crate::raft::LeaderId;

/// Decodes a message between a client and a node, or a message of a node about a client.
pub fn client_word(bytes: &[u8]) -> bool {
    let news = check_body(bytes, |bytes| crate::codec::decode::<News>(bytes).ok(), encoded);
    let departed = check_body(bytes, |bytes| crate::codec::decode::<Departed>(bytes).ok(), encoded);
    let question = check_body(bytes, |bytes| decode_control::<ClientMessage>(bytes).ok(), encoded);
    let answer = check_body(bytes, |bytes| decode_control::<GatewayMessage>(bytes).ok(), encoded);
    news || departed || question || answer
}

/// Decodes a frame that is relayed between a client and a node. Any bytes may follow the header, because they are the relayed
/// frame.
pub fn relayed(bytes: &[u8]) -> bool {
    let read = |bytes: &[u8]| Envelope::read(Bytes::copy_from_slice(bytes));
    let envelope = check_round_trip(bytes, read, |Envelope { peer, kind, body }| {
        let mut out = Vec::new();
        Envelope::write(*peer, *kind, &mut out, |out| out.extend_from_slice(body));
        out
    });
    let read = |bytes: &[u8]| Relayed::read(Bytes::copy_from_slice(bytes));
    let relayed = check_round_trip(bytes, read, |Relayed { client, nonce, inward, kind, body }| {
        let mut out = Vec::new();
        Relayed::write((*client, *nonce), *inward, *kind, &mut out, |out| out.extend_from_slice(body));
        out
    });
    envelope || relayed
}

pub(super) fn messages() -> Vec<Vec<u8>> {
    let member = Member::new("a".into(), 1, "a:8001", Role::Replica);
    let key = member.key;
    let news = [
        News::All { members: vec![member.clone()], linked: vec![key] },
        News::Up(member),
        News::Down(key),
        News::Linked(key),
        News::Unlinked(key),
        News::LinkTimeout(1_500),
    ];
    let questions = [
        ClientMessage::Hello { origin: NodeKey(9) },
        ClientMessage::Find { id: 1, sought: LookupTarget::Actor("room".to_owned()), within_ms: 5_000 },
        ClientMessage::Find { id: 2, sought: LookupTarget::Type("account".to_owned()), within_ms: 0 },
        ClientMessage::RecoverGroup { id: 1, group: GroupId(3) },
        ClientMessage::ListGroups { id: 1 },
        ClientMessage::Calls(SentCalls {
            counts: vec![((7, 300), CallCount { times: vec![0, 300], failures: [1, 0, 0, 0, 0, 2] })],
            overloaded: vec![((7, "alice".into()), 1)],
        }),
    ];
    let declaration = Declaration {
        name: "account".to_owned(),
        actor: "bank.Account".to_owned(),
        shards: 100,
        single: false,
        store: Some("ledger".to_owned()),
        state: Vec::new(),
        schemas: Default::default(),
    };
    let address = Address { node: key, number: 7, actor: "chat.Room".into(), name: Some("room".into()) };
    let leader = LeaderId { term: 4, node: key };
    let found =
        [LookupResult::Actor(address), LookupResult::Type(declaration), LookupResult::Nothing, LookupResult::TooMany];
    let mut answers = vec![
        GatewayMessage::Welcome { cluster_id: u64::MAX, groups: 12 },
        GatewayMessage::Leading(vec![Leading { group: GroupId(3), leader, epoch: 2, open: true }]),
        GatewayMessage::Level(1),
        GatewayMessage::TakesCalls,
        GatewayMessage::Groups { id: 1, groups: vec![GroupId::META, GroupId(300)] },
        GatewayMessage::Patience { millis: 9_000 },
        GatewayMessage::GroupRecovered { id: 1, recovered: Err(RecoverGroupError::NotLost { group: GroupId(3) }) },
    ];
    answers.extend(found.map(|found| GatewayMessage::LookupResult { id: 1, found }));
    let mut messages: Vec<_> = news.iter().map(encoded).collect();
    messages.push(encoded(&Departed { client: NodeKey(9), nonce: 3 }));
    messages.extend(questions.iter().map(encoded));
    messages.extend(answers.iter().map(encoded));
    messages
}

pub(super) fn frames() -> Vec<Vec<u8>> {
    let mut envelope = Vec::new();
    Envelope::write(NodeKey(9), Kind::CALL, &mut envelope, |out| out.extend_from_slice(b"message"));
    let relayed = [true, false].map(|inward| {
        let mut out = Vec::new();
        Relayed::write((NodeKey(9), 3), inward, Kind::CALL, &mut out, |out| out.extend_from_slice(b"message"));
        out
    });
    [envelope].into_iter().chain(relayed).collect()
}

//! The decoders of the link layer.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use tokio::io::{AsyncRead, ReadBuf};

use super::whole::{check_body, encoded};
use crate::base::NodeKey;
use crate::codec::decode;
use crate::net::wire::{
    FRAME_BYTES_MAX, Features, FrameReader, Hello, Kind, Labels, Member, NONCE_BYTES, PREFACE_FRAME_BYTES, Preface,
    Purpose, Reason, Role, Versions, append, compress, decompress,
};

/// Decodes the bytes of a connection as frames, up to the first error or the end.
///
/// Asserts that the frames do not depend on how the bytes are split into reads, and that the encoded frames equal the original
/// bytes.
pub fn frame(bytes: &[u8]) -> bool {
    let frames = read(bytes, bytes.len());
    let piece = bytes.first().map_or(1, |first| usize::from(first % 7) + 1);
    assert!(frames == read(bytes, piece), "reads of {piece} bytes give different frames for {bytes:?}");
    let mut together = Vec::new();
    for (kind, body) in &frames {
        assert!(body.len() <= FRAME_BYTES_MAX, "the reader accepted a frame of {} bytes", body.len());
        let appended = append(&mut together, *kind, FRAME_BYTES_MAX, |out| out.extend_from_slice(body));
        assert!(appended.is_ok(), "cannot encode a frame that was received: {appended:?}");
    }
    assert!(bytes.starts_with(&together), "the frames of {bytes:?} are encoded as {together:?}");
    !frames.is_empty()
}

/// Decodes a message of the handshake: a preface, a hello, a refusal, or a welcome.
pub fn handshake(bytes: &[u8]) -> bool {
    let preface = <&[u8; PREFACE_FRAME_BYTES]>::try_from(bytes).ok().and_then(|bytes| Preface::decode(bytes).ok());
    if let Some(preface) = preface {
        assert_eq!(preface.encode()[..], *bytes, "a preface has only one encoding");
    }
    let hello = check_body(bytes, |bytes| decode::<Hello>(bytes).ok(), encoded);
    let refusal = check_body(bytes, |bytes| decode::<Reason>(bytes).ok(), encoded);
    if let Ok(refusal) = decode::<Reason>(bytes) {
        // Both sides log the refusal.
        let logged = (refusal.clone().at_dialler().to_string(), refusal.at_acceptor().to_string());
        assert!(!logged.0.is_empty() && !logged.1.is_empty());
    }
    let welcome = check_body(bytes, |bytes| decode::<Member>(bytes).ok(), encoded);
    preface.is_some() || hello || refusal || welcome
}

/// Decodes the body of a compressed frame.
///
/// Asserts that the expanded frame does not exceed the size limit. The round trip compares expanded frames, because the same
/// frame can be compressed in several ways.
pub fn compressed(bytes: &[u8]) -> bool {
    let Ok((kind, body)) = decompress(bytes, FRAME_BYTES_MAX) else { return false };
    assert!(body.len() <= FRAME_BYTES_MAX && kind != Kind::COMPRESSED, "{} bytes of {kind:?}", body.len());
    if let Some(compressed_frames) = compress(kind, &body) {
        let again = decompress(&compressed_frames, FRAME_BYTES_MAX).ok();
        assert!(again == Some((kind, body)), "the frame in {bytes:?} changes when it is compressed again");
    }
    true
}

/// Decodes and handles a packet of the membership protocol, as a member does.
pub fn gossip(bytes: &[u8]) -> bool {
    crate::net::accepts_gossip(bytes)
}

fn read(bytes: &[u8], piece: usize) -> Vec<(Kind, Bytes)> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
    assert!(runtime.is_ok(), "cannot create a runtime: {:?}", runtime.as_ref().err());
    let Ok(runtime) = runtime else { return Vec::new() };
    runtime.block_on(async {
        let mut reader = FrameReader::new(Pieces { rest: bytes, piece: piece.max(1) }, FRAME_BYTES_MAX);
        let mut frames = Vec::new();
        while let Ok(Some(frame)) = reader.next(Duration::MAX).await {
            frames.push(frame);
        }
        frames
    })
}

/// A connection that returns at most `piece` bytes per read.
struct Pieces<'a> {
    rest: &'a [u8],
    piece: usize,
}

impl AsyncRead for Pieces<'_> {
    fn poll_read(mut self: Pin<&mut Self>, _: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<std::io::Result<()>> {
        let count = self.piece.min(self.rest.len()).min(buf.remaining());
        let (now, later) = self.rest.split_at(count);
        buf.put_slice(now);
        self.rest = later;
        Poll::Ready(Ok(()))
    }
}

pub(super) fn frames() -> Vec<Vec<u8>> {
    let mut out = Vec::new();
    for (kind, body) in [(Kind::PING, &b""[..]), (Kind::RAFT, b"consensus"), (Kind(99), b"?")] {
        let appended = append(&mut out, kind, FRAME_BYTES_MAX, |out| out.extend_from_slice(body));
        assert!(appended.is_ok());
    }
    vec![out]
}

pub(super) fn compressed_frames() -> Vec<Vec<u8>> {
    let bodies = [b"a flight, and another, ".repeat(20), vec![7; 3_000]];
    bodies.iter().filter_map(|body| compress(Kind::ENTITY, body)).collect()
}

pub(super) fn messages() -> Vec<Vec<u8>> {
    let member = |id: &str, incarnation| Member::new(id.into(), incarnation, format!("{id}:8001"), Role::Observer);
    let hello = |purpose| Hello { cluster_name: "bank".to_owned(), member: member("a", 1), purpose };
    let hellos = [
        hello(Purpose::Ask),
        hello(Purpose::Check),
        hello(Purpose::Link { to: NodeKey(9), nonce: 300 }),
        hello(Purpose::Bulk { to: NodeKey(9), nonce: 7 }),
        hello(Purpose::Direct { nonce: 7 }),
        hello(Purpose::Question),
    ];
    let (old, new) = (Box::new(member("b", 1)), Box::new(member("b", 2)));
    let refusals = [
        Reason::ClusterName { yours: "bank".to_owned(), mine: "shop".to_owned() },
        Reason::OtherNode { wanted: NodeKey(9), mine: new.clone() },
        Reason::Superseded { yours: old.clone(), newest: new },
        Reason::StaleLink,
        Reason::Leaving,
        Reason::TooManyPeers { max: 1_024 },
        Reason::TooManyClients { max: 1_024 },
        Reason::Unreachable { yours: old, why: "connection refused".to_owned() },
        Reason::WrongDialler,
        Reason::Busy,
        Reason::OtherCluster { yours: Some(5), mine: 6 },
        Reason::OnlyClient,
    ];
    let preface = Preface::new(Versions { newest: 3, oldest: 2 }, Features(3), Features(1), [7; NONCE_BYTES]);
    let mut messages: Vec<_> = hellos.iter().map(encoded).collect();
    messages.extend(refusals.iter().map(encoded));
    messages.push(preface.encode().to_vec());
    messages.push(encoded(&member("c", 3)));
    let labels = Labels {
        roles: ["frontend".to_owned(), "canary".to_owned()].into(),
        metadata: [("zone".to_owned(), "eu-1".to_owned())].into(),
    };
    messages.push(encoded(&member("d", 4).with_labels(labels)));
    messages
}

//! A test peer that is not a real node. It runs the handshake by hand, and is accepted as a node.

use bytes::Bytes;
use tokio::net::TcpListener;
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

use super::support::{DEADLINE, Node, say_hello, trust};
use crate::base::NodeKey;
use crate::net::transport::{AcceptedConnection, DialledConnection, acceptor_handshake};
use crate::net::trust::HandshakeStream;
use crate::net::wire::{HandshakeError, Hello, Purpose, Versions, append};
use crate::net::{Cluster, Kind, Member, Role};

/// A test peer that dials a node and can be dialled.
pub(super) struct TestPeer {
    pub(super) member: Member,
    _answers: AbortOnDropHandle<()>,
}

impl TestPeer {
    /// Creates a peer whose key is smaller than the node's, so that the peer dials.
    pub(super) async fn for_node(node: &Node) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let addr = listener.local_addr().unwrap().to_string();
        let member = peer_at(&addr, |key| key < node.key());
        let me = member.clone();
        let answers = async move {
            loop {
                let (stream, _) = listener.accept().await.unwrap();
                let trust = trust(None, Versions::CURRENT);
                // A dialler that has disconnected already needs no answer.
                if let Ok(mut accepted) = acceptor_handshake(HandshakeStream::plain(Box::new(stream)), &trust).await {
                    let _ = accepted.welcome(&me, None).await;
                }
            }
        };
        Self { member, _answers: AbortOnDropHandle::new(tokio::spawn(answers)) }
    }

    pub(super) async fn lane(&self, node: &Cluster, purpose: Purpose) -> Result<DialledConnection, HandshakeError> {
        lane(node, &self.member, purpose).await
    }

    /// Opens a link with the node, on which nothing has been sent yet.
    pub(super) async fn link(&self, node: &Cluster, nonce: u64) -> TestLink {
        let to = node.me().key;
        let control = self.lane(node, Purpose::Link { to, nonce }).await.unwrap();
        TestLink { control, bulk: self.lane(node, Purpose::Bulk { to, nonce }).await.unwrap() }
    }
}

pub(super) fn peer_at(addr: &str, fits: impl Fn(NodeKey) -> bool) -> Member {
    let name = format!("stranger at {addr}");
    let incarnations = (1..).map(|incarnation| Member::new(name.as_str().into(), incarnation, addr, Role::Replica));
    incarnations.into_iter().find(|member| fits(member.key)).unwrap()
}

pub(super) async fn lane(
    node: &Cluster,
    member: &Member,
    purpose: Purpose,
) -> Result<DialledConnection, HandshakeError> {
    let hello = Hello { cluster_name: "bank".into(), member: member.clone(), purpose };
    say_hello(&node.me().addr, &trust(None, Versions::CURRENT), &hello).await
}

/// The test peer's side of a link with a node.
pub(super) struct TestLink {
    pub(super) control: DialledConnection,
    pub(super) bulk: DialledConnection,
}

/// Returns the next frame that is neither a ping nor a mark.
pub(super) async fn next(lane: &mut DialledConnection) -> Option<(Kind, Bytes)> {
    loop {
        match lane.reader.next(DEADLINE).await.ok()? {
            Some((Kind::PING | Kind::MARK, _)) => {}
            frame => return frame,
        }
    }
}

pub(super) fn ping() -> Vec<u8> {
    let mut ping = Vec::new();
    append(&mut ping, Kind::PING, 0, |_| {}).unwrap();
    ping
}

pub(super) async fn accept(listener: &TcpListener) -> Result<AcceptedConnection, HandshakeError> {
    let (stream, _) = timeout(DEADLINE, listener.accept()).await.expect("a connection").unwrap();
    acceptor_handshake(HandshakeStream::plain(Box::new(stream)), &trust(None, Versions::CURRENT)).await
}

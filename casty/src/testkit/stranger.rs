//! A network peer that is not a node. Tests use it to send arbitrary bytes to a node.

use std::io;
use std::net::IpAddr;
use std::time::Duration;

use serde::Serialize;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio_util::task::AbortOnDropHandle;

use crate::base::NodeKey;
use crate::net::wire::{
    Channel, Exchange, FRAME_BYTES_MAX, Features, FrameReader, HANDSHAKE_BYTES_MAX, HandshakeError, Hello, NONCE_BYTES,
    PREFACE_FRAME_BYTES, Preface, Purpose, Side, Versions, append,
};
use crate::net::{Kind, Member, Role};

/// A connection to a node from a peer that is not a node.
pub struct Stranger {
    stream: TcpStream,
    /// The rest of the link, if the node has accepted the stranger as a peer.
    link: Option<Link>,
}

/// The parts of a link besides its control lane.
struct Link {
    /// The bulk lane, which only carries pings.
    bulk: TcpStream,
    /// The task that accepts connections from the node. A node only accepts peers to which it can connect.
    _acceptor: AbortOnDropHandle<()>,
}

impl Stranger {
    /// Connects to a node and sends nothing.
    pub async fn connect(addr: &str) -> io::Result<Self> {
        let stream = TcpStream::connect(addr).await?;
        stream.set_nodelay(true)?;
        Ok(Self { stream, link: None })
    }

    /// Connects to a node from the local address `from` and sends nothing.
    pub async fn connect_from(from: IpAddr, addr: &str) -> io::Result<Self> {
        let socket = if from.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
        socket.bind((from, 0).into())?;
        let stream = socket.connect(addr.parse().map_err(io::Error::other)?).await?;
        Ok(Self { stream, link: None })
    }

    /// Connects to a node and completes the handshake as the peer `name`. The node then reads all further bytes as frames.
    pub async fn link(addr: &str, cluster_name: &str, name: &str) -> io::Result<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let here = listener.local_addr()?.to_string();
        let member = |incarnation| Member::new(name.into(), incarnation, here.clone(), Role::Observer);
        let hello =
            |member: &Member, purpose| Hello { cluster_name: cluster_name.to_owned(), member: member.clone(), purpose };
        let to = Self::connect(addr).await?.greet(&hello(&member(1), Purpose::Check)).await?;
        // Of two nodes, the one with the smaller key opens the link.
        let member = (1..).map(member).find(|member| member.key < to).ok_or(io::ErrorKind::NotFound)?;
        let acceptor = AbortOnDropHandle::new(tokio::spawn(accept_all(listener, member.clone())));
        let mut linked = Self::connect(addr).await?;
        linked.greet(&hello(&member, Purpose::Link { to, nonce: 1 })).await?;
        let mut bulk = Self::connect(addr).await?;
        bulk.greet(&hello(&member, Purpose::Bulk { to, nonce: 1 })).await?;
        linked.link = Some(Link { bulk: bulk.stream, _acceptor: acceptor });
        Ok(linked)
    }

    /// Returns the first bytes that a connecting peer sends.
    pub fn preface() -> Vec<u8> {
        preface().encode().to_vec()
    }

    /// Returns the bytes of a hello in which the peer `name` asks the node for its identity.
    pub fn hello(cluster_name: &str, name: &str) -> io::Result<Vec<u8>> {
        // No process listens on this address, so a connection attempt of the node fails immediately.
        let member = Member::new(name.into(), 1, "127.0.0.1:1", Role::Observer);
        encoded(&Hello { cluster_name: cluster_name.to_owned(), member, purpose: Purpose::Ask })
    }

    /// Sends a preface, and then a hello with these bytes and a valid proof for them. The bytes need not be a valid hello.
    pub async fn say(&mut self, hello: &[u8]) -> io::Result<()> {
        self.introduce(hello).await.map(drop)
    }

    /// Writes raw bytes. If there is a link, they go to its control lane.
    pub async fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        if let Some(Link { bulk, .. }) = &mut self.link {
            bulk.write_all(&framed(Kind::PING, &[])?).await?;
        }
        self.stream.write_all(bytes).await
    }

    /// Writes a frame.
    pub async fn frame(&mut self, kind: Kind, body: &[u8]) -> io::Result<()> {
        self.write(&framed(kind, body)?).await
    }

    /// Waits until the node closes the connection. Discards everything that the node sends before.
    pub async fn closed(&mut self) {
        let mut unread = [0; 1024];
        while self.stream.read(&mut unread).await.is_ok_and(|count| count > 0) {}
    }

    async fn greet(&mut self, hello: &Hello) -> io::Result<NodeKey> {
        let mut exchange = self.introduce(&encoded(hello)?).await?;
        // The reader may buffer bytes after the reply. They are lost when it is dropped, but a stranger does not need them.
        let mut reader = FrameReader::new(&mut self.stream, HANDSHAKE_BYTES_MAX);
        match reader.next(Duration::MAX).await.map_err(io::Error::other)? {
            Some((Kind::WELCOME, body)) => {
                let member = exchange.check(Kind::WELCOME, &body).map_err(io::Error::other)?;
                crate::codec::decode::<Member>(member).map(|member| member.key).map_err(io::Error::other)
            }
            Some((kind, _)) => Err(io::Error::other(format!("the node replied with a frame of {kind:?}"))),
            None => Err(io::Error::other(HandshakeError::Closed)),
        }
    }

    async fn introduce(&mut self, hello: &[u8]) -> io::Result<Exchange> {
        let (ours, mut theirs) = (preface(), [0; PREFACE_FRAME_BYTES]);
        self.write(&ours.encode()).await?;
        self.stream.read_exact(&mut theirs).await?;
        let theirs = Preface::decode(&theirs).map_err(io::Error::other)?;
        let mut exchange = begin(Side::Dialler, &ours, &theirs)?;
        let body = exchange.prove(Kind::HELLO, hello);
        self.frame(Kind::HELLO, &body).await?;
        Ok(exchange)
    }
}

/// Returns the preface of a stranger. It always has the same nonce, because each test connection has only one handshake.
fn preface() -> Preface {
    Preface::new(Versions::CURRENT, Features::default(), Features::default(), [7; NONCE_BYTES])
}

fn begin(side: Side, ours: &Preface, theirs: &Preface) -> io::Result<Exchange> {
    Exchange::begin(side, None, Channel::default(), ours, theirs).map_err(io::Error::other)
}

/// Accepts all connections and replies to their handshakes as `me`.
async fn accept_all(listener: TcpListener, me: Member) {
    while let Ok((stream, _)) = listener.accept().await {
        // The reply fails if the peer has closed the connection. It does not need one then.
        let _ = welcome(stream, &me).await;
    }
}

async fn welcome(mut stream: TcpStream, me: &Member) -> io::Result<()> {
    let (ours, mut theirs) = (preface(), [0; PREFACE_FRAME_BYTES]);
    stream.read_exact(&mut theirs).await?;
    stream.write_all(&ours.encode()).await?;
    let mut exchange = begin(Side::Acceptor, &ours, &Preface::decode(&theirs).map_err(io::Error::other)?)?;
    let mut reader = FrameReader::new(&mut stream, HANDSHAKE_BYTES_MAX);
    let (kind, hello) =
        reader.next(Duration::MAX).await.map_err(io::Error::other)?.ok_or(io::ErrorKind::UnexpectedEof)?;
    exchange.check(kind, &hello).map_err(io::Error::other)?;
    let body = exchange.prove(Kind::WELCOME, &encoded(me)?);
    stream.write_all(&framed(Kind::WELCOME, &body)?).await
}

fn encoded(message: &impl Serialize) -> io::Result<Vec<u8>> {
    crate::codec::own::encode(message).map_err(io::Error::other)
}

fn framed(kind: Kind, body: &[u8]) -> io::Result<Vec<u8>> {
    let mut frame = Vec::new();
    append(&mut frame, kind, FRAME_BYTES_MAX, |out| out.extend_from_slice(body))
        .map_err(|error| io::Error::other(error.to_string()))?;
    Ok(frame)
}

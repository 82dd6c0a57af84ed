//! Test nodes that record all frames and events, and networks that can be broken.

use std::collections::HashSet;
use std::io;
use std::ops::{Deref, DerefMut};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};

use crate::base::NodeKey;
pub(crate) use crate::net::MemoryNet;
use crate::net::transport::{DialledConnection, dialler_handshake};
use crate::net::trust::{HandshakeStream, Trust};
use crate::net::wire::{HandshakeError, Hello, Versions};
use crate::net::{
    Cluster, GatewayLink, Inbound, Kind, Listener, Member, Net, PeerEvent, Secret, Settings, Stream, TcpNet, Tls,
};
use crate::net::{ClusterError, Listening};

impl Cluster {
    /// Listens, and starts to look for the other nodes.
    pub(crate) async fn start(
        settings: Settings,
        net: Arc<dyn Net>,
        inbound: Arc<dyn Inbound>,
    ) -> Result<Arc<Self>, ClusterError> {
        Listening::begin(settings, net).await?.start(inbound, |cluster| cluster)
    }
}

pub(super) const DEADLINE: Duration = Duration::from_secs(15);

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Seen {
    Frame(NodeKey, Kind, Bytes),
    Event(PeerEvent),
}

/// Returns a filter for the bodies of frames.
pub(crate) fn frame(from: NodeKey, of: Kind) -> impl FnMut(&Seen) -> Option<Bytes> {
    move |seen| match seen {
        Seen::Frame(key, kind, body) if (*key, *kind) == (from, of) => Some(body.clone()),
        _ => None,
    }
}

pub(super) struct Recorder(mpsc::UnboundedSender<Seen>);

impl Inbound for Recorder {
    fn frame(&self, from: NodeKey, kind: Kind, body: Bytes) {
        let _ = self.0.send(Seen::Frame(from, kind, body));
    }

    fn event(&self, event: PeerEvent) {
        let _ = self.0.send(Seen::Event(event));
    }
}

pub(crate) struct Node {
    pub(crate) cluster: Arc<Cluster>,
    pub(super) events: Events,
}

pub(super) struct Client {
    pub(super) gateway_link: Arc<GatewayLink>,
    events: Events,
}

/// The recorded frames and events, in order.
pub(crate) struct Events {
    receiver: mpsc::UnboundedReceiver<Seen>,
    unread: Vec<Seen>,
}

impl Node {
    pub(super) async fn start(net: Arc<dyn Net>, settings: Settings) -> Self {
        Self::start_behind(net, settings, |recorder| recorder).await
    }

    /// Starts a node whose events pass through another `Inbound` before they reach the recorder.
    pub(super) async fn start_behind<I: Inbound>(
        net: Arc<dyn Net>,
        settings: Settings,
        inbound: impl FnOnce(Arc<Recorder>) -> Arc<I>,
    ) -> Self {
        let (recorder, events) = Events::new();
        let cluster = Cluster::start(settings, net, inbound(recorder)).await.unwrap();
        Self { cluster, events }
    }

    pub(crate) fn key(&self) -> NodeKey {
        self.cluster.me().key
    }

    pub(super) fn addr(&self) -> String {
        self.cluster.me().addr.clone()
    }
}

impl Client {
    pub(super) fn start(net: Arc<dyn Net>, settings: Settings) -> Self {
        let (recorder, events) = Events::new();
        Self { gateway_link: GatewayLink::start(settings, net, recorder, |link| link).unwrap(), events }
    }

    pub(super) fn key(&self) -> NodeKey {
        self.gateway_link.me().key
    }
}

impl Deref for Node {
    type Target = Events;

    fn deref(&self) -> &Events {
        &self.events
    }
}

impl DerefMut for Node {
    fn deref_mut(&mut self) -> &mut Events {
        &mut self.events
    }
}

impl Deref for Client {
    type Target = Events;

    fn deref(&self) -> &Events {
        &self.events
    }
}

impl DerefMut for Client {
    fn deref_mut(&mut self) -> &mut Events {
        &mut self.events
    }
}

impl Events {
    fn new() -> (Arc<Recorder>, Self) {
        let (sender, receiver) = mpsc::unbounded_channel();
        (Arc::new(Recorder(sender)), Self { receiver, unread: Vec::new() })
    }

    /// Returns everything that was recorded so far and not taken yet.
    pub(super) fn so_far(&mut self) -> &[Seen] {
        while let Ok(seen) = self.receiver.try_recv() {
            self.unread.push(seen);
        }
        &self.unread
    }

    /// Waits for the first recorded item that fits and removes it.
    pub(crate) async fn until<T>(&mut self, what: &str, fits: impl FnMut(&Seen) -> Option<T>) -> T {
        self.within(DEADLINE, fits)
            .await
            .unwrap_or_else(|| panic!("{what}: not received; unread are {:?}", self.unread))
    }

    pub(super) async fn within<T>(&mut self, max: Duration, mut fits: impl FnMut(&Seen) -> Option<T>) -> Option<T> {
        if let Some((at, found)) = self.unread.iter().enumerate().find_map(|(at, seen)| Some((at, fits(seen)?))) {
            self.unread.remove(at);
            return Some(found);
        }
        let more = async {
            loop {
                let seen = self.receiver.recv().await?;
                match fits(&seen) {
                    Some(found) => return Some(found),
                    None => self.unread.push(seen),
                }
            }
        };
        timeout(max, more).await.ok().flatten()
    }

    pub(super) async fn expect_event(&mut self, event: PeerEvent) {
        let what = format!("{event:?}");
        let event = Seen::Event(event);
        self.until(&what, |seen| (*seen == event).then_some(())).await;
    }

    pub(super) async fn up(&mut self, other: NodeKey) -> Member {
        self.until("member up", |seen| match seen {
            Seen::Event(PeerEvent::MemberUp(member)) if member.key == other => Some(member.clone()),
            _ => None,
        })
        .await
    }

    pub(super) async fn down(&mut self, other: NodeKey) -> Member {
        self.until("member down", |seen| match seen {
            Seen::Event(PeerEvent::MemberDown(member)) if member.key == other => Some(member.clone()),
            _ => None,
        })
        .await
    }
}

pub(super) fn settings(node: &str, seeds: &[String]) -> Settings {
    let mut settings = Settings::new("bank", "127.0.0.1:0");
    settings.tls = Some(Tls::insecure());
    settings.node_id = Some(node.into());
    settings.seeds = seeds.to_vec();
    settings.seed = node.bytes().map(u64::from).sum();
    settings
}

/// Returns what a test peer uses in a handshake, with the secret if it knows one.
pub(super) fn trust(secret: Option<&str>, versions: Versions) -> Trust {
    let mut settings = settings("stranger", &[]);
    (settings.secret, settings.versions) = (secret.map(Secret::new), versions);
    Trust::new(&settings).unwrap()
}

/// Connects to a node as a test peer and runs the handshake.
pub(super) async fn say_hello(addr: &str, trust: &Trust, hello: &Hello) -> Result<DialledConnection, HandshakeError> {
    say_hello_on(&TcpNet, addr, trust, hello, None).await
}

/// Connects to a node on any network, as a test peer that belongs to this cluster.
pub(super) async fn say_hello_on(
    net: &dyn Net,
    addr: &str,
    trust: &Trust,
    hello: &Hello,
    cluster_id: Option<u64>,
) -> Result<DialledConnection, HandshakeError> {
    dialler_handshake(HandshakeStream::plain(net.connect(addr).await?), trust, hello, cluster_id).await
}

/// Starts nodes, the first of which is the seed of the others. Waits until each has links with all others.
pub(crate) async fn mesh(net: Arc<dyn Net>, names: &[&str]) -> Vec<Node> {
    let mut nodes = vec![Node::start(net.clone(), settings(names[0], &[])).await];
    let seeds = [nodes[0].addr()];
    for name in &names[1..] {
        nodes.push(Node::start(net.clone(), settings(name, &seeds)).await);
    }
    full_mesh(&mut nodes).await;
    nodes
}

pub(super) async fn full_mesh(nodes: &mut [Node]) {
    let keys: Vec<NodeKey> = nodes.iter().map(Node::key).collect();
    for node in nodes {
        let me = node.key();
        for other in keys.iter().copied().filter(|other| *other != me) {
            node.up(other).await;
            node.expect_event(PeerEvent::LinkUp(other)).await;
        }
        let mut all = keys.clone();
        let mut seen: Vec<NodeKey> = node.cluster.members().iter().map(|member| member.key).collect();
        all.sort();
        seen.sort();
        assert_eq!(seen, all);
    }
}

pub(super) fn tcp() -> Arc<dyn Net> {
    super::open_files::allow_more();
    Arc::new(TcpNet)
}

/// Wraps another network, whose connections can be broken.
pub(super) struct FaultyNet {
    inner: Arc<dyn Net>,
    blocked: Mutex<HashSet<String>>,
    dialled: Mutex<Vec<(String, CancellationToken, Arc<AtomicBool>)>>,
}

impl FaultyNet {
    pub(super) fn new(inner: Arc<dyn Net>) -> Arc<Self> {
        Arc::new(Self { inner, blocked: Mutex::default(), dialled: Mutex::default() })
    }

    /// Breaks all connections that were dialled to the address.
    pub(super) fn cut(&self, addr: &str) {
        for (to, cut, _) in self.dialled.lock().iter() {
            if to == addr {
                cut.cancel();
            }
        }
    }

    /// Makes all connections that were dialled to the address accept bytes without delivering them.
    pub(super) fn swallow(&self, addr: &str) {
        for (to, _, lost) in self.dialled.lock().iter() {
            lost.fetch_or(to == addr, Ordering::Relaxed);
        }
        self.blocked.lock().insert(addr.to_owned());
    }

    /// Breaks all connections that were dialled to the address, and prevents new ones.
    pub(super) fn block(&self, addr: &str) {
        self.blocked.lock().insert(addr.to_owned());
        self.cut(addr);
    }

    pub(super) fn unblock(&self, addr: &str) {
        self.blocked.lock().remove(addr);
    }
}

impl Net for FaultyNet {
    fn bind<'a>(&'a self, addr: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        self.inner.bind(addr)
    }

    fn connect<'a>(&'a self, addr: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Stream>>> {
        async move {
            if self.blocked.lock().contains(addr) {
                return Err(io::ErrorKind::HostUnreachable.into());
            }
            let (io, cut) = (self.inner.connect(addr).await?, CancellationToken::new());
            let lost = Arc::<AtomicBool>::default();
            self.dialled.lock().push((addr.to_owned(), cut.clone(), lost.clone()));
            Ok(Box::new(Breakable { io, cut: Box::pin(cut.cancelled_owned()), lost }) as Box<dyn Stream>)
        }
        .boxed()
    }
}

struct Breakable {
    io: Box<dyn Stream>,
    cut: Pin<Box<WaitForCancellationFutureOwned>>,
    lost: Arc<AtomicBool>,
}

impl Breakable {
    fn check(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        match self.cut.as_mut().poll(cx) {
            Poll::Ready(()) => Err(io::ErrorKind::ConnectionReset.into()),
            Poll::Pending => Ok(()),
        }
    }
}

impl Stream for Breakable {}

impl AsyncRead for Breakable {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        self.check(cx)?;
        Pin::new(&mut self.io).poll_read(cx, buf)
    }
}

impl AsyncWrite for Breakable {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.check(cx)?;
        if self.lost.load(Ordering::Relaxed) {
            return Poll::Ready(Ok(buf.len()));
        }
        Pin::new(&mut self.io).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}

//! A network in memory, without delay, that counts its bytes.

use std::collections::HashMap;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, AtomicU64, Ordering};
use std::task::{Context, Poll, ready};

use casty::cluster::{Listener, Net, Stream};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, DuplexStream, ReadBuf, duplex};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

/// The port of all nodes that have a host name of their own.
pub const PORT: u16 = 7000;

/// The bytes that a connection holds in each direction.
const BUFFER_BYTES: usize = 256 << 10;

#[derive(Default)]
pub(crate) struct MemoryNet {
    listeners: Mutex<HashMap<String, UnboundedSender<Counted>>>,
    sent: Arc<AtomicU64>,
    /// How many listeners have asked for any port.
    chosen_ports: AtomicU16,
}

impl MemoryNet {
    /// Returns the network of this thread's test, if its clock is paused. That clock would pass all timeouts while a socket is awaited.
    pub(crate) fn of_paused_test() -> Option<Arc<Self>> {
        thread_local!(static NET: Arc<MemoryNet> = Arc::default());
        let before = tokio::time::Instant::now();
        let real = std::time::Instant::now();
        while real.elapsed().is_zero() {}
        (tokio::time::Instant::now() == before).then(|| NET.with(Arc::clone))
    }

    /// Returns the bytes that all nodes have sent.
    pub(crate) fn sent(&self) -> u64 {
        self.sent.load(Ordering::Relaxed)
    }
}

impl Net for MemoryNet {
    fn bind<'a>(&'a self, addr: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        let (sender, arrivals) = unbounded_channel();
        let (host, port) = addr.rsplit_once(':').expect("an address with a port");
        let port = match port.parse().expect("a port") {
            0 => PORT + 1 + self.chosen_ports.fetch_add(1, Ordering::Relaxed),
            port => port,
        };
        self.listeners.lock().insert(format!("{host}:{port}"), sender);
        async move { Ok(Box::new(Arrivals(arrivals, port)) as _) }.boxed()
    }

    fn connect<'a>(&'a self, addr: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Stream>>> {
        let [near, far] = <[_; 2]>::from(duplex(BUFFER_BYTES)).map(|stream| Counted(stream, self.sent.clone()));
        let arrived = self.listeners.lock().get(addr).and_then(|listener| listener.send(far).ok());
        async move { arrived.map(|()| Box::new(near) as _).ok_or(io::ErrorKind::ConnectionRefused.into()) }.boxed()
    }
}

struct Arrivals(UnboundedReceiver<Counted>, u16);

impl Listener for Arrivals {
    fn accept(&mut self) -> BoxFuture<'_, io::Result<(Box<dyn Stream>, String)>> {
        async { Ok((Box::new(self.0.recv().await.ok_or(io::ErrorKind::NotConnected)?) as _, "memory".to_owned())) }
            .boxed()
    }

    fn port(&self) -> io::Result<u16> {
        Ok(self.1)
    }
}

struct Counted(DuplexStream, Arc<AtomicU64>);

impl Stream for Counted {}

impl AsyncRead for Counted {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, into)
    }
}

impl AsyncWrite for Counted {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let written = ready!(Pin::new(&mut self.0).poll_write(cx, bytes))?;
        self.1.fetch_add(written as u64, Ordering::Relaxed);
        Poll::Ready(Ok(written))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}

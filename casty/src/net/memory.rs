//! A network in memory for tests. It has no delay, and counts its bytes.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, AtomicU64, Ordering};
use std::task::{Context, Poll, ready};

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, DuplexStream, ReadBuf, duplex};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use super::{Listener, Net, Stream};
use crate::base::StableMap;

/// The first port that a listener gets which asks for any.
const FIRST_CHOSEN_PORT: u16 = 7_001;

/// The bytes that a connection holds in each direction.
const BUFFER_BYTES: usize = 256 << 10;

/// A network in memory, in which any host name can be bound. It works on a paused clock.
#[derive(Debug, Default)]
pub struct MemoryNet {
    listeners: Mutex<StableMap<String, UnboundedSender<Counted>>>,
    sent: Arc<AtomicU64>,
    /// How many listeners have asked for any port.
    chosen_ports: AtomicU16,
}

impl MemoryNet {
    /// Returns the bytes that all nodes have sent.
    pub fn sent(&self) -> u64 {
        self.sent.load(Ordering::Relaxed)
    }

    fn listen(&self, addr: &str) -> Option<Arrivals> {
        let (host, port) = addr.rsplit_once(':')?;
        let port = match port.parse().ok()? {
            0 => FIRST_CHOSEN_PORT.checked_add(self.chosen_ports.fetch_add(1, Ordering::Relaxed))?,
            port => port,
        };
        let (sender, arrivals) = unbounded_channel();
        self.listeners.lock().insert(format!("{host}:{port}"), sender);
        Some(Arrivals(arrivals, port))
    }
}

impl Net for MemoryNet {
    fn bind<'a>(&'a self, addr: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        let listener = self.listen(addr);
        async move { Ok(Box::new(listener.ok_or(io::ErrorKind::AddrNotAvailable)?) as _) }.boxed()
    }

    fn connect<'a>(&'a self, addr: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Stream>>> {
        let (near, far) = duplex(BUFFER_BYTES);
        let near = Counted(near, self.sent.clone());
        let far = Counted(far, self.sent.clone());
        let has_arrived = self.listeners.lock().get(addr).is_some_and(|listener| listener.send(far).is_ok());
        async move { if has_arrived { Ok(Box::new(near) as _) } else { Err(io::ErrorKind::ConnectionRefused.into()) } }
            .boxed()
    }
}

struct Arrivals(UnboundedReceiver<Counted>, u16);

impl Listener for Arrivals {
    fn accept(&mut self) -> BoxFuture<'_, io::Result<(Box<dyn Stream>, String)>> {
        async { Ok((Box::new(self.0.recv().await.ok_or(io::ErrorKind::NotConnected)?) as _, "memory:0".to_owned())) }
            .boxed()
    }

    fn port(&self) -> io::Result<u16> {
        Ok(self.1)
    }
}

#[derive(Debug)]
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

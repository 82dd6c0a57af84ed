//! The interface to the network. Tests use other implementations than TCP.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use tokio::io::{AsyncRead, AsyncWrite, DuplexStream, split};
use tokio::net::{TcpListener, TcpSocket, TcpStream, lookup_host};
use tokio::time::sleep;

/// A network. Addresses have the form `host:port`, and the network defines what a host is.
pub trait Net: Send + Sync + 'static {
    /// Listens on an address. Port 0 selects a free port.
    fn bind<'a>(&'a self, addr: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>>;

    /// Connects to an address. The name is resolved again for each attempt.
    fn connect<'a>(&'a self, addr: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Stream>>>;

    /// Only resolves the name in an address. A node calls this after a failed connection, to find out whether its DNS is the cause. The
    /// default implementation succeeds.
    fn look_up<'a>(&'a self, _addr: &'a str) -> BoxFuture<'a, io::Result<()>> {
        std::future::ready(Ok(())).boxed()
    }

    /// Returns the lookup of the name in an address. Its results are addresses that [`connect`](Self::connect) reaches without a
    /// lookup. Returns `None` if the address has no name, or if `connect` has to get the name itself, which is the default.
    #[doc(hidden)]
    fn addresses_of(&self, _addr: &str) -> Option<BoxFuture<'static, io::Result<Vec<String>>>> {
        None
    }
}

/// A socket that accepts connections.
pub trait Listener: Send {
    /// Returns the next connection, and a name of its other end for the log.
    ///
    /// # Cancel safety
    ///
    /// If the future is dropped, no connection is lost.
    fn accept(&mut self) -> BoxFuture<'_, io::Result<(Box<dyn Stream>, String)>>;

    /// Returns the port of this listener.
    fn port(&self) -> io::Result<u16>;
}

/// A connection that carries bytes in both directions, in order.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin + 'static {
    /// Splits the connection, so that one task can read while another one writes. In the default implementation, each
    /// half waits while the other one uses the connection.
    fn into_halves(self: Box<Self>) -> Halves {
        let (reading, writing) = split(self);
        (Box::new(reading), Box::new(writing))
    }
}

/// The reading half and the writing half of a connection.
pub type Halves = (Box<dyn AsyncRead + Send + Unpin>, Box<dyn AsyncWrite + Send + Unpin>);

impl Stream for DuplexStream {}

impl Stream for TcpStream {
    fn into_halves(self: Box<Self>) -> Halves {
        let (reading, writing) = self.into_split();
        (Box::new(reading), Box::new(writing))
    }
}

/// TCP with `TCP_NODELAY`, so that small writes are sent at once.
#[derive(Clone, Copy, Debug, Default)]
pub struct TcpNet;

impl Net for TcpNet {
    fn bind<'a>(&'a self, addr: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        async move {
            let mut failure = io::Error::new(io::ErrorKind::AddrNotAvailable, "the name has no address");
            for addr in lookup_host(addr).await? {
                match listen(addr) {
                    Ok(listener) => return Ok(Box::new(listener) as Box<dyn Listener>),
                    Err(error) => failure = error,
                }
            }
            Err(failure)
        }
        .boxed()
    }

    fn connect<'a>(&'a self, addr: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Stream>>> {
        async move {
            let stream = connect_first(lookup_host(addr).await?.collect()).await?;
            stream.set_nodelay(true)?;
            Ok(Box::new(stream) as Box<dyn Stream>)
        }
        .boxed()
    }

    fn look_up<'a>(&'a self, addr: &'a str) -> BoxFuture<'a, io::Result<()>> {
        async move { lookup_host(addr).await.map(drop) }.boxed()
    }

    fn addresses_of(&self, addr: &str) -> Option<BoxFuture<'static, io::Result<Vec<String>>>> {
        if addr.parse::<SocketAddr>().is_ok() {
            return None;
        }
        let addr = addr.to_owned();
        Some(async move { Ok(lookup_host(addr).await?.map(|found| found.to_string()).collect()) }.boxed())
    }
}

/// The delay before the next address of a name is tried too, while the earlier ones have not answered.
pub(super) const STAGGER: Duration = Duration::from_millis(250);

/// Returns a connection to the first of these addresses that accepts one. They are tried one after the other, but an address that
/// never answers does not block the next one.
async fn connect_first(addresses: Vec<SocketAddr>) -> io::Result<TcpStream> {
    let (mut untried, mut attempts) = (addresses.into_iter(), FuturesUnordered::new());
    let mut failure = io::Error::new(io::ErrorKind::AddrNotAvailable, "the name has no address");
    loop {
        attempts.extend(untried.next().map(TcpStream::connect));
        let more = untried.len() > 0;
        tokio::select! {
            attempt = attempts.next() => match attempt {
                Some(Ok(stream)) => return Ok(stream),
                Some(Err(error)) => failure = error,
                None => return Err(failure),
            },
            () = sleep(STAGGER), if more => {}
        }
    }
}

/// The number of connections that may wait to be accepted. The usual 128 are not enough when many peers connect at
/// once. A connection that does not fit is tried again only after a second.
const BACKLOG: u32 = 1_024;

fn listen(addr: SocketAddr) -> io::Result<TcpListener> {
    let socket = if addr.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    // On Windows, this option would let two nodes listen on the same port.
    if cfg!(not(windows)) {
        socket.set_reuseaddr(true)?;
    }
    socket.bind(addr)?;
    socket.listen(BACKLOG)
}

impl Listener for TcpListener {
    fn accept(&mut self) -> BoxFuture<'_, io::Result<(Box<dyn Stream>, String)>> {
        async move {
            let (stream, from) = TcpListener::accept(self).await?;
            stream.set_nodelay(true)?;
            Ok((Box::new(stream) as Box<dyn Stream>, from.to_string()))
        }
        .boxed()
    }

    fn port(&self) -> io::Result<u16> {
        Ok(self.local_addr()?.port())
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::timeout;

    use super::*;

    #[tokio::test]
    async fn an_address_that_does_not_answer_does_not_block_the_next_one() {
        let full = TcpSocket::new_v4().unwrap();
        full.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let full = full.listen(0).unwrap();
        let silent = full.local_addr().unwrap();
        let mut held = Vec::new();
        // Once the queue of the listener is full, the system no longer answers.
        while let Ok(stream) = timeout(STAGGER, TcpStream::connect(silent)).await {
            held.push(stream.unwrap());
        }
        let open = listen("127.0.0.1:0".parse().unwrap()).unwrap();
        let open = open.local_addr().unwrap();
        let refused = "127.0.0.1:1".parse().unwrap();
        let connected = timeout(Duration::from_secs(10), connect_first(vec![silent, refused, open])).await.unwrap();
        assert_eq!(connected.unwrap().peer_addr().unwrap(), open);
        assert_eq!(connect_first(vec![refused]).await.unwrap_err().kind(), io::ErrorKind::ConnectionRefused);
        assert_eq!(connect_first(Vec::new()).await.unwrap_err().kind(), io::ErrorKind::AddrNotAvailable);
    }
}

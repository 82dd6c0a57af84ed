//! Delays the bytes between processes, so that a time can be read as a number of round trips.

use std::net::Ipv4Addr;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc::unbounded_channel;
use tokio::task::JoinSet;

use crate::Failure;

/// The links to the servers of one system. They end when this value is dropped.
pub struct Links {
    /// The delay in each direction.
    delay: Option<Duration>,
    proxies: JoinSet<()>,
}

impl Links {
    pub fn new(delay: Option<Duration>) -> Self {
        Self { delay, proxies: JoinSet::new() }
    }

    /// Returns the ports through which other processes reach the servers at these ports.
    pub async fn to(&mut self, ports: &[u16]) -> Result<Vec<u16>, Failure> {
        let Some(delay) = self.delay else { return Ok(ports.to_vec()) };
        let mut proxies = Vec::new();
        while let Some(&port) = ports.get(proxies.len()) {
            let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
            let proxy = listener.local_addr()?.port();
            // The servers have not taken their ports yet.
            if !ports.contains(&proxy) {
                self.proxies.spawn(accept(listener, port, delay));
                proxies.push(proxy);
            }
        }
        Ok(proxies)
    }
}

async fn accept(listener: TcpListener, port: u16, delay: Duration) {
    let mut pumps = JoinSet::new();
    while let Ok((near, _)) = listener.accept().await {
        // The server may not listen yet. The other side then connects again.
        let Ok(far) = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await else { continue };
        if near.set_nodelay(true).and(far.set_nodelay(true)).is_ok() {
            let ((from_near, to_near), (from_far, to_far)) = (near.into_split(), far.into_split());
            pumps.spawn(pump(from_near, to_far, delay));
            pumps.spawn(pump(from_far, to_near, delay));
        }
    }
}

async fn pump(mut from: OwnedReadHalf, mut to: OwnedWriteHalf, delay: Duration) {
    let (sender, mut under_way) = unbounded_channel();
    let read = async move {
        let mut buffer = vec![0; 1 << 16];
        while let Ok(length @ 1..) = from.read(&mut buffer).await
            && sender.send((tokio::time::Instant::now() + delay, buffer[..length].to_vec())).is_ok()
        {}
    };
    let write = async move {
        while let Some((arrival, bytes)) = under_way.recv().await {
            tokio::time::sleep_until(arrival).await;
            if to.write_all(&bytes).await.is_err() {
                break;
            }
        }
    };
    tokio::join!(read, write);
}

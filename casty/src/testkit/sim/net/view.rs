//! The network interface of one host.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::time::{Instant, sleep};

use super::dial::{Connecting, host_name};
use super::links::Host;
use super::listener::SimListener;
use super::network::{Listening, Network};
use crate::net::{Listener, Net, Stream};

/// Marks an address that needs no lookup, as an IP address does.
const RESOLVED: &str = "resolved:";

/// A lookup fails after this time, as with the two attempts of glibc.
const LOOKUP_MAX: Duration = Duration::from_secs(10);

/// How often a slow lookup checks whether its fault has ended.
const LOOKUP_PERIOD: Duration = Duration::from_millis(100);

/// The network interface of one host.
#[derive(Clone)]
pub(in crate::testkit::sim) struct HostNet {
    network: Arc<Network>,
    host: Host,
}

impl HostNet {
    /// The port on which every node listens.
    const PORT: u16 = 7000;

    pub(in crate::testkit::sim) fn new(network: Arc<Network>, host: Host) -> Self {
        Self { network, host }
    }

    /// Returns the address on which the node of a host listens.
    pub(in crate::testkit::sim) fn address(host: Host) -> String {
        format!("{}:{}", host_name(host), Self::PORT)
    }

    /// Waits as long as a name lookup of this host takes.
    async fn wait_for_lookup(&self) -> io::Result<()> {
        let began = Instant::now();
        while began.elapsed() < self.network.lock().links.lookup_time(self.host) {
            if began.elapsed() >= LOOKUP_MAX {
                return Err(io::Error::other("no name server answers"));
            }
            sleep(LOOKUP_PERIOD).await;
        }
        Ok(())
    }
}

impl Net for HostNet {
    fn bind<'a>(&'a self, addr: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        async move {
            let port = addr.rsplit_once(':').and_then(|(_, port)| port.parse().ok());
            let port = port.ok_or(io::ErrorKind::InvalidInput)?;
            let mut state = self.network.lock();
            if state.listeners.contains_key(addr) {
                return Err(io::ErrorKind::AddrInUse.into());
            }
            let listening = Listening { host: self.host, backlog: VecDeque::new(), waiting: None };
            state.listeners.insert(addr.to_owned(), listening);
            drop(state);
            let listener = SimListener { network: self.network.clone(), address: addr.to_owned(), port };
            Ok(Box::new(listener) as Box<dyn Listener>)
        }
        .boxed()
    }

    fn connect<'a>(&'a self, addr: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Stream>>> {
        async move {
            let name = match addr.strip_prefix(RESOLVED) {
                Some(name) => name,
                None => self.wait_for_lookup().await.map(|()| addr)?,
            };
            Ok(Box::new(Connecting::new(self.network.clone(), self.host, name).await?) as Box<dyn Stream>)
        }
        .boxed()
    }

    fn addresses_of(&self, addr: &str) -> Option<BoxFuture<'static, io::Result<Vec<String>>>> {
        let net = self.clone();
        let resolved = format!("{RESOLVED}{addr}");
        Some(async move { net.wait_for_lookup().await.map(|()| vec![resolved]) }.boxed())
    }
}

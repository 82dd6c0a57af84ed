//! Discovery of the addresses of nodes: from a list, from DNS, or from a custom source.

#[cfg(feature = "dns-srv")]
mod error;
#[cfg(feature = "dns-srv")]
#[cfg(test)]
mod name_server;
mod patient;
#[cfg(feature = "dns-srv")]
mod srv;

#[cfg(feature = "dns-srv")]
pub use self::error::SrvError;
#[cfg(feature = "dns-srv")]
#[cfg(test)]
pub(super) use self::name_server::NameServer;
pub(super) use self::patient::PatientDiscovery;
#[cfg(feature = "dns-srv")]
pub use self::srv::SrvDiscovery;

use std::collections::BTreeSet;
use std::fmt;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::net::lookup_host;

use crate::base::{BoxError, CollectTree};

/// A source of addresses of nodes.
///
/// A node asks its sources until it stops: every 5 s while it has a link, and more often, with a backoff, while it has
/// none. It connects to each address of the last answer, which may include its own. If an address is missing from an
/// answer, the node stops connecting to it, but keeps existing links. Implement this trait to find nodes in a registry,
/// through a cloud API, or in a file.
///
/// ```
/// use casty::BoxError;
/// use casty::cluster::Discovery;
/// use futures_util::future::BoxFuture;
///
/// #[derive(Debug)]
/// struct Registry(std::path::PathBuf);
///
/// impl Discovery for Registry {
///     fn addresses(&self) -> BoxFuture<'_, Result<Vec<String>, BoxError>> {
///         Box::pin(async {
///             let lines = tokio::task::spawn_blocking({
///                 let path = self.0.clone();
///                 move || std::fs::read_to_string(path)
///             });
///             Ok(lines.await??.lines().map(str::to_owned).collect())
///         })
///     }
/// }
/// ```
pub trait Discovery: fmt::Debug + Send + Sync + 'static {
    /// Returns the addresses at which nodes may be running now, as `host:port`. An answer that takes longer than the
    /// time limit of a handshake (3 s) is logged as an error, and is used when it arrives. At most 256 addresses are used.
    fn addresses(&self) -> BoxFuture<'_, Result<Vec<String>, BoxError>>;
}

/// Returns the same addresses each time.
impl Discovery for Vec<String> {
    fn addresses(&self) -> BoxFuture<'_, Result<Vec<String>, BoxError>> {
        async { Ok(self.clone()) }.boxed()
    }
}

/// Finds nodes at all addresses of a DNS name (A and AAAA records), on one port. A headless service of Kubernetes
/// provides such a name. If the nodes have different ports, use `SrvDiscovery` (feature `dns-srv`), which looks up SRV
/// records.
///
/// With TLS, the certificates must be for these addresses, or for the name set with
/// [`Tls::server_name`](super::Tls::server_name).
#[derive(Clone, Debug)]
pub struct DnsDiscovery {
    host: String,
    port: u16,
}

impl DnsDiscovery {
    /// Looks up all addresses of `host`. A node listens on `port` at each of them.
    pub fn new(host: impl Into<String>, port: u16) -> Self {
        Self { host: host.into(), port }
    }
}

impl Discovery for DnsDiscovery {
    fn addresses(&self) -> BoxFuture<'_, Result<Vec<String>, BoxError>> {
        async {
            let found: BTreeSet<_> = lookup_host((self.host.as_str(), self.port)).await?.collect_tree();
            Ok(found.into_iter().map(|addr| addr.to_string()).collect())
        }
        .boxed()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_name_returns_each_of_its_addresses_once() {
        let found = DnsDiscovery::new("localhost", 8001).addresses().await.unwrap();
        assert!(found.contains(&"127.0.0.1:8001".to_owned()) || found.contains(&"[::1]:8001".to_owned()), "{found:?}");
        let once: BTreeSet<_> = found.iter().collect_tree();
        assert_eq!(once.len(), found.len());
    }

    #[tokio::test]
    async fn an_invalid_name_is_an_error() {
        assert!(DnsDiscovery::new("no such host", 1).addresses().await.is_err());
    }
}

//! Discovery of nodes through SRV records (RFC 2782).

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::{FutureExt, StreamExt, stream};
use hickory_resolver::TokioResolver;
use hickory_resolver::config::{ConnectionConfig, LookupIpStrategy, NameServerConfig, ResolverConfig};
use hickory_resolver::net::NetError;
use hickory_resolver::net::runtime::TokioRuntimeProvider;
use hickory_resolver::proto::rr::{Name, RData};
use tokio::time::timeout;

use super::{Discovery, SrvError};
use crate::base::{BoxError, CollectTree, label, line};
use crate::net::limits::DISCOVERED_MAX;

/// The time limit of one query to a name server. Each query is repeated once, and all of this fits into the time limit
/// of a [`Discovery`].
const QUESTION_MAX: Duration = Duration::from_millis(750);

/// The time limit for looking up the addresses of one target.
const TARGET_MAX: Duration = Duration::from_secs(1);

/// The number of targets whose addresses are looked up at the same time.
const TARGETS_AT_ONCE: usize = 16;

/// Finds nodes through the SRV records of a DNS name. Each record has its own port. Headless services of Kubernetes
/// provide such records for their named ports, and Consul for its services.
///
/// Requires the feature `dns-srv`.
///
/// Every address of every target counts as a node. Priorities and weights are ignored, because they only tell clients
/// how to spread their load. A target without an address is skipped. If no target has an address, the lookup fails with
/// a [`SrvError`]. Answers are not cached: each lookup queries the name servers again.
///
/// With TLS, the certificates must be for these addresses, or for the name set with
/// [`Tls::server_name`](crate::cluster::Tls::server_name).
///
/// ```
/// use casty::cluster::NodeConfig;
/// use casty::cluster::SrvDiscovery;
///
/// let config = NodeConfig::new("0.0.0.0:8001")
///     .advertise("10.1.2.3:8001")
///     .discovery(SrvDiscovery::new("_casty._tcp.casty.default.svc.cluster.local"));
///
/// // Consul answers on its own port.
/// let consul = SrvDiscovery::new("casty.service.consul.").name_servers(["127.0.0.1:8600".parse()?]);
/// # Ok::<_, std::net::AddrParseError>(())
/// ```
#[derive(Clone, Debug)]
pub struct SrvDiscovery {
    name: String,
    servers: Vec<SocketAddr>,
}

impl SrvDiscovery {
    /// Looks up the SRV records of `name` with the name servers of the system. If the name does not end with a dot, the
    /// system's search domains are tried too.
    pub fn new(name: impl Into<String>) -> Self {
        Self { name: name.into(), servers: Vec::new() }
    }

    /// Uses these name servers instead of those of the system. Queries go over UDP, and over TCP for long answers.
    #[must_use]
    pub fn name_servers(mut self, servers: impl IntoIterator<Item = SocketAddr>) -> Self {
        self.servers = servers.into_iter().collect();
        self
    }

    async fn find(&self) -> Result<BTreeSet<SocketAddr>, SrvError> {
        let name = || self.name.clone();
        let resolver = self.resolver().map_err(|error| SrvError::NoServers { name: name(), source: error.into() })?;
        let records =
            resolver.srv_lookup(self.name.as_str()).await.map_err(|error| match error.is_no_records_found() {
                true => SrvError::NoRecords { name: name() },
                false => SrvError::Unanswered { name: name(), source: error.into() },
            })?;
        let targets = records.answers().iter().filter_map(|record| match &record.data {
            // If the only target is the root, the service does not exist.
            RData::SRV(srv) if !srv.target.is_root() => Some((srv.target.clone(), srv.port)),
            _ => None,
        });
        // With one more than it uses, the node notices that there are too many.
        let targets: BTreeSet<_> = targets.take(DISCOVERED_MAX + 1).collect_tree();
        let count = targets.len();
        let asked = targets.into_iter().map(|target| addresses(&resolver, target));
        let mut asked = stream::iter(asked).buffer_unordered(TARGETS_AT_ONCE);
        let (mut found, mut failed) = (BTreeSet::new(), None);
        while let Some(addresses) = asked.next().await {
            match addresses {
                Ok(addresses) => found.extend(addresses),
                Err(error) => failed = Some(error),
            }
        }
        match failed {
            _ if count == 0 => Err(SrvError::NoRecords { name: name() }),
            Some(source) if found.is_empty() => Err(SrvError::NoAddresses { name: name(), targets: count, source }),
            _ => Ok(found),
        }
    }

    /// Reads the system's configuration again for each lookup, as the system's own resolver does.
    fn resolver(&self) -> Result<TokioResolver, NetError> {
        let mut builder = if self.servers.is_empty() {
            TokioResolver::builder_tokio()?
        } else {
            let servers = self.servers.iter().copied().map(server).collect();
            let config = ResolverConfig::from_name_servers(servers);
            TokioResolver::builder_with_config(config, TokioRuntimeProvider::default())
        };
        let options = builder.options_mut();
        (options.timeout, options.attempts) = (QUESTION_MAX, 1);
        options.ip_strategy = LookupIpStrategy::Ipv4AndIpv6;
        options.cache_size = 0;
        builder.build()
    }
}

impl Discovery for SrvDiscovery {
    fn addresses(&self) -> BoxFuture<'_, Result<Vec<String>, BoxError>> {
        async { Ok(self.find().await?.into_iter().map(|addr| addr.to_string()).collect()) }.boxed()
    }
}

/// Returns the addresses of one target.
async fn addresses(resolver: &TokioResolver, (target, port): (Name, u16)) -> Result<Vec<SocketAddr>, BoxError> {
    let found = match timeout(TARGET_MAX, resolver.lookup_ip(target.clone())).await {
        Ok(Ok(found)) => found,
        Ok(Err(error)) => return Err(skipped(&target, error)),
        Err(error) => return Err(skipped(&target, error)),
    };
    Ok(found.iter().map(|ip| SocketAddr::new(ip, port)).collect())
}

fn skipped(target: &Name, error: impl Into<BoxError>) -> BoxError {
    let error = error.into();
    tracing::debug!(
        target: "casty::net::discovery::srv",
        target = %label(&target),
        error = %line(&error),
        "skipped a target of SRV records that has no address"
    );
    error
}

fn server(addr: SocketAddr) -> NameServerConfig {
    let at = |mut connection: ConnectionConfig| {
        connection.port = addr.port();
        connection
    };
    NameServerConfig::new(addr.ip(), true, vec![at(ConnectionConfig::udp()), at(ConnectionConfig::tcp())])
}

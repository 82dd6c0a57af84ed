//! The settings of a client.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use crate::entity::{Propagator, Tracer};
use crate::net::{Discovery, Net, Secret, TcpNet, Tls, check_trust};
use crate::node::ConfigError;

/// The settings of a [`Client`](super::Client).
///
/// ```
/// use casty::cluster::{ClientConfig, Tls};
///
/// let config = ClientConfig::new(["10.0.0.1:8001", "10.0.0.2:8001"]).tls(Tls::from_pem("ca.pem", "edge.pem", "edge.key"));
/// ```
#[derive(Clone)]
pub struct ClientConfig {
    pub(crate) seeds: Vec<String>,
    pub(crate) discovery: Option<Arc<dyn Discovery>>,
    pub(super) name: String,
    pub(crate) tls: Option<Tls>,
    pub(super) secret: Option<Secret>,
    pub(super) connect_timeout: Duration,
    pub(super) ask_timeout: Duration,
    pub(super) window: usize,
    pub(super) seed: Option<u64>,
    /// Takes the challenges of the handshake and the client's incarnation from the seed, not from the operating system.
    pub(super) replayable: bool,
    pub(super) net: Arc<dyn Net>,
    pub(super) tracer: Option<Tracer>,
    /// The newest level that the client reads.
    pub(super) level: u16,
}

impl ClientConfig {
    /// Creates the settings of a client that finds the cluster at these addresses. One reachable node is enough, because it
    /// knows the others.
    pub fn new<S: Into<String>>(seeds: impl IntoIterator<Item = S>) -> Self {
        Self {
            seeds: seeds.into_iter().map(Into::into).collect(),
            discovery: None,
            name: "casty".to_owned(),
            tls: None,
            secret: None,
            connect_timeout: Duration::from_secs(10),
            ask_timeout: Duration::from_secs(5),
            window: 2048,
            seed: None,
            replayable: false,
            net: Arc::new(TcpNet),
            tracer: None,
            level: crate::base::Level::NEWEST,
        }
    }

    /// Adds a way to find the cluster beside the seeds.
    pub fn discovery(mut self, discovery: impl Discovery) -> Self {
        self.discovery = Some(Arc::new(discovery));
        self
    }

    /// Lets distributed traces follow requests to entities. While a cluster is upgraded from casty 0.1.0, they end in the client.
    pub fn propagator(mut self, propagator: impl Propagator) -> Self {
        self.tracer = Some(Tracer::new(propagator));
        self
    }

    /// Sets the name of the cluster. Default: `casty`.
    pub fn cluster_name(mut self, name: impl Into<String>) -> Self {
        self.name = name.into();
        self
    }

    /// Sets how the connection is encrypted, and how the client proves that it may call the cluster. Use the same setting as
    /// for the nodes: [`NodeConfig::tls`](crate::cluster::NodeConfig::tls). A client needs this setting, a
    /// [`secret`](Self::secret), or both.
    pub fn tls(mut self, tls: Tls) -> Self {
        self.tls = Some(tls);
        self
    }

    /// Sets the secret that the nodes use: [`NodeConfig::secret`](crate::cluster::NodeConfig::secret).
    pub fn secret(mut self, secret: impl AsRef<[u8]>) -> Self {
        self.secret = Some(Secret::new(secret));
        self
    }

    /// Sets how long [`Client::connect`](super::Client::connect) tries. Default: 10 s. If the client loses its node later, it
    /// tries to connect until it is dropped.
    pub fn connect_timeout(mut self, timeout: Duration) -> Self {
        self.connect_timeout = timeout;
        self
    }

    /// Sets the deadline of asks and look-ups without their own deadline. Default: 5 s.
    pub fn ask_timeout(mut self, timeout: Duration) -> Self {
        self.ask_timeout = timeout;
        self
    }

    /// Sets how many requests to one group of entities may be in progress. Further requests wait. Default: 2,048.
    pub fn window(mut self, requests: usize) -> Self {
        self.window = requests;
        self
    }

    /// Sets the seed of the client's random numbers, which decide on jitter and on the node that it tries first. Default: a
    /// seed from the operating system.
    pub fn rng_seed(mut self, seed: u64) -> Self {
        self.seed = Some(seed);
        self
    }

    /// Takes everything random from this seed, so that a run can be replayed.
    #[cfg(feature = "sim-core")]
    pub(crate) fn replayable(mut self, seed: u64) -> Self {
        (self.seed, self.replayable) = (Some(seed), true);
        self
    }

    /// Sets the network. Default: TCP. Tests use others.
    pub fn net(mut self, net: Arc<dyn Net>) -> Self {
        self.net = net;
        self
    }

    /// Checks the settings for contradictions.
    pub(super) fn check(&self) -> Result<(), ConfigError> {
        self.errors().into_iter().next().map_or(Ok(()), Err)
    }

    /// Returns all contradictions in the settings.
    pub(crate) fn errors(&self) -> Vec<ConfigError> {
        let mut errors = Vec::new();
        let mut bad = |setting, why: String| errors.push(ConfigError { setting, why });
        if self.seeds.is_empty() && self.discovery.is_none() {
            bad("seeds", "a client cannot find the cluster: set the address of a node, or a discovery".to_owned());
        }
        if self.window < crate::node::WINDOW_MIN {
            bad("window", format!("{} is too small: set {} or more", self.window, crate::node::WINDOW_MIN));
        }
        if let Err(error) = check_trust(self.tls.as_ref(), self.secret.as_ref()) {
            bad(if self.secret.is_some() { "secret" } else { "tls" }, error.to_string());
        }
        errors
    }

    /// Sets the newest level that the client reads, for tests of how nodes serve an earlier release.
    #[cfg(feature = "sim-core")]
    #[doc(hidden)]
    pub fn level_newest(mut self, level: u16) -> Self {
        self.level = level;
        self
    }
}

impl fmt::Debug for ClientConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientConfig")
            .field("seeds", &self.seeds)
            .field("discovery", &self.discovery)
            .field("cluster_name", &self.name)
            .field("tls", &self.tls)
            .field("secret", &self.secret)
            .field("connect_timeout", &self.connect_timeout)
            .field("ask_timeout", &self.ask_timeout)
            .field("window", &self.window)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_error_names_the_invalid_setting() {
        let config = || ClientConfig::new(["127.0.0.1:1"]).tls(Tls::insecure());
        let fault = |config: ClientConfig| config.check().unwrap_err().setting;
        assert_eq!(config().check(), Ok(()));
        assert_eq!(fault(ClientConfig::new(Vec::<String>::new()).tls(Tls::insecure())), "seeds");
        assert_eq!(fault(ClientConfig::new(["127.0.0.1:1"])), "tls");
        assert_eq!(fault(config().secret("short")), "secret");
        assert_eq!(fault(config().window(0)), "window");
    }
}

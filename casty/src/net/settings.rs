//! The settings with which a node takes part in a cluster, and their validation.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use super::{ClusterError, Discovery, Tls, trust};
use crate::base::{Backoff, Level, NodeId};
use crate::net::wire::{Access, Labels, Member, NAME_BYTES_MAX, Role, Secret, Versions};

/// The settings with which a node takes part in a cluster.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub(crate) struct Settings {
    /// The name of the cluster. Nodes of other clusters are refused.
    pub cluster_name: String,
    /// The address to listen on, as `host:port`. Port 0 selects a free port.
    pub bind: String,
    /// The address that other nodes connect to, as `host:port`. The default is `bind`. Port 0 stands for the port that
    /// the node listens on.
    pub advertise: Option<String>,
    /// The addresses of nodes to ask for the other members, as `host:port`. The node keeps asking them until it stops,
    /// so they need not be running when it starts.
    pub seeds: Vec<String>,
    /// Another source of addresses of nodes.
    pub discovery: Option<Arc<dyn Discovery>>,
    /// The name of the node. The default is the advertised address.
    pub node_id: Option<NodeId>,
    /// Whether the node holds replicas and votes.
    pub role: Role,
    /// The roles and the metadata that the program gives the node.
    pub(crate) labels: Labels,
    /// How links are encrypted. A node needs `tls`, `secret`, or both to start.
    pub tls: Option<Tls>,
    /// The secret that all nodes share and prove to each other.
    pub secret: Option<Secret>,
    /// The secrets that a dialler may prove instead, each with the rights that it gives.
    pub(crate) other_secrets: Vec<(Secret, Access)>,
    /// Whether the node compresses the bulk frames that it sends.
    pub compression: Compression,
    /// The versions of the protocol that the node speaks.
    pub(crate) versions: Versions,
    /// The newest level that the node can read.
    pub(crate) level: u16,
    /// The highest level to which the node lets its cluster rise.
    pub(crate) level_max: u16,
    /// Whether nonces come from `seed` instead of the operating system. Simulations need this.
    pub(crate) nonces_from_seed: bool,
    /// The incarnation of the node. It must be higher than in all earlier incarnations.
    pub incarnation: u64,
    /// The first `bump` of the node and the first nonce of its links. Both grow within an incarnation, so this must be
    /// higher than every value that earlier processes of the incarnation used.
    pub(crate) first_number: u64,
    /// The seed of the node's random choices.
    pub seed: u64,
    /// Intervals and time limits.
    pub timings: Timings,
}

/// Whether frames are compressed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Compression {
    above: Option<usize>,
}

impl Compression {
    /// Turns compression off. Use this if the network is faster than the processor, or if the data does not repeat
    /// itself.
    pub const fn off() -> Self {
        Self { above: None }
    }

    /// Compresses bulk frames (messages to entities, and their replies) of more than `bytes` bytes with LZ4, if that
    /// makes them smaller.
    #[cfg(feature = "lz4")]
    pub const fn lz4_above(bytes: usize) -> Self {
        Self { above: Some(bytes) }
    }

    /// Returns the size in bytes above which frames are compressed.
    pub(super) fn above(self) -> Option<usize> {
        self.above
    }
}

/// Intervals and time limits of links and of the membership protocol.
///
/// The defaults fit one data centre: a killed node is declared down after about 1.5 to 2.5 s. Its links report the
/// failure earlier, because the operating system closes them at once.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Timings {
    /// The time limit of a handshake. Default: 3 s.
    pub handshake_max: Duration,
    /// How long a link may be idle before the node sends a ping on it. Default: 200 ms.
    pub ping_every: Duration,
    /// A link is closed if no byte arrives on it for this long. Default: 1.5 s.
    pub silence_max: Duration,
    /// A link is closed if the peer accepts no byte for this long. Default: 2 s.
    pub write_max: Duration,
    /// The first delay before the node connects again after it lost a link. The delay doubles with each attempt, with
    /// jitter. Default: 20 ms.
    pub redial_first: Duration,
    /// The longest delay before the node connects again after it lost a link. Default: 1 s.
    pub redial_longest: Duration,
    /// How often the node probes a member. Default: 300 ms.
    pub probe_every: Duration,
    /// If a member does not answer a probe within this time, other members probe it too. Default: 120 ms.
    pub probe_answer_max: Duration,
    /// How long a suspected member has to refute the suspicion before it is declared down. Default: 1 s.
    pub suspicion: Duration,
    /// How often a member sends its news to three others. Default: 200 ms.
    pub gossip_every: Duration,
    /// How often a node asks other nodes which members they know. It asks two seeds, one member, and two members that
    /// are down. This joins the halves of a cluster after a partition. Default: 5 s.
    pub announce_every: Duration,
    /// A node that is down is forgotten after this time, unless it still belongs to the cluster. Default: one hour.
    pub forget_after: Duration,
}

impl Settings {
    /// Creates the settings of a node of the cluster `cluster_name` that listens on `bind`, has no seeds, and is in its
    /// first incarnation. Set `tls`, `secret`, or both before you start it.
    pub(crate) fn new(cluster_name: impl Into<String>, bind: impl Into<String>) -> Self {
        Self {
            cluster_name: cluster_name.into(),
            bind: bind.into(),
            advertise: None,
            seeds: Vec::new(),
            discovery: None,
            node_id: None,
            role: Role::default(),
            labels: Labels::default(),
            tls: None,
            secret: None,
            other_secrets: Vec::new(),
            compression: Compression::off(),
            versions: Versions::CURRENT,
            level: Level::NEWEST,
            level_max: u16::MAX,
            nonces_from_seed: false,
            incarnation: 1,
            first_number: 0,
            seed: 0,
            timings: Timings::default(),
        }
    }

    /// Checks everything that can be checked before the node listens.
    pub(super) fn check(&self) -> Result<(), ClusterError> {
        name("cluster name", &self.cluster_name)?;
        if let Some(id) = &self.node_id {
            name("node id", id.as_str())?;
        }
        host_port("bind", &self.bind)?;
        for seed in &self.seeds {
            host_port("seed", seed)?;
        }
        self.advertised(0)?;
        trust::check(self.tls.as_ref(), self.secret.as_ref())?;
        self.timings.check()
    }

    /// Returns this node as a member, when it listens on `port`.
    pub(super) fn member(&self, port: u16) -> Result<Member, ClusterError> {
        let addr = self.advertised(port)?;
        let id = self.node_id.clone().unwrap_or_else(|| addr.as_str().into());
        let member = Member::new(id, self.incarnation, addr, self.role).with_labels(self.labels.clone());
        Ok(Member { bump: self.first_number, ..member })
    }

    /// Returns the address that other nodes connect to, when this node listens on `port`.
    fn advertised(&self, port: u16) -> Result<String, ClusterError> {
        let (what, address) = match &self.advertise {
            Some(address) => ("advertise", address),
            None => ("bind", &self.bind),
        };
        let (host, configured_port) = host_port(what, address)?;
        let ip = host.trim_start_matches('[').trim_end_matches(']').parse::<IpAddr>();
        if host.is_empty() || ip.is_ok_and(|ip| ip.is_unspecified()) {
            return Err(ClusterError::Wildcard { address: address.clone() });
        }
        let advertised = format!("{host}:{}", if configured_port == 0 { port } else { configured_port });
        name("advertised address", &advertised)?;
        Ok(advertised)
    }
}

impl Timings {
    /// Returns times for links that are closed after this silence. All other times that depend on the distance of the nodes change by
    /// the same factor.
    pub(crate) fn for_silence(silence: Duration) -> Self {
        let usual = Self::default();
        let factor = silence.as_secs_f64() / usual.silence_max.as_secs_f64();
        let scaled = |time: Duration| time.mul_f64(factor);
        Self {
            // A handshake with TLS takes several round trips, and may wait for a busy node.
            handshake_max: scaled(usual.handshake_max).max(usual.handshake_max),
            ping_every: scaled(usual.ping_every),
            silence_max: silence,
            write_max: scaled(usual.write_max),
            probe_every: scaled(usual.probe_every),
            probe_answer_max: scaled(usual.probe_answer_max),
            suspicion: scaled(usual.suspicion),
            ..usual
        }
    }

    /// Returns the delays between attempts to make a link.
    pub(super) fn backoff(&self) -> Backoff {
        Backoff::new(self.redial_first, self.redial_longest)
    }

    fn check(&self) -> Result<(), ClusterError> {
        let why = if self.probe_answer_max.is_zero() || self.probe_answer_max.saturating_mul(2) > self.probe_every {
            "`probe_answer_max` must be more than zero and at most half of `probe_every`"
        } else if self.suspicion.is_zero() || self.gossip_every.is_zero() || self.announce_every.is_zero() {
            "`suspicion`, `gossip_every` and `announce_every` must be more than zero"
        } else if self.ping_every.is_zero() || self.ping_every.saturating_mul(2) > self.silence_max {
            "`ping_every` must be more than zero and at most half of `silence_max`"
        } else if self.handshake_max.is_zero() || self.write_max.is_zero() || self.redial_first.is_zero() {
            "`handshake_max`, `write_max` and `redial_first` must be more than zero"
        } else {
            return Ok(());
        };
        Err(ClusterError::Timings { why })
    }
}

impl Default for Timings {
    fn default() -> Self {
        Self {
            handshake_max: Duration::from_secs(3),
            ping_every: Duration::from_millis(200),
            silence_max: Duration::from_millis(1_500),
            write_max: Duration::from_secs(2),
            redial_first: Duration::from_millis(20),
            redial_longest: Duration::from_secs(1),
            probe_every: Duration::from_millis(300),
            probe_answer_max: Duration::from_millis(120),
            suspicion: Duration::from_secs(1),
            gossip_every: Duration::from_millis(200),
            announce_every: Duration::from_secs(5),
            forget_after: Duration::from_secs(3_600),
        }
    }
}

fn name(what: &'static str, name: &str) -> Result<(), ClusterError> {
    match name.len() {
        1..=NAME_BYTES_MAX => Ok(()),
        bytes => Err(ClusterError::Name { what, bytes, max: NAME_BYTES_MAX }),
    }
}

fn host_port<'a>(what: &'static str, address: &'a str) -> Result<(&'a str, u16), ClusterError> {
    address
        .rsplit_once(':')
        .and_then(|(host, port)| Some((host, port.parse().ok()?)))
        .ok_or_else(|| ClusterError::Address { what, address: address.to_owned() })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(name: &str, bind: &str) -> Settings {
        Settings { tls: Some(Tls::insecure()), ..Settings::new(name, bind) }
    }

    #[test]
    fn without_tls_and_secret_the_error_lists_the_three_options() {
        let text = Settings::new("bank", "127.0.0.1:0").check().unwrap_err().to_string();
        for option in [".tls(Tls::from_pem(", ".secret(", ".tls(Tls::insecure())"] {
            assert!(text.contains(option), "{text}");
        }
        let secret = |secret| Settings { secret: Some(Secret::new(secret)), ..Settings::new("bank", "127.0.0.1:0") };
        secret("sixteen bytes are").check().unwrap();
        assert!(matches!(secret("guess me").check(), Err(ClusterError::ShortSecret { bytes: 8, min: 16 })));
    }

    #[test]
    fn a_wildcard_address_is_never_advertised() {
        for bind in ["0.0.0.0:8001", "[::]:8001", ":::8001", ":8001"] {
            let error = settings("bank", bind).check().unwrap_err();
            assert!(matches!(&error, ClusterError::Wildcard { .. }), "{bind}: {error}");
            assert!(error.to_string().contains(".advertise("), "{error}");
            let mut settings = settings("bank", bind);
            settings.advertise = Some("10.0.0.7:0".into());
            settings.check().unwrap();
            assert_eq!(settings.member(8001).unwrap().addr, "10.0.0.7:8001");
            settings.advertise = Some("0.0.0.0:9000".into());
            assert!(matches!(settings.check(), Err(ClusterError::Wildcard { .. })));
        }
    }

    #[test]
    fn the_listening_port_is_advertised_and_is_part_of_the_default_node_id() {
        let member = Settings::new("bank", "localhost:0").member(4711).unwrap();
        assert_eq!((member.addr.as_str(), member.id.as_str()), ("localhost:4711", "localhost:4711"));
    }

    #[test]
    fn errors_name_the_invalid_setting() {
        let mut bad = settings("bank", "127.0.0.1:0");
        bad.seeds = vec!["somewhere".into()];
        assert!(matches!(bad.check(), Err(ClusterError::Address { what: "seed", .. })));
        let bad = settings("", "127.0.0.1:0");
        assert!(matches!(bad.check(), Err(ClusterError::Name { what: "cluster name", bytes: 0, .. })));
        let mut bad = settings("bank", "127.0.0.1:0");
        bad.timings.probe_answer_max = bad.timings.probe_every;
        assert!(matches!(bad.check(), Err(ClusterError::Timings { .. })));
    }
}

//! The keys of nodes and clients, and the types of their values.

use std::path::PathBuf;
use std::time::Duration;

use serde::de::{Error, Unexpected};
use serde::{Deserialize, Deserializer};

use super::units;
use crate::net::{Compression, NAME_BYTES_MAX};
use crate::storage::Fsync;

/// The sections that nodes and clients read.
pub(super) const SECTIONS: [&str; 3] = ["discovery", "metadata", "tls"];

/// The keys of the sections that have fixed keys.
pub(super) const OF_SECTIONS: [(&str, &[&str]); 3] = [
    ("tls", &["ca_file", "cert_file", "key_file", "server_name", "insecure"]),
    ("discovery", &["dns", "srv", "name_servers"]),
    (
        "http",
        &[
            "admin",
            "api",
            "connections_max",
            "tokens_file",
            "metrics_need_token",
            "shutdown_delay",
            "backup_dir",
            "backup_keep",
        ],
    ),
];

/// The keys whose values are never shown.
pub(super) const SECRETS: [&str; 5] =
    ["archive_keys", "secret", "client_secret", "second_secret", "second_client_secret"];

macro_rules! keys {
    ($($key:ident: $type:ty,)*) => {
        /// The keys before the first section.
        #[derive(Default, Deserialize)]
        pub(super) struct Keys {
            $(pub(super) $key: Option<$type>,)*
        }

        /// The names of the fields of [`Keys`].
        pub(super) const TOP: &[&str] = &[$(stringify!($key)),*];
    };
}

keys! {
    bind: Address,
    advertise: Address,
    cluster_name: Name,
    node_id: Name,
    seeds: Vec<Address>,
    expected_size: usize,
    join_only: bool,
    groups: usize,
    data_dir: PathBuf,
    archive: PathBuf,
    archive_keep: Duration,
    archive_every: Duration,
    archive_keys: String,
    archive_keys_file: PathBuf,
    archive_machine_role: bool,
    observer: bool,
    zone: Name,
    avoid_leading: bool,
    build: Name,
    roles: Vec<String>,
    secret: String,
    secret_file: PathBuf,
    client_secret: String,
    client_secret_file: PathBuf,
    second_secret: String,
    second_secret_file: PathBuf,
    second_client_secret: String,
    second_client_secret_file: PathBuf,
    durability: Preset,
    replicas: usize,
    acknowledge: AcknowledgeBy,
    fsync: SyncWhen,
    remove_after: Duration,
    election_timeout: Duration,
    link_timeout: Duration,
    ask_timeout: Duration,
    connect_timeout: Duration,
    window: usize,
    live_entities_max: usize,
    entity_memory_budget: units::Size,
    memory_budget: units::Size,
    compression: CompressAbove,
    self_repair: bool,
    hold_reminders: bool,
    retired_types: Vec<String>,
    drain_timeout: Duration,
    audit_keep: Duration,
    level_max: u16,
    level_after: Duration,
}

/// The section `tls`.
#[derive(Default, Deserialize)]
pub(super) struct TlsKeys {
    pub(super) ca_file: Option<PathBuf>,
    pub(super) cert_file: Option<PathBuf>,
    pub(super) key_file: Option<PathBuf>,
    pub(super) server_name: Option<String>,
    pub(super) insecure: Option<bool>,
}

/// The section `discovery`.
#[derive(Default, Deserialize)]
pub(super) struct DiscoveryKeys {
    pub(super) dns: Option<Address>,
    pub(super) srv: Option<String>,
    pub(super) name_servers: Option<Vec<std::net::SocketAddr>>,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Preset {
    Development,
    HighPerformance,
    Balanced,
    HighDurability,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum AcknowledgeBy {
    Leader,
    Quorum,
}

/// Reads a text, and converts it. `expected` describes the texts that `convert` accepts.
pub(super) fn converted<'de, D: Deserializer<'de>, T>(
    deserializer: D,
    expected: &str,
    convert: impl FnOnce(&str) -> Option<T>,
) -> Result<T, D::Error> {
    convert(String::deserialize(deserializer)?.trim())
        .ok_or_else(|| D::Error::invalid_value(Unexpected::Unit, &expected))
}

/// `host:port`.
pub(super) struct Address {
    pub(super) host: String,
    pub(super) port: u16,
}

impl Address {
    pub(super) fn parse(text: &str) -> Option<Self> {
        let (host, port) = text.rsplit_once(':')?;
        let is_host = !host.contains(|char: char| char.is_whitespace() || "/,;\"'@".contains(char));
        let has_one_port = host.starts_with('[') || !host.contains(':');
        let port = port.parse().ok().filter(|_| is_host && has_one_port && !host.is_empty())?;
        Some(Self { host: host.to_owned(), port })
    }

    /// Returns the host without the brackets of an IPv6 address.
    pub(super) fn bare_host(&self) -> &str {
        self.host.trim_start_matches('[').trim_end_matches(']')
    }
}

impl From<Address> for String {
    fn from(address: Address) -> Self {
        format!("{}:{}", address.host, address.port)
    }
}

impl<'de> Deserialize<'de> for Address {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        converted(deserializer, "a host and a port, such as `node-1:8001` or `[::1]:8001`", Self::parse)
    }
}

/// The name of a cluster, a node or a zone.
pub(super) struct Name(pub(super) String);

impl<'de> Deserialize<'de> for Name {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        converted(deserializer, &format!("a name of 1 to {NAME_BYTES_MAX} bytes"), |name| {
            (1..=NAME_BYTES_MAX).contains(&name.len()).then(|| Self(name.to_owned()))
        })
    }
}

pub(super) struct SyncWhen(pub(super) Fsync);

impl<'de> Deserialize<'de> for SyncWhen {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        converted(deserializer, "`every_commit`, `never`, or a duration above zero, such as `100ms`", |text| {
            let fsync = match super::spelling::letters(text).as_str() {
                "everycommit" => Fsync::EveryCommit,
                "never" => Fsync::Never,
                _ => Fsync::Interval(units::duration(text).ok().filter(|interval| !interval.is_zero())?),
            };
            Some(Self(fsync))
        })
    }
}

pub(super) struct CompressAbove(pub(super) Compression);

impl<'de> Deserialize<'de> for CompressAbove {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let expected = if cfg!(feature = "lz4") {
            "`off`, or the size above which messages are compressed, such as `4KiB`"
        } else {
            "`off`, because the program was built without the feature `lz4`"
        };
        converted(deserializer, expected, |text| match units::size(text) {
            #[cfg(feature = "lz4")]
            Some(bytes) => Some(Self(Compression::lz4_above(bytes.try_into().ok()?))),
            _ => (units::switch(text) == Some(false)).then_some(Self(Compression::off())),
        })
    }
}

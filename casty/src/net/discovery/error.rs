//! The error of `SrvDiscovery`.

use crate::base::{BoxError, debug_as_display, label};

/// An error of finding nodes through the SRV records of a name.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum SrvError {
    /// The name servers of the system are unknown.
    #[error(
        "cannot look up the SRV records of `{name}`: {source}; check /etc/resolv.conf or set `name_servers(..)`",
        name = label(.name)
    )]
    NoServers {
        /// The name of the SRV records.
        name: String,
        /// The error of reading the system's configuration.
        source: BoxError,
    },
    /// The name has no SRV records.
    #[error(
        "`{name}` has no SRV records; check the name, and that at least one node is listening. Kubernetes creates SRV records \
         for the named ports of headless services, `_port._tcp.service.namespace.svc.cluster.local`",
        name = label(.name)
    )]
    NoRecords {
        /// The name of the SRV records.
        name: String,
    },
    /// No name server answered, or the answer was an error.
    #[error("cannot look up the SRV records of `{name}`: {source}", name = label(.name))]
    Unanswered {
        /// The name of the SRV records.
        name: String,
        /// The error of the last attempt.
        source: BoxError,
    },
    /// There are SRV records, but none of their targets has an address.
    #[error(
        "`{name}` has SRV records for {targets} targets, but none of them has an address; the last error: {source}",
        name = label(.name)
    )]
    NoAddresses {
        /// The name of the SRV records.
        name: String,
        /// The number of targets.
        targets: usize,
        /// The error of the last target.
        source: BoxError,
    },
}

debug_as_display!(SrvError);

//! Errors of joining a cluster and of sending to its nodes.

use std::io;

use super::{Lane, TlsError};
use crate::base::{NodeId, label};

/// An error that prevents a node from taking part in a cluster.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ClusterError {
    /// The node listens on all interfaces, so it does not know at which address other nodes can reach it.
    #[error(
        "cannot advertise `{address}`: it means every interface, and other nodes cannot connect to it; \
         set an address that they can reach with `.advertise(\"host:port\")`"
    )]
    Wildcard {
        /// The address that cannot be advertised.
        address: String,
    },
    /// An address is not `host:port`.
    #[error("cannot use the {what} address `{address}`: it is not of the form host:port")]
    Address {
        /// The kind of address: bind, advertise or seed.
        what: &'static str,
        /// The address.
        address: String,
    },
    /// A name is empty or too long.
    #[error("cannot use the {what}: it has {bytes} bytes; allowed are 1 to {max}")]
    Name {
        /// The kind of name.
        what: &'static str,
        /// The length of the name, in bytes.
        bytes: usize,
        /// The greatest length allowed, in bytes.
        max: usize,
    },
    /// The timings are invalid: one of them is zero, or two of them do not fit together.
    #[error("cannot use the timings: {why}")]
    Timings {
        /// The rule that the timings break.
        why: &'static str,
    },
    /// Neither TLS nor a secret is configured, so nodes cannot authenticate each other.
    #[error(
        "cannot authenticate other nodes: neither TLS nor a secret is configured; give all nodes certificates with \
         `.tls(Tls::from_pem(ca, cert, key))`, or a shared secret with `.secret(\"..\")`, or allow plaintext links that \
         anybody can join with `.tls(Tls::insecure())`"
    )]
    NoTrust,
    /// The shared secret is so short that it could be guessed.
    #[error(
        "cannot use a secret of {bytes} bytes: it can be guessed; use {min} or more random bytes (`openssl rand -base64 32`)"
    )]
    ShortSecret {
        /// The length of the secret, in bytes.
        bytes: usize,
        /// The smallest length allowed, in bytes.
        min: usize,
    },
    /// The certificates cannot be used.
    #[error("cannot use TLS: {0}")]
    Tls(#[from] TlsError),
    /// Another process with the same name answers.
    #[error(
        "cannot start as `{}`: another process with this name answers at {}; stop it, or give this node its own `node_id`",
        label(id),
        label(address)
    )]
    AlreadyRuns {
        /// The name of both nodes.
        id: NodeId,
        /// The address of the other process.
        address: String,
    },
    /// The node cannot listen on its address.
    #[error(
        "cannot listen on `{address}`: {source}; check that the port is free and that the address belongs to this machine"
    )]
    Bind {
        /// The address.
        address: String,
        /// The error of the operating system.
        source: io::Error,
    },
}

/// An error of queueing a frame. No part of the frame was sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub(crate) enum SendFailure {
    /// There is no link to the peer at the moment.
    #[error("cannot send: there is no link to the node; wait for `PeerEvent::LinkUp`")]
    NotConnected,
    /// The peer reads more slowly than this node sends.
    #[error(
        "cannot send: {queued} of {max} allowed bytes already wait on the {lane:?} lane; send again when there is room"
    )]
    Full {
        /// The lane.
        lane: Lane,
        /// The number of bytes that wait.
        queued: usize,
        /// The limit, in bytes.
        max: usize,
    },
    /// The body is larger than a frame allows.
    #[error("cannot send a frame of {bytes} bytes: the limit is {max}; send less at a time")]
    TooLarge {
        /// The length of the body, in bytes.
        bytes: usize,
        /// The limit, in bytes.
        max: usize,
    },
}

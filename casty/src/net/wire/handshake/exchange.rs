//! The messages of one connection. The proof of each message covers all earlier ones.

use ring::hmac;

use super::{Preface, Secret, Terms};
use crate::net::wire::{HandshakeError, Kind};

/// The length of a proof, in bytes.
pub(crate) const PROOF_BYTES: usize = 32;

/// Bytes that only the two ends of a TLS connection know. They are zero without TLS.
pub(crate) type Channel = [u8; 32];

/// The prefix of everything that a proof covers. It prevents the use of a proof in another protocol.
const CONTEXT: &[u8] = b"casty handshake";

/// One side of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Side {
    Dialler,
    Acceptor,
}

/// The rights of a peer, according to its secret and its certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Access {
    /// The peer may call the cluster as a client.
    Client,
    /// The peer may also join the cluster as a node, and manage it.
    Node,
}

/// A connection after the exchange of prefaces.
pub(crate) struct Exchange {
    me: Side,
    secret: Secret,
    /// The secrets that the other side may prove instead in its first message, each with the rights that it gives.
    others: Vec<(Secret, Access)>,
    access: Access,
    terms: Terms,
    /// All messages so far, from both sides. The size is bounded, because a handshake has four frames of limited size.
    transcript: Vec<u8>,
}

impl Exchange {
    /// Starts the exchange after both prefaces were sent. If this fails, the nodes cannot agree, and both sides know
    /// it.
    pub(crate) fn begin(
        me: Side,
        secret: Option<&Secret>,
        channel: Channel,
        ours: &Preface,
        theirs: &Preface,
    ) -> Result<Self, HandshakeError> {
        let terms = Terms::agree(ours, theirs)?;
        let (dialler, acceptor) = match me {
            Side::Dialler => (ours, theirs),
            Side::Acceptor => (theirs, ours),
        };
        let transcript = [&channel[..], &dialler.encode(), &acceptor.encode()].concat();
        let secret = secret.cloned().unwrap_or_else(Secret::none);
        Ok(Self { me, secret, others: Vec::new(), access: Access::Node, terms, transcript })
    }

    /// Lets the other side prove one of these secrets instead of this side's own, and have its rights.
    pub(crate) fn accept(&mut self, others: &[(Secret, Access)]) {
        self.others = others.to_vec();
    }

    /// Returns the rights of the other side, according to the secret that it has proved.
    pub(crate) fn access(&self) -> Access {
        self.access
    }

    /// Returns the terms that the two sides agreed on.
    pub(crate) fn terms(&self) -> Terms {
        self.terms
    }

    /// Returns a message of this side with its proof in front.
    pub(crate) fn prove(&mut self, kind: Kind, message: &[u8]) -> Vec<u8> {
        let proof = hmac::sign(self.secret.key(), &self.proof_input(self.me, kind, message));
        let body = [proof.as_ref(), message].concat();
        self.record(kind, &body);
        body
    }

    /// Verifies the proof of a message from the other side and returns the message, which is not decoded yet.
    pub(crate) fn check<'a>(&mut self, kind: Kind, body: &'a [u8]) -> Result<&'a [u8], HandshakeError> {
        let (proof, message) = body.split_at_checked(PROOF_BYTES).ok_or(HandshakeError::Unproven)?;
        let proof_input = self.proof_input(self.me.other(), kind, message);
        // The comparison takes constant time, so that its duration does not reveal how much of a proof is right.
        let proves = |secret: &Secret| hmac::verify(secret.key(), &proof_input, proof).is_ok();
        let mut others = std::mem::take(&mut self.others).into_iter();
        if !proves(&self.secret) {
            // From now on, both sides use the secret that the other side has proved.
            (self.secret, self.access) = others.find(|(secret, _)| proves(secret)).ok_or(HandshakeError::Unproven)?;
        }
        self.record(kind, body);
        Ok(message)
    }

    /// Returns the input of a proof. All parts except the last have a fixed length or are preceded by their length.
    fn proof_input(&self, side: Side, kind: Kind, message: &[u8]) -> Vec<u8> {
        [CONTEXT, &[side.number()], &(self.transcript.len() as u64).to_le_bytes(), &self.transcript, &[kind.0], message]
            .concat()
    }

    fn record(&mut self, kind: Kind, body: &[u8]) {
        self.transcript.extend_from_slice(&[kind.0]);
        self.transcript.extend_from_slice(&(body.len() as u64).to_le_bytes());
        self.transcript.extend_from_slice(body);
    }
}

impl Side {
    fn other(self) -> Self {
        match self {
            Self::Dialler => Self::Acceptor,
            Self::Acceptor => Self::Dialler,
        }
    }

    fn number(self) -> u8 {
        match self {
            Self::Dialler => 1,
            Self::Acceptor => 2,
        }
    }
}

//! Authentication of peers. Nodes use certificates, a shared secret, or both. They can also do without, but only if the
//! program asks for that explicitly.

mod error;
mod nonces;
pub(super) mod tls;

pub use error::TlsError;
pub use tls::Tls;
pub(super) use tls::tls_cause;

use super::{ClusterError, Settings, Stream};
use crate::net::wire::{
    Access, COMPRESSION, Channel, Features, HandshakeError, Preface, SECRET_BYTES_MIN, Secret, Versions,
};
use nonces::Nonces;

/// The certificates, the secret and the features that this node uses in every handshake.
pub(crate) struct Trust {
    tls: Option<Tls>,
    secret: Option<Secret>,
    other_secrets: Vec<(Secret, Access)>,
    versions: Versions,
    offers: Features,
    nonces: Nonces,
}

impl Trust {
    /// Reads the certificates for the first time. Logs a message if links are not encrypted.
    pub(super) fn new(settings: &Settings) -> Result<Self, ClusterError> {
        if let Some(tls) = &settings.tls {
            tls.reload()?;
        }
        if settings.tls.as_ref().is_some_and(Tls::is_insecure) {
            tracing::warn!(
                target: "casty::net::trust",
                secret = settings.secret.is_some(),
                "links are not encrypted, because `Tls::insecure()` is set: anyone on the network can read and change their data"
            );
        } else if settings.tls.is_none() {
            tracing::info!(
                target: "casty::net::trust",
                "nodes authenticate each other with a shared secret, but links are not encrypted"
            );
        }
        let nonces = if settings.nonces_from_seed { Nonces::seeded(settings.seed) } else { Nonces::System };
        let secret = if settings.secret.is_some() { Features::SECRET } else { Features::default() };
        let levels = Features::levels(settings.level).with(Features::allowing(settings.level_max.min(settings.level)));
        Ok(Self {
            tls: settings.tls.clone(),
            secret: settings.secret.clone(),
            other_secrets: settings.other_secrets.clone(),
            versions: settings.versions,
            offers: secret.with(COMPRESSION).with(levels).with(Features::CLUSTER_ID),
            nonces,
        })
    }

    /// Returns the secret that both sides prove, if there is one.
    pub(super) fn secret(&self) -> Option<&Secret> {
        self.secret.as_ref()
    }

    /// Returns the secrets that a dialler may prove instead, each with the rights that it gives.
    pub(super) fn other_secrets(&self) -> &[(Secret, Access)] {
        &self.other_secrets
    }

    /// Creates a preface with a fresh nonce.
    pub(super) fn preface(&self) -> Result<Preface, HandshakeError> {
        let needs = self.offers.common(Features::SECRET);
        Ok(Preface::new(self.versions, self.offers, needs, self.nonces.next()?))
    }

    /// Starts TLS as the dialler of a connection to `addr`, if this node uses TLS.
    pub(super) async fn dialled(&self, stream: Box<dyn Stream>, addr: &str) -> Result<HandshakeStream, HandshakeError> {
        match &self.tls {
            Some(tls) => tls.connect(stream, addr).await,
            None => Ok(HandshakeStream::plain(stream)),
        }
    }

    /// Starts TLS as the acceptor of a connection, if this node uses TLS.
    pub(super) async fn accepted(&self, stream: Box<dyn Stream>) -> Result<HandshakeStream, HandshakeError> {
        match &self.tls {
            Some(tls) => tls.accept(stream).await,
            None => Ok(HandshakeStream::plain(stream)),
        }
    }
}

/// A connection before its handshake, with the bytes that bind the handshake to it.
pub(super) struct HandshakeStream {
    pub(super) stream: Box<dyn Stream>,
    pub(super) channel: Channel,
    /// The rights that the other side has according to its certificate.
    pub(super) access: Access,
}

impl HandshakeStream {
    /// Wraps a plaintext connection.
    pub(super) fn plain(stream: Box<dyn Stream>) -> Self {
        Self { stream, channel: Channel::default(), access: Access::Node }
    }
}

/// Returns an error if the settings do not let nodes authenticate each other.
pub(crate) fn check(tls: Option<&Tls>, secret: Option<&Secret>) -> Result<(), ClusterError> {
    match (tls, secret) {
        (None, None) => Err(ClusterError::NoTrust),
        (_, Some(secret)) if secret.bytes() < SECRET_BYTES_MIN => {
            Err(ClusterError::ShortSecret { bytes: secret.bytes(), min: SECRET_BYTES_MIN })
        }
        _ => Ok(()),
    }
}

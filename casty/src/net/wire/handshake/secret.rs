//! The secret that the nodes of a cluster share.

use std::fmt;

use ring::hmac;

/// The smallest length of a secret, in bytes. Anyone who records a handshake without TLS can test guesses offline, and
/// would find a short secret.
pub(crate) const SECRET_BYTES_MIN: usize = 16;

/// The secret that the nodes of a cluster share. Nodes prove that they know it and never send it. `Debug` does not show
/// it.
#[derive(Clone)]
pub(crate) struct Secret {
    key: hmac::Key,
    bytes: usize,
}

impl Secret {
    /// Creates a secret. Choose it at random, for example with `openssl rand -base64 32`.
    pub(crate) fn new(secret: impl AsRef<[u8]>) -> Self {
        let secret = secret.as_ref();
        Self { key: hmac::Key::new(hmac::HMAC_SHA256, secret), bytes: secret.len() }
    }

    /// Returns the length of the secret, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns whether the two secrets have the same bytes.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        let message = b"casty compares secrets";
        hmac::verify(&other.key, message, hmac::sign(&self.key, message).as_ref()).is_ok()
    }

    /// Returns the empty key, for nodes without a secret.
    pub(super) fn none() -> Self {
        Self::new([])
    }

    pub(super) fn key(&self) -> &hmac::Key {
        &self.key
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(..)")
    }
}

//! TLS helpers for the PostgreSQL and S3 clients.

use std::sync::Arc;

use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::CertificateDer;

use crate::base::line;

/// Returns the provider of cryptography. A program that has installed one may be required to use it.
pub(super) fn provider() -> Arc<CryptoProvider> {
    #[allow(deprecated, reason = "rustls deprecates ring, which casty uses for all TLS")]
    CryptoProvider::get_default().cloned().unwrap_or_else(|| ring::default_provider().into())
}

/// Returns the CAs in `SSL_CERT_FILE` and `SSL_CERT_DIR`, or else those of the operating system. This blocks.
pub(super) fn system_authorities() -> Vec<CertificateDer<'static>> {
    let found = rustls_native_certs::load_native_certs();
    if let Some(error) = found.errors.first() {
        tracing::warn!(
            target: "casty::storage::trust",
            error = %line(error),
            "cannot read all CAs of this machine; check `SSL_CERT_FILE` and `SSL_CERT_DIR`"
        );
    }
    found.certs
}

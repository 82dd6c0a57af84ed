//! The certificate of a server.

use std::path::PathBuf;
use std::sync::Arc;

use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::TlsAcceptor;

use crate::body::BYTE_ORDER_MARK;
use crate::watched::FileError;

/// Parses a chain of certificates and its key. The errors of the PEM parser can quote a line, so they are left out.
#[allow(
    deprecated,
    reason = "newer versions of rustls deprecate ring's provider, which has no post-quantum algorithms"
)]
pub(super) fn acceptor(
    [chain_file, key_file]: &[PathBuf; 2],
    contents: &[Vec<u8>; 2],
) -> Result<TlsAcceptor, FileError> {
    let [chain, key] = contents.each_ref().map(|pem| pem.strip_prefix(BYTE_ORDER_MARK).unwrap_or(pem));
    let chain = CertificateDer::pem_slice_iter(chain).collect::<Result<Vec<_>, _>>().unwrap_or_default();
    if chain.is_empty() {
        return Err(FileError::new(
            chain_file,
            None,
            "it has no valid certificate; name a PEM file with the server's chain",
        ));
    }
    let key = PrivateKeyDer::from_pem_slice(key).map_err(|_| {
        FileError::new(key_file, None, "it has no private key; name a PEM file with an unencrypted key")
    })?;
    let mut config = ServerConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
        .with_safe_default_protocol_versions()
        .and_then(|builder| builder.with_no_client_auth().with_single_cert(chain, key))
        .map_err(|error| FileError::new(key_file, None, format!("{error}; name the key of the first certificate")))?;
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(Arc::new(config).into())
}

//! The certificate of a server.

use std::path::PathBuf;
use std::sync::Arc;

use casty::config::parse;
use rustls::ServerConfig;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio_rustls::TlsAcceptor;

use crate::watched::FileError;

/// Parses a chain of certificates and its key.
#[allow(
    deprecated,
    reason = "newer versions of rustls deprecate ring's provider, which has no post-quantum algorithms"
)]
pub(super) fn acceptor(
    [chain_file, key_file]: &[PathBuf; 2],
    [chain, key]: &[Vec<u8>; 2],
) -> Result<TlsAcceptor, FileError> {
    let chain = parse::certificates(chain).map_err(|error| FileError::unreadable(chain_file, &error))?;
    let chain = chain.into_iter().map(CertificateDer::from).collect();
    let key = parse::private_key(key).map_err(|error| FileError::unreadable(key_file, &error))?;
    let key = PrivateKeyDer::try_from(key)
        .map_err(|why| FileError::new(key_file, None, format!("{why}; name another key")))?;
    let mut config = ServerConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
        .with_safe_default_protocol_versions()
        .and_then(|builder| builder.with_no_client_auth().with_single_cert(chain, key))
        .map_err(|error| FileError::new(key_file, None, format!("{error}; name the key of the first certificate")))?;
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Ok(Arc::new(config).into())
}

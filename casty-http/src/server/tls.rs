//! The certificate of a server.

use std::convert::Infallible;
use std::path::PathBuf;
use std::sync::Arc;

use casty::config::parse;
use casty::monitor::Monitor;
use rustls::ServerConfig;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio::task::spawn_blocking;
use tokio::time::sleep;
use tokio_rustls::TlsAcceptor;

use crate::watched::{FileError, READ_PERIOD, Watched};

/// A chain of certificates with its key.
#[derive(Clone)]
pub(super) struct Certified {
    pub(super) acceptor: TlsAcceptor,
    chain: Arc<[Vec<u8>]>,
}

/// The certificate in the files of a server.
pub(super) type Certificate = Arc<Watched<Certified, 2>>;

/// Shows the certificate of a server to a monitor, until it is dropped.
pub(super) struct Reporter {
    pub(super) certificate: Certificate,
    pub(super) monitor: Monitor,
    pub(super) port: u16,
}

impl Reporter {
    /// Follows the files, also while no client connects.
    pub(super) async fn run(self) -> Infallible {
        loop {
            let certificate = self.certificate.clone();
            if let Ok(certified) = spawn_blocking(move || certificate.get()).await {
                self.monitor.set_https_certificate(self.port, &certified.chain);
            }
            sleep(READ_PERIOD).await;
        }
    }
}

impl Drop for Reporter {
    fn drop(&mut self) {
        self.monitor.set_https_certificate(self.port, &[]);
    }
}

/// Parses a chain of certificates and its key.
#[allow(
    deprecated,
    reason = "newer versions of rustls deprecate ring's provider, which has no post-quantum algorithms"
)]
pub(super) fn certified(
    [chain_file, key_file]: &[PathBuf; 2],
    [chain, key]: &[Vec<u8>; 2],
) -> Result<Certified, FileError> {
    let chain = parse::certificates(chain).map_err(|error| FileError::unreadable(chain_file, &error))?;
    let served = chain.iter().cloned().map(CertificateDer::from).collect();
    let key = parse::private_key(key).map_err(|error| FileError::unreadable(key_file, &error))?;
    let key = PrivateKeyDer::try_from(key)
        .map_err(|why| FileError::new(key_file, None, format!("{why}; name another key")))?;
    let mut config = ServerConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
        .with_safe_default_protocol_versions()
        .and_then(|builder| builder.with_no_client_auth().with_single_cert(served, key))
        .map_err(|error| FileError::new(key_file, None, format!("{error}; name the key of the first certificate")))?;
    config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Ok(Certified { acceptor: Arc::new(config).into(), chain: chain.into() })
}

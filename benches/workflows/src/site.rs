//! Where the servers run. `compare/sites.py` sets these variables for servers in zones, and none for those on loopback.

use std::env;
use std::path::PathBuf;
use std::sync::Arc;

use casty::prelude::*;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::{ClientConfig, RootCertStore, crypto};

/// The folder with `ca.pem`, `server.pem` and `server.key`.
fn certificates() -> Option<PathBuf> {
    env::var_os("BENCH_CERTIFICATES").map(PathBuf::from)
}

/// Returns the address on which a node listens that others reach at this one.
pub fn listen_address(reached: &str) -> String {
    match (env::var("BENCH_LISTEN_HOST"), reached.rsplit_once(':')) {
        (Ok(host), Some((_, port))) => format!("{host}:{port}"),
        _ => reached.to_owned(),
    }
}

/// Returns the TLS settings of casty's nodes and clients.
pub fn casty_tls() -> Tls {
    match certificates() {
        Some(folder) => Tls::from_pem(folder.join("ca.pem"), folder.join("server.pem"), folder.join("server.key")),
        None => Tls::insecure(),
    }
}

/// Returns the TLS settings of the peers' callers, or `None` on loopback.
pub fn peer_tls() -> Result<Option<ClientConfig>, BoxError> {
    let Some(folder) = certificates() else { return Ok(None) };
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(folder.join("ca.pem"))?)?;

    #[allow(deprecated, reason = "rustls deprecates ring, which casty uses for all TLS")]
    let builder = ClientConfig::builder_with_provider(Arc::new(crypto::ring::default_provider()));
    Ok(Some(builder.with_safe_default_protocol_versions()?.with_root_certificates(roots).with_no_client_auth()))
}

//! The TLS settings of a node.

mod connect;
mod live;
mod load;
pub(crate) mod pem;
#[cfg(test)]
mod tests;

pub(in crate::net) use connect::tls_cause;
pub(crate) use live::CertificateState;

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use rustls::pki_types::ServerName;

use super::TlsError;
use live::Certificates;
use load::Files;

/// TLS settings: how links are encrypted, and how peers prove that they belong to the cluster.
///
/// Both sides of a link verify that the CA signed the other's certificate. The dialler also verifies that the
/// certificate is for the name that it dialled. Only TLS 1.3 is supported.
///
/// To renew a certificate, replace its files. The node notices that within seconds, and uses the new files for new links.
/// If they are invalid, the node logs a warning and keeps the certificates that it has. Its [health](crate::monitor::Health)
/// reports this, and a certificate that expires soon. Clones share the certificates.
///
/// ```no_run
/// use casty::cluster::{NodeConfig, Tls};
///
/// let config = NodeConfig::new("10.0.0.1:8001").tls(Tls::from_pem("ca.pem", "node-1.pem", "node-1.key"));
/// ```
#[derive(Clone)]
pub struct Tls {
    /// `None` means plaintext.
    certificates: Option<Arc<Certificates>>,
    server_name: Option<String>,
}

impl Tls {
    /// Uses mutual TLS with the certificates in three files.
    ///
    /// - `ca`: one or several CAs that sign the certificates of all nodes.
    /// - `cert`: the certificate of this node, followed by any intermediate certificates.
    /// - `key`: the private key of this node.
    ///
    /// The files are read when the node starts.
    pub fn from_pem(ca: impl Into<PathBuf>, cert: impl Into<PathBuf>, key: impl Into<PathBuf>) -> Self {
        let files = Files { ca: ca.into(), cert: cert.into(), key: key.into() };
        Self { certificates: Some(Arc::new(Certificates::new(files))), server_name: None }
    }

    /// Turns TLS off. Anyone on the network can then read, change and forge the data of links. Use this on a single
    /// machine, in tests, and in networks that encrypt all traffic themselves. The node logs one warning.
    pub fn insecure() -> Self {
        Self { certificates: None, server_name: None }
    }

    /// Sets the name in the certificates of all nodes. Use this if it differs from the host that is dialled.
    #[must_use]
    pub fn server_name(mut self, name: impl Into<String>) -> Self {
        self.server_name = Some(name.into());
        self
    }

    /// Reads the certificate files now. Open links are not affected, and new links use the new certificates.
    ///
    /// # Errors
    ///
    /// If the files are invalid, the node keeps the certificates that it has.
    pub fn reload(&self) -> Result<(), TlsError> {
        if let Some(name) = self.server_name.as_deref().filter(|name| ServerName::try_from(*name).is_err()) {
            return Err(TlsError::ServerName { name: name.to_owned() });
        }
        self.certificates.as_ref().map_or(Ok(()), |certificates| certificates.reload())
    }

    /// Reads the files if a check is due.
    pub(crate) async fn check_files(&self) {
        if let Some(certificates) = &self.certificates {
            // The state has the error.
            drop(certificates.current().await);
        }
    }

    /// Returns the state of the certificate at the last check of the files. `None` if TLS is off. If the node has peers, `dialled` is
    /// its address.
    pub(crate) fn certificate_state(&self, dialled: Option<&str>) -> Option<CertificateState> {
        self.certificates.as_ref()?.state(dialled.and_then(|addr| self.name_at(addr).ok()))
    }

    /// Returns whether the certificates have another name than the host that is dialled.
    pub(crate) fn has_server_name(&self) -> bool {
        self.server_name.is_some()
    }

    /// Returns whether TLS is off.
    pub(crate) fn is_insecure(&self) -> bool {
        self.certificates.is_none()
    }
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.certificates {
            None => f.write_str("Tls::insecure()"),
            Some(certificates) => f
                .debug_struct("Tls")
                .field("files", certificates.files())
                .field("server_name", &self.server_name)
                .finish(),
        }
    }
}

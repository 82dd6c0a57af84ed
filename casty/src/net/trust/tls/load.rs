//! Loads the TLS configuration from three files. Errors name the file that is invalid.

use std::fs;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use rustls::client::{Resumption, verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::version::TLS13;
use rustls::{CertificateError, ClientConfig, RootCertStore, ServerConfig};

use super::connect::describe_certificate_error;
use super::pem::{self, PemFault};
use crate::net::TlsError;
use crate::net::wire::Access;

/// The paths of the certificate files.
#[derive(Clone, Debug)]
pub(super) struct Files {
    pub(super) ca: PathBuf,
    pub(super) cert: PathBuf,
    pub(super) key: PathBuf,
}

/// The content of the certificate files.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Contents {
    ca: Vec<u8>,
    cert: Vec<u8>,
    key: Vec<u8>,
}

/// The TLS configurations for diallers and acceptors.
pub(super) struct Loaded {
    pub(super) client: Arc<ClientConfig>,
    pub(super) server: Arc<ServerConfig>,
    roots: Arc<RootCertStore>,
    /// When peers accept the certificate, in seconds since 1970.
    pub(super) validity: RangeInclusive<u64>,
    own: CertificateDer<'static>,
    /// The rights that peers give this node.
    own_access: Access,
}

/// The last time that a certificate can name, in seconds since 1970.
const END_OF_YEAR_9999: u64 = 253_402_300_799;

const CA: &str = "CA";
const CERTIFICATE: &str = "certificate";
const KEY: &str = "private key";

/// Returns the cryptography that all connections use.
#[allow(
    deprecated,
    reason = "newer versions of rustls deprecate ring's provider, which has no post-quantum algorithms"
)]
pub(super) fn provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}

impl Loaded {
    /// Returns the rights of a dialler with this certificate, which TLS has already accepted.
    pub(super) fn access(&self, chain: &[CertificateDer<'_>]) -> Access {
        access(&self.roots, chain)
    }

    /// Returns why a peer that dials this node by a name would refuse its certificate.
    pub(super) fn refusal_as(&self, name: &ServerName<'_>) -> Option<String> {
        if self.own_access != Access::Node {
            return Some("the certificate is only for clients; issue one that also has `serverAuth`".to_owned());
        }
        let checked = ParsedCertificate::try_from(&self.own).and_then(|own| verify_server_name(&own, name));
        checked.err().map(|error| describe_certificate_error(&error))
    }
}

/// A node accepts connections too, so its certificate must be valid for a server.
fn access(roots: &RootCertStore, chain: &[CertificateDer<'_>]) -> Access {
    let is_for_servers = chain.split_first().is_some_and(|(own, intermediates)| {
        let algorithms = provider().signature_verification_algorithms.all;
        ParsedCertificate::try_from(own).is_ok_and(|own| {
            verify_server_cert_signed_by_trust_anchor(&own, roots, intermediates, UnixTime::now(), algorithms).is_ok()
        })
    });
    if is_for_servers { Access::Node } else { Access::Client }
}

impl Files {
    /// Reads the files.
    pub(super) fn read(&self) -> Result<Contents, TlsError> {
        let read =
            |what, path: &Path| fs::read(path).map_err(|source| TlsError::Read { what, path: path.to_owned(), source });
        Ok(Contents { ca: read(CA, &self.ca)?, cert: read(CERTIFICATE, &self.cert)?, key: read(KEY, &self.key)? })
    }

    /// Creates the TLS configurations, and checks that peers would accept this node's certificate.
    pub(super) fn load(&self, contents: &Contents) -> Result<Loaded, TlsError> {
        let mut roots = RootCertStore::empty();
        let authorities = certificates(CA, &self.ca, &contents.ca)?;
        let count = authorities.len();
        for (place, ca) in (1..).zip(authorities) {
            let invalid = |error| malformed(CA, &self.ca, format!("certificate {place} of {count}: {error}"));
            roots.add(ca).map_err(invalid)?;
        }
        let chain = certificates(CERTIFICATE, &self.cert, &contents.cert)?;
        let key = pem::private_key(&contents.key).map_err(|fault| unreadable(KEY, &self.key, fault))?;
        let (roots, provider) = (Arc::new(roots), provider());
        let verifier = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone())
            .build()
            .map_err(|error| malformed(CA, &self.ca, error))?;
        let (own, intermediates) = chain.split_first().ok_or_else(|| empty(CERTIFICATE, &self.cert))?;
        verifier
            .verify_client_cert(own, intermediates, UnixTime::now())
            .map_err(|error| self.invalid_certificate(&error))?;
        let validity = validity(|time| verifier.verify_client_cert(own, intermediates, time).map(drop));
        self.check_key(&provider, &chain, &key)?;
        let failed = |error| self.invalid_certificate(&error);
        let mut server = ServerConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&[&TLS13])
            .map_err(failed)?
            .with_client_cert_verifier(verifier)
            .with_single_cert(chain.clone(), key.clone_key())
            .map_err(failed)?;
        let mut client = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&TLS13])
            .map_err(failed)?
            .with_root_certificates(roots.clone())
            .with_client_auth_cert(chain.clone(), key)
            .map_err(failed)?;
        // There are few links, and they last long, so session resumption gains little. A resumed session would also
        // skip the check of an expired certificate.
        server.send_tls13_tickets = 0;
        client.resumption = Resumption::disabled();
        let (own, own_access) = (own.clone(), access(&roots, &chain));
        Ok(Loaded { client: Arc::new(client), server: Arc::new(server), roots, validity, own, own_access })
    }

    fn check_key(
        &self,
        provider: &CryptoProvider,
        chain: &[CertificateDer<'static>],
        key: &PrivateKeyDer<'static>,
    ) -> Result<(), TlsError> {
        let signer = provider.key_provider.load_private_key(key.clone_key());
        let signer = signer.map_err(|error| malformed(KEY, &self.key, error))?;
        match rustls::sign::CertifiedKey::new(chain.to_vec(), signer).keys_match() {
            // For some kinds of keys this check is not possible. Then the first handshake shows whether they match.
            Ok(()) | Err(rustls::Error::InconsistentKeys(rustls::InconsistentKeys::Unknown)) => Ok(()),
            Err(_) => Err(TlsError::OtherKey { key: self.key.clone(), cert: self.cert.clone() }),
        }
    }

    fn invalid_certificate(&self, error: &rustls::Error) -> TlsError {
        TlsError::Worthless { cert: self.cert.clone(), ca: self.ca.clone(), why: describe_certificate_error(error) }
    }
}

/// Returns when one certificate is valid. This needs no CA, because the verifier checks the time before it looks for the issuer.
pub(super) fn validity_of(certificate: &[u8]) -> Option<RangeInclusive<u64>> {
    let certificate = CertificateDer::from(certificate);
    let parsed = ParsedCertificate::try_from(&certificate).ok()?;
    let roots = RootCertStore::empty();
    Some(validity(|time| verify_server_cert_signed_by_trust_anchor(&parsed, &roots, &[], time, &[])))
}

/// Returns when a chain of certificates is valid. The verifier names the limit that a time exceeds, so no second parser is necessary.
fn validity(verify: impl Fn(UnixTime) -> Result<(), rustls::Error>) -> RangeInclusive<u64> {
    let fault_at = |seconds| match verify(UnixTime::since_unix_epoch(Duration::from_secs(seconds))) {
        Err(rustls::Error::InvalidCertificate(fault)) => Some(fault),
        _ => None,
    };
    let first = match fault_at(0) {
        Some(CertificateError::NotValidYetContext { not_before, .. }) => not_before.as_secs(),
        _ => 0,
    };
    let mut last = END_OF_YEAR_9999;
    // An intermediate certificate may expire before the node's own one.
    while let Some(CertificateError::ExpiredContext { not_after, .. }) = fault_at(last)
        && not_after.as_secs() < last
    {
        last = not_after.as_secs();
    }
    first..=last
}

fn certificates(what: &'static str, path: &Path, file: &[u8]) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    pem::certificates(file).map_err(|fault| unreadable(what, path, fault))
}

fn unreadable(what: &'static str, path: &Path, fault: PemFault) -> TlsError {
    match fault {
        PemFault::Empty => empty(what, path),
        PemFault::Encrypted => TlsError::Encrypted { path: path.to_owned() },
        PemFault::Malformed(why) => malformed(what, path, why),
    }
}

fn malformed(what: &'static str, path: &Path, error: impl std::fmt::Display) -> TlsError {
    TlsError::Malformed { what, path: path.to_owned(), why: error.to_string() }
}

fn empty(what: &'static str, path: &Path) -> TlsError {
    TlsError::Empty { what, path: path.to_owned() }
}

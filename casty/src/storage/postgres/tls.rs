//! TLS with the checks that libpq makes for each `sslmode`.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{
    WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature, verify_tls13_signature_with_raw_key,
};
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, OtherError, RootCertStore, SignatureScheme,
};
use tokio_postgres::config::SslMode;
use tokio_postgres_rustls::MakeRustlsConnect;
use x509_cert::der::oid::db::{rfc4519::COMMON_NAME, rfc5280::ID_CE_SUBJECT_ALT_NAME};
use x509_cert::der::{Decode, Encode};
use x509_cert::time::Validity;
use x509_cert::{Certificate, TbsCertificate, Version};

use super::SettingsError;
use crate::storage::trust;

/// The values of `sslmode`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Mode {
    #[default]
    Disable,
    Allow,
    Prefer,
    Require,
    VerifyCa,
    VerifyFull,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Authorities {
    System,
    File(PathBuf),
}

#[derive(Clone, Debug, Default)]
pub(super) struct Tls {
    pub(super) mode: Mode,
    /// Without these, any certificate is accepted.
    pub(super) authorities: Option<Authorities>,
    /// The files with the certificate of the client, and with its key.
    pub(super) identity: Option<(PathBuf, PathBuf)>,
}

#[derive(Debug, thiserror::Error)]
#[error(
    "its certificate has version 1 of X.509, which casty cannot verify; issue it again with `openssl x509 -req -extfile FILE`, where \
     FILE has the line `subjectAltName=DNS:HOST`"
)]
pub(super) struct OldCertificateError;

impl Mode {
    pub(super) fn named(name: &str) -> Option<Self> {
        match name {
            "disable" => Some(Self::Disable),
            "allow" => Some(Self::Allow),
            "prefer" => Some(Self::Prefer),
            "require" => Some(Self::Require),
            "verify-ca" => Some(Self::VerifyCa),
            "verify-full" => Some(Self::VerifyFull),
            _ => None,
        }
    }
}

impl Tls {
    /// Returns the ways in which an address is tried, in their order.
    pub(super) fn modes(&self) -> Vec<SslMode> {
        match self.mode {
            Mode::Disable => vec![SslMode::Disable],
            Mode::Allow => vec![SslMode::Disable, SslMode::Require],
            // A server may offer TLS, and then admit a user only without it. The library's `Prefer` would hide a fallback.
            Mode::Prefer => vec![SslMode::Require, SslMode::Disable],
            Mode::Require | Mode::VerifyCa | Mode::VerifyFull => vec![SslMode::Require],
        }
    }

    /// Reads the files. Each connection does so again, because certificates are renewed while a node runs. This blocks.
    pub(super) fn connector(&self) -> Result<MakeRustlsConnect, SettingsError> {
        let provider = trust::provider();
        let verifier = Verifier {
            trusted: self.authorities.as_ref().map(Trusted::read).transpose()?,
            checks_name: self.mode == Mode::VerifyFull,
            algorithms: provider.signature_verification_algorithms,
        };
        let builder = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(|_| SettingsError::Invalid("the provider of rustls in this program has no usable cipher"))?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));

        let mut config = match &self.identity {
            None => builder.with_no_client_auth(),
            Some((certificate, key)) => {
                let certificates = read_certificates("sslcert", certificate)?;
                let key = PrivateKeyDer::from_pem_file(key).map_err(|error| unreadable("sslkey", &error))?;
                let unfit = |error: Error| SettingsError::File { setting: "sslkey", why: error.to_string() };
                if is_version_1(&certificates[0]) {
                    // rustls cannot compare this certificate with its key, so that is left to the server.
                    let key = builder.crypto_provider().key_provider.load_private_key(key).map_err(unfit)?;
                    let identity = SingleCertAndKey::from(CertifiedKey::new(certificates, key));
                    builder.with_client_cert_resolver(Arc::new(identity))
                } else {
                    builder.with_client_auth_cert(certificates, key).map_err(unfit)?
                }
            }
        };
        // `sslnegotiation=direct` needs this.
        config.alpn_protocols = vec![b"postgresql".to_vec()];
        Ok(MakeRustlsConnect::new(config))
    }
}

fn read_certificates(setting: &'static str, file: &Path) -> Result<Vec<CertificateDer<'static>>, SettingsError> {
    let certificates = CertificateDer::pem_file_iter(file).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    match certificates {
        Ok(certificates) if certificates.is_empty() => Err(unreadable(setting, &pem::Error::NoItemsFound)),
        read => read.map_err(|error| unreadable(setting, &error)),
    }
}

/// The other errors of the library can quote a line of a key.
fn unreadable(setting: &'static str, error: &pem::Error) -> SettingsError {
    let why = match error {
        pem::Error::Io(error) => format!("{error}; check its path and its permissions"),
        _ => "expected a PEM file without a password".to_owned(),
    };
    SettingsError::File { setting, why }
}

#[derive(Debug)]
struct Trusted {
    certificates: Vec<CertificateDer<'static>>,
    roots: RootCertStore,
}

impl Trusted {
    fn read(authorities: &Authorities) -> Result<Self, SettingsError> {
        let certificates = match authorities {
            Authorities::System => trust::system_authorities(),
            Authorities::File(file) => read_certificates("sslrootcert", file)?,
        };
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(certificates.iter().cloned());
        if roots.is_empty() {
            return Err(SettingsError::Invalid("`sslrootcert` leads to no CA; install or name the certificate of one"));
        }
        Ok(Self { certificates, roots })
    }
}

#[derive(Debug)]
struct Verifier {
    trusted: Option<Trusted>,
    checks_name: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let Some(trusted) = &self.trusted else { return Ok(ServerCertVerified::assertion()) };

        if trusted.certificates.contains(certificate) {
            // A self-signed certificate usually says that it is a CA, and rustls accepts none of these from a server.
            let Validity { not_before: from, not_after: until } = content_of(certificate)?.validity;
            if !(from.to_unix_duration().as_secs()..=until.to_unix_duration().as_secs()).contains(&now.as_secs()) {
                return Err(CertificateError::Expired.into());
            }
        } else {
            let parsed = parse(certificate)?;
            verify_server_cert_signed_by_trust_anchor(
                &parsed,
                &trusted.roots,
                intermediates,
                now,
                self.algorithms.all,
            )?;
        }

        let is_common_name =
            || content_of(certificate).is_ok_and(|content| has_only_common_name(&content, &name.to_str()));
        if self.checks_name && !is_common_name() {
            verify_server_name(&parse(certificate)?, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        parse(certificate)?;
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        if ParsedCertificate::try_from(certificate).is_ok() {
            return verify_tls13_signature(message, certificate, signature, &self.algorithms);
        }

        // rustls cannot read a certificate of version 1, which `openssl x509 -req` writes.
        let key =
            content_of(certificate)?.subject_public_key_info.to_der().map_err(|_| CertificateError::BadEncoding)?;
        verify_tls13_signature_with_raw_key(message, &key.into(), signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// Reads a certificate as rustls does, and explains why it refuses one of version 1.
fn parse<'a>(certificate: &'a CertificateDer<'a>) -> Result<ParsedCertificate<'a>, Error> {
    if is_version_1(certificate) {
        return Err(CertificateError::Other(OtherError(Arc::new(OldCertificateError))).into());
    }
    ParsedCertificate::try_from(certificate)
}

fn is_version_1(certificate: &CertificateDer<'_>) -> bool {
    content_of(certificate).is_ok_and(|content| content.version == Version::V1)
}

fn content_of(certificate: &CertificateDer<'_>) -> Result<TbsCertificate, CertificateError> {
    Ok(Certificate::from_der(certificate).map_err(|_| CertificateError::BadEncoding)?.tbs_certificate)
}

/// Returns whether a certificate has no list of names, and its subject is this host. rustls reads only that list.
fn has_only_common_name(content: &TbsCertificate, host: &str) -> bool {
    if content.extensions.iter().flatten().any(|extension| extension.extn_id == ID_CE_SUBJECT_ALT_NAME) {
        return false;
    }
    let mut attributes = content.subject.0.iter().flat_map(|part| part.0.iter());
    let common_name = attributes.find(|attribute| attribute.oid == COMMON_NAME);
    common_name.is_some_and(|name| name.value.value().eq_ignore_ascii_case(host.as_bytes()))
}

//! TLS on a connection of any network, and the errors that it reports.

use std::io;

use rustls::pki_types::ServerName;
use rustls::{AlertDescription, CertificateError};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};

use super::Tls;
use crate::net::Stream;
use crate::net::trust::HandshakeStream;
use crate::net::wire::{Access, Channel, FrameError, HandshakeError};

/// The label for the keying material that binds the handshake to the TLS connection. RFC 9266 does the same for other
/// protocols.
const CHANNEL_LABEL: &[u8] = b"EXPORTER-casty-handshake";

/// The number of bytes that are read from a refused connection, so that the other side receives the TLS alert with the
/// reason.
const UNREAD_BYTES_MAX: usize = 64 << 10;

impl Tls {
    /// Returns the name that the certificate of the node at an address must have.
    pub(super) fn name_at(&self, addr: &str) -> Result<ServerName<'static>, HandshakeError> {
        name_of(self.server_name.as_deref().unwrap_or_else(|| host(addr)))
    }

    /// Starts TLS as the dialler of a connection to `addr`.
    pub(in crate::net::trust) async fn connect(
        &self,
        stream: Box<dyn Stream>,
        addr: &str,
    ) -> Result<HandshakeStream, HandshakeError> {
        let Some(certificates) = &self.certificates else { return Ok(HandshakeStream::plain(stream)) };
        let name = self.name_at(addr)?;
        let loaded = certificates.current().await.map_err(|error| HandshakeError::Tls { why: error.to_string() })?;
        match TlsConnector::from(loaded.client.clone()).connect(name, stream).into_fallible().await {
            Ok(stream) => handshake_stream(stream.into()),
            Err((error, stream)) => Err(refuse(error, stream).await),
        }
    }

    /// Starts TLS as the acceptor of a connection.
    pub(in crate::net::trust) async fn accept(
        &self,
        stream: Box<dyn Stream>,
    ) -> Result<HandshakeStream, HandshakeError> {
        let Some(certificates) = &self.certificates else { return Ok(HandshakeStream::plain(stream)) };
        let loaded = certificates.current().await.map_err(|error| HandshakeError::Tls { why: error.to_string() })?;
        match TlsAcceptor::from(loaded.server.clone()).accept(stream).into_fallible().await {
            Ok(stream) => {
                let access = loaded.access(stream.get_ref().1.peer_certificates().unwrap_or_default());
                Ok(HandshakeStream { access, ..handshake_stream(stream.into())? })
            }
            Err((error, stream)) => Err(refuse(error, stream).await),
        }
    }
}

impl Stream for TlsStream<Box<dyn Stream>> {}

fn handshake_stream(stream: TlsStream<Box<dyn Stream>>) -> Result<HandshakeStream, HandshakeError> {
    let exported = match &stream {
        TlsStream::Client(client) => client.get_ref().1.export_keying_material(Channel::default(), CHANNEL_LABEL, None),
        TlsStream::Server(server) => server.get_ref().1.export_keying_material(Channel::default(), CHANNEL_LABEL, None),
    };
    let channel = exported.map_err(|error| HandshakeError::Tls { why: error.to_string() })?;
    Ok(HandshakeStream { stream: Box::new(stream), channel, access: Access::Node })
}

/// Closes a connection after TLS has failed, and returns the reason.
///
/// If a connection is closed with unread bytes, the operating system resets it, and the TLS alert with the reason is
/// lost. So this reads the connection to its end first. The time limit of the handshake applies.
async fn refuse(error: io::Error, mut stream: Box<dyn Stream>) -> HandshakeError {
    // The other side may have disconnected already. Then it needs no answer.
    let _ = stream.shutdown().await;
    let (mut unread, mut left) = ([0; 1024], UNREAD_BYTES_MAX);
    while let Ok(count @ 1..) = stream.read(&mut unread).await {
        left = left.saturating_sub(count);
        if left == 0 {
            break;
        }
    }
    into_handshake_error(error)
}

/// Returns the TLS error behind a broken connection. This is needed because the other side may refuse a certificate
/// only after TLS has started.
pub(in crate::net) fn tls_cause(error: HandshakeError) -> HandshakeError {
    match error {
        HandshakeError::Frame(FrameError::Io(error)) if cause(&error).is_some() => into_handshake_error(error),
        error => error,
    }
}

/// Converts an error of a TLS connection.
fn into_handshake_error(error: io::Error) -> HandshakeError {
    match cause(&error) {
        Some(rustls::Error::InvalidMessage(_)) => HandshakeError::NotTls,
        Some(cause @ (rustls::Error::InvalidCertificate(_) | rustls::Error::NoCertificatesPresented)) => {
            HandshakeError::Distrusted { why: describe_certificate_error(cause) }
        }
        Some(rustls::Error::AlertReceived(alert)) if is_about_certificate(*alert) => {
            HandshakeError::NotTrusted { why: format!("{alert:?}") }
        }
        Some(other) => HandshakeError::Tls { why: other.to_string() },
        None if error.kind() == io::ErrorKind::UnexpectedEof => HandshakeError::TlsClosed,
        None => error.into(),
    }
}

fn cause(error: &io::Error) -> Option<&rustls::Error> {
    error.get_ref()?.downcast_ref()
}

fn is_about_certificate(alert: AlertDescription) -> bool {
    use AlertDescription as A;
    matches!(
        alert,
        A::NoCertificate
            | A::BadCertificate
            | A::UnsupportedCertificate
            | A::CertificateRevoked
            | A::CertificateExpired
            | A::CertificateUnknown
            | A::UnknownCA
            | A::AccessDenied
            | A::DecryptError
            | A::CertificateRequired
    )
}

/// Describes a problem with a certificate.
pub(super) fn describe_certificate_error(error: &rustls::Error) -> String {
    match error {
        // `BadSignature` is returned if the certificate is from another CA with the same name.
        rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer | CertificateError::BadSignature) => {
            "it was not signed by this CA".to_owned()
        }
        rustls::Error::InvalidCertificate(other) => other.to_string(),
        rustls::Error::NoCertificatesPresented => "it sent no certificate".to_owned(),
        other => other.to_string(),
    }
}

fn name_of(host: &str) -> Result<ServerName<'static>, HandshakeError> {
    ServerName::try_from(host.to_owned()).map_err(|_| HandshakeError::Distrusted {
        why: format!("the dialled host `{host}` is not a valid name for a certificate; set `Tls::server_name`"),
    })
}

/// Returns the host of `host:port`, without the brackets of an IPv6 address.
fn host(addr: &str) -> &str {
    let host = addr.rsplit_once(':').map_or(addr, |(host, _)| host);
    host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host)
}

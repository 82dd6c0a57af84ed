//! Errors of certificate files.

use std::io;
use std::path::PathBuf;

use crate::base::debug_as_display;

/// An error of a node's certificates.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum TlsError {
    /// A file cannot be read.
    #[error("cannot read the {what} in `{}`: {source}", path.display())]
    Read {
        /// The content that the file should have.
        what: &'static str,
        /// The file.
        path: PathBuf,
        /// The error of the operating system.
        source: io::Error,
    },
    /// A file does not contain what it should.
    #[error("cannot use `{}`: it holds no {what} in PEM form", path.display())]
    Empty {
        /// The content that the file should have.
        what: &'static str,
        /// The file.
        path: PathBuf,
    },
    /// A file is malformed.
    #[error("cannot parse the {what} in `{}`: {why}", path.display())]
    Malformed {
        /// The content that the file should have.
        what: &'static str,
        /// The file.
        path: PathBuf,
        /// The problem.
        why: String,
    },
    /// The private key does not belong to the certificate.
    #[error("the key in `{}` does not belong to the certificate in `{}`", key.display(), cert.display())]
    OtherKey {
        /// The file with the key.
        key: PathBuf,
        /// The file of the certificate.
        cert: PathBuf,
    },
    /// Peers would refuse the node's certificate.
    #[error("cannot use the certificate in `{}` with the CA in `{}`: {why}", cert.display(), ca.display())]
    Worthless {
        /// The file of the certificate.
        cert: PathBuf,
        /// The file of the CA.
        ca: PathBuf,
        /// The reason.
        why: String,
    },
    /// `server_name` is not a valid name for a certificate.
    #[error(
        "cannot use `{name}` as `server_name`: it is neither a DNS name nor an IP address; set the name in the certificates"
    )]
    ServerName {
        /// The name.
        name: String,
    },
    /// The private key is encrypted, and a node has no password for it.
    #[error(
        "cannot use the private key in `{}`: it is encrypted; remove the password with `openssl pkey -in KEY -out NEW_KEY`",
        path.display()
    )]
    Encrypted {
        /// The file of the key.
        path: PathBuf,
    },
}

debug_as_display!(TlsError);

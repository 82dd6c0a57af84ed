//! `casty certs` creates a development CA and certificates for nodes.

use std::fs::{self, DirBuilder, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, SystemTime};

use casty::cluster::Tls;
use casty::cluster::TlsError;
use clap::Args;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose,
};
use rustls::pki_types::ServerName;

use crate::output::{note, say};

/// The certificates to create.
#[derive(Args, Clone, Debug)]
pub(crate) struct Options {
    /// The directory for the certificates. If it has a CA, that CA signs the new certificates
    #[arg(long, visible_alias = "into", value_name = "DIR", value_parser = crate::place::folder())]
    out: PathBuf,
    /// The DNS names and IP addresses of a node. The first one is used in its file names
    #[arg(long = "host", required_unless_present = "clients", value_name = "NAME|IP[,..]")]
    hosts: Vec<String>,
    /// The name of a program that may only call the cluster, and not join it as a node
    #[arg(long = "client", value_name = "NAME")]
    clients: Vec<String>,
    /// How many days the certificates are valid
    #[arg(long, default_value_t = 365, value_name = "NUMBER", value_parser = clap::value_parser!(u32).range(1..=3_650))]
    days: u32,
    /// Overwrite existing files, including the CA
    #[arg(long)]
    force: bool,
}

/// The program that gets a certificate.
#[derive(Clone, Copy)]
enum Bearer {
    Node,
    Client,
}

/// The name of the CA. It is always the same, so that later runs only need the key to sign with the same CA.
const CA_NAME: &str = "casty development CA";
/// How far the clocks of nodes may be behind. Certificates are valid from this time before their creation.
const CLOCK_SKEW: Duration = Duration::from_secs(3_600);
/// The maximum length of a common name. Longer names are cut off, but peers only read the alternative names, which are complete.
const COMMON_NAME_BYTES_MAX: usize = 64;
const DAY: Duration = Duration::from_secs(24 * 3_600);

/// An error that stopped the creation of certificates. Some files may have been written before.
#[derive(Debug, thiserror::Error)]
enum CertsError {
    #[error("cannot write `{}`: the file exists; use --force to overwrite it", .0.display())]
    Exists(PathBuf),
    #[error("cannot write `{}`: {source}", path.display())]
    Write { path: PathBuf, source: io::Error },
    #[error("cannot read `{}`: {source}", path.display())]
    Read { path: PathBuf, source: io::Error },
    #[error("cannot create a certificate for `{host}`: {source}")]
    Make { host: String, source: rcgen::Error },
    #[error("cannot create a certificate for `{0}`: it is neither a DNS name nor an IP address")]
    Host(String),
    // The library's error is left out, because it may have a part of the key.
    #[error("cannot read the key of the CA in `{}`: not a PEM private key; use --force to create a new CA", .0.display())]
    Key(PathBuf),
    #[error("cannot use the new certificate: {0}; use --force to create a new CA")]
    Useless(#[from] TlsError),
}

pub(crate) fn run(options: &Options) -> ExitCode {
    match make(options) {
        Ok(written) => {
            written.iter().for_each(|path| say(format_args!("wrote {}", path.display())));
            say(usage(options));
            ExitCode::SUCCESS
        }
        Err(error) => {
            note(error);
            ExitCode::FAILURE
        }
    }
}

fn make(options: &Options) -> Result<Vec<PathBuf>, CertsError> {
    check_names(options)?;
    let out = &options.out;
    let mut folder = DirBuilder::new();
    #[cfg(unix)]
    std::os::unix::fs::DirBuilderExt::mode(&mut folder, 0o700);
    folder.recursive(true).create(out).map_err(|source| CertsError::Write { path: out.clone(), source })?;
    let (ca_cert, ca_key) = (out.join("ca.pem"), out.join("ca.key"));
    let mut written = Vec::new();
    let key = match fs::read_to_string(&ca_key) {
        Ok(pem) if !options.force => KeyPair::from_pem(&pem).map_err(|_| CertsError::Key(ca_key))?,
        Err(source) if source.kind() != ErrorKind::NotFound => return Err(CertsError::Read { path: ca_key, source }),
        _ => {
            let key = new_key(CA_NAME)?;
            let cert = ca(options).self_signed(&key);
            let cert = cert.map_err(|source| CertsError::Make { host: CA_NAME.to_owned(), source })?;
            write(&ca_cert, &cert.pem(), false, options.force)?;
            write(&ca_key, &key.serialize_pem(), true, options.force)?;
            written.extend([ca_cert.clone(), ca_key]);
            key
        }
    };
    let issuer = Issuer::new(ca(options), key);
    let of_nodes = options.hosts.iter().map(|host| (host, Bearer::Node));
    for (host, bearer) in of_nodes.chain(options.clients.iter().map(|client| (client, Bearer::Client))) {
        let failed = |source| CertsError::Make { host: host.clone(), source };
        let key = new_key(host)?;
        let cert =
            certificate(host, bearer, options).and_then(|params| params.signed_by(&key, &issuer)).map_err(failed)?;
        let [cert_path, key_path] = files(out, host);
        write(&cert_path, &cert.pem(), false, options.force)?;
        write(&key_path, &key.serialize_pem(), true, options.force)?;
        Tls::from_pem(&ca_cert, &cert_path, &key_path).reload()?;
        written.extend([cert_path, key_path]);
    }
    Ok(written)
}

/// Checks all names before any file is written. Returns an error for a name that is not valid in a certificate.
fn check_names(options: &Options) -> Result<(), CertsError> {
    let is_valid = |name: &str| ServerName::try_from(name.strip_prefix("*.").unwrap_or(name)).is_ok();
    match options.hosts.iter().chain(&options.clients).flat_map(|host| names(host)).find(|name| !is_valid(name)) {
        Some(name) => Err(CertsError::Host(name.escape_debug().to_string())),
        None => Ok(()),
    }
}

/// Returns the names and addresses of one node.
fn names(host: &str) -> impl Iterator<Item = &str> {
    host.split(',').map(str::trim)
}

fn new_key(host: &str) -> Result<KeyPair, CertsError> {
    KeyPair::generate().map_err(|source| CertsError::Make { host: host.to_owned(), source })
}

fn ca(options: &Options) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = called(CA_NAME);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    valid_for(&mut params, options.days);
    params
}

/// Returns the parameters of a certificate. That of a node is valid for servers and clients, because a node opens and accepts links.
fn certificate(host: &str, bearer: Bearer, options: &Options) -> Result<CertificateParams, rcgen::Error> {
    let mut params = CertificateParams::new(names(host).map(str::to_owned).collect::<Vec<_>>())?;
    params.distinguished_name = called(first_name(host));
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages = match bearer {
        Bearer::Node => vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth],
        Bearer::Client => vec![ExtendedKeyUsagePurpose::ClientAuth],
    };
    params.use_authority_key_identifier_extension = true;
    valid_for(&mut params, options.days);
    Ok(params)
}

fn called(name: &str) -> DistinguishedName {
    let mut called = DistinguishedName::new();
    called.push(DnType::CommonName, name.get(..COMMON_NAME_BYTES_MAX).unwrap_or(name));
    called
}

fn valid_for(params: &mut CertificateParams, days: u32) {
    let now = SystemTime::now();
    (params.not_before, params.not_after) = ((now - CLOCK_SKEW).into(), (now + DAY * days).into());
}

fn first_name(host: &str) -> &str {
    names(host).next().unwrap_or(host)
}

/// Returns the paths of a node's certificate and key.
fn files(out: &Path, host: &str) -> [PathBuf; 2] {
    // File names should not have the colons of an IPv6 address or the star of a wildcard.
    let name = first_name(host).replace([':', '*', '/', '\\'], "_");
    ["pem", "key"].map(|extension| out.join(format!("{name}.{extension}")))
}

/// Writes a new file. With `force`, replaces an existing one. A private file is readable only by its owner from the moment of its
/// creation.
fn write(path: &Path, pem: &str, private: bool, force: bool) -> Result<(), CertsError> {
    let failed = |source: io::Error| match source.kind() {
        ErrorKind::AlreadyExists => CertsError::Exists(path.to_owned()),
        _ => CertsError::Write { path: path.to_owned(), source },
    };
    if force
        && let Err(error) = fs::remove_file(path)
        && error.kind() != ErrorKind::NotFound
    {
        return Err(failed(error));
    }
    let mut options = OpenOptions::new();
    options.write(true).create_new(true);
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, if private { 0o600 } else { 0o644 });
    #[cfg(not(unix))]
    let _ = private;
    options.open(path).and_then(|mut file| file.write_all(pem.as_bytes())).map_err(failed)
}

/// Returns the code that uses the first new certificate of a node, and the first one of a client.
fn usage(options: &Options) -> String {
    let ca = options.out.join("ca.pem");
    let tls = |host: &str| {
        let [cert, key] = files(&options.out, host);
        format!("tls(Tls::from_pem({ca:?}, {cert:?}, {key:?}))")
    };
    let node = options.hosts.first().map(|host| {
        let name = first_name(host);
        format!(
            "\nEach node needs ca.pem, its own certificate and its own key. On the node {name}:\n\n    \
             NodeConfig::new(\"{name}:8001\").{}\n",
            tls(host)
        )
    });
    let client = options.clients.first().map(|name| {
        format!(
            "\nThe certificate of a client permits only calls. In the client {}:\n\n    \
             ClientConfig::new([\"node-1.example.org:8001\"]).{}\n",
            first_name(name),
            tls(name)
        )
    });
    format!(
        "{}{}\nKeep ca.key secret: anyone who has it can join the cluster. This CA is for development. In production, use \
         certificates of your own CA.",
        node.unwrap_or_default(),
        client.unwrap_or_default(),
    )
}

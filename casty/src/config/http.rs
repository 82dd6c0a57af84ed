//! The section `http`, which `casty_http::run` and `casty config` read.

use std::net::IpAddr;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::{Deserialize, Deserializer};

use super::keys::{Address, converted};
use super::parse::{self, ParseError, TokenForm};
use super::paths::{check_folder, read_file};
use super::reading::Reading;
use crate::base::line;

/// The section `http` of the [`Settings`](super::Settings::http). `docs/configuration.md` in the repository describes the keys.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct HttpSettings {
    /// The address of probes, metrics and the console.
    #[serde(deserialize_with = "address")]
    pub admin: Option<String>,
    /// The address of the program's own service.
    #[serde(deserialize_with = "address")]
    pub api: Option<String>,
    /// The most open connections to that service.
    pub connections_max: Option<NonZeroUsize>,
    /// The tokens of operators.
    pub tokens_file: Option<PathBuf>,
    /// Whether `/metrics` needs one of them.
    pub metrics_need_token: bool,
    /// The chain of certificates for HTTPS.
    pub cert_file: Option<PathBuf>,
    /// Its key.
    pub key_file: Option<PathBuf>,
    /// How long the ports stay open after `/readyz` has begun to fail.
    pub shutdown_delay: Duration,
    /// The folder for backups of the cluster.
    pub backup_dir: Option<PathBuf>,
    /// How many backups stay in it.
    pub backup_keep: Option<NonZeroUsize>,
}

fn address<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<String>, D::Error> {
    // A socket also takes an IPv6 address without brackets, such as `:::8080`.
    let is_bare = |text: &str| {
        text.rsplit_once(':').is_some_and(|(host, port)| host.parse::<IpAddr>().is_ok() && port.parse::<u16>().is_ok())
    };
    converted(deserializer, "a host and a port, such as `0.0.0.0:8080`", |text| {
        (Address::parse(text).is_some() || is_bare(text)).then(|| Some(text.to_owned()))
    })
}

/// Reads the section, and finds the mistakes that would otherwise show after the node has started.
pub(super) fn read(reading: &mut Reading<'_>) -> Option<HttpSettings> {
    let http: HttpSettings = reading.section("http")?;
    match (&http.cert_file, &http.key_file) {
        (Some(cert_file), Some(key_file)) => {
            check_file(reading, "http.cert_file", cert_file, |file| parse::certificates(file).err());
            check_file(reading, "http.key_file", key_file, |file| parse::private_key(file).err());
        }
        (None, None) => {}
        (cert_file, _) => {
            let key = if cert_file.is_some() { "http.cert_file" } else { "http.key_file" };
            reading.refuse(
                key,
                "cannot use TLS for HTTP: only one of `http.cert_file` and `http.key_file` is set; set both",
            );
        }
    }
    if let Some(path) = &http.tokens_file {
        check_file(reading, "http.tokens_file", path, |file| parse::tokens(file, TokenForm::WithRole).err());
    }
    match &http.backup_dir {
        Some(folder) => check_folder(reading, "http.backup_dir", folder),
        None if http.backup_keep.is_some() => {
            let why = "cannot keep backups: `http.backup_keep` is set without a folder; set `http.backup_dir`";
            reading.refuse("http.backup_keep", why);
        }
        None => {}
    }
    Some(http)
}

fn check_file(reading: &mut Reading<'_>, key: &str, path: &Path, mistake: fn(&[u8]) -> Option<ParseError>) {
    if let Some(error) = read_file(reading, key, path).and_then(|file| mistake(&file)) {
        let number = error.line().map(|number| format!(":{number}")).unwrap_or_default();
        reading.refuse(key, format!("cannot use {}{number}: {error}", line(&path.display())));
    }
}

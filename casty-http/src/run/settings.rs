//! The section `http` of the settings.

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::time::Duration;

use casty::BoxError;
use casty::text::label;
use serde::Deserialize;

use crate::tokens::Tokens;
use crate::{Admin, Role, Server};

/// Settings that have the right types, and cannot work.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct Mistake(String);

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct HttpSettings {
    pub(super) admin: Option<String>,
    pub(super) api: Option<String>,
    pub(super) tokens_file: Option<PathBuf>,
    metrics_need_token: bool,
    cert_file: Option<PathBuf>,
    key_file: Option<PathBuf>,
    pub(super) shutdown_delay: Duration,
    backup_dir: Option<PathBuf>,
    backup_keep: Option<NonZeroUsize>,
}

impl HttpSettings {
    /// Finds the mistakes that would otherwise show after the node has started.
    pub(super) fn check(&self) -> Result<(), BoxError> {
        let is_address = |text: &&String| {
            text.rsplit_once(':').is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok())
        };
        let mistake = if let Some(text) = self.admin.iter().chain(&self.api).find(|text| !is_address(text)) {
            format!(
                "cannot listen on `{}`: it is no address; set `http.admin` and `http.api` like `0.0.0.0:8080`",
                label(text)
            )
        } else if self.cert_file.is_some() != self.key_file.is_some() {
            "cannot use TLS for HTTP: only one of `http.cert_file` and `http.key_file` is set; set both".to_owned()
        } else if self.backup_keep.is_some() && self.backup_dir.is_none() {
            "cannot keep backups: `http.backup_keep` is set without a folder; set `http.backup_dir`".to_owned()
        } else {
            self.tokens_file.clone().map(Tokens::<Role>::open).transpose()?;
            return Ok(());
        };
        Err(Mistake(mistake).into())
    }

    pub(super) fn scheme(&self) -> &'static str {
        if self.cert_file.is_some() { "https" } else { "http" }
    }

    pub(super) fn apply(&self, admin: &Admin) -> Result<(), BoxError> {
        admin.metrics_need_token(self.metrics_need_token);
        self.tokens_file.as_ref().map(|path| admin.token_file(path)).transpose()?;
        self.backup_dir.as_ref().map(|folder| admin.backups(folder, self.backup_keep));
        Ok(())
    }

    pub(super) async fn bind(&self, address: &str) -> Result<Server, BoxError> {
        let server = Server::bind(address).await?;
        Ok(match self.cert_file.as_ref().zip(self.key_file.as_ref()) {
            Some((cert_file, key_file)) => server.tls(cert_file, key_file)?,
            None => server,
        })
    }
}

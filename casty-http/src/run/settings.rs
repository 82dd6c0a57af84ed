//! The section `http` of the settings.

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::time::Duration;

use casty::BoxError;
use serde::Deserialize;

use crate::{Admin, Server};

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
    pub(super) fn check(&self) -> Result<(), &'static str> {
        if self.cert_file.is_some() != self.key_file.is_some() {
            return Err("cannot use TLS for HTTP: only one of `http.cert_file` and `http.key_file` is set; set both");
        }
        if self.backup_keep.is_some() && self.backup_dir.is_none() {
            return Err("cannot keep backups: `http.backup_keep` is set without a folder; set `http.backup_dir`");
        }
        Ok(())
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

//! Certificates that can be replaced while the node runs.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rustls::pki_types::{ServerName, UnixTime};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::load::{Contents, Files, Loaded};
use crate::base::{line, spawn_blocking_boxed};
use crate::net::TlsError;

/// The shortest time between two checks of the files, however many links are made.
const LOOK_EVERY: Duration = Duration::from_secs(2);

/// A certificate is due for renewal this long before it expires, or in the last fifth of its time if that is shorter.
const RENEWAL_MAX: Duration = Duration::from_secs(14 * 86_400);

/// The state of the certificate of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CertificateState {
    /// When the certificate in use expires, in seconds since 1970.
    pub(crate) expires: u64,
    /// Whether that is soon, or has passed.
    pub(crate) is_due: bool,
    /// Why the node could not start with its files, or its peers would refuse it.
    pub(crate) fault: Option<String>,
}

impl CertificateState {
    /// Returns the state of a certificate in DER, without checking its signature. `None` if it cannot be read.
    pub(crate) fn of(certificate: &[u8]) -> Option<Self> {
        Some(Self::valid_in(&super::load::validity_of(certificate)?))
    }

    fn valid_in(validity: &RangeInclusive<u64>) -> Self {
        let expires = *validity.end();
        let lead = (expires.saturating_sub(*validity.start()) / 5).min(RENEWAL_MAX.as_secs());
        Self { expires, is_due: UnixTime::now().as_secs() + lead >= expires, fault: None }
    }
}

/// The current certificates, and the files that they came from.
pub(super) struct Certificates {
    files: Files,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    loaded: Option<Arc<Loaded>>,
    /// The content that was read last, even if it was invalid. `None` if a file could not be read.
    contents: Option<Contents>,
    checked_at: Option<Instant>,
    /// The error of the last check of the files.
    last_error: Option<String>,
}

impl Certificates {
    pub(super) fn new(files: Files) -> Self {
        Self { files, state: Mutex::default() }
    }

    pub(super) fn files(&self) -> &Files {
        &self.files
    }

    /// Reads the files. If this fails, the current certificates stay in use.
    pub(super) fn reload(&self) -> Result<(), TlsError> {
        let contents = self.files.read()?;
        let loaded = self.files.load(&contents);
        let mut state = self.state.lock();
        state.contents = Some(contents);
        state.checked_at = Some(Instant::now());
        state.loaded = Some(Arc::new(loaded?));
        state.last_error = None;
        Ok(())
    }

    /// Returns the state of the certificate at the last check of the files. Peers dial the node by this `name`.
    pub(super) fn state(&self, name: Option<ServerName<'_>>) -> Option<CertificateState> {
        let state = self.state.lock();
        let loaded = state.loaded.as_ref()?;
        let fault = state.last_error.clone().or_else(|| loaded.refusal_as(&name?));
        Some(CertificateState { fault, ..CertificateState::valid_in(&loaded.validity) })
    }

    /// Returns the certificates in the files if they are valid. Otherwise returns the last valid ones.
    pub(super) async fn current(self: &Arc<Self>) -> Result<Arc<Loaded>, TlsError> {
        if let Some(loaded) = self.state.lock().fresh(Instant::now()) {
            return Ok(loaded);
        }
        let me = self.clone();
        // This fails if the runtime shuts down or the check panics. Then the current certificates stay in use.
        let _ = spawn_blocking_boxed(move || me.reload_if_changed()).await;
        match self.state.lock().loaded.clone() {
            Some(loaded) => Ok(loaded),
            None => Err(TlsError::Empty { what: "usable certificate", path: self.files.cert.clone() }),
        }
    }

    /// Loads the files if they have changed, or were not valid. Logs each error only once.
    fn reload_if_changed(&self) {
        let contents = self.files.read();
        let (has_changed, was_valid) = {
            let state = self.state.lock();
            let is_in_time = state.loaded.as_ref().is_some_and(|it| it.validity.contains(&UnixTime::now().as_secs()));
            (state.contents.as_ref() != contents.as_ref().ok(), is_in_time && state.last_error.is_none())
        };
        if was_valid && !has_changed {
            return;
        }
        self.state.lock().contents = contents.as_ref().ok().cloned();
        let loaded = contents.and_then(|contents| self.files.load(&contents));
        let mut state = self.state.lock();
        match loaded {
            Ok(loaded) => {
                let cert = self.files.cert.display();
                tracing::info!(
                    target: "casty::net::trust::tls::live",
                    cert = %line(&cert),
                    "reloaded the changed certificates; new links use them"
                );
                state.loaded = Some(Arc::new(loaded));
                state.last_error = None;
            }
            Err(error) => {
                // The text about an expired certificate has the current time, so it does not show whether the error is new.
                if has_changed || state.last_error.is_none() {
                    tracing::warn!(
                        target: "casty::net::trust::tls::live",
                        error = %line(&error),
                        "cannot reload the certificates; the node keeps the current ones"
                    );
                }
                state.last_error = Some(error.to_string());
            }
        }
    }
}

impl State {
    /// Returns the current certificates if no check of the files is due. Otherwise returns `None`, and the caller must
    /// do the check.
    fn fresh(&mut self, now: Instant) -> Option<Arc<Loaded>> {
        let due = self.checked_at.is_none_or(|checked_at| now.duration_since(checked_at) >= LOOK_EVERY);
        if due {
            self.checked_at = Some(now);
            return None;
        }
        self.loaded.clone()
    }
}

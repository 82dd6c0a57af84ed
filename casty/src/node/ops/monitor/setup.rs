//! The settings of a node that findings and remedies mention.

use crate::net::Tls;
use crate::node::{NodeConfig, RestartCheck};

/// The settings of this node that findings and remedies mention.
pub(super) struct Setup {
    pub(super) expected_size: u16,
    pub(super) holds_reminders: bool,
    pub(super) tls: Option<Tls>,
    pub(super) retired_types: Vec<String>,
    has_secret: bool,
    pub(super) accepts_second_secret: bool,
    pub(super) restart_check: Option<RestartCheck>,
}

impl Setup {
    pub(super) fn of(config: &NodeConfig) -> Self {
        Self {
            expected_size: u16::try_from(config.expected_size).unwrap_or(u16::MAX),
            holds_reminders: config.holds_reminders,
            tls: config.tls.clone(),
            retired_types: config.retired_types.clone(),
            has_secret: config.secret.is_some(),
            accepts_second_secret: config.second_secret.is_some() || config.second_client_secret.is_some(),
            restart_check: config.restart_check.clone(),
        }
    }

    /// Returns the options with which `casty recover --running` gets access to this cluster.
    pub(super) fn access_options(&self) -> String {
        let mut options = Vec::new();
        if self.has_secret {
            options.push("--secret FILE");
        }
        if let Some(tls) = self.tls.as_ref().filter(|tls| !tls.is_insecure()) {
            options.push("--ca FILE --cert FILE --key FILE");
            if tls.has_server_name() {
                options.push("--server-name NAME");
            }
        }
        if options.is_empty() { "--insecure".to_owned() } else { options.join(" ") }
    }
}

//! `casty config` checks settings, and prints each value with its source.

use std::env;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::time::Duration;

use casty::cluster::NodeConfig;
use casty::config::{Setting, Settings, SettingsError};
use clap::Args;
use serde::Deserialize;
use serde_json::json;

use crate::output::{self, Exit, Failure, note, print, table};

/// The command reads the variables `CASTY_*` and the files of secrets and certificates, as a node does. It prints no secret, and no
/// value of the program's own sections.
#[derive(Args, Clone, Debug)]
pub(crate) struct Options {
    /// The file with the settings [env: CASTY_CONFIG]
    file: Option<PathBuf>,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// The section that `casty_http::run` reads.
#[derive(Deserialize)]
#[expect(dead_code, reason = "reading the section checks it")]
struct Http {
    admin: Option<String>,
    api: Option<String>,
    tokens_file: Option<PathBuf>,
    metrics_need_token: Option<bool>,
    cert_file: Option<PathBuf>,
    key_file: Option<PathBuf>,
    shutdown_delay: Option<Duration>,
    backup_dir: Option<PathBuf>,
    backup_keep: Option<NonZeroUsize>,
}

impl Http {
    fn contradictions(&self) -> Vec<String> {
        let rules = [
            (
                self.cert_file.is_some() != self.key_file.is_some(),
                "cannot use TLS for HTTP: only one of `http.cert_file` and `http.key_file` is set; set both",
            ),
            (
                self.backup_keep.is_some() && self.backup_dir.is_none(),
                "cannot keep backups: `http.backup_keep` is set without a folder; set `http.backup_dir`",
            ),
        ];
        rules.iter().filter(|(is_broken, _)| *is_broken).map(|(_, text)| (*text).to_owned()).collect()
    }
}

/// Runs the command. The exit code is 1 if the settings have a mistake.
pub(crate) fn run(options: &Options) -> Result<Exit, Failure> {
    let (values, warnings, errors) = match Settings::load_from(options.file.as_deref(), env::vars_os()) {
        Ok(settings) => check(&settings),
        Err(error) => (Vec::new(), Vec::new(), error.messages()),
    };
    if options.json {
        let value = |setting: &Setting| json!({ "key": setting.key, "value": setting.value, "source": setting.source });
        let values: Vec<_> = values.iter().map(value).collect();
        let all = json!({ "values": values, "warnings": warnings, "errors": errors });
        print(output::json(&all.to_string(), false) + "\n")?;
    } else {
        if errors.is_empty() && values.is_empty() {
            note("no settings: name a file, or set variables such as `CASTY_SEEDS`");
        } else if errors.is_empty() {
            let row = |setting: Setting| [setting.key, setting.source, setting.value.unwrap_or("(hidden)".to_owned())];
            print(table(["KEY", "SOURCE", "VALUE"], values.into_iter().map(row)))?;
        }
        warnings.iter().for_each(|warning| note(format_args!("warning: {warning}")));
        errors.iter().for_each(note);
    }
    Ok(if errors.is_empty() { Exit::Ok } else { Exit::Refused })
}

/// Returns the values, the warnings and the errors. What the code of the program could set is only a warning if it is missing.
fn check(settings: &Settings) -> (Vec<Setting>, Vec<String>, Vec<String>) {
    let bare = NodeConfig::new("127.0.0.1:0");
    let complete = bare.clone().advertise("127.0.0.1:0").node_id("node").data_dir("data").secret([0; 32]);
    let checked = SettingsError::join(settings.node(complete), settings.section::<Http>("http"));
    let mut warnings = settings.warnings();
    if checked.is_ok()
        && let Err(missing) = settings.node(bare)
    {
        warnings.extend(missing.messages().iter().map(|text| format!("{text} (unless the program does that)")));
    }
    (
        settings.values(&["http"]),
        warnings,
        checked.map_or_else(|error| error.messages(), |(_, http)| http.contradictions()),
    )
}

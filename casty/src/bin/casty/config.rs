//! `casty config` checks settings, and prints each value with its source.

use std::env;
use std::path::PathBuf;

use casty::cluster::NodeConfig;
use casty::config::{Setting, Settings, SettingsError};
use clap::Args;
use serde_json::json;

use crate::output::{self, Exit, Failure, note, print, table};

#[derive(Args, Clone, Debug)]
pub(crate) struct Options {
    /// The settings file [env: CASTY_CONFIG]
    file: Option<PathBuf>,
    /// Print JSON
    #[arg(long)]
    json: bool,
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
    let checked = SettingsError::join(settings.node(complete), settings.http());
    let mut warnings = settings.warnings();
    if checked.is_ok()
        && let Err(missing) = settings.node(bare)
    {
        warnings.extend(missing.messages().iter().map(|text| format!("{text} (unless the program does that)")));
    }
    if let Err(unread) = settings.check_unread() {
        warnings.extend(unread.messages().iter().map(|text| format!("{text} (unless the program reads that section)")));
    }
    (settings.values(&["http"]), warnings, checked.err().map(|error| error.messages()).unwrap_or_default())
}

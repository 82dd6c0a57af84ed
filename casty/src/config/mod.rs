//! Settings from a TOML file and the environment. They need the feature `config`.
//!
//! The file overrides the code, and the environment overrides the file. The keys have the names of the setters of [`NodeConfig`]
//! and [`ClientConfig`]. The key `expected_size` has the variable `CASTY_EXPECTED_SIZE`, and `tls.ca_file` has
//! `CASTY_TLS_CA_FILE`. `docs/configuration.md` in the repository lists all keys.
//!
//! ```toml
//! seeds = ["node-1.example.org:8001", "node-2.example.org:8001"]
//! expected_size = 3
//! secret_file = "/etc/casty/secret"
//!
//! [app]
//! hold_for = "15m"
//! ```
//!
//! ```no_run
//! use std::time::Duration;
//!
//! use casty::cluster::{Node, NodeConfig};
//! use casty::config::Settings;
//!
//! #[derive(serde::Deserialize)]
//! struct App {
//!     hold_for: Duration,
//! }
//!
//! # #[tokio::main] async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let settings = Settings::load()?;
//! let app: App = settings.section("app")?;
//! let node = Node::start(settings.node(NodeConfig::new("0.0.0.0:8001"))?).await?;
//! # Ok(()) }
//! ```

mod apply;
mod error;
mod fault;
mod file;
mod http;
mod keys;
mod misplaced;
pub mod parse;
mod paths;
mod reader;
mod reading;
mod secret_files;
mod spelling;
mod units;

pub use error::SettingsError;
pub use http::HttpSettings;
pub use units::Size;

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::path::Path;
use std::sync::Arc;
use std::{env, fmt};

use parking_lot::Mutex;
use serde::de::DeserializeOwned;

use crate::base::{label, line};
use crate::client::ClientConfig;
use crate::node::NodeConfig;
use error::{Problem, Source};
use file::{Item, Value};
use reading::Reading;

/// The start of the names of all variables.
const PREFIX: &str = "CASTY_";

/// The variable that names the file.
const FILE_VARIABLE: &str = "CASTY_CONFIG";

/// The content of a file of settings, and the variables whose names start with `CASTY_`. Clones share it.
#[derive(Clone)]
pub struct Settings(Arc<Loaded>);

struct Loaded {
    /// The top-level table of the file.
    file: Item,
    variables: BTreeMap<String, Item>,
    found: Mutex<Found>,
}

/// The values and warnings of all readings so far.
#[derive(Default)]
struct Found {
    /// The values by their keys, as they were understood.
    values: BTreeMap<String, (String, Source)>,
    warnings: BTreeSet<Problem>,
    /// The names of the sections that were read.
    sections: BTreeSet<String>,
}

impl Found {
    /// Keeps a warning, and logs it if it is new.
    fn warn(&mut self, warning: Problem) {
        if self.warnings.insert(warning.clone()) {
            tracing::warn!(target: "casty::config", warning = %line(&warning), "a setting may be wrong");
        }
    }
}

/// One value of the [`Settings`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Setting {
    /// The key with its sections, such as `tls.ca_file`. For a variable that nothing has read, the name of the variable.
    pub key: String,
    /// The value in the notation of TOML, or `None` if it may be a secret.
    pub value: Option<String>,
    /// The file and the line, or the variable.
    pub source: String,
}

impl Settings {
    /// Reads the file that the variable `CASTY_CONFIG` names, if it is set, and the environment.
    ///
    /// # Errors
    ///
    /// Fails if the file cannot be read or is not TOML. The other methods check keys and values.
    pub fn load() -> Result<Self, SettingsError> {
        Self::load_from(None, env::vars_os())
    }

    /// Reads this file, and uses these variables instead of the environment. Without a `file`, the variable `CASTY_CONFIG` can
    /// name one.
    ///
    /// ```
    /// # use casty::config::Settings;
    /// let settings = Settings::load_from(None, [("CASTY_EXPECTED_SIZE", "3")])?;
    /// # Ok::<_, casty::config::SettingsError>(())
    /// ```
    ///
    /// # Errors
    ///
    /// Fails if the file cannot be read or is not TOML.
    pub fn load_from(
        file: Option<&Path>,
        variables: impl IntoIterator<Item = (impl Into<OsString>, impl Into<OsString>)>,
    ) -> Result<Self, SettingsError> {
        Self::gather(file, &mut variables.into_iter().map(|(name, value)| (name.into(), value.into())))
    }

    fn gather(file: Option<&Path>, all: &mut dyn Iterator<Item = (OsString, OsString)>) -> Result<Self, SettingsError> {
        let (mut named, mut variables) = (None, BTreeMap::new());
        for (name, value) in all.filter(|(_, value)| !value.is_empty()) {
            let name = name.to_string_lossy();
            if name == FILE_VARIABLE {
                named = Some(value);
            } else if name.to_ascii_uppercase().starts_with(PREFIX) {
                variables.extend(Item::of_variable(&name, &value).map(|item| (name.into_owned(), item)));
            }
        }
        let path = file.or(named.as_deref().map(Path::new));
        let table = path.map(file::read).transpose()?.unwrap_or_default();
        let mut found = Found::default();
        if let Some(path) = path.filter(|_| table.is_empty()) {
            found.warn(Problem { source: Source::Program, text: format!("`{}` has no settings", path.display()) });
        }
        let file = Item { value: Value::Table(table), source: Source::Program };
        Ok(Self(Arc::new(Loaded { file, variables, found: Mutex::new(found) })))
    }

    /// Returns `config` with the values of the file and the environment.
    ///
    /// # Errors
    ///
    /// Lists all unknown keys, invalid values, and secrets or certificates that cannot be read. It also fails if a node could not
    /// start with the result, so make the program's own settings first.
    pub fn node(&self, config: NodeConfig) -> Result<NodeConfig, SettingsError> {
        let mut reading = Reading::new(&self.0);
        let config = apply::node(&mut reading, config);
        reading.finish(Some(config))
    }

    /// Returns `config` with the values of the file and the environment. Keys that only nodes have are checked and not used, so
    /// nodes and clients can share a file. If the file has a secret for clients, the client uses that one.
    ///
    /// # Errors
    ///
    /// Fails for the same reasons as [`node`](Self::node).
    pub fn client(&self, config: ClientConfig) -> Result<ClientConfig, SettingsError> {
        let mut reading = Reading::new(&self.0);
        let config = apply::client(&mut reading, config);
        reading.finish(Some(config))
    }

    /// Reads a section of the program. The field `hold_for` of the section `app` is `hold_for` below `[app]` in the file, or the
    /// variable `CASTY_APP_HOLD_FOR`. A section that is absent is empty.
    ///
    /// A [`Duration`](std::time::Duration) reads texts such as `1m 30s`, and a [`Size`] texts such as `4KiB`. In a variable, commas
    /// separate the items of a list. Below `#[serde(flatten)]` and `#[serde(untagged)]`, serde hides the keys and types. Unknown keys
    /// are then not reported, a `Duration` cannot be read, and a variable that looks like a number is one.
    ///
    /// # Errors
    ///
    /// Lists all unknown keys, invalid values and missing keys. The error shows no values except durations, because they may be
    /// secrets.
    pub fn section<T: DeserializeOwned>(&self, name: &str) -> Result<T, SettingsError> {
        let mut reading = Reading::new(&self.0);
        let section = reading.section(name);
        reading.finish(section)
    }

    /// Reads the section `http`, which `casty_http::run` applies.
    ///
    /// # Errors
    ///
    /// Lists all unknown keys, invalid values, and files with tokens or certificates that cannot be read.
    pub fn http(&self) -> Result<HttpSettings, SettingsError> {
        let mut reading = Reading::new(&self.0);
        let http = http::read(&mut reading);
        reading.finish(http)
    }

    /// Looks for keys of the node in sections that nothing has read, such as `data_dir` below `[storage]`. Call it after the program has
    /// read its own sections. `casty_http::run` calls it after the setup.
    ///
    /// # Errors
    ///
    /// Lists each such key, unless it is also set for the node. A key in another spelling, or in a list of tables, only gets a
    /// [warning](Self::warnings).
    pub fn check_unread(&self) -> Result<(), SettingsError> {
        let problems = self.0.check_unread(&mut self.0.found.lock());
        if problems.is_empty() { Ok(()) } else { Err(SettingsError::new(problems)) }
    }

    /// Returns the warnings that [`node`](Self::node), [`client`](Self::client) and [`section`](Self::section) have found so far,
    /// for example about a variable whose name is almost that of a key. These methods also log each warning once.
    pub fn warnings(&self) -> Vec<String> {
        self.0.found.lock().warnings.iter().map(Problem::to_string).collect()
    }

    /// Returns all settings with their sources, in the order of their keys. A value is included only if it has been read, and is
    /// either one of casty's own that is no secret, or in one of the `public_sections`.
    pub fn values(&self, public_sections: &[&str]) -> Vec<Setting> {
        let read = self.0.found.lock().values.clone();
        let mut all = BTreeMap::new();
        list_keys("", &self.0.file, &mut all);
        for (name, item) in &self.0.variables {
            if !read.values().any(|(_, source)| *source == item.source) {
                all.insert(name.clone(), (None, item.source.clone()));
            }
        }
        for (key, (value, source)) in read {
            let first = key.split('.').next().unwrap_or_default();
            let is_public = [keys::TOP, &keys::SECTIONS, public_sections].iter().any(|names| names.contains(&first))
                && !keys::SECRETS.contains(&first);
            all.insert(key, (is_public.then_some(value), source));
        }
        let setting = |(key, (value, source)): (String, (Option<String>, Source))| Setting {
            key: label(&key).to_string(),
            value: value.map(|value| line(&value).to_string()),
            source: source.to_string(),
        };
        all.into_iter().map(setting).collect()
    }
}

/// Adds the keys in an item, without their values.
fn list_keys(key: &str, item: &Item, all: &mut BTreeMap<String, (Option<String>, Source)>) {
    if let Value::Table(table) = &item.value {
        table.iter().for_each(|(name, item)| list_keys(&spelling::key(key, name), item, all));
    } else {
        all.insert(key.to_owned(), (None, item.source.clone()));
    }
}

impl fmt::Debug for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Settings").field(&self.values(&[])).finish()
    }
}

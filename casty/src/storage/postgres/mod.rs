//! Connections to PostgreSQL, for the entity store and for the sink of a mirror.
//!
//! A connection string becomes [settings], which include those of [tls]. A connection is made to one of their [hosts].

mod hosts;
mod settings;
mod tls;

use std::fmt;
use std::sync::atomic::AtomicUsize;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::task::JoinHandle;
use tokio_postgres::config::{Host, SslMode};
use tokio_postgres::tls::{MakeTlsConnect, TlsConnect};
use tokio_postgres::{Client, Config, Error, Socket};

pub(super) use self::settings::SettingsError;
use self::tls::Tls;
use crate::base::{BoxError, spawn_blocking_boxed};

/// A connection. It is closed when this is dropped.
pub(super) struct Connection {
    pub(super) client: Client,
    task: JoinHandle<()>,
}

type Open = Box<dyn Fn(Config) -> BoxFuture<'static, Result<Connection, BoxError>> + Send + Sync>;

/// The address of a database. Its text has no password.
pub(super) struct Database {
    settings: Config,
    /// The ways in which each address is tried, in their order.
    modes: Vec<SslMode>,
    /// The position of the host that is tried first. It moves past those that fail.
    first_host: AtomicUsize,
    /// Why the last connection has fallen back to plaintext, if it has.
    fallback: Mutex<Option<String>>,
    open: Open,
}

impl Database {
    /// Returns the database that a connection string names, with the TLS that libpq would use.
    pub(super) fn parse(text: &str) -> Result<Self, SettingsError> {
        let (settings, tls) = settings::parse(text)?;
        let modes = tls.modes();
        if !modes.contains(&SslMode::Disable) {
            // No connection could be made with a bad file, so the program learns of it at its start.
            tls.connector()?;
        }

        let open = move |settings: Config| {
            // A connection without TLS needs none of the files.
            let tls = if settings.get_ssl_mode() == SslMode::Disable { Tls::default() } else { tls.clone() };
            async move {
                let connector = spawn_blocking_boxed(move || tls.connector()).await??;
                Ok(Connection::open(settings, connector).await?)
            }
            .boxed()
        };
        Self::new(settings, modes, Box::new(open))
    }

    /// Returns the database with these settings, and with the TLS of the user.
    pub(super) fn with_tls<T>(settings: Config, tls: T) -> Result<Self, SettingsError>
    where
        T: MakeTlsConnect<Socket, Stream: Send, TlsConnect: Send> + Clone + Send + Sync + 'static,
        <T::TlsConnect as TlsConnect<Socket>>::Future: Send,
    {
        let modes = vec![settings.get_ssl_mode()];
        let open = move |settings| Connection::open(settings, tls.clone()).map(|opened| Ok(opened?)).boxed();
        Self::new(settings, modes, Box::new(open))
    }

    fn new(settings: Config, modes: Vec<SslMode>, open: Open) -> Result<Self, SettingsError> {
        Ok(Self {
            settings: settings::complete(settings)?,
            modes,
            first_host: AtomicUsize::new(0),
            fallback: Mutex::default(),
            open,
        })
    }

    /// Gives the sessions a name, unless the settings have one.
    #[cfg(feature = "export")]
    pub(super) fn named(mut self, application: &str) -> Self {
        if self.settings.get_application_name().is_none() {
            self.settings.application_name(application);
        }
        self
    }

    /// Returns an error with the name of the database.
    pub(super) fn error(&self, error: &dyn std::error::Error) -> BoxError {
        format!("{self}: {}", with_source(error)).into()
    }
}

/// The library puts the details into the source of an error, if there is one.
fn with_source(error: &dyn std::error::Error) -> String {
    error.source().map_or_else(|| error.to_string(), |source| format!("{error}: {source}"))
}

fn name_of(host: &Host) -> String {
    match host {
        Host::Tcp(name) => name.clone(),
        #[cfg(unix)]
        Host::Unix(folder) => folder.display().to_string(),
    }
}

impl fmt::Display for Database {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let database = self.settings.get_dbname().or(self.settings.get_user()).unwrap_or("?");
        if self.settings.get_dbname().is_some_and(|name| name.contains('@')) {
            // A URL whose password has `@` and `/` puts the rest of that password into the host and the name.
            return f.write_str("the database of PostgreSQL, whose name has an `@`");
        }

        let hosts: Vec<_> = self.settings.get_hosts().iter().map(name_of).collect();
        write!(f, "the database `{database}` of PostgreSQL at {}", hosts.join(", "))?;
        let ports: Vec<_> = self.settings.get_ports().iter().map(u16::to_string).collect();
        if ports.is_empty() { Ok(()) } else { write!(f, " (port {})", ports.join(", ")) }
    }
}

impl Connection {
    async fn open<T>(settings: Config, tls: T) -> Result<Self, Error>
    where
        T: MakeTlsConnect<Socket, Stream: Send + 'static>,
    {
        let (client, link) = settings.connect(tls).await?;
        // The client notices by itself when the connection ends.
        let task = tokio::spawn(link.map(drop));
        Ok(Self { client, task })
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.task.abort();
    }
}

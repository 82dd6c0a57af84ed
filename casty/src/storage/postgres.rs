//! Connections to PostgreSQL, for the entity store and for the sink of a mirror.

use std::fmt;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::task::JoinHandle;
use tokio_postgres::config::{Host, TargetSessionAttrs};
use tokio_postgres::tls::{MakeTlsConnect, TlsConnect};
use tokio_postgres::{Client, Config, Error, Socket};

use crate::base::BoxError;

/// A connection. It is closed when this is dropped.
pub(super) struct Connection {
    pub(super) client: Client,
    task: JoinHandle<()>,
}

/// The address of a database. Its text has no password.
pub(super) struct Database {
    settings: Config,
    open: Box<dyn Fn(Config) -> BoxFuture<'static, Result<Connection, Error>> + Send + Sync>,
}

impl Database {
    /// Returns the database with these settings. Of several hosts, it takes one that allows writes.
    pub(super) fn new<T>(mut settings: Config, tls: T) -> Self
    where
        T: MakeTlsConnect<Socket, Stream: Send, TlsConnect: Send> + Clone + Send + Sync + 'static,
        <T::TlsConnect as TlsConnect<Socket>>::Future: Send,
    {
        settings.target_session_attrs(TargetSessionAttrs::ReadWrite);
        let open = move |settings: Config| {
            let tls = tls.clone();
            async move {
                let (client, link) = settings.connect(tls).await?;
                // The client notices by itself when the connection ends.
                let task = tokio::spawn(link.map(drop));
                Ok(Connection { client, task })
            }
            .boxed()
        };
        Self { settings, open: Box::new(open) }
    }

    pub(super) async fn connect(&self) -> Result<Connection, Error> {
        (self.open)(self.settings.clone()).await
    }

    /// Returns an error with the name of the database.
    pub(super) fn error(&self, error: &dyn std::error::Error) -> BoxError {
        // The library puts the details into the source of the error, if there is one.
        let why = error.source().map_or_else(|| error.to_string(), |source| format!("{error}: {source}"));
        format!("{self}: {why}").into()
    }
}

impl fmt::Display for Database {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let database = self.settings.get_dbname().or(self.settings.get_user()).unwrap_or("?");
        let hosts = self.settings.get_hosts().iter().map(|host| match host {
            Host::Tcp(name) => name.clone(),
            #[cfg(unix)]
            Host::Unix(folder) => folder.display().to_string(),
        });
        write!(f, "the database `{database}` of PostgreSQL at {}", hosts.collect::<Vec<_>>().join(", "))?;
        let ports: Vec<_> = self.settings.get_ports().iter().map(u16::to_string).collect();
        if ports.is_empty() { Ok(()) } else { write!(f, " (port {})", ports.join(", ")) }
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.task.abort();
    }
}

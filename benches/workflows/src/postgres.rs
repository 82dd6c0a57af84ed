//! The calls of PostgreSQL. `compare/postgres.py` creates the tables.

use std::net::SocketAddr;
use std::sync::Arc;

use casty::prelude::BoxError;
use tokio_postgres::{Client, NoTls, Statement};
use tokio_postgres_rustls::MakeRustlsConnect;

use crate::round::{Call, Caller, ORDERS_EACH, Work, check};
use crate::site;

/// The connection of one caller, with its prepared statements.
#[derive(Clone, Debug)]
pub struct Connection {
    client: Arc<Client>,
    write: Statement,
    read: Statement,
    look_up: Statement,
}

impl Connection {
    /// Connects to the server at this address.
    pub async fn open(address: SocketAddr) -> Result<Self, BoxError> {
        let settings = format!("host={} port={} user=bench dbname=postgres", address.ip(), address.port());
        let client = match site::peer_tls()? {
            Some(tls) => {
                let settings = format!("{settings} sslmode=require");
                let (client, connection) = tokio_postgres::connect(&settings, MakeRustlsConnect::new(tls)).await?;
                tokio::spawn(connection);
                client
            }
            None => {
                let (client, connection) = tokio_postgres::connect(&settings, NoTls).await?;
                tokio::spawn(connection);
                client
            }
        };

        let write = client.prepare("UPDATE accounts SET cents = cents + 1 WHERE id = $1 RETURNING cents").await?;
        let read = client.prepare("SELECT cents FROM accounts WHERE id = $1").await?;
        let look_up = client.prepare("SELECT id FROM orders WHERE customer = $1 ORDER BY id").await?;
        Ok(Self { client: Arc::new(client), write, read, look_up })
    }
}

impl Caller for Connection {
    async fn call(&self, call: Call) -> Result<(), BoxError> {
        let target = i32::try_from(call.target)?;
        match call.work {
            Work::Write => check(self.client.query(&self.write, &[&target]).await?.len(), 1),
            Work::Read => check(self.client.query(&self.read, &[&target]).await?.len(), 1),
            Work::LookUp => check(self.client.query(&self.look_up, &[&target]).await?.len() as u64, ORDERS_EACH),
            other => Err(format!("cannot run {other:?} on PostgreSQL").into()),
        }
    }
}

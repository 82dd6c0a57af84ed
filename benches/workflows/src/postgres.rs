//! The calls of PostgreSQL. `compare/postgres.py` creates the tables.

use std::sync::Arc;

use casty::prelude::BoxError;
use tokio_postgres::{Client, NoTls, Statement};

use crate::round::{Call, Caller, ORDERS_EACH, Work, check};

/// The connection of one caller, with its prepared statements.
#[derive(Clone, Debug)]
pub struct Connection {
    client: Arc<Client>,
    write: Statement,
    look_up: Statement,
}

impl Connection {
    /// Connects to the server with this port on loopback.
    pub async fn open(port: u16) -> Result<Self, BoxError> {
        let settings = format!("host=127.0.0.1 port={port} user=bench dbname=postgres");
        let (client, connection) = tokio_postgres::connect(&settings, NoTls).await?;
        tokio::spawn(connection);
        let write = client.prepare("UPDATE accounts SET cents = cents + 1 WHERE id = $1 RETURNING cents").await?;
        let look_up = client.prepare("SELECT id FROM orders WHERE customer = $1 ORDER BY id").await?;
        Ok(Self { client: Arc::new(client), write, look_up })
    }
}

impl Caller for Connection {
    async fn call(&self, call: Call) -> Result<(), BoxError> {
        let target = i32::try_from(call.target)?;
        match call.work {
            Work::Write => check(self.client.query(&self.write, &[&target]).await?.len(), 1),
            Work::LookUp => check(self.client.query(&self.look_up, &[&target]).await?.len() as u64, ORDERS_EACH),
            other => Err(format!("cannot run {other:?} on PostgreSQL").into()),
        }
    }
}

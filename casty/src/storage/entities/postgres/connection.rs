//! Opens connections on which the table of entities exists.

use std::time::Duration;

use tokio::time::timeout;

use super::table::Table;
use crate::base::BoxError;
use crate::storage::postgres::{Connection, Database};

/// The time limit for connecting and for checking that the table exists.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// Opens connections to one database.
pub(super) struct Connector {
    pub(super) database: Database,
    pub(super) table: Table,
}

impl Connector {
    /// Returns a connection that is ready for use.
    pub(super) async fn connect(&self) -> Result<Connection, BoxError> {
        let database = &self.database;
        let connecting = async {
            let connection = database.connect().await.map_err(|error| database.error(&error))?;
            self.table.prepare(&connection.client).await.map_err(|error| database.error(&*error))?;
            Ok(connection)
        };
        timeout(CONNECT_TIMEOUT, connecting).await.unwrap_or_else(|_| {
            Err(format!(
                "{database}: no answer within {CONNECT_TIMEOUT:?}; check that it runs and that this machine can reach it"
            )
            .into())
        })
    }
}

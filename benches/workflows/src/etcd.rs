//! The calls of etcd. All callers share one connection to the leader.

#[path = "../../peers/src/bin/writes/etcd_client.rs"]
mod client;

use std::net::SocketAddr;
use std::sync::Arc;

use casty::prelude::BoxError;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use self::client::Connection;
use crate::round::{Call, Caller, Work};
use crate::site;

/// Connects to the member that leads. The addresses have commas between them.
pub async fn connect(addresses: &str) -> Result<Connection, BoxError> {
    let mut tls = site::peer_tls()?.ok_or("etcd is measured only with TLS")?;
    tls.alpn_protocols = vec![b"h2".to_vec()];
    let connector = TlsConnector::from(Arc::new(tls));

    for address in addresses.split(',') {
        let address: SocketAddr = address.parse()?;
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let connection = Connection::over(connector.connect(address.ip().into(), stream).await?).await?;
        if connection.is_to_leader().await? {
            return Ok(connection);
        }
    }
    Err("etcd has no leader".into())
}

impl Caller for Connection {
    async fn call(&self, call: Call) -> Result<(), BoxError> {
        let key = u16::try_from(call.target)?;
        match call.work {
            Work::Write => self.put(key, call.id).await,
            Work::Read => self.get(key).await,
            other => Err(format!("cannot run {other:?} on etcd").into()),
        }
    }
}

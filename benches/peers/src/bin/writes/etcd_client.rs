//! A client of etcd. `benches/workflows` uses this file too.
//!
//! The gRPC messages are encoded by hand, because the clients of etcd need `protoc` to build.

use bytes::Bytes;
use casty::prelude::BoxError;
use h2::client::SendRequest;
use tokio::io::{AsyncRead, AsyncWrite};

/// An HTTP/2 connection to one member. Clones share it.
#[derive(Clone, Debug)]
pub struct Connection(SendRequest<Bytes>);

impl Connection {
    pub async fn over(stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static) -> Result<Self, BoxError> {
        let (requests, connection) =
            h2::client::Builder::new().initial_connection_window_size(1 << 24).handshake(stream).await?;
        tokio::spawn(connection);
        Ok(Self(requests))
    }

    pub async fn put(&self, key: u16, value: u64) -> Result<(), BoxError> {
        let put = [&[0x0a, 2][..], &key.to_be_bytes(), &[0x12, 8], &value.to_be_bytes()].concat();
        self.call("KV/Put", &put).await.map(drop)
    }

    /// Reads a key linearizably.
    pub async fn get(&self, key: u16) -> Result<(), BoxError> {
        self.call("KV/Range", &[[0x0a, 2], key.to_be_bytes()].concat()).await.map(drop)
    }

    /// Sends a message, and returns the answer with its header of five bytes.
    async fn call(&self, method: &str, message: &[u8]) -> Result<Vec<u8>, BoxError> {
        let request = http::Request::post(format!("http://127.0.0.1/etcdserverpb.{method}"));
        let request = request.header("content-type", "application/grpc").header("te", "trailers").body(())?;
        let (response, mut out) = self.0.clone().ready().await?.send_request(request, false)?;
        out.send_data([&[0][..], &(message.len() as u32).to_be_bytes(), message].concat().into(), true)?;
        let ((head, mut body), mut answer) = (response.await?.into_parts(), Vec::new());
        while let Some(data) = body.data().await.transpose()? {
            body.flow_control().release_capacity(data.len())?;
            answer.extend(data);
        }
        match body.trailers().await?.unwrap_or(head.headers) {
            end if end.get("grpc-status").is_some_and(|status| status == "0") => Ok(answer),
            end => Err(format!("etcd has refused {method}: {end:?}").into()),
        }
    }

    /// The status has the id of the member, and then that of its leader.
    pub async fn is_to_leader(&self) -> Result<bool, BoxError> {
        let status = self.call("Maintenance/Status", &[]).await?;
        let member = field(status.get(5..).and_then(|status| field(status, 1)).unwrap_or_default(), 2);
        Ok(member.is_some() && member == status.get(5..).and_then(|status| field(status, 4)))
    }
}

/// Returns the bytes of a field of a protobuf message that has only integers and short strings.
fn field(mut message: &[u8], number: u8) -> Option<&[u8]> {
    loop {
        let (tag, rest) = message.split_first()?;
        let value;
        (value, message) = match tag & 7 {
            0 => rest.split_at(rest.iter().position(|byte| *byte < 128)? + 1),
            _ => rest.get(1..)?.split_at_checked(rest[0].into())?,
        };
        if tag >> 3 == number {
            return Some(value);
        }
    }
}

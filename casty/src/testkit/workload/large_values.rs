//! Writes and reads values that take a narrow link long.

use std::time::Duration;

use bytes::Bytes;

use crate::entity::{Entities, EntityTypeError};
use crate::prelude::*;
use crate::testkit::sim::Client;

/// Longer than any link of the simulator needs for a value.
const TIMEOUT: Duration = Duration::from_secs(25);

#[persistent]
struct Photo {
    content: Bytes,
}

#[actor(name = "casty.testkit.Photo")]
impl Photo {
    fn new(_: EntityId) -> Self {
        Self { content: Bytes::new() }
    }

    #[message]
    fn upload(&mut self, content: Bytes) {
        self.content = content;
    }

    #[message]
    fn download(&self) -> Bytes {
        self.content.clone()
    }
}

async fn photos(client: &Client) -> Result<Entities<Photo>, EntityTypeError> {
    client.node().entities("photos").start().await
}

/// Starts the entity type, so that this node can lead its groups.
pub(in crate::testkit) async fn start(client: Client) {
    if let Err(error) = photos(&client).await {
        client.note(format!("a client cannot begin: {error}"));
    }
}

/// Gives each of the first `count` entities a value of this size.
pub(in crate::testkit) async fn write(client: Client, count: usize, bytes: usize) -> Result<(), String> {
    let photos = photos(&client).await.map_err(|error| error.to_string())?;
    for number in 0..count {
        let written = photos.entity(number.to_string()).upload(vec![7; bytes].into()).timeout(TIMEOUT).await;
        written.map_err(|error| format!("a write of {bytes} bytes failed: {error}"))?;
    }
    Ok(())
}

/// Reads the value of the first entity, which must have this size.
pub(in crate::testkit) async fn read(client: Client, bytes: usize) -> Result<(), String> {
    let photos = photos(&client).await.map_err(|error| error.to_string())?;
    match photos.entity("0").download().timeout(TIMEOUT).await {
        Ok(content) if content.len() == bytes => Ok(()),
        Ok(content) => Err(format!("a read returned {} bytes instead of {bytes}", content.len())),
        Err(error) => Err(format!("a read of {bytes} bytes failed: {error}")),
    }
}

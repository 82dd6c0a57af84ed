//! Writes and reads across all groups, none of which may fail.

use std::time::Duration;

use futures_util::future::try_join_all;
use tokio::time::{Instant, sleep};

use super::objects::{Read, Register, Write};
use crate::entity::{Entities, EntityTypeError};
use crate::testkit::sim::Client;

/// How long the calls go on. A leadership has time to move away, and to return by mistake.
const LASTS: Duration = Duration::from_secs(15);

/// The pause between two rounds of calls. Groups are idle meanwhile, so only heartbeats confirm their leaders.
const PAUSE: Duration = Duration::from_millis(500);

/// The number of entities that each node calls.
const ENTITIES: u64 = 6;

async fn registers(client: &Client) -> Result<Entities<Register>, EntityTypeError> {
    client.node().entities("steady-registers").shards(8).start().await
}

/// Starts the entity type, so that this node can lead its groups.
pub(in crate::testkit) async fn start(client: Client) {
    if let Err(error) = registers(&client).await {
        client.note(format!("a client cannot begin: {error}"));
    }
}

/// Calls entities for a while, and returns the first failure.
pub(in crate::testkit) async fn check(client: Client) -> Result<(), String> {
    let registers = registers(&client).await.map_err(|error| error.to_string())?;
    let node = client.node().id();
    let write_and_read = async |entity: u64, value: u64| {
        let id = format!("{node}-{entity}");
        let written = registers.ask(id.clone(), Write { ask: value, value }).await;
        written.map_err(|error| format!("a write on {node} failed: {error}"))?;
        match registers.ask(id, Read { ask: value }).await {
            Ok((_, read)) if read == value => Ok(()),
            Ok((_, read)) => Err(format!("{node} wrote {value}, and then read {read}")),
            Err(error) => Err(format!("a read on {node} failed: {error}")),
        }
    };

    let end = Instant::now() + LASTS;
    let mut value = 0;
    while Instant::now() < end {
        value += 1;
        try_join_all((0..ENTITIES).map(|entity| write_and_read(entity, value))).await?;
        sleep(PAUSE).await;
    }
    Ok(())
}

//! Callers that are idle during the faults. Afterwards, their first requests are sends, whose loss no error would show.

use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::{Instant, sleep};

use super::objects::{Append, List, Tokens};
use super::runs::report;
use super::token;
use crate::base::BoxError;
use crate::client::Client as Connection;
use crate::entity::Entities;
use crate::testkit::sim::Client;

/// The name of the entity type.
const INBOXES: &str = "inboxes";

/// The number of inboxes. They are enough to be in several groups.
const INBOX_IDS: u64 = 6;

/// How long a caller may take to accept its sends, and how long they may take to arrive.
const ARRIVAL_MAX: Duration = Duration::from_secs(10);

/// The time between two attempts.
const ATTEMPT_PAUSE: Duration = Duration::from_millis(50);

/// An external client that lives as long as the process of its node.
struct IdleCaller {
    inboxes: Entities<List>,
    connection: Connection,
}

/// Connects an external client, lets it write to all inboxes, and leaves it to the process.
pub(in crate::testkit) async fn connect_idle_caller(client: Client) {
    if start(&client).await.is_err() || client.kept::<IdleCaller>().is_some() {
        return;
    }
    let Ok(connection) = client.connect().await else { return };
    let Ok(inboxes) = connection.entities::<List>(INBOXES).await else { return };
    // The groups now have sessions of this caller, which they drop if it is gone for long.
    join_all((0..INBOX_IDS).map(|id| inboxes.ask(id.to_string(), Append { ask: 0, token: 0 }))).await;
    client.keep(IdleCaller { inboxes, connection });
}

/// Checks that the sends of a node, and those of its idle external client, arrive once.
pub(in crate::testkit) async fn check_first_sends(client: Client) -> Result<(), String> {
    let inboxes = start(&client).await.map_err(|error| error.to_string())?;
    send_to_all(&inboxes, token(client.number(), 1))
        .await
        .map_err(|why| format!("{} has sent to each inbox: {why}", client.node().me().id))?;
    let Some(caller) = client.kept::<IdleCaller>() else { return Ok(()) };
    let until = Instant::now() + ARRIVAL_MAX;
    while caller.connection.connected_to().is_none() && Instant::now() < until {
        sleep(ATTEMPT_PAUSE).await;
    }
    send_to_all(&caller.inboxes, token(client.number(), 2))
        .await
        .map_err(|why| format!("an external client on {} has sent to each inbox: {why}", client.node().me().id))
}

async fn start(client: &Client) -> Result<Entities<List>, BoxError> {
    Ok(client.node().entities(INBOXES).shards(8).start().await?)
}

/// Sends a token to each inbox, and waits until all have it.
async fn send_to_all(inboxes: &Entities<List>, token: u64) -> Result<(), String> {
    let until = Instant::now() + ARRIVAL_MAX;
    for id in 0..INBOX_IDS {
        while let Err(error) = inboxes.send(id.to_string(), Append { ask: 0, token }).await {
            if Instant::now() >= until {
                return Err(format!("inbox {id} accepts nothing: {error}"));
            }
            sleep(ATTEMPT_PAUSE).await;
        }
    }
    let mut wrong = Vec::new();
    for id in 0..INBOX_IDS {
        // A read comes after the earlier sends of its caller.
        let tokens = loop {
            match inboxes.ask(id.to_string(), Tokens { ask: 0 }).await {
                Ok((_, tokens)) => break tokens,
                Err(error) if Instant::now() >= until => return Err(format!("inbox {id} does not answer: {error}")),
                Err(_) => sleep(ATTEMPT_PAUSE).await,
            }
        };
        let times = tokens.iter().filter(|arrived| **arrived == token).count();
        if times != 1 {
            wrong.push(format!("inbox {id} has the message {times} times"));
        }
    }
    report(wrong)
}

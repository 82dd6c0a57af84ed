//! Spawning actors on other nodes.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

use super::hub::Hub;
use super::protocol::{ARGS_BYTES_MAX, End, RemoteMessage};
use crate::actor::registration::Registry;
use crate::actor::remote::{Address, NotSpawnedHere};
use crate::actor::reply::ReplySlot;
use crate::actor::{ActorSystem, AskFailure};
use crate::base::{NodeKey, label, line};
use crate::codec::decode;
use crate::codec::own::encode;

/// Why another node did not spawn an actor, as that node reports it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Refusal {
    /// The program of the node does not have the type.
    Unknown,
    /// The type has no `new` that can be called.
    NotMade,
    /// `new` panicked.
    Panicked(String),
    /// Anything else.
    Other(String),
}

/// Spawns an actor on `node`. Returns `Ok(Err(_))` if the node refused. If there is no answer, returns `Err`, whose
/// variant tells whether the actor may have been spawned.
pub(crate) async fn spawn_on(
    hub: &Arc<Hub>,
    node: NodeKey,
    actor: &str,
    args: Vec<u8>,
    within: Duration,
) -> Result<Result<Address, Refusal>, AskFailure> {
    let unavailable = |reason: String| AskFailure::Unavailable { reason };
    if args.len() > ARGS_BYTES_MAX {
        let bytes = args.len();
        return Ok(Err(Refusal::Other(format!("the arguments take {bytes} bytes, and {ARGS_BYTES_MAX} are allowed"))));
    }
    let (sender, answer) = oneshot::channel();
    let slot = Arc::new(Slot(Mutex::new(Some(sender))));
    let too_many = |_| unavailable("too many asks are in progress".to_owned());
    let ask = hub.asks.begin(node, slot).map_err(too_many)?;
    if !hub.links().is_linked(node) {
        hub.asks.end(ask, node);
        return Err(unavailable("there is no link to the node at the moment, or no link back".to_owned()));
    }
    if let Err(failure) = hub.try_send_message(node, &RemoteMessage::Spawn { ask, actor: actor.to_owned(), args }) {
        hub.asks.end(ask, node);
        return Err(unavailable(failure.to_string()));
    }
    match timeout(within, answer).await {
        Ok(Ok(answer)) => {
            let unread = |error| AskFailure::Unknown { reason: format!("cannot decode the answer: {error}") };
            decode(&answer?).map_err(unread)
        }
        Ok(Err(_)) => Err(AskFailure::Unknown { reason: "the node was shut down".to_owned() }),
        Err(_) => {
            hub.asks.end(ask, node);
            Err(AskFailure::Timeout { after: within })
        }
    }
}

/// The largest number of actors that are spawned for other nodes at the same time. Further requests are refused.
pub(super) const SPAWNS_MAX: usize = 64;

/// Spawns an actor for another node and sends the answer. This runs in its own task, so that `new`, which is the user's
/// code, does not block the link's reader.
pub(super) fn spawn(hub: &Arc<Hub>, from: NodeKey, ask: u64, actor: String, args: Vec<u8>) {
    let Ok(permit) = hub.spawns.clone().try_acquire_owned() else {
        let why = format!("the node is already spawning {SPAWNS_MAX} actors for other nodes; try again");
        return answer(hub, from, ask, &actor, &Err(Refusal::Other(why)));
    };
    let task_hub = hub.clone();
    drop(hub.spawn(async move {
        let spawned = spawn_local(task_hub.system(), &actor, &args);
        answer(&task_hub, from, ask, &actor, &spawned);
        drop(permit);
    }));
}

fn answer(hub: &Hub, from: NodeKey, ask: u64, actor: &str, spawned: &Result<Address, Refusal>) {
    if let Err(refusal) = spawned {
        tracing::warn!(
            target: "casty::remote::spawning",
            from = %label(&from),
            actor = %label(&actor),
            refusal = %line(&format_args!("{refusal:?}")),
            "cannot spawn an actor for another node"
        );
    }
    let end = match encode(spawned) {
        Ok(bytes) => End::Value(bytes),
        Err(error) => End::Failure(AskFailure::Unknown { reason: error.to_string() }),
    };
    hub.answer(from, ask, end);
}

/// Spawns an actor on this node and returns its address.
pub(super) fn spawn_local(system: &ActorSystem, actor: &str, args: &[u8]) -> Result<Address, Refusal> {
    let registry = Registry::get_or_load();
    if let Some(conflict) = registry.conflict(actor) {
        return Err(Refusal::Other(conflict.to_string()));
    }
    let registered = registry.get(actor).ok_or(Refusal::Unknown)?;
    let kind = registered.spawn.ok_or(Refusal::NotMade)?;
    kind.spawn(system, args).map_err(|error| match error {
        NotSpawnedHere::Panicked(reason) => Refusal::Panicked(reason),
        other => Refusal::Other(other.to_string()),
    })
}

/// Receives the answer for the waiting caller.
struct Slot(Mutex<Option<oneshot::Sender<Result<Bytes, AskFailure>>>>);

impl Slot {
    fn complete_with(&self, end: Result<Bytes, AskFailure>) {
        let waiting = self.0.lock().take();
        // The caller may no longer wait.
        waiting.into_iter().for_each(|waiting| _ = waiting.send(end.clone()));
    }
}

impl ReplySlot for Slot {
    fn complete(&self, bytes: &[u8]) {
        self.complete_with(Ok(Bytes::copy_from_slice(bytes)));
    }

    fn fail(&self, failure: AskFailure) {
        self.complete_with(Err(failure));
    }

    fn deadline(&self) -> Option<Instant> {
        None
    }

    fn is_abandoned(&self) -> bool {
        let waiting = self.0.lock();
        waiting.as_ref().is_none_or(oneshot::Sender::is_closed)
    }
}

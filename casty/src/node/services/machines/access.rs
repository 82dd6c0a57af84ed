//! Sends encoded commands to a replicated state machine of any type. [`Replicated`](super::Replicated) adds the types.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout_at};

use super::adapter::{AnyCopy, Entry};
use super::serve::{Copies, Needed};
use super::{Applied, ApplyError, MachineMessage};
use crate::base::{NodeKey, RequestId, SessionId, deadline};
use crate::codec::own::encode;
use crate::codec::tag;
use crate::node::calls::CallError;
use crate::node::core::Core;
use crate::raft::{Group, LeaderId, LostLeaders};

/// How many commands of one node to one machine may be in progress. Further commands wait.
const WINDOW: usize = 1_024;

/// The largest command, in bytes. The log entry around it is a little larger.
const COMMAND_BYTES_MAX: usize = crate::raft::COMMAND_BYTES_MAX - 64;

/// How long one attempt may take before it is repeated, apart from its round trips.
const ATTEMPT_MAX: Duration = Duration::from_secs(1);

/// How long to wait before the next attempt if there is no leader.
const NO_LEADER_PAUSE: Duration = Duration::from_millis(10);

/// This node's copy of a state machine, and the connection to its leader.
pub(crate) struct Access {
    pub(super) name: Arc<str>,
    pub(super) core: Arc<Core>,
    copies: Arc<Copies>,
    /// Replaced when the group starts over.
    group: Mutex<Arc<Group>>,
    pub(super) copy: AnyCopy,
    window: Semaphore,
    requests: Mutex<Requests>,
}

/// The commands of this node that wait for an answer.
#[derive(Default)]
struct Requests {
    next: u64,
    open: BTreeSet<u64>,
}

impl Access {
    pub(super) fn new(
        name: Arc<str>,
        core: Arc<Core>,
        copies: Arc<Copies>,
        group: Arc<Group>,
        copy: AnyCopy,
    ) -> Arc<Self> {
        let window = Semaphore::new(WINDOW);
        Arc::new(Self { name, core, copies, group: group.into(), copy, window, requests: Mutex::default() })
    }

    pub(super) fn replace_group(&self, group: Arc<Group>) {
        *self.group.lock() = group;
    }

    pub(super) fn group(&self) -> Arc<Group> {
        self.group.lock().clone()
    }

    /// Asks the leader to apply an encoded command, and returns the encoded output.
    pub(super) fn apply(&self, command: Bytes) -> BoxFuture<'_, Result<Bytes, ApplyError>> {
        async move {
            let after = self.core.env().ask_timeout();
            let deadline = deadline(after);
            let unavailable = || ApplyError::Unavailable { name: self.name.to_string(), after };
            if command.len() > COMMAND_BYTES_MAX {
                let name = self.name.to_string();
                return Err(ApplyError::TooLarge { name, bytes: command.len(), max: COMMAND_BYTES_MAX });
            }
            let Ok(Ok(_place)) = timeout_at(deadline, self.window.acquire()).await else { return Err(unavailable()) };
            let mut request = self.number();
            let mut sent = false;
            let mut lost = LostLeaders::default();
            while Instant::now() < deadline {
                let leader = match self.leader(deadline).await {
                    Ok(Some(leader)) => leader,
                    Err(stopped) if !sent => return Err(stopped),
                    Ok(None) | Err(_) => break,
                };
                let entry = Entry::Command { id: request.id(), floor: request.floor(), command: command.clone() };
                let entry = Bytes::from(encode(&entry).map_err(|error| self.codec_error(error.to_string()))?);
                let asked = timeout_at(deadline, self.ask_to_apply(leader.node, &entry)).await;
                let applied = match asked.unwrap_or(Err(CallError::TimedOut)) {
                    Ok(applied) => applied,
                    Err(CallError::NotSent) => Applied::NotProposed,
                    // The command may have crashed both leaders.
                    Err(CallError::LinkLost) if lost.add(leader) => {
                        return Err(ApplyError::LeadersLost { name: self.name.to_string() });
                    }
                    Err(_) => Applied::Lost,
                };
                match applied {
                    Applied::Value(output) => return Ok(output),
                    Applied::Failed => return Err(ApplyError::Failed { name: self.name.to_string() }),
                    Applied::Dropped { bytes } => return Err(ApplyError::without_output(&self.name, bytes)),
                    Applied::Unreadable => {
                        return Err(self.codec_error("the program of the leader cannot decode it".to_owned()));
                    }
                    Applied::Expired(origin) if !sent => {
                        // The cluster has removed this node. The node sends its requests under a new origin from now on, also
                        // those to entities.
                        self.core.router().renew_origin(origin);
                        request = self.number();
                    }
                    Applied::Over | Applied::Expired(_) => break,
                    Applied::NotProposed => sleep(NO_LEADER_PAUSE).await,
                    Applied::Lost => sent = true,
                }
            }
            if sent { Err(ApplyError::Unknown { name: self.name.to_string(), after }) } else { Err(unavailable()) }
        }
        .boxed()
    }

    /// Waits until this node's copy has applied every command that was answered before the call.
    pub(super) fn catch_up(&self) -> BoxFuture<'_, Result<(), ApplyError>> {
        async move {
            let after = self.core.env().ask_timeout();
            let deadline = deadline(after);
            while Instant::now() < deadline {
                let Some(leader) = self.leader(deadline).await? else { break };
                match timeout_at(deadline, self.ask_read_index(leader.node)).await.ok().flatten() {
                    Some(needed) if timeout_at(deadline, self.reaches(needed)).await == Ok(true) => return Ok(()),
                    _ => sleep(NO_LEADER_PAUSE).await,
                }
            }
            Err(ApplyError::Unavailable { name: self.name.to_string(), after })
        }
        .boxed()
    }

    /// Waits until this node's copy has what a read needs. Returns `false` if the group stops or starts over first.
    async fn reaches(&self, Needed { term, index }: Needed) -> bool {
        // After a loss, the copy may have this index in a history that the leader does not have.
        if !self.group().applies_term(term).await || self.group().has_diverged() {
            return false;
        }
        self.copy.encoded.reaches(index).await;
        true
    }

    /// Returns the error for a command or an output that cannot be encoded or decoded.
    pub(super) fn codec_error(&self, why: String) -> ApplyError {
        ApplyError::Codec { name: self.name.to_string(), why }
    }

    /// Waits for a leader and returns it. `None` after the deadline.
    async fn leader(&self, deadline: Instant) -> Result<Option<LeaderId>, ApplyError> {
        let mut leadership = self.group().leadership();
        let led = timeout_at(deadline, leadership.wait_for(|now| now.leader.is_some())).await;
        match led {
            Ok(Ok(now)) => Ok(now.leader),
            Ok(Err(_)) => Err(ApplyError::Stopped { name: self.name.to_string() }),
            Err(_) => Ok(None),
        }
    }

    async fn ask_to_apply(&self, leader: NodeKey, entry: &Bytes) -> Result<Applied, CallError> {
        let group = self.group().id();
        if leader == self.core.me() {
            return Ok(self.copies.apply_here(group, entry.clone()).await);
        }
        self.ask(leader, |id| MachineMessage::Apply { group, id, entry: entry.clone() }).await
    }

    async fn ask_read_index(&self, leader: NodeKey) -> Option<Needed> {
        let group = self.group().id();
        if leader == self.core.me() {
            return self.copies.read_index_here(group).await;
        }
        self.ask::<Option<Needed>>(leader, |id| MachineMessage::Read { group, id }).await.ok()?
    }

    async fn ask<T: 'static>(
        &self,
        leader: NodeKey,
        message: impl FnOnce(u64) -> MachineMessage,
    ) -> Result<T, CallError> {
        let send = |id| self.copies.send(leader, &message(id));
        // The request travels to the leader, which needs up to two round trips of its own.
        let patience = ATTEMPT_MAX + 3 * self.core.links().round_trip(leader).cautious();
        self.core.calls().ask(leader, Instant::now() + patience, send).await
    }

    /// Assigns the next number to a command.
    fn number(&self) -> Numbered<'_> {
        let mut requests = self.requests.lock();
        let sequence = requests.next;
        requests.next += 1;
        requests.open.insert(sequence);
        let session = SessionId { origin: self.core.router().origin(), entity_type: tag(&self.name), shard: 0 };
        Numbered { requests: &self.requests, id: RequestId { session, sequence } }
    }
}

/// A numbered command of this node. When it is dropped, the node no longer waits for its answer.
struct Numbered<'a> {
    requests: &'a Mutex<Requests>,
    id: RequestId,
}

impl Numbered<'_> {
    fn id(&self) -> RequestId {
        self.id
    }

    /// Returns the number below which every command is answered or no longer waited for.
    fn floor(&self) -> u64 {
        self.requests.lock().open.first().copied().unwrap_or(self.id.sequence)
    }
}

impl Drop for Numbered<'_> {
    fn drop(&mut self) {
        self.requests.lock().open.remove(&self.id.sequence);
    }
}

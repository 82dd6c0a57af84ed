//! The program's handle of a replicated state machine.

use std::fmt;
use std::sync::Arc;

use tokio::sync::watch;

use super::access::Access;
use super::adapter::MachineCopy;
use super::{ApplyError, StateMachine};
use crate::base::NodeId;
use crate::codec::{decode_reply, encode_value};
use crate::raft::{GroupStatus, Leadership, RaftError};

/// A handle of a replicated state machine: it reads this node's copy, and sends commands to the leader. It is cheap to clone.
pub struct Replicated<M> {
    access: Arc<Access>,
    copy: Arc<MachineCopy<M>>,
}

impl<M: StateMachine> Replicated<M> {
    /// Creates a handle. `None` if the machine has another type.
    pub(super) fn new(access: Arc<Access>) -> Option<Self> {
        let copy = access.copy.typed()?;
        Some(Self { access, copy })
    }

    /// Applies a command and returns its output. Any node can call this method. The command goes to the leader, a majority
    /// commits it, and every copy applies it exactly once, even if it has to be sent several times. The output comes from the
    /// leader. This node's copy may apply the command a moment later.
    ///
    /// If one task applies several commands one after the other, they are applied in this order.
    pub async fn apply(&self, command: impl Into<M::Command>) -> Result<M::Output, ApplyError> {
        let codec = |why: String| self.access.codec_error(why);
        let command = encode_value(&command.into()).map_err(|error| codec(error.to_string()))?;
        let output = self.access.apply(command.into()).await?;
        decode_reply(&output).map_err(|error| codec(error.to_string()))
    }

    /// Reads the current state, which includes every command that was answered before this call. The call asks the leader which
    /// commands this node's copy needs, and waits until the copy has applied them. It writes nothing to the log.
    pub async fn read<T>(&self, look: impl FnOnce(&M) -> T) -> Result<T, ApplyError> {
        self.access.catch_up().await?;
        Ok(self.copy.look(look))
    }

    /// Reads this node's copy without asking the leader. The copy may lack recent commands. If the node has lost its connections,
    /// the copy lacks every command since then.
    pub fn read_stale<T>(&self, look: impl FnOnce(&M) -> T) -> T {
        self.copy.look(look)
    }
}

impl<M> Replicated<M> {
    /// Returns the name of the machine.
    pub fn name(&self) -> &str {
        &self.access.name
    }

    /// Returns whether this node leads the machine's group and a majority still follows it.
    pub fn is_leader(&self) -> bool {
        self.access.group().leadership().borrow().ours.is_some()
    }

    /// Returns the node that leads the machine's group, as far as this node knows.
    pub fn leader_id(&self) -> Option<NodeId> {
        let leader = self.access.group().leadership().borrow().leader?;
        self.access.core.name_of(leader.node)
    }

    /// Returns a receiver with the current leader of the machine's group, which is notified of changes.
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.access.group().leadership()
    }

    /// Returns the progress of this node's copy.
    pub fn status(&self) -> GroupStatus {
        self.access.group().status()
    }

    /// Takes a snapshot of this node's copy now, and removes the log entries that it includes. This also happens automatically
    /// after 5,000 commands or 64 MiB of commands.
    pub async fn compact(&self) -> Result<(), RaftError> {
        self.access.group().compact().await
    }
}

impl<M> Clone for Replicated<M> {
    fn clone(&self) -> Self {
        Self { access: self.access.clone(), copy: self.copy.clone() }
    }
}

impl<M> fmt::Debug for Replicated<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Replicated")
            .field("name", &self.name())
            .field("leader", &self.leader_id())
            .finish_non_exhaustive()
    }
}

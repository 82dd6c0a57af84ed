//! Sends proposals from any node to the meta group, and returns the verdicts.

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use rand::SeedableRng;
use rand::rngs::StdRng;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout_at};

use super::leave::has_replacement;
use super::meta::{Command, Stay, Verdict};
use crate::base::{Backoff, GroupId, NodeKey};
use crate::net::Role;
use crate::node::control::ControlMessage;
use crate::node::core::Core;
use crate::raft::Group;

/// How long one attempt may take, apart from its round trips.
const ATTEMPT_MAX: Duration = Duration::from_secs(1);

/// How many proposals of other nodes are decided at one time. Further ones get [`Verdict::Again`].
const DECISIONS_MAX: usize = 64;

/// The proposals of a node to the meta group, and those that it decides for other nodes.
pub(crate) struct Proposals {
    core: Arc<Core>,
    /// Limits the proposals of other nodes that this node decides at one time.
    decisions: Arc<Semaphore>,
    /// Locked while the cluster decides whether a node may leave.
    leaving: tokio::sync::Mutex<()>,
}

impl Proposals {
    pub(crate) fn new(core: Arc<Core>) -> Self {
        Self { core, decisions: Arc::new(Semaphore::new(DECISIONS_MAX)), leaving: tokio::sync::Mutex::default() }
    }

    /// Asks the meta group to decide, and repeats the proposal until there is a verdict. `None` after the deadline.
    pub(crate) fn agree<'a>(&'a self, command: &'a Command, deadline: Instant) -> BoxFuture<'a, Option<Verdict>> {
        async move {
            let mut rng = StdRng::seed_from_u64(self.core.me().0);
            let mut backoff = Backoff::new(Duration::from_millis(5), Duration::from_millis(200));
            while Instant::now() < deadline {
                match timeout_at(deadline, self.propose(command)).await.ok()? {
                    Verdict::Again => sleep(backoff.next_delay(&mut rng)).await,
                    verdict => return Some(verdict),
                }
            }
            None
        }
        .boxed()
    }

    /// Asks the leader of the meta group once. A proposal without an answer may still be accepted.
    pub(crate) async fn propose(&self, command: &Command) -> Verdict {
        let Some(leader) = self.core.router().leader(GroupId::META) else { return Verdict::Again };
        if leader.leader.node == self.core.me() {
            return self.decide(command).await;
        }
        let leader = leader.leader.node;
        let send = |id| self.core.links().control(leader, &ControlMessage::Propose { id, command: command.clone() });
        // The proposal travels to the leader, which needs up to two commits.
        let patience = ATTEMPT_MAX + 3 * self.core.links().round_trip(leader).cautious();
        self.core.calls().ask(leader, Instant::now() + patience, send).await.unwrap_or(Verdict::Again)
    }

    /// Asks the meta group to decide, if this node leads it.
    async fn decide(&self, command: &Command) -> Verdict {
        let Some(group) = self.core.host().group(GroupId::META) else { return Verdict::Again };
        let Command::Leave { node } = command else { return write(&group, command).await.unwrap_or(Verdict::Again) };
        let _one_at_a_time = self.leaving.lock().await;
        match self.can_spare(&group, *node).await {
            true => write(&group, command).await.unwrap_or(Verdict::Again),
            false => Verdict::Again,
        }
    }

    /// Returns whether another reachable node stays if this one leaves. If all nodes were marked as leaving, none of them could
    /// take over, and they would still be marked after a restart.
    async fn can_spare(&self, group: &Group, node: NodeKey) -> bool {
        // After this write, the topology of this node includes all earlier decisions.
        if write(group, &Command::Check { group: GroupId::META, epoch: 0 }).await.is_none() {
            return false;
        }
        let Some(topology) = self.core.topology() else { return false };
        let is_reachable = |node| self.core.links().cluster().is_some_and(|cluster| cluster.is_member(node));
        match topology.nodes().get(&node) {
            Some(entry) if entry.role == Role::Replica && entry.stay != Stay::Leaves => {
                has_replacement(&topology, node, is_reachable)
            }
            _ => true,
        }
    }

    /// Decides on the proposal of another node.
    pub(crate) fn proposed(self: &Arc<Self>, from: NodeKey, id: u64, command: Command) {
        // Only `recover` writes this command, into a folder. It removes all other nodes.
        if matches!(command, Command::Recovered { .. }) {
            self.core.links().control(from, &ControlMessage::Decided { id, verdict: Verdict::Overtaken });
            return;
        }
        // A link alone makes no member. A new node asks again after gossip has reported it.
        let is_known = self.core.topology().is_some_and(|topology| topology.nodes().contains_key(&from))
            || self.core.links().cluster().is_some_and(|cluster| cluster.is_member(from));
        let Some(permit) = self.decisions.clone().try_acquire_owned().ok().filter(|_| is_known) else {
            self.core.links().control(from, &ControlMessage::Decided { id, verdict: Verdict::Again });
            return;
        };
        let proposals = self.clone();
        self.core.tasks().spawn(async move {
            let verdict = proposals.decide(&command).await;
            proposals.core.links().control(from, &ControlMessage::Decided { id, verdict });
            drop(permit);
        });
    }
}

/// Writes a command to the log of the meta group, and returns the verdict.
async fn write(group: &Group, command: &Command) -> Option<Verdict> {
    let command = crate::codec::own::encode(command).ok()?;
    let output = group.write(command.into()).await.ok()?;
    crate::codec::decode(&output).ok()
}

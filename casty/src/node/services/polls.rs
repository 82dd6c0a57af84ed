//! Asks all other nodes of the cluster what they know.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use crate::base::{GroupId, NodeKey, join_all};
use crate::entity::EntityTypes;
use crate::node::ask::{Question, ask_node, ask_nodes};
use crate::node::cluster::meta::Topology;
use crate::node::cluster::replicas::Replicas;
use crate::node::control::ControlMessage;
use crate::node::core::Core;
use crate::node::links::NodeLinks;
use crate::node::peers::Capability;

/// How long a poll waits for a node that is connected.
const POLL_MAX: Duration = Duration::from_secs(2);

/// How soon a node is asked again.
const PERIOD: Duration = Duration::from_millis(5);

/// A question whose answer is a number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Poll {
    /// 1 if the node knows the entity type with this tag, and does not wait for the rise of the level.
    KnowsType(u32),
    /// The highest term that the node has seen in the announcement of a leader, or in the number of a handled post.
    HighestTerm,
    /// 1 if the program has started the state machine of this group, or is not ready and may still start it.
    RunsMachine(GroupId),
    /// 1 if the node reaches the leader of any group of entities. Level 5.
    ReachesLeader,
}

/// The polls of a node. Nodes of releases before level 2 and unreachable nodes are left out.
pub(crate) struct Polls {
    core: Arc<Core>,
    entity_types: EntityTypes,
    replicas: Arc<Replicas>,
    /// The tags of the declared types for which this node has waited.
    spread: Mutex<BTreeSet<u32>>,
}

impl Polls {
    pub(crate) fn new(core: Arc<Core>, entity_types: EntityTypes, replicas: Arc<Replicas>) -> Arc<Self> {
        Arc::new(Self { core, entity_types, replicas, spread: Mutex::default() })
    }

    /// Returns this node's answer to a poll.
    pub(crate) fn answer(&self, poll: Poll) -> u64 {
        match poll {
            // A node that lags behind the rise would fail the first posts from the nodes that have seen it.
            Poll::KnowsType(tag) => (self.entity_types.shards(tag).is_some() && !self.core.awaits_rise()).into(),
            Poll::HighestTerm => {
                let tables = self.replicas.tables();
                let handled = tables.iter().map(|table| table.lock().highest_handled_term());
                let announced = self.core.router().groups().into_iter().map(|group| group.newest.0);
                handled.chain(announced).max().unwrap_or(0)
            }
            Poll::RunsMachine(group) => {
                (self.core.host().group(group).is_some() || !self.core.readiness().program_is_ready()).into()
            }
            Poll::ReachesLeader => {
                let groups = self.core.router().groups();
                groups.iter().any(|known| known.group != GroupId::META && known.leader.is_some()).into()
            }
        }
    }

    /// Waits until the other nodes know a declared entity type, once for each type. A node that has not applied the declaration
    /// cannot decode a reference to one of its entities.
    pub(crate) fn wait_for_type(&self, tag: u32) -> BoxFuture<'_, ()> {
        async move {
            if self.spread.lock().contains(&tag) {
                return;
            }
            let deadline = Instant::now() + POLL_MAX;
            let knows = |node| async move {
                let question = Polling { polls: self, poll: Poll::KnowsType(tag), deadline };
                while Instant::now() < deadline && ask_node(&self.core, node, &question).await == Ok(0) {
                    sleep(PERIOD).await;
                }
            };
            join_all(self.others().into_iter().map(knows)).await;
            self.spread.lock().insert(tag);
        }
        .boxed()
    }

    /// Returns the highest answer of this node and the others.
    pub(crate) async fn highest(&self, poll: Poll) -> u64 {
        let question = Polling { polls: self, poll, deadline: Instant::now() + POLL_MAX };
        let answers = ask_nodes(&self.core, self.others(), &question).await;
        answers.into_iter().filter_map(|(_, answer)| answer.ok()).fold(self.answer(poll), u64::max)
    }

    /// Returns whether a group is that of a state machine which no program starts. All reachable nodes must say so, and the
    /// others must be too few to run it.
    pub(crate) async fn is_unstarted_machine(&self, topology: &Topology, group: GroupId) -> bool {
        let poll = Poll::RunsMachine(group);
        let Some(placement) = topology.placements().get(&group) else { return false };
        if !topology.begun_machines().any(|(_, it)| it == group) || self.answer(poll) > 0 {
            return false;
        }
        let voters = placement.holders();
        let is_down = |node: &&NodeKey| topology.nodes().contains_key(*node) && !self.core.reaches(**node);
        if 2 * voters.iter().filter(is_down).count() > voters.len() {
            return false;
        }

        let question = Polling { polls: self, poll, deadline: Instant::now() + POLL_MAX };
        let answers = ask_nodes(&self.core, self.core.reachable_nodes(), &question).await;
        answers.into_iter().all(|(_, answer)| answer == Ok(0))
    }

    fn others(&self) -> Vec<NodeKey> {
        self.core.nodes().into_iter().filter(|node| *node != self.core.me()).collect()
    }
}

struct Polling<'a> {
    polls: &'a Polls,
    poll: Poll,
    deadline: Instant,
}

impl Question for Polling<'_> {
    type Answer = u64;

    fn needs(&self) -> Capability {
        if self.poll == Poll::ReachesLeader { Capability::LeaderPolls } else { Capability::Polls }
    }

    fn patience(&self) -> Duration {
        self.deadline.duration_since(Instant::now())
    }

    fn send(&self, links: &NodeLinks, to: NodeKey, id: u64) -> bool {
        links.control(to, &ControlMessage::Poll { id, poll: self.poll })
    }

    fn answer_here(&self) -> BoxFuture<'_, u64> {
        async { self.polls.answer(self.poll) }.boxed()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entity::Declaration;
    use crate::node::rig::Rig;

    #[tokio::test(start_paused = true)]
    async fn a_node_that_awaits_a_rise_holds_up_the_start_of_a_type() {
        let rig = Rig::new(&["a", "b"]).await;
        let polls = Polls::new(rig.core.clone(), rig.entity_types.clone(), rig.replicas.clone());
        let declaration = Declaration {
            name: "account".to_owned(),
            actor: "bank.Account".to_owned(),
            shards: 1,
            single: false,
            store: None,
            state: Vec::new(),
            schemas: Default::default(),
        };
        let poll = Poll::KnowsType(declaration.tag());
        rig.entity_types.learn([declaration]);
        rig.core.expect_level(rig.core.level());
        assert_eq!(polls.answer(poll), 1);
        rig.core.expect_level(rig.core.level() + 1);
        assert_eq!(polls.answer(poll), 0);
    }
}

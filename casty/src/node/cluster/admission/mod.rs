//! How a node comes to belong to a cluster: it founds one with others, joins one, or finds that its cluster is lost.
//!
//! The decisions are those of the pure [`Bootstrap`]. This part sends its messages, and returns an [`Outcome`] to the node.

mod loss;
mod waiting;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use self::loss::Returned;
use self::waiting::Expectations;
pub(crate) use self::waiting::Expected;
use super::bootstrap::{Bootstrap, Charter, Founder, Step};
use super::meta::Topology;
use crate::base::{GroupId, NodeKey, label};
use crate::net::Role;
use crate::node::NotReady;
use crate::node::control::ControlMessage;
use crate::node::core::Core;
use crate::node::peers::Capability;
use crate::node::record::{Membership, NodeRecord};

/// How long a node tells the others that the state is lost before it ends. They must hear it from a node that has had the state.
const FAREWELL: Duration = Duration::from_secs(1);

/// How often it tells them.
const FAREWELL_PERIOD: Duration = Duration::from_millis(200);

/// The relation of a node to its cluster, before and after it has one.
pub(crate) struct Admission {
    core: Arc<Core>,
    pub(crate) record: NodeRecord,
    bootstrap: Mutex<Bootstrap>,
    expectations: Expectations,
    returned: Returned,
    /// How long the node waits for a silent seed before it founds a cluster.
    seed_wait: Duration,
    /// Since when enough nodes have been there to found a cluster.
    could_found_since: Mutex<Option<Instant>>,
    /// Set when this node knows that the state of the cluster is lost.
    is_state_lost: AtomicBool,
}

/// A change of that relation, which the node has to carry out.
#[must_use]
pub(crate) enum Outcome {
    Follow(Membership),
    End(NotReady),
    /// The node [says farewell](Admission::say_farewell), and then ends.
    StateLost,
}

impl Admission {
    /// Creates the part of a node. It continues with the cluster in the record, if there is one.
    pub(crate) fn new(core: Arc<Core>, record: NodeRecord, mut bootstrap: Bootstrap, seed_wait: Duration) -> Self {
        match record.membership() {
            Some(membership) if record.continues() => bootstrap.restore(membership.charter),
            Some(_) => bootstrap.resume(),
            None => {}
        }
        Self {
            core,
            record,
            bootstrap: Mutex::new(bootstrap),
            expectations: Expectations::default(),
            returned: Returned::default(),
            seed_wait,
            could_found_since: Mutex::default(),
            is_state_lost: AtomicBool::new(false),
        }
    }

    /// Returns the charter of the cluster, if this node knows one.
    pub(crate) fn charter(&self) -> Option<Charter> {
        self.bootstrap.lock().charter().cloned()
    }

    /// Returns the charter of the cluster for nodes that look for one. `None` if the state of the cluster is lost.
    pub(crate) fn offered_charter(&self) -> Option<Charter> {
        self.charter().filter(|_| !self.is_state_lost.load(Ordering::Acquire))
    }

    /// Returns whether this process has founded the cluster.
    pub(crate) fn has_founded(&self) -> bool {
        self.charter().is_some_and(|charter| charter.has(self.core.me())) && !self.record.continues()
    }

    /// Returns whether the charter shows that all founders knew levels, and allowed a rise. Other founders know only one number of groups.
    pub(crate) fn was_founded_to_rise(&self) -> bool {
        let bootstrap = self.bootstrap.lock();
        let of_terms = |charter: &Charter| charter.founders.len() * bootstrap.terms().groups;
        bootstrap.charter().is_some_and(|charter| usize::from(charter.groups) != of_terms(charter))
    }

    /// Logs a warning if this node is set to another number of replicas than its cluster was founded with.
    pub(crate) fn warn_of_other_replicas(&self, charter: &Charter) {
        let wanted = self.bootstrap.lock().terms().replicas;
        if wanted != charter.replicas {
            tracing::warn!(
                target: "casty::node::cluster::admission",
                replicas = charter.replicas,
                "this node has `replicas` set to {wanted}, but a cluster keeps the number that it was founded with; set that number"
            );
        }
    }

    /// Looks for the other founders.
    pub(crate) fn search(&self) -> Option<Outcome> {
        let candidates = self.candidates();
        let size = self.bootstrap.lock().terms().size;
        if size > 0 && candidates.len() >= size {
            self.could_found_since.lock().get_or_insert_with(Instant::now);
        }
        if !self.awaited_seeds().is_empty() {
            return None;
        }
        self.advance(|bootstrap| bootstrap.check(candidates))
    }

    /// Returns the seeds that keep this node from founding a cluster at the moment.
    fn awaited_seeds(&self) -> Vec<String> {
        let is_in_time = self.could_found_since.lock().is_some_and(|since| since.elapsed() < self.seed_wait);
        let cluster = self.core.links().cluster().filter(|_| is_in_time);
        cluster.map(|cluster| cluster.silent_seeds()).unwrap_or_default()
    }

    /// Checks whether the cluster that this node has founded can still commit anything.
    pub(crate) fn check_viability(&self) -> Option<Outcome> {
        // A node that continues with stored state has taken part before. Index 0 is the entry that every founder writes itself.
        let is_untouched = !self.record.continues()
            && self.core.host().groups().iter().all(|group| group.status().last_index.unwrap_or(0) == 0);
        let candidates = self.candidates();
        self.advance(|bootstrap| bootstrap.check_viability(&candidates, is_untouched))
    }

    /// Handles the arrival of a consensus message of a cluster. Returns whether to accept it, and what to do first.
    pub(crate) fn accept_raft(&self, cluster_id: u64) -> (bool, Option<Outcome>) {
        let (is_ours, step) = self.bootstrap.lock().accept_raft(cluster_id);
        (is_ours, self.advance(|_| step))
    }

    /// Handles the promise of another node.
    pub(crate) fn promised(&self, from: NodeKey, charter: &Charter) -> Option<Outcome> {
        let answer = match self.offered_charter() {
            Some(ours) => ControlMessage::Founded(ours),
            None if self.bootstrap.lock().refuses(charter) => {
                ControlMessage::Refused { cluster_id: charter.cluster_id() }
            }
            None => return self.advance(|bootstrap| bootstrap.promised(from, charter)),
        };
        self.core.links().control(from, &answer);
        None
    }

    /// Handles the message that a node belongs to a cluster. If this node refuses the cluster or knows that it is abandoned, it
    /// notifies the sender.
    pub(crate) fn founded(&self, from: NodeKey, charter: Charter) -> Option<Outcome> {
        let cluster_id = charter.cluster_id();
        let (abandoned, refused) = {
            let bootstrap = self.bootstrap.lock();
            (bootstrap.is_abandoned(&charter), bootstrap.refuses(&charter))
        };
        if abandoned {
            self.core.links().control(from, &ControlMessage::Abandoned { cluster_id });
        } else if refused {
            self.core.links().control(from, &ControlMessage::Refused { cluster_id });
        }
        self.advance(|bootstrap| bootstrap.learn_charter(from, charter))
    }

    /// Handles the refusal of a cluster by one of its founders. If it is this node's cluster, the operator should know.
    pub(crate) fn refused(&self, from: NodeKey, cluster_id: u64) {
        self.bootstrap.lock().withdrawn(from, cluster_id);
        if self.core.links().is_ours(cluster_id) {
            tracing::warn!(
                target: "casty::node::cluster::admission",
                founder = %label(&from),
                "a founder of this cluster withdrew before the founding, and has no replicas"
            );
        }
    }

    /// Handles the message that a cluster is abandoned.
    pub(crate) fn abandoned(&self, cluster_id: u64) -> Option<Outcome> {
        self.advance(|bootstrap| bootstrap.abandoned(cluster_id))
    }

    /// Passes an event to the bootstrap, and sends the messages of its next step.
    fn advance(&self, event: impl FnOnce(&mut Bootstrap) -> Option<Step>) -> Option<Outcome> {
        let step = event(&mut self.bootstrap.lock());
        self.take(step?)
    }

    fn take(&self, step: Step) -> Option<Outcome> {
        let tell_founders = |charter: &Charter, message| {
            let others = charter.keys().into_iter().filter(|key| *key != self.core.me());
            others.for_each(|key| _ = self.core.links().control(key, &message));
            None
        };
        match step {
            Step::Promise(charter) => tell_founders(&charter, ControlMessage::Promise(charter.clone())),
            Step::Withdraw(charter) => {
                tell_founders(&charter, ControlMessage::Refused { cluster_id: charter.cluster_id() })
            }
            Step::Join(charter) => {
                tracing::info!(
                    target: "casty::node::cluster::admission",
                    cluster = format!("{:016x}", charter.cluster_id()),
                    "joining an existing cluster"
                );
                Some(Outcome::Follow(Membership { charter, founding: false }))
            }
            Step::Found(charter) => {
                // Nodes whose links come up later get the charter in their greeting.
                self.core.links().control_all(&ControlMessage::Founded(charter.clone()));
                tracing::info!(
                    target: "casty::node::cluster::admission",
                    cluster = format!("{:016x}", charter.cluster_id()),
                    founders = charter.founders.len(),
                    groups = charter.groups,
                    replicas = charter.replicas,
                    "the cluster is founded"
                );
                Some(Outcome::Follow(Membership { charter, founding: true }))
            }
            Step::Abandon(charter) => {
                let cluster_id = charter.cluster_id();
                tracing::error!(
                    target: "casty::node::cluster::admission",
                    cluster = format!("{cluster_id:016x}"),
                    "this cluster is abandoned, because its other founders withdrew; restart the node, and it founds another with them"
                );
                self.core.links().control_all(&ControlMessage::Abandoned { cluster_id });
                Some(Outcome::End(NotReady::Abandoned))
            }
        }
    }

    /// Returns the reachable nodes that could found a cluster.
    fn candidates(&self) -> Vec<Founder> {
        let members = self.core.links().members().into_iter();
        let may_found =
            members.filter(|member| member.role == Role::Replica && !self.expectations.only_joins(member.key));
        may_found.map(|member| Founder { id: member.id, incarnation: member.incarnation }).collect()
    }

    /// Returns what a node without a cluster waits for.
    pub(crate) fn missing(&self) -> String {
        let (nodes, size) = (self.core.links().members().len(), self.bootstrap.lock().terms().size);
        if let Some(seed) = self.awaited_seeds().first() {
            let wait = self.seed_wait;
            return format!(
                "the seed {}, which may have a cluster; the nodes found one without it after {wait:?}",
                label(seed)
            );
        }
        match size {
            _ if self.record.has_lost_storage() => format!(
                "a cluster that admits this node; it lost its stored state and cannot found one (reachable nodes: {nodes}). If a \
                 majority of the nodes lost their state, see `casty recover`"
            ),
            1 if self.record.had_peers() => {
                "a member of its cluster to connect; give this node seeds, or empty its folder to found another cluster"
                    .to_owned()
            }
            0 => format!(
                "a node that belongs to a cluster (reachable nodes: {nodes}); start the nodes that have its data. Only a new, empty \
                 cluster needs founders: nodes without `join_only`, with an `expected_size` above 1 or without seeds"
            ),
            _ => format!("enough nodes to found the cluster, or a node that belongs to one (reachable nodes: {nodes})"),
        }
    }

    /// Tells the other nodes what this one expects of the founding.
    pub(crate) fn tell_expectation(&self) {
        self.core.links().control_all_with(Capability::Admission, &ControlMessage::Expects(self.expected()));
    }

    /// Records what another node without a cluster expects.
    pub(crate) fn learn_expectation(&self, from: NodeKey, expected: Expected) {
        self.expectations.learn(from, expected, &self.core.links().members());
    }

    /// Describes what the nodes without a cluster expect.
    pub(crate) fn describe_expectations(&self) -> String {
        self.expectations.describe((self.core.me(), self.expected()), &self.core.links().members())
    }

    fn expected(&self) -> Expected {
        let terms = self.bootstrap.lock().terms();
        Expected { nodes: u16::try_from(terms.size).unwrap_or(u16::MAX), replicas: terms.replicas }
    }

    /// Says that this node has returned without its state, or looks for others that have. Called at regular intervals.
    pub(crate) fn check_loss(&self, topology: &Topology, has_meta_leader: bool) -> Option<Outcome> {
        let (cluster_id, me, in_memory) =
            (self.charter()?.cluster_id(), self.core.me(), !self.record.outlives_process());
        if !topology.nodes().contains_key(&me) {
            if in_memory {
                self.core.links().control_all_with(Capability::Admission, &ControlMessage::Returned { cluster_id });
            }
            return None;
        }
        let lost = self.update_lost(topology);
        if !in_memory || self.is_state_lost.load(Ordering::Acquire) {
            return None;
        }
        if has_meta_leader {
            self.returned.forget();
            return None;
        }
        let lost = self.returned.remember(lost);
        let voters = |group: GroupId| self.core.host().group(group).map(|group| group.voter_sets());
        let view =
            loss::View { lost: &lost, voters: &voters, reaches: &|node| node == me || self.core.links().reaches(node) };
        self.returned.is_confirmed(loss::is_lost(topology, &view)).then(|| {
            tracing::error!(
                target: "casty::node::cluster::admission",
                returned = lost.len(),
                "THE STATE OF THE CLUSTER IS LOST: a majority of its nodes kept it in memory only, and their processes have ended; the \
                 nodes stop, and found a new cluster when they are started again. With a `data_dir`, state survives this"
            );
            // From now on, no node hears of this cluster from here.
            self.is_state_lost.store(true, Ordering::Release);
            Outcome::StateLost
        })
    }

    /// Handles the message of a node that has returned without its state.
    pub(crate) fn has_returned(&self, node: NodeKey, cluster_id: u64, topology: Option<&Topology>) {
        if self.core.links().is_ours(cluster_id) {
            self.returned.add(node);
            topology.map(|topology| self.update_lost(topology));
        }
    }

    /// Finds the nodes that have lost their state for good, and tells the consensus groups.
    pub(crate) fn update_lost(&self, topology: &Topology) -> BTreeSet<NodeKey> {
        let lost = self.returned.lost(topology, self.core.links().members());
        self.core.links().set_lost(lost.clone());
        lost
    }

    /// Tells the other nodes that the state of the cluster is lost.
    pub(crate) async fn say_farewell(&self) {
        let Some(charter) = self.charter() else { return };
        let (lost, begun) = (ControlMessage::StateLost { cluster_id: charter.cluster_id() }, Instant::now());
        while begun.elapsed() < FAREWELL {
            self.core.links().control_all_with(Capability::Admission, &lost);
            sleep(FAREWELL_PERIOD).await;
        }
    }

    /// Handles the message of a node that has had the state of this cluster and knows that it is lost.
    pub(crate) fn hear_of_loss(&self, from: NodeKey, cluster_id: u64, topology: Option<&Topology>) -> Option<Outcome> {
        if !self.core.links().is_ours(cluster_id) || self.record.outlives_process() {
            return None;
        }
        let is_admitted = |node| topology.is_some_and(|topology| topology.nodes().contains_key(&node));
        if !is_admitted(self.core.me()) {
            return Some(Outcome::End(NotReady::StateLost));
        }
        // This node may know of a group that lives, so it decides for itself. But the sender ends, and its replicas with it.
        if is_admitted(from) {
            self.returned.remember([from]);
        }
        None
    }
}

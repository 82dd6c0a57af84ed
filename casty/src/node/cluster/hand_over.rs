//! Hands the leaderships of a node over before it stops, so that no caller waits for an election.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::FutureExt;
use tokio::sync::Mutex;
use tokio::time::{Instant, interval, sleep, timeout, timeout_at};

use super::admission::Admission;
use super::awaited_point::AwaitedPoint;
use super::leave::has_replacement;
use super::meta::{Command, Stay, Topology, Verdict};
use super::placement::Reconciler;
use super::proposals::Proposals;
use super::replicas::Replicas;
use crate::base::{GroupId, NodeKey, join_all, line};
use crate::entity::allocation::Placement;
use crate::entity::region::{Drain, Hold, Leaving, Pause};
use crate::node::core::Core;
use crate::raft::Group;

/// How long other nodes may take to become the leaders, after the regions have settled.
const SUCCESSION_MAX: Duration = Duration::from_secs(2);

/// The time for the sends of `on_stop`s, if earlier sends have taken all of theirs.
const LAST_SENDS_MIN: Duration = Duration::from_secs(1);

/// How long the cluster may take to record that the state of this node ends with its process.
const FAREWELL_MAX: Duration = Duration::from_secs(1);

/// How long other nodes may take to copy the groups that would end with this node.
const RESCUE_MAX: Duration = Duration::from_secs(20);

/// How long the node then waits for the archive to read its logs.
const LAST_LOGS_WAIT: Duration = Duration::from_secs(2);

/// How long the node waits for the copies while the groups are planned on an unreachable node. That node may be restarting.
const ABSENT_MAX: Duration = Duration::from_secs(2);

/// How often the node checks whether they have.
const RESCUE_PERIOD: Duration = Duration::from_millis(20);

/// How often a node that waits for its attempts checks whether it leads a group again.
const CARRYING_PERIOD: Duration = Duration::from_millis(250);

/// Passes the work of a stopping node to others.
pub(crate) struct HandOver {
    core: Arc<Core>,
    admission: Arc<Admission>,
    proposals: Arc<Proposals>,
    replicas: Arc<Replicas>,
    reconciler: Arc<Reconciler>,
    /// Stops that overlap share one drain. With two, each could wait for the regions of the other.
    drain: Mutex<Weak<Mutex<Drain>>>,
}

impl HandOver {
    pub(crate) fn new(
        core: Arc<Core>,
        admission: Arc<Admission>,
        proposals: Arc<Proposals>,
        replicas: Arc<Replicas>,
        reconciler: Arc<Reconciler>,
    ) -> Arc<Self> {
        Arc::new(Self { core, admission, proposals, replicas, reconciler, drain: Mutex::default() })
    }

    /// Transfers every leadership of this stopping node to another voter of its group. Groups without a reachable successor stay
    /// here.
    pub(crate) async fn transfer_leaderships(&self) {
        if self.core.readiness().why_ended().is_some() {
            return;
        }
        let mut groups = self.core.host().groups();
        self.hand_over_all(&groups).await;
        if !self.admission.record.outlives_process() {
            groups.retain(|group| !leads(group));
            self.give_up_replicas().await;
            // A successor returns its group if it has not heard yet that this node stops.
            self.hand_over_all(&groups).await;
        }
    }

    pub(crate) async fn hand_over_all(&self, groups: &[Arc<Group>]) {
        let max = self.replicas.transfer_max() + SUCCESSION_MAX;
        let moves = groups
            .iter()
            .map(|group| self.replicas.while_entities_end(group.id(), max, self.hand_over_group(group).boxed()));
        join_all(moves).await;
    }

    /// Waits for the attempts that this node carries, and drains the groups that it still leads.
    /// The handover has begun at `began`.
    pub(crate) async fn drain(&self, began: Instant) -> Arc<Mutex<Drain>> {
        let mut shared = self.drain.lock().await;
        if let Some(drain) = shared.upgrade() {
            return drain;
        }

        let carrier = self.replicas.carrier();
        let patience = self.replicas.time_to_drain();
        // A slow handover must not push the stop beyond the grace period of its supervisor.
        let latest = began + patience * 3 / 2;
        let deadline = latest.min(Instant::now() + patience);
        carrier.close();
        if !carrier.is_empty() {
            tracing::info!(
                target: "casty::node::cluster::hand_over",
                allowed = ?patience,
                "waiting for running attempts of flows before this node stops"
            );
        }

        let mut is_first = true;
        let drain = loop {
            self.carry_without_leading(deadline).await;

            tokio::select! {
                biased;
                drain = self.drain_and_carry(is_first, deadline) => break drain,
                Ok(()) = timeout_at(deadline, self.successor_found()) => {}
            }

            // A handover can take as long as a drain, so a late one must not exceed the grace period either.
            let groups = self.core.host().groups();
            let time_left = if began.elapsed() < patience / 2 { Duration::MAX } else { latest - Instant::now() };
            let _ = timeout(time_left, self.hand_over_all(&groups)).await;
            is_first = false;
        };

        carrier.finish(deadline).await;
        let drain = Arc::new(Mutex::new(drain));
        *shared = Arc::downgrade(&drain);
        drain
    }

    /// Waits for the carried attempts, but only until this node has to keep a group.
    ///
    /// The node still votes, so it can win an election meanwhile. A drained region would start no new runs.
    async fn carry_without_leading(&self, deadline: Instant) {
        let carrier = self.replicas.carrier();
        let mut keeps_group = !self.led_entity_groups().is_empty();
        while !carrier.is_empty() && !keeps_group && Instant::now() < deadline {
            // A group that is won after this line gets its chance in the next round.
            let led = self.led_entity_groups();
            let _ = timeout_at(deadline.min(Instant::now() + CARRYING_PERIOD), carrier.emptied()).await;
            self.hand_over_all(&self.core.host().groups()).await;
            keeps_group = led.iter().any(|group| leads(group));
        }
    }

    /// Waits for the calls and the handlers that run in the groups which this node still leads, because they may need its actors.
    /// Then it waits for the carried attempts until the deadline.
    async fn drain_and_carry(&self, is_first: bool, deadline: Instant) -> Drain {
        let carrier = self.replicas.carrier();
        let time_left = || deadline.duration_since(Instant::now());
        let patience = if is_first { self.replicas.time_to_drain() } else { time_left() };
        let mut drain = Drain::begin_beside_others(self.replicas.regions().all(), patience).await;
        // No other node would handle the sends that are still open.
        drain.open();

        // A region that was splitting, or that the previous drain still held, must not start further attempts while the node waits.
        if !is_first || !carrier.is_empty() {
            while drain.add(self.replicas.regions().all(), time_left()).await {}
            drain.open();
        }

        let _ = timeout_at(deadline, carrier.emptied()).await;
        drain
    }

    /// Waits until another node could take entities that this one still leads.
    async fn successor_found(&self) {
        loop {
            // The last handover may have failed although there was a successor.
            sleep(CARRYING_PERIOD).await;
            if self.led_entity_groups().iter().any(|group| self.successor(group, &BTreeSet::new()).is_some()) {
                return;
            }
        }
    }

    fn led_entity_groups(&self) -> Vec<Arc<Group>> {
        let mut groups = self.core.host().groups();
        groups.retain(|group| leads(group) && self.replicas.regions().get(group.id()).is_some());
        groups
    }

    /// Ends the entities of the groups that this node still leads, because there was no successor, and waits for all open sends. The
    /// entities continue when the result is dropped, unless the groups are closed by then.
    pub(crate) async fn end_entities(&self, drain: &mut Drain, deadline: Instant) -> (Vec<Hold>, Vec<Pause>) {
        let sends = self.core.router().open_sends();
        sends.all_ended(deadline).await;
        let time_for_sends = deadline.duration_since(Instant::now());

        join_all(self.replicas.regions().all().iter().map(|region| region.thin_out())).await;
        // A closed region may open meanwhile, after a split or an election.
        let pauses: Vec<_> = self.replicas.regions().all().iter().map(|region| region.pause(Leaving::Stop)).collect();
        // No region is held before all entities have ended, because an `on_stop` may ask entities of other groups.
        let is_stalled = join_all(pauses.iter().map(Pause::ended)).await.contains(&false);
        // A region that was splitting joins when it has finished, and its child after it.
        while drain.add(self.replicas.regions().all(), self.replicas.time_to_drain()).await {}

        // Hooks that have ended do not use up the time for their own sends.
        let deadline = if is_stalled { deadline } else { Instant::now() + time_for_sends };
        let deadline = deadline.max(Instant::now() + LAST_SENDS_MIN);
        loop {
            drain.finish().await;
            let holds = join_all(pauses.iter().map(Pause::hold)).await;
            let have_ended = is_stalled || pauses.iter().all(Pause::has_ended);
            if sends.count() == 0 && have_ended || Instant::now() >= deadline {
                sends.log_the_rest();
                return (holds, pauses);
            }
            // An `on_stop` or a last handler has sent messages, and their targets may be here.
            drop(holds);
            drain.open();
            sends.all_ended(deadline).await;
            join_all(pauses.iter().map(Pause::ended)).await;
        }
    }

    async fn hand_over_group(&self, group: &Group) {
        let mut tried = BTreeSet::new();
        while leads(group) {
            let Some(to) = self.successor(group, &tried) else { return };
            tried.insert(to);
            if let Err(error) = self.replicas.transfer(group, to).await {
                tracing::debug!(
                    target: "casty::node::cluster::hand_over",
                    group = %group.id(),
                    error = %line(&error),
                    "cannot hand a leadership over; trying another node"
                );
            }
        }
    }

    /// Returns the voter that should lead a group next: the first one in its placement that has everything and is fit to lead, or else one
    /// that serves. A better rank comes before the place.
    fn successor(&self, group: &Group, tried: &BTreeSet<NodeKey>) -> Option<NodeKey> {
        let roster = group.roster();
        let unfit = self.reconciler.unfit();
        let topology = self.core.topology();
        let planned = topology.iter().filter_map(|topology| topology.placements().get(&group.id()));
        let planned: Vec<_> = planned.flat_map(|placement| placement.replicas.clone()).collect();
        let can_lead = |node: &NodeKey| {
            *node != self.core.me()
                && !tried.contains(node)
                && roster.voters.contains(node)
                && roster.caught_up.contains(node)
                && self.core.links().reaches(*node)
        };
        let able = planned.into_iter().chain(roster.voters.iter().copied()).filter(can_lead);
        // An older program is better than an election. It may even be unfit only because of this node.
        let serves = |node: &NodeKey| self.replicas.entity_types().programs().serves(*node);
        let rank = |node: &NodeKey| self.reconciler.rank(*node, group.id());
        let preference = |node: &NodeKey| (unfit.contains(node), rank(node), self.replicas.has_slow_link_to(*node));
        able.filter(|node| !unfit.contains(node) || serves(node)).min_by_key(preference)
    }

    /// Lets other nodes take over the replicas of this node at once, because its state ends with its process.
    async fn give_up_replicas(&self) {
        let reaches = |node| self.core.links().reaches(node);
        let has_heir = self.core.topology().is_some_and(|topology| has_replacement(&topology, self.core.me(), reaches));
        // With this mark, the removal does not end the node while its actors still drain.
        if !has_heir || self.core.readiness().set_leaving(true) {
            return;
        }

        if timeout(RESCUE_MAX, self.rescue_groups()).await.is_err() {
            tracing::error!(
                target: "casty::node::cluster::hand_over",
                "other nodes have not taken over in time, so groups end with this node; `Node::leave` waits longer"
            );
        } else if self.reconciler.rescues() {
            // The stop must not wait long for a store that is down.
            let _ = timeout(LAST_LOGS_WAIT, AwaitedPoint::from_now(&self.core).wait_before_leaving(&self.core)).await;
        }
    }

    /// Asks to leave, and waits until no group needs this node for its majority, or no other node can take over any more.
    async fn rescue_groups(&self) {
        let reaches = |node| self.core.reaches(node);
        let waits = |topology: Arc<Topology>| {
            let can_decide = topology.placements().get(&GroupId::META).is_some_and(|at| has_majority(at, reaches));
            can_decide
                && topology
                    .placements()
                    .iter()
                    .any(|(group, at)| can_be_rescued(&topology, *group, at, self.core.me(), reaches))
        };
        let leave = Command::Leave { node: self.core.me() };
        // Without a verdict, the cluster removes the node after a while.
        let mut verdict = self.proposals.agree(&leave, Instant::now() + FAREWELL_MAX).await;
        let mut period = interval(RESCUE_PERIOD);
        let mut possible_at = Instant::now();
        while self.core.readiness().why_ended().is_none() && self.core.topology().is_some_and(waits) {
            // The cluster has already removed this node, so its topology may never show the leave.
            if verdict == Some(Verdict::Overtaken) {
                return;
            }
            if !self.core.topology().is_some_and(|topology| is_blocked_by_absence(&topology, self.core.me(), reaches)) {
                possible_at = Instant::now();
            } else if possible_at.elapsed() >= ABSENT_MAX {
                return tracing::warn!(
                    target: "casty::node::cluster::hand_over",
                    "groups lose their majority with this node, because another one is unreachable"
                );
            }
            self.reconciler.set_rescues(true);
            if verdict.is_none() {
                verdict = self.proposals.agree(&leave, Instant::now() + FAREWELL_MAX).await;
            }
            tokio::select! {
                () = self.core.readiness().has_left.notified() => return,
                _ = period.tick() => {}
            }
        }
    }
}

fn leads(group: &Group) -> bool {
    group.leadership().borrow().ours.is_some()
}

fn is_leaving(topology: &Topology, node: NodeKey) -> bool {
    topology.nodes().get(&node).is_some_and(|entry| entry.stay == Stay::Leaves)
}

/// Returns whether a group may lose its majority if this node stops now.
///
/// Other leaving nodes may stop at any moment. The meta group orders the leaves, so of two nodes that stop together, at least
/// the second one knows of the other.
fn needs_node(topology: &Topology, at: &Placement, me: NodeKey, reaches: impl Fn(NodeKey) -> bool) -> bool {
    if !at.has(me) || !has_majority(at, &reaches) {
        return false;
    }
    // Until the topology has the leave of this node, it may lack earlier ones.
    if !is_leaving(topology, me) {
        return true;
    }

    // During a change, the voters can be any of the old and the new replicas.
    let mut nodes = at.replicas.iter().chain(&at.before);
    if !at.is_settled() && nodes.any(|node| *node != me && is_leaving(topology, *node)) {
        return true;
    }
    !has_majority(at, |node| reaches(node) && !is_leaving(topology, node))
}

/// Returns whether a group needs this node, and another node could hold it.
fn can_be_rescued(
    topology: &Topology,
    group: GroupId,
    at: &Placement,
    me: NodeKey,
    reaches: impl Fn(NodeKey) -> bool,
) -> bool {
    let needs_me = needs_node(topology, at, me, &reaches);
    let followers = topology.followers(group);
    let may_hold = |node| reaches(node) && followers.as_ref().is_none_or(|nodes| nodes.contains(&node));
    needs_me && topology.has_begun(group) && has_replacement(topology, me, may_hold)
}

/// Returns whether each group that needs this node is planned on nodes of which no majority is reachable.
fn is_blocked_by_absence(topology: &Topology, me: NodeKey, reaches: impl Fn(NodeKey) -> bool) -> bool {
    let mut needy =
        topology.placements().iter().filter(|(group, at)| can_be_rescued(topology, **group, at, me, &reaches));
    needy.all(|(_, at)| {
        // The meta group replaces a leaving node without waiting for it.
        let absent = at.replicas.iter().filter(|node| !reaches(**node) && !is_leaving(topology, **node)).count();
        absent > 0 && 2 * absent >= at.replicas.iter().filter(|node| **node != me).count()
    })
}

fn has_majority(at: &Placement, counts: impl Fn(NodeKey) -> bool) -> bool {
    let holders = at.holders();
    2 * holders.iter().filter(|node| counts(**node)).count() > holders.len()
}

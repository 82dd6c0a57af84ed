//! The last events of a cluster. A node derives them from what it sees once a second.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::broadcast::Receiver;
use tokio::sync::broadcast::error::TryRecvError;

use super::failures::Failures;
use crate::actor::{DeadLetter, DeadReason};
use crate::base::{GroupId, NodeId, NodeKey, SharedSort, SmallMap, StableMap, label, line};
use crate::entity::{CallCount, EntityTypes};
use crate::ledger::millis;
use crate::net::Member;
use crate::node::core::Core;
use crate::node::ops::monitor::protocol::Past;
use crate::node::ops::monitor::view::Event;
use crate::node::ops::report::Status;
use crate::node::ops::report::words::{form, list};

/// The most events in a report.
const EVENTS_MAX: usize = 100;

/// The most events about deploys.
const DEPLOY_EVENTS_MAX: usize = 30;

/// Two nodes see the same change within this time.
const SAME_EVENT_MS: u64 = 3_000;

/// The most events about the dead letters of one node.
const DEAD_LETTER_EVENTS_MAX: usize = 5;

const LOST: &str = "became unreachable";
const BACK: &str = "is reachable again";

#[derive(Default)]
struct History {
    events: VecDeque<Event>,
    /// They have their own room, because each deploy causes many other events.
    deploys: VecDeque<Event>,
    failures: Failures,
    /// The last known build of each node.
    builds: BTreeMap<NodeId, Arc<str>>,
    nodes: StableMap<NodeKey, Seen>,
    /// The last known leader of each group.
    leaders: StableMap<GroupId, NodeKey>,
    /// The groups at the last look.
    groups: Vec<GroupId>,
    /// Only a node with a monitor subscribes, because a subscriber makes each dead letter more expensive.
    subscription: Option<Receiver<DeadLetter>>,
    dead_letters: VecDeque<Event>,
}

/// A node of the cluster, as it was seen last.
#[derive(Clone)]
struct Seen {
    id: NodeId,
    /// Whether it has joined while this node was ready.
    has_joined: bool,
    member: Option<Member>,
    unreachable_since_ms: Option<u64>,
}

/// The leaderships that have moved since the last look.
#[derive(Default)]
struct LeaderChanges {
    groups: usize,
    /// One sentence for each new leader.
    successors: Vec<String>,
    predecessors: Vec<NodeKey>,
}

/// Returns the events of a report, the newest first. The `lasting` ones all stay.
fn newest_events(mut events: Vec<Event>, lasting: Vec<Event>) -> Vec<Event> {
    events.shared_sort_by_key(|event| Reverse(event.time_ms));
    events.truncate(EVENTS_MAX.saturating_sub(lasting.len()));
    events.extend(lasting);
    events.shared_sort_by_key(|event| Reverse(event.time_ms));
    events
}

/// Adds the events of another process that this one has not seen.
fn merge(own: &mut VecDeque<Event>, others: &[Event], count_max: usize) {
    let mut unmatched = own.clone();
    for event in others.iter().take(count_max) {
        let is_same = |own: &Event| own.text == event.text && own.time_ms.abs_diff(event.time_ms) <= SAME_EVENT_MS;
        match unmatched.iter().position(is_same) {
            Some(position) => drop(unmatched.remove(position)),
            None => own.push_back(event.clone()),
        }
    }
    own.make_contiguous().shared_sort_by_key(|event| Reverse(event.time_ms));
    own.truncate(count_max);
}

impl History {
    fn deploys(&self) -> Vec<Event> {
        self.deploys.iter().cloned().collect()
    }

    fn past(&self) -> Past {
        let events = self.events().chain(self.failures.events()).collect();
        Past { events, deploys: self.deploys(), builds: self.builds.clone() }
    }

    /// Returns the past for the next process of this node. Other nodes get the dead letters only while this one runs.
    fn last_past(&mut self) -> Past {
        self.failures.end_until(u64::MAX);
        let mut events = newest_events(self.events().collect(), self.dead_letters());
        events.extend(self.failures.events());
        Past { events, ..self.past() }
    }

    fn inherit_events(&mut self, past: &Past) {
        let mut events = past.events.clone();
        self.failures.take_from(&mut events);
        merge(&mut self.events, &events, EVENTS_MAX);
        merge(&mut self.deploys, &past.deploys, DEPLOY_EVENTS_MAX);
    }

    /// Ends the inherited outages of nodes that are reachable. Their source may not have seen the return of this node
    /// yet.
    fn end_outages(&mut self, now: u64) {
        let reachable = self.nodes.values().filter(|seen| seen.unreachable_since_ms.is_none());
        for id in reachable.map(|seen| seen.id.clone()).collect::<Vec<_>>() {
            let lost = format!("{} {LOST}", label(&id));
            let back = format!("{} {BACK}", label(&id));
            let last = self.events.iter().find(|event| event.text == lost || event.text == back);
            if last.is_some_and(|event| event.text == lost) {
                self.add(now, Status::Ok, back);
            }
        }
    }

    /// Compares the builds that an earlier process has seen with the present ones.
    fn inherit_builds(&mut self, now: u64, builds: BTreeMap<NodeId, Arc<str>>) {
        for (node, before) in builds {
            if let Some(present) = self.builds.insert(node.clone(), before) {
                self.see_build(now, &node, present);
            }
        }
    }

    fn see_build(&mut self, now: u64, node: &NodeId, build: Arc<str>) {
        let Some(before) = self.builds.insert(node.clone(), build.clone()) else { return };
        if before == build {
            return;
        }
        let subject = format!("{} now runs the build ", label(node));
        let news = format!("{subject}{} instead of ", label(&build));
        let last = self.deploys.iter().find(|event| event.text.starts_with(&subject));
        // Another node has seen this deploy, and has passed its event on.
        if last.is_some_and(|event| event.text.starts_with(&news)) {
            return;
        }
        self.deploys.truncate(DEPLOY_EVENTS_MAX - 1);
        self.deploys.push_front(Event { time_ms: now, status: Status::Ok, text: format!("{news}{}", label(&before)) });
    }

    /// Takes each node of the cluster, with its build if that is known.
    fn see_builds(&mut self, now: u64, builds: Vec<(&NodeId, Option<Arc<str>>)>) {
        // A node that has left may return with another build, so the last few are remembered.
        if self.builds.len() > builds.len() + DEPLOY_EVENTS_MAX {
            self.builds.retain(|known, _| builds.iter().any(|(node, _)| *node == known));
        }
        for (node, build) in builds {
            let Some(build) = build else { continue };
            // Some deploys replace nodes by new ones with other names.
            let is_new = !self.builds.contains_key(node) && self.has_joined(node);
            if is_new && !self.builds.values().any(|known| *known == build) {
                let text = format!("{} has joined with the new build {}", label(node), label(&build));
                merge(&mut self.deploys, &[Event { time_ms: now, status: Status::Ok, text }], DEPLOY_EVENTS_MAX);
            }
            self.see_build(now, node, build);
        }
    }

    fn has_joined(&self, node: &NodeId) -> bool {
        self.nodes.values().any(|seen| seen.id == *node && seen.has_joined)
    }

    fn events(&self) -> impl Iterator<Item = Event> {
        self.events.iter().cloned()
    }

    fn dead_letters(&self) -> Vec<Event> {
        self.dead_letters.iter().cloned().collect()
    }

    fn add(&mut self, time_ms: u64, status: Status, text: String) {
        self.events.truncate(EVENTS_MAX - 1);
        self.events.push_front(Event { time_ms, status, text });
    }

    /// Takes each node of the cluster, with its `Member` if it is reachable.
    fn see_nodes(&mut self, now: u64, is_ready: bool, nodes: Vec<(NodeKey, NodeId, Option<Member>)>) {
        let mut before = std::mem::take(&mut self.nodes);
        let (is_first, mut changes) = (before.is_empty(), Vec::new());
        for (key, id, member) in nodes {
            let last = before.remove(&key);
            let since = last.as_ref().and_then(|last| last.unreachable_since_ms);
            let has_joined = last.as_ref().map_or(!is_first && is_ready, |last| last.has_joined);
            let change = match (&last, since, &member) {
                // A node that starts applies admissions of the past.
                (None, ..) if has_joined => Some((Status::Ok, "has joined the cluster")),
                (Some(_), None, None) => Some((Status::Degraded, LOST)),
                (Some(Seen { member: Some(_), .. }), Some(_), Some(_)) => Some((Status::Ok, BACK)),
                _ => None,
            };
            changes.extend(change.map(|(status, change)| (status, format!("{} {change}", label(&id)))));
            let unreachable_since_ms = member.is_none().then(|| since.unwrap_or(now));
            self.nodes.insert(
                key,
                Seen { id, has_joined, member: member.or(last.and_then(|last| last.member)), unreachable_since_ms },
            );
        }
        for Seen { id, .. } in before.into_values() {
            self.add(now, Status::Ok, format!("{} has left the cluster", label(&id)));
        }
        changes.into_iter().for_each(|(status, text)| self.add(now, status, text));
    }

    fn see_groups(&mut self, now: u64, groups: Vec<GroupId>) {
        let mut known = std::mem::replace(&mut self.groups, groups.clone());
        let new: Vec<_> =
            groups.into_iter().filter(|it| it.is_child() && !known.is_empty() && !known.contains(it)).collect();
        for child in new {
            let parent = known.iter().filter(|it| child.follows(**it)).max_by_key(|it| it.first()).copied();
            let text =
                format!("Group {} has split: group {child} has some of its entities", parent.unwrap_or(child.family()));
            self.add(now, Status::Ok, text);
            known.push(child);
        }
    }

    fn see_leaders(&mut self, now: u64, leaders: Vec<(GroupId, NodeKey)>) -> LeaderChanges {
        let mut changes = LeaderChanges::default();
        let mut taken = SmallMap::<NodeKey, Vec<GroupId>>::new();
        for (group, leader) in leaders {
            let Some(before) = self.leaders.insert(group, leader).filter(|before| *before != leader) else { continue };
            taken.entry(leader).or_default().push(group);
            if !changes.predecessors.contains(&before) {
                changes.predecessors.push(before);
            }
        }

        for (leader, groups) in taken {
            let Some(Seen { id, .. }) = self.nodes.get(&leader) else { continue };
            let text =
                format!("{} leads {} {}", label(id), form(groups.len(), "group", "groups"), list(&groups, "and"));
            changes.groups += groups.len();
            changes.successors.push(text.clone());
            self.add(now, Status::Ok, text);
        }
        changes
    }

    /// Makes one event of all new dead letters. It names no entity, because ids need a higher role than events.
    fn see_dead_letters(&mut self, now: u64, me: &NodeId) {
        let Some(subscription) = &mut self.subscription else { return };
        let (count, mut last) = (subscription.len(), None);
        for _ in 0..count {
            match subscription.try_recv() {
                Ok(letter) => last = Some(letter),
                Err(TryRecvError::Lagged(_)) => {}
                Err(_) => break,
            }
        }
        let Some(DeadLetter { message, reason, .. }) = last else { return };
        let cause = match reason {
            DeadReason::Stopped | DeadReason::LeftBehind => "its actor had stopped",
            DeadReason::NoRoom | DeadReason::Displaced => "there was no room for it",
            DeadReason::Unavailable => "it could not be delivered",
            DeadReason::Unknown => "no answer has arrived",
        };
        let letters = form(count, "dead letter:", "dead letters, such as");
        let text = format!("{} had {count} {letters} `{}`, because {cause}", label(me), label(&message));
        self.dead_letters.truncate(DEAD_LETTER_EVENTS_MAX - 1);
        self.dead_letters.push_front(Event { time_ms: now, status: Status::Degraded, text });
    }
}

/// Keeps the events of the cluster, as this node sees them.
pub(crate) struct HistoryWatch {
    core: Arc<Core>,
    entity_types: EntityTypes,
    history: Mutex<History>,
}

impl HistoryWatch {
    pub(super) fn new(core: Arc<Core>, entity_types: EntityTypes) -> Self {
        Self { core, entity_types, history: Mutex::default() }
    }

    /// Records the changes since the last call.
    pub(crate) fn record(&self) {
        let (Some(topology), Some(cluster)) = (self.core.topology(), self.core.links().cluster()) else { return };
        let member = |key| match key == self.core.me() {
            true => Some(cluster.me().clone()),
            false => cluster.member(key).filter(|_| cluster.is_linked(key)),
        };
        let nodes = topology.nodes().iter().map(|(key, entry)| (*key, entry.id.clone(), member(*key))).collect();
        let leader = |group: &GroupId| Some((*group, self.core.router().leader(*group)?.leader.node));
        let mut leaders: Vec<_> = topology.placements().keys().filter_map(leader).collect();
        // Nobody announces the leaders of state machines.
        leaders
            .extend(topology.begun_machines().filter_map(|(_, group)| Some((group, self.core.known_leader(group)?))));
        let now = millis(self.core.env().now());
        let steering = self.entity_types.steering();
        let builds = topology.nodes().iter().map(|(key, entry)| (&entry.id, steering.build_of(*key))).collect();
        let is_ready = self.core.readiness().has_been_ready(|| false);

        let mut history = self.history.lock();
        if !is_ready {
            // Until then, the node sees its own start and old decisions. The others have the events of that time.
            history.groups.clear();
            history.nodes.retain(|key, _| topology.nodes().contains_key(key));
        }
        history.see_nodes(now, is_ready, nodes);
        history.see_builds(now, builds);
        history.see_groups(now, topology.placements().keys().copied().collect());
        let changes = history.see_leaders(now, leaders);
        history.see_dead_letters(now, self.core.id());
        drop(history);

        if changes.groups > 0 {
            tracing::info!(
                target: "casty::node::ops::monitor::watch::history",
                groups = changes.groups,
                before = %line(&list(changes.predecessors.iter().map(|node| self.core.shown_name(*node)), "and")),
                now = %line(&changes.successors.join("; ")),
                "groups have a new leader"
            );
        }
    }

    /// Has the dead letters of this node recorded from now on.
    pub(crate) fn watch_dead_letters(&self) {
        self.history.lock().subscription = Some(self.core.env().dead_letters().subscribe());
    }

    /// Takes the calls of a period that has just ended.
    pub(super) fn see_calls(&self, length: Duration, calls: &SmallMap<(String, &str), CallCount>) {
        let now_ms = millis(self.core.env().now());
        let since_ms = now_ms.saturating_sub(length.as_millis() as u64);
        self.history.lock().failures.see(self.core.id(), since_ms, now_ms, calls);
    }

    /// Returns a node as it was when it was last reachable.
    pub(crate) fn last_member(&self, node: NodeKey) -> Option<Member> {
        self.history.lock().nodes.get(&node)?.member.clone()
    }

    pub(crate) fn unreachable_since_ms(&self, node: NodeKey) -> Option<u64> {
        self.history.lock().nodes.get(&node)?.unreachable_since_ms
    }

    /// Returns the events that the other nodes cannot see themselves.
    pub(crate) fn own_events(&self) -> Vec<Event> {
        let history = self.history.lock();
        history.dead_letters.iter().cloned().chain(history.failures.events_of(self.core.id())).collect()
    }

    /// Returns the events of a report, given the [own events](Self::own_events) of all nodes and the changes of
    /// operators.
    pub(crate) fn report(&self, of_nodes: Vec<Event>, changes: Vec<Event>) -> Vec<Event> {
        let mut history = self.history.lock();
        let mut events: Vec<_> = history.events().chain(of_nodes).collect();
        history.failures.take_from(&mut events);

        let mut lasting = history.deploys();
        lasting.extend(history.failures.events());
        lasting.extend(changes);
        newest_events(events, lasting)
    }

    /// Returns the events for a node that starts.
    pub(crate) fn past(&self) -> Past {
        // The return of that node is an event, which it cannot see itself.
        self.record();
        self.history.lock().past()
    }

    /// Returns the events for the next process of this node.
    pub(crate) fn last_past(&self) -> Past {
        self.record();
        self.history.lock().last_past()
    }

    /// Takes over the events that the last process of this node has saved.
    pub(crate) fn inherit_saved(&self, saved: &Past) {
        self.history.lock().inherit_events(saved);
    }

    /// Takes over the events of another node, and adds the changes that neither it nor the last process has seen.
    pub(crate) fn inherit_told(&self, told: Past, saved: Past) {
        self.record();
        let now_ms = millis(self.core.env().now());

        let mut history = self.history.lock();
        history.inherit_events(&told);
        history.end_outages(now_ms);
        history.inherit_builds(now_ms, told.builds);
        history.inherit_builds(now_ms, saved.builds);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_inherits_its_own_outage_ends_it_once() {
        let member = Member::new("a".into(), 1, "h:1", crate::net::Role::Replica);
        let seen = |reachable| vec![(member.key, member.id.clone(), reachable)];
        let mut peer = History::default();
        peer.see_nodes(1, true, seen(Some(member.clone())));
        peer.see_nodes(2, true, seen(None));
        let mut restarted = History::default();
        restarted.see_nodes(3, false, seen(Some(member.clone())));
        restarted.inherit_events(&peer.past());
        restarted.end_outages(3);
        restarted.end_outages(4);
        let texts: Vec<_> = restarted.events().map(|event| event.text).collect();
        assert_eq!(texts, ["a is reachable again", "a became unreachable"]);
    }

    #[test]
    fn a_deploy_is_one_event_that_elections_do_not_displace() {
        let node = NodeId::from("a");
        let mut peer = History::default();
        peer.see_build(1, &node, "v1".into());
        let saved = peer.past();
        peer.see_build(2, &node, "v2".into());
        for time_ms in 3..1_000 {
            peer.add(time_ms, Status::Ok, "b leads group 1".to_owned());
        }
        let mut restarted = History::default();
        restarted.see_build(9_000, &node, "v2".into());
        restarted.inherit_events(&peer.past());
        restarted.inherit_events(&peer.past());
        restarted.inherit_builds(9_000, saved.builds);
        assert_eq!(restarted.past(), peer.past());
        let events = newest_events(restarted.events().collect(), restarted.deploys());
        assert_eq!(events[EVENTS_MAX - 1].text, "a now runs the build v2 instead of v1");
    }
}

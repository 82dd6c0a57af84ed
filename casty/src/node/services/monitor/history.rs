//! The last events of a cluster. A node derives them from what it sees once a second.

use std::collections::{BTreeMap, VecDeque};

use tokio::sync::broadcast::Receiver;
use tokio::sync::broadcast::error::TryRecvError;

use super::Monitoring;
use super::view::{Event, Status};
use super::words::{form, list};
use crate::actor::{DeadLetter, DeadReason};
use crate::base::{GroupId, NodeId, NodeKey, StableMap, label};
use crate::ledger::millis;
use crate::net::Member;

/// The most events in a report.
pub(super) const EVENTS_MAX: usize = 100;

/// The most events about the dead letters of one node.
const DEAD_LETTER_EVENTS_MAX: usize = 5;

#[derive(Default)]
pub(super) struct History {
    events: VecDeque<Event>,
    nodes: StableMap<NodeKey, Seen>,
    /// The last known leader of each group.
    leaders: StableMap<GroupId, NodeKey>,
    /// The groups at the last look.
    groups: Vec<GroupId>,
    /// Only a node with a monitor subscribes, because a subscriber makes each dead letter more expensive.
    pub(super) subscription: Option<Receiver<DeadLetter>>,
    dead_letters: VecDeque<Event>,
}

/// A node of the cluster, as it was seen last.
#[derive(Clone)]
pub(super) struct Seen {
    id: NodeId,
    pub(super) member: Option<Member>,
    pub(super) unreachable_since_ms: Option<u64>,
}

impl History {
    pub(super) fn events(&self) -> impl Iterator<Item = Event> {
        self.events.iter().cloned()
    }

    pub(super) fn dead_letters(&self) -> Vec<Event> {
        self.dead_letters.iter().cloned().collect()
    }

    pub(super) fn node(&self, key: NodeKey) -> Option<&Seen> {
        self.nodes.get(&key)
    }

    fn add(&mut self, time_ms: u64, status: Status, text: String) {
        self.events.truncate(EVENTS_MAX - 1);
        self.events.push_front(Event { time_ms, status, text });
    }

    /// Takes each node of the cluster, with its `Member` if it is reachable.
    fn see_nodes(&mut self, now: u64, nodes: Vec<(NodeKey, NodeId, Option<Member>)>) {
        let mut before = std::mem::take(&mut self.nodes);
        let (is_first, mut changes) = (before.is_empty(), Vec::new());
        for (key, id, member) in nodes {
            let last = before.remove(&key);
            let since = last.as_ref().and_then(|last| last.unreachable_since_ms);
            let change = match (&last, since, &member) {
                (None, ..) if !is_first => Some((Status::Ok, "has joined the cluster")),
                (Some(_), None, None) => Some((Status::Degraded, "became unreachable")),
                (Some(Seen { member: Some(_), .. }), Some(_), Some(_)) => Some((Status::Ok, "is reachable again")),
                _ => None,
            };
            changes.extend(change.map(|(status, change)| (status, format!("{} {change}", label(&id)))));
            let unreachable_since_ms = member.is_none().then(|| since.unwrap_or(now));
            self.nodes
                .insert(key, Seen { id, member: member.or(last.and_then(|last| last.member)), unreachable_since_ms });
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

    fn see_leaders(&mut self, now: u64, leaders: Vec<(GroupId, NodeKey)>) {
        let mut taken = BTreeMap::<NodeKey, Vec<GroupId>>::new();
        for (group, leader) in leaders {
            if self.leaders.insert(group, leader).is_some_and(|before| before != leader) {
                taken.entry(leader).or_default().push(group);
            }
        }
        for (leader, groups) in taken {
            let Some(Seen { id, .. }) = self.nodes.get(&leader) else { continue };
            let text =
                format!("{} leads {} {}", label(id), form(groups.len(), "group", "groups"), list(&groups, "and"));
            self.add(now, Status::Ok, text);
        }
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

impl Monitoring {
    /// Records the changes since the last call.
    pub(crate) fn record_history(&self) {
        let (Some(topology), Some(cluster)) = (self.core.topology(), self.core.links().cluster()) else { return };
        let member = |key| match key == self.core.me() {
            true => Some(cluster.me().clone()),
            false => cluster.member(key).filter(|_| cluster.is_linked(key)),
        };
        let nodes = topology.nodes().iter().map(|(key, entry)| (*key, entry.id.clone(), member(*key))).collect();
        let leader = |group: &GroupId| Some((*group, self.core.router().leader(*group)?.leader.node));
        let leaders = topology.placements().keys().filter_map(leader).collect();
        let now = millis(self.core.env().now());
        let mut history = self.history.lock();
        history.see_nodes(now, nodes);
        history.see_groups(now, topology.placements().keys().copied().collect());
        history.see_leaders(now, leaders);
        history.see_dead_letters(now, self.core.id());
    }
}

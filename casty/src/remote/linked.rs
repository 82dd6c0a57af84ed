//! Links between actors of this node and those of others.
//!
//! Both nodes store a link. Each node announces its links again whenever a connection between them comes up, and the
//! answer contains what has stopped meanwhile. A link that is announced as new is added by the other node. If the other
//! node has removed a link that is not new, it answers that the link is gone.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use parking_lot::Mutex;

use super::hub::Hub;
use super::protocol::{Reason, RemoteMessage};
use super::watches;
use crate::actor::StopReason;
use crate::actor::remote::{Address, TooManyLinks};
use crate::base::{NodeKey, label, line};

/// The largest number of links between actors of one node and actors of others.
const LINKS_MAX: usize = 65_536;

/// The longest name and the longest type name that are stored for an actor of another node, in bytes.
const NAME_BYTES_MAX: usize = 1024;

/// The links of this node.
#[derive(Default)]
pub(super) struct Linked(Mutex<State>);

#[derive(Default)]
struct State {
    links: BTreeMap<Ends, Link>,
    /// The same links, sorted by the actors of this node.
    ours: BTreeSet<(u64, NodeKey, u64)>,
}

/// The two ends of a link: an actor of another node, and an actor of this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Ends {
    pub(super) node: NodeKey,
    pub(super) theirs: u64,
    pub(super) ours: u64,
}

struct Link {
    ours: Address,
    theirs: Address,
    /// Whether the other node has confirmed that it has the link.
    shared: bool,
}

impl Linked {
    /// Adds a link. Returns `false` if the link exists already.
    fn add(&self, ours: &Address, theirs: &Address, shared: bool) -> Result<bool, TooManyLinks> {
        let ends = Ends { node: theirs.node, theirs: theirs.number, ours: ours.number };
        let mut state = self.0.lock();
        if let Some(link) = state.links.get_mut(&ends) {
            link.shared |= shared;
            return Ok(false);
        }
        if state.links.len() >= LINKS_MAX {
            return Err(TooManyLinks { max: LINKS_MAX });
        }
        state.links.insert(ends, Link { ours: ours.clone(), theirs: theirs.clone(), shared });
        state.ours.insert((ends.ours, ends.node, ends.theirs));
        Ok(true)
    }

    /// Records that the other node has this link as well.
    pub(super) fn share(&self, ends: Ends) {
        if let Some(link) = self.0.lock().links.get_mut(&ends) {
            link.shared = true;
        }
    }

    /// Returns whether the link exists.
    fn has(&self, ends: Ends) -> bool {
        self.0.lock().links.contains_key(&ends)
    }

    /// Removes a link. Returns `false` if it does not exist.
    fn remove(&self, ends: Ends) -> bool {
        self.0.lock().take(ends).is_some()
    }

    /// Returns the links to announce to a node that is connected again.
    pub(super) fn to_announce(&self, node: NodeKey) -> Vec<RemoteMessage> {
        let state = self.0.lock();
        let announcement =
            |link: &Link| RemoteMessage::Link { from: link.ours.clone(), to: link.theirs.number, new: !link.shared };
        state.with(node).map(|(_, link)| announcement(link)).collect()
    }

    /// Removes the links of an actor of this node that has stopped. Returns the nodes of the linked actors.
    pub(super) fn ours_ended(&self, number: u64) -> BTreeSet<NodeKey> {
        let mut state = self.0.lock();
        let with = state.ours.range((number, NodeKey(0), 0)..=(number, NodeKey(u64::MAX), u64::MAX));
        let with: Vec<_> =
            with.map(|(ours, node, theirs)| Ends { node: *node, theirs: *theirs, ours: *ours }).collect();
        with.iter().filter_map(|ends| state.take(*ends).map(|_| ends.node)).collect()
    }

    /// Removes the links with the matching actors of a node, and returns them.
    fn take(&self, node: NodeKey, matches: impl Fn(u64) -> bool) -> Vec<Link> {
        let mut state = self.0.lock();
        let some: Vec<_> = state.with(node).map(|(ends, _)| *ends).filter(|ends| matches(ends.theirs)).collect();
        some.into_iter().filter_map(|ends| state.take(ends)).collect()
    }
}

impl State {
    fn with(&self, node: NodeKey) -> impl Iterator<Item = (&Ends, &Link)> {
        let (first, last) = (Ends { node, theirs: 0, ours: 0 }, Ends { node, theirs: u64::MAX, ours: u64::MAX });
        self.links.range(first..=last)
    }

    fn take(&mut self, ends: Ends) -> Option<Link> {
        self.ours.remove(&(ends.ours, ends.node, ends.theirs));
        self.links.remove(&ends)
    }
}

/// Links an actor of this node with an actor of another node.
pub(super) fn link(hub: &Arc<Hub>, ours: Address, theirs: &Address) -> Result<(), TooManyLinks> {
    let (node, number) = (theirs.node, theirs.number);
    if !hub.linked.add(&ours, theirs, false)? {
        return Ok(());
    }
    if node == hub.me() {
        // Actors of this node that still run are linked directly, so this actor has stopped.
        ended(hub, node, number, &hub.exports.reason(number));
        return Ok(());
    }
    hub.send_message(node, &RemoteMessage::Link { from: ours, to: number, new: true });
    // The loss of a member is handled by [`lost`]. A node that is not a member needs its own watch.
    if !hub.links().is_member(node) {
        let task_hub = Arc::clone(hub);
        hub.spawn(async move {
            let reason = watches::ended(Arc::clone(&task_hub), node, number).await;
            ended(&task_hub, node, number, &reason);
        });
    }
    Ok(())
}

/// Removes a link, no matter which node created it, and notifies the other node.
pub(super) fn unlink(hub: &Hub, ends: Ends) {
    if hub.linked.remove(ends) {
        hub.send_message(ends.node, &RemoteMessage::Unlink { mine: ends.ours, yours: ends.theirs });
    }
}

/// Handles the announcement of a link between an actor of another node and an actor of this node.
pub(super) fn handle_link(hub: &Hub, from: NodeKey, mut theirs: Address, number: u64, new: bool) {
    // The name is only used in log messages, but it is stored as long as the link exists.
    theirs.name = theirs.name.filter(|name| name.len() <= NAME_BYTES_MAX);
    let ends = Ends { node: from, theirs: theirs.number, ours: number };
    let stopped = || RemoteMessage::Ended { number, reason: Reason::from(&hub.exports.reason(number)) };
    let refused = || RemoteMessage::Unlink { mine: ends.ours, yours: ends.theirs };
    let Some((exported, ours)) = hub.exports.get(number).and_then(|found| Some((found.clone(), found.address()?)))
    else {
        return hub.send_message(from, &stopped());
    };
    if theirs.node != from || theirs.actor.len() > NAME_BYTES_MAX {
        return tracing::warn!(
            target: "casty::remote::linked",
            from = %label(&from),
            number,
            "dropped a link: its other end is not an actor of the sending node, or the type name is too long"
        );
    }
    if new {
        match hub.linked.add(&ours, &theirs, true) {
            Ok(true) => exported.link(from, theirs.number),
            Ok(false) => {}
            Err(error) => {
                tracing::warn!(
                    target: "casty::remote::linked",
                    from = %label(&from),
                    theirs = %label(&theirs),
                    error = %line(&error),
                    "refused a link"
                );
                return hub.send_message(from, &refused());
            }
        }
    } else if !hub.linked.has(ends) {
        // The link was removed while the other node was not connected.
        return hub.send_message(from, &refused());
    }
    if hub.exports.get(number).is_some() {
        hub.send_message(from, &RemoteMessage::Linked { mine: ends.ours, yours: ends.theirs });
    } else if hub.linked.remove(ends) {
        // The actor stopped meanwhile, and the task that announced this may not have seen the link.
        hub.send_message(from, &stopped());
    }
}

/// Handles a message of another node that it has removed a link, or does not have it.
pub(super) fn handle_unlink(hub: &Hub, ends: Ends) {
    if hub.linked.remove(ends)
        && let Some(exported) = hub.exports.get(ends.ours)
    {
        exported.unlink(ends.node, ends.theirs);
    }
}

/// Notifies the linked actors of this node that an actor of another node has stopped.
pub(super) fn ended(hub: &Hub, node: NodeKey, number: u64, reason: &StopReason) {
    notify(hub, hub.linked.take(node, |theirs| theirs == number), reason);
}

/// Notifies the linked actors of this node that a node is lost, with all its actors.
pub(super) fn lost(hub: &Hub, node: NodeKey) {
    notify(hub, hub.linked.take(node, |_| true), &StopReason::NodeLost);
}

fn notify(hub: &Hub, links: Vec<Link>, reason: &StopReason) {
    for Link { ours, theirs, .. } in links {
        if let Some(exported) = hub.exports.get(ours.number) {
            exported.link_ended(theirs, reason.clone());
        }
    }
}

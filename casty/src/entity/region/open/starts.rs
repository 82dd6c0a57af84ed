//! Decides whether an entity starts on this node, or on another leader.

use std::collections::HashSet;

use tokio::time::Instant;

use super::cell::Cell;
use super::types::{Accepted, Location, Requests};
use super::{CellKey, Leaving, Opening, Ready, Starting, Surroundings};
use crate::base::{EntityId, NodeKey, label, line};
use crate::codec::fields::version_of;
use crate::entity::controls::Rank;
use crate::entity::programs::Lack;
use crate::entity::protocol::Outcome;
use crate::entity::region::search::LeaderSearch;
use crate::entity::shard::{home_of, shard_of};
use crate::entity::table::{Row, RowName};
use crate::entity::types::TypeStatus;
use crate::ledger::Refusal;
use crate::ledger::{Guard, Space};
use crate::state::{Need, NewerEntry};
use crate::storage::EntityKey;

/// Why an entity gets no cell.
pub(super) enum NoCell {
    /// Its requests are refused for this reason.
    Refused(Refusal),
    /// The declaration of its type reaches this node soon, or another node will lead. Routers send the requests again.
    Later,
    /// The group moves to a node with another program. Routers send the requests again. Runners get an answer, because the hand-over waits
    /// for their firings.
    Moves,
}

impl NoCell {
    /// Returns the answer to a request, or `None` if its router has to send it again.
    pub(super) fn outcome(&self, accepted: &Accepted) -> Option<Outcome> {
        match self {
            Self::Refused(reason) => Some(Outcome::Refused(reason.clone())),
            // A runner tries again soon, and counts no failure.
            Self::Moves if accepted.is_of_runner() => Some(Outcome::Full),
            Self::Later | Self::Moves => None,
        }
    }
}

/// The facts that the start of an entity depends on.
pub(super) struct Starts {
    pub(super) opening: Opening,
    pub(super) node: Box<dyn Surroundings>,
    /// The recent hand-overs because this node cannot run an entity.
    pub(super) search: LeaderSearch,
    /// Whether such a hand-over is under way. Its drain waits for running work, so entities still start until the pause.
    pub(super) is_passing_on: bool,
    /// The types and ids of the entities whose next request needs the program to which the group moves.
    pub(super) for_next_leader: HashSet<(u32, EntityId)>,
    pub(super) leaving: Option<Leaving>,
}

/// An entity that has no entry yet.
pub(super) struct Wanted<'a> {
    pub(super) key: CellKey,
    pub(super) entity_type: u32,
    pub(super) shard: u32,
    pub(super) id: &'a EntityId,
    /// Whether a reminder or a post wants it. That can wait, so it moves its group only to a node that is known to run it.
    pub(super) is_of_runner: bool,
    /// Whether a cell that is ending waits for it.
    pub(super) is_awaited: bool,
}

impl Starts {
    /// Returns the load of an entity, or `None` if it starts on the next leader.
    pub(super) fn plan(
        &mut self,
        now: Instant,
        wanted: Wanted<'_>,
        ready: &mut Ready,
    ) -> Result<Option<Box<Starting>>, NoCell> {
        let Wanted { key, entity_type, shard, id, is_of_runner, is_awaited } = wanted;
        let (name, run, store, is_singleton, shards) = match self.node.status(entity_type) {
            TypeStatus::Known { name, run, store, single, shards } => (name, run, store, single, shards),
            TypeStatus::Undeclared => return Err(NoCell::Later),
            TypeStatus::Missing { name, why } => {
                let why = format!("node {} cannot run the entity type `{name}`: {why}", self.opening.node);
                let moves = self.look_for_leader(now, entity_type, Lack::Type, is_of_runner, ready);
                return if moves { Ok(None) } else { Err(NoCell::Refused(Refusal::Other(why))) };
            }
        };
        // A client may have found the type in an earlier cluster of the same nodes.
        if shard_of(id.as_str(), shards) != shard || !self.owns(&name, shard, id) {
            return Err(NoCell::Refused(Refusal::resharded(&name, shards)));
        }
        let needs_next_leader =
            !self.for_next_leader.is_empty() && self.for_next_leader.contains(&(entity_type, id.clone()));
        if (needs_next_leader || self.leaving == Some(Leaving::HandOver) && run.has_on_stop()) && !is_awaited {
            return Ok(None);
        }
        if is_singleton {
            self.node.attempts_singleton(entity_type);
        }
        let in_store =
            |store| Location { store, key: EntityKey { entity_type: name.as_str().into(), id: id.clone() } }.into();
        let (location, id) = (store.map(in_store), id.clone());
        Ok(Some(Box::new(Starting { key, entity_type, shard, id, name, run, is_singleton, location, need: None })))
    }

    pub(super) fn owns(&self, name: &str, shard: u32, id: &EntityId) -> bool {
        let home = home_of(name, shard, id.as_str(), self.opening.families);
        home.family == self.opening.group.family() && self.opening.buckets.has(home.bucket)
    }

    /// Starts a cell from its row. Returns `None` if the entity starts on the next leader.
    pub(super) fn start(
        &mut self,
        now: Instant,
        starting: &Starting,
        row: Row,
        requests: Requests,
        ready: &mut Ready,
    ) -> Result<Option<Cell>, NoCell> {
        let &Starting { entity_type, ref id, ref name, run, .. } = starting;
        let own = run.layout().map_or(u32::MAX, |layout| layout.version);
        if let Some(stored) = row.state.as_deref().and_then(version_of).filter(|stored| *stored > own) {
            if starting.location.is_some() {
                self.node.meets_newer(starting, stored);
            }
            let needed =
                starting.need.map_or_else(|| self.node.types().needed_version(entity_type, stored), Need::version);
            if own >= needed {
                // A newer program is better, because it updates all fields. No request has to wait for it.
                let mut newer = self.node.able_voters(entity_type, Lack::Version(stored));
                newer.retain(|node| self.node.types().steering().yields_to(*node));
                self.leave_to(&newer, now, ready);
            } else if self.look_for_leader(now, entity_type, Lack::Version(needed), requests.are_of_runner, ready) {
                return Ok(None);
            } else if let Some(Need::Variant(version)) = starting.need {
                let entity = format!("{}/{}", label(name), label(id)).into();
                return Err(NoCell::Refused(Refusal::EntityWithNewVariant { entity, version }));
            } else {
                return Err(NoCell::Refused(Refusal::Other(format!(
                    "node {} cannot run `{name}/{}`: its program is older than the one that last changed the entity; update the node",
                    self.opening.node,
                    label(id)
                ))));
            }
        }
        if self.leaving == Some(Leaving::HandOver) && run.has_on_stop() && !requests.are_awaited {
            return Ok(None);
        }
        let error = match self.node.start(starting, row, requests) {
            Ok(started) => return Ok(Some(Cell::new(starting, started, now))),
            Err(error) => error,
        };
        // `after_restore` may read a map.
        if error.downcast_ref().is_some_and(|entry| self.passes_entry_on(now, entity_type, entry, ready)) {
            return Ok(None);
        }
        Err(NoCell::Refused(Refusal::Other(format!("cannot start `{name}/{}`: {}", label(&id), line(&error)))))
    }

    /// Returns whether the group moves, because another program can read an entry, and this one cannot.
    pub(super) fn passes_entry_on(
        &mut self,
        now: Instant,
        entity_type: u32,
        entry: &NewerEntry,
        ready: &mut Ready,
    ) -> bool {
        let able = self.node.able_voters(entity_type, Lack::Version(entry.version()));
        self.leave_to(&able, now, ready)
    }

    /// Hands the group over, because this node cannot run an entity. Returns whether its requests may wait for another leader.
    fn look_for_leader(
        &mut self,
        now: Instant,
        entity_type: u32,
        lack: Lack,
        is_of_runner: bool,
        ready: &mut Ready,
    ) -> bool {
        let mut candidates = self.node.able_voters(entity_type, lack);
        if candidates.is_empty() && !is_of_runner {
            // A call also tries the nodes that have announced nothing, and those that lack something else.
            let types = self.node.types();
            let runs = |version| !matches!(lack, Lack::Version(needed) if version < needed);
            let programs = types.programs();
            candidates = self.node.other_voters();
            candidates
                .retain(|node| !programs.has_heard(*node) || programs.version_of(*node, entity_type).is_some_and(runs));
        }
        if lack == Lack::Type {
            self.obey_operator(&mut candidates);
        }
        self.leave_to(&candidates, now, ready) || self.is_passing_on || self.leaving.is_some()
    }

    /// Returns the answer to a request that cannot wait for the next leader, because the drain before the hand-over waits for its sender.
    pub(super) fn instead_of_waiting(&self, accepted: &Accepted, is_urgent: bool) -> Option<Outcome> {
        if self.leaving.is_some() {
            // The drain is over.
            return None;
        }
        let why = "the entity needs a newer program, and its group moves there when the asking handler has ended";
        NoCell::Moves.outcome(accepted).or_else(|| is_urgent.then(|| Outcome::Refused(Refusal::other(why))))
    }

    /// Returns whether the group moves, because another program has the handler for a request or an added field in it, and this one does not.
    #[cold]
    pub(super) fn passes_on(&mut self, now: Instant, accepted: &Accepted, ready: &mut Ready) -> bool {
        let entity_type = accepted.session.entity_type;
        let lacked = |tag: u32, body: &[u8]| {
            let types = self.node.types();
            if types.programs().lacks_handler(entity_type, tag) {
                Some(tag)
            } else {
                types.lacked_field(entity_type, tag, body)
            }
        };
        let tag = match accepted.guard(&self.opening).map(|guard| guard.map(|guard| *guard)) {
            Ok(None) => lacked(accepted.request.tag, &accepted.request.body),
            Ok(Some(Guard::Key(guard))) => lacked(guard.tag, &guard.message),
            // These need no handler.
            Ok(Some(Guard::Post(guard, _))) if guard.message.is_answer() || guard.message.is_withdrawal() => None,
            Ok(Some(Guard::Post(guard, _))) => {
                lacked(guard.message.tag(), &guard.message.caller().map(|(_, body)| body).unwrap_or_default())
            }
            // The result of a call is known only to this leader.
            Ok(Some(Guard::Reminder(guard))) if guard.result.is_none() => {
                let entity = accepted.request.entity.clone();
                let reminder = RowName { space: Space::Reminders, entity_type, entity, name: guard.name.into() };
                self.node.message_of(&reminder).and_then(|message| lacked(message.tag(), &message.body))
            }
            Ok(Some(Guard::Reminder(_) | Guard::Rewrite | Guard::Put(_) | Guard::Cancel(_))) | Err(_) => None,
        };
        let Some(tag) = tag else { return false };
        let mut able = self.node.able_voters(entity_type, Lack::Handler(tag));
        self.obey_operator(&mut able);
        self.leave_to(&able, now, ready)
    }

    /// Removes the nodes from which an operator has taken this group. A new message or type must not bring all other work back to them.
    fn obey_operator(&self, nodes: &mut Vec<NodeKey>) {
        let steering = self.node.types().steering();
        if steering.rank(self.opening.leader.node, Some(self.opening.group)) == Rank::Canary {
            // In a rollback, the canary runs the earlier program, and the other nodes the bad one.
            nodes.clear();
        }
        nodes.retain(|node| !steering.is_stopped(*node));
    }

    /// Hands the group to one of these voters. Returns `false` if there is none, if they have just had their turn, or if the node stops
    /// and keeps the group.
    fn leave_to(&mut self, candidates: &[NodeKey], now: Instant, ready: &mut Ready) -> bool {
        if self.leaving.is_none()
            && !self.is_passing_on
            && let Some(next) = self.search.attempt(self.opening.leader.node, candidates, now)
        {
            ready.hand_over = Some(next);
            self.is_passing_on = true;
        }
        !candidates.is_empty() && (self.is_passing_on || self.leaving == Some(Leaving::HandOver))
    }
}

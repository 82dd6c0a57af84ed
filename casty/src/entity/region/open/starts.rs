//! Decides whether an entity starts on this node, or on another leader.

use tokio::time::Instant;

use super::cell::Cell;
use super::types::{Location, Requests};
use super::{CellKey, Leaving, Opening, Ready, Starting, Surroundings};
use crate::base::{EntityId, label, line};
use crate::codec::fields::version_of;
use crate::entity::region::search::LeaderSearch;
use crate::entity::shard::{home_of, shard_of};
use crate::entity::table::Row;
use crate::entity::types::TypeStatus;
use crate::storage::EntityKey;

/// Why an entity gets no cell.
pub(super) enum NoCell {
    /// Its requests are refused for this reason.
    Refused(String),
    /// The declaration of its type reaches this node soon, or another node will lead. Routers send the requests again.
    Later,
}

/// The facts that the start of an entity depends on.
pub(super) struct Starts {
    pub(super) opening: Opening,
    pub(super) node: Box<dyn Surroundings>,
    /// The recent hand-overs because this node cannot run an entity.
    pub(super) search: LeaderSearch,
    pub(super) leaving: Option<Leaving>,
}

/// An entity that has no entry yet.
pub(super) struct Wanted<'a> {
    pub(super) key: CellKey,
    pub(super) entity_type: u32,
    pub(super) shard: u32,
    pub(super) id: &'a EntityId,
    /// Whether a reminder or a post wants it. That can wait, and must not move its group each time.
    pub(super) is_of_runner: bool,
}

impl Starts {
    /// Returns the load of an entity, or `None` if it starts on the next leader.
    pub(super) fn plan(
        &mut self,
        now: Instant,
        wanted: Wanted<'_>,
        ready: &mut Ready,
    ) -> Result<Option<Box<Starting>>, NoCell> {
        let Wanted { key, entity_type, shard, id, is_of_runner } = wanted;
        let (name, run, store, is_singleton, shards) = match self.node.status(entity_type) {
            TypeStatus::Known { name, run, store, single, shards } => (name, run, store, single, shards),
            TypeStatus::Undeclared => return Err(NoCell::Later),
            TypeStatus::Missing { name, why } => {
                let why = format!("node {} cannot run the entity type `{name}`: {why}", self.opening.node);
                return self.leave_to_another(now, why, is_of_runner, ready).map(|()| None);
            }
        };
        // A client may have found the type in an earlier cluster of the same nodes.
        if shard_of(id.as_str(), shards) != shard || !self.owns(&name, shard, id) {
            return Err(NoCell::Refused(format!(
                "the entity type `{}` now has {shards} shards; look it up again",
                label(&name)
            )));
        }
        if self.leaving == Some(Leaving::HandOver) && run.has_on_stop() {
            return Ok(None);
        }
        let in_store =
            |store| Location { store, key: EntityKey { entity_type: name.as_str().into(), id: id.clone() } }.into();
        let (location, id) = (store.map(in_store), id.clone());
        Ok(Some(Box::new(Starting { key, entity_type, shard, id, name, run, is_singleton, location })))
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
        let Starting { id, name, run, .. } = starting;
        if row.state.as_deref().and_then(version_of) > Some(run.layout().map_or(u32::MAX, |layout| layout.version)) {
            let node = &self.opening.node;
            let why = format!(
                "node {node} cannot run `{name}/{id}`: its program is older than the one that last changed the entity; update the node"
            );
            return self.leave_to_another(now, why, requests.are_of_runner, ready).map(|()| None);
        }
        if self.leaving == Some(Leaving::HandOver) && run.has_on_stop() {
            return Ok(None);
        }
        let failed = |error| NoCell::Refused(format!("cannot start `{name}/{}`: {}", label(&id), line(&error)));
        self.node.start(starting, row, requests).map(|started| Some(Cell::new(starting, started, now))).map_err(failed)
    }

    /// Hands the group over, because this node cannot run an entity. Fails if no other node can lead, or the others have just had their turn.
    fn leave_to_another(
        &mut self,
        now: Instant,
        why: String,
        is_of_runner: bool,
        ready: &mut Ready,
    ) -> Result<(), NoCell> {
        if self.leaving.is_none() {
            let next =
                (!is_of_runner).then(|| self.search.attempt(self.opening.leader.node, &self.node.other_voters(), now));
            (ready.hand_over, self.leaving) =
                (Some(next.flatten().ok_or(NoCell::Refused(why))?), Some(Leaving::HandOver));
        }
        Ok(())
    }
}

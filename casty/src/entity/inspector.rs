//! Reads the entities of a type by its name, for operators. It starts no entity, and waits in no mailbox.

use std::sync::Arc;

use futures_util::future::BoxFuture;

use super::listing::{Ids, ScanError, Scanner};
use super::orders::{ACTIVITY, Activity};
use super::scan::{Found, Wanted};
use super::stuck::{Stuck, stuck_with_count};
use super::table::{Committed, MapEnds, RunCounts, SeenRun, StuckCount};
use super::{Declaration, EntityTypes, ExternalStore, Router};
use crate::base::{EntityId, GroupId, Level, Span, label};
use crate::storage::EntityKey;

pub(crate) struct Inspector {
    pub(crate) declaration: Declaration,
    scanner: Scanner,
    store: Option<ExternalStore>,
}

impl Inspector {
    pub(crate) fn new(router: Arc<Router>, types: &EntityTypes, declaration: Declaration) -> Self {
        let scanner = Scanner { router, name: declaration.name.as_str().into(), shards: declaration.shards };
        let store = declaration.store.as_deref().and_then(|store| types.store(store)).cloned();
        Self { declaration, scanner, store }
    }

    pub(crate) fn ids(&self, prefix: String) -> Ids {
        Ids::new(self.scanner.clone(), prefix)
    }

    /// Lists the stuck work of a cluster at this level, and counts all of it.
    pub(crate) fn stuck(&self, level: u16) -> BoxFuture<'static, Result<(Vec<Stuck>, StuckCount), ScanError>> {
        stuck_with_count(self.scanner.clone(), level >= Level::STUCK_COUNTS)
    }

    pub(crate) fn group_of(&self, id: &EntityId) -> GroupId {
        self.scanner.path(id).group()
    }

    /// Returns the committed rows of an entity, if it has state.
    pub(crate) async fn committed(&self, id: &EntityId) -> Result<Option<Committed>, ScanError> {
        let found = match (&self.declaration.store, &self.store) {
            (None, _) => self.scanner.ask_about(id, Wanted::Entity(id.as_str().to_owned())).await,
            (Some(name), None) => {
                Found::Failed(format!("this node does not have the store `{}`; ask another node", label(name)))
            }
            (_, Some(store)) => {
                let loaded = store.load(&EntityKey { entity_type: self.scanner.name.clone(), id: id.clone() }).await;
                loaded.map_or_else(Found::Failed, |(_, stored)| Found::Entity(Committed::of(stored.row().clone())))
            }
        };
        match found {
            Found::Entity(committed) => Ok(committed),
            other => Err(self.scanner.error(self.group_of(id), other)),
        }
    }

    /// Returns the first and last entries of an entity's maps.
    pub(crate) async fn map_ends(&self, id: &EntityId) -> Result<MapEnds, ScanError> {
        match self.scanner.ask_about(id, Wanted::MapEnds(id.as_str().to_owned())).await {
            Found::MapEnds(ends) => Ok(ends),
            other => Err(self.scanner.error(self.group_of(id), other)),
        }
    }

    /// Returns the runs of an entity's flows.
    pub(crate) async fn runs(&self, id: &EntityId) -> Result<Vec<SeenRun>, ScanError> {
        match self.scanner.ask_about(id, Wanted::Runs(id.as_str().to_owned())).await {
            Found::Runs(runs) => Ok(runs),
            other => Err(self.scanner.error(self.group_of(id), other)),
        }
    }

    /// Counts the runs of all entities. It asks for one page at a time, because a group may have millions.
    pub(crate) async fn count_runs(&self) -> Result<RunCounts, ScanError> {
        let mut all = RunCounts::default();
        let mut open: Vec<_> = self.scanner.parts().into_iter().map(|part| (part, Span::default())).collect();
        while let Some((part, span)) = open.pop() {
            for (part, found) in self.scanner.ask_all(part, Wanted::RunCounts(span)).await {
                let Found::RunCounts(counts, rest) = found else { return Err(self.scanner.error(part.group, found)) };
                for (key, count) in counts.0 {
                    all.add(key, count);
                }
                open.extend(rest.map(|rest| (part, rest)));
            }
        }
        Ok(all)
    }

    /// Returns the work of an entity. `None` if it is not in memory, or its leader does not say.
    pub(crate) async fn activity(&self, id: &EntityId) -> Option<Activity> {
        self.scanner.path(id).of_region().order(ACTIVITY, &()).await.ok().flatten()
    }
}

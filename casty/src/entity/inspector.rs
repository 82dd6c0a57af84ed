//! Reads the entities of a type by its name, for operators. A read starts no entity, and waits in no mailbox.

use std::sync::Arc;

use futures_util::TryStreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;

use super::api::listing::{GROUPS_AT_ONCE, Ids, ScanError, Scanner};
use super::api::stuck::{Stuck, stuck_with_count};
use super::orders::{ACTIVITY, Activity};
use super::scan::{Found, Wanted};
use super::table::{
    Committed, MapEnds, RUN_SPACES, RunCounts, RunFilter, RunLine, RunSearch, RunView, SeenRun, Sizes, StuckCount,
    StuckRow,
};
use super::{Declaration, EntityTypes, ExternalStore, Router};
use crate::actor::AskFailure;
use crate::base::{EntityId, GroupId, Level, Span, join_all, label};
use crate::codec::own::encode;
use crate::ledger::{PUT, Put, RunKey, Steer, Story};
use crate::storage::EntityKey;

pub(crate) struct Inspector {
    pub(crate) declaration: Declaration,
    scanner: Scanner,
    store: Option<ExternalStore>,
}

impl Inspector {
    pub(crate) fn new(router: Arc<Router>, types: &EntityTypes, declaration: Declaration) -> Self {
        let scanner = Scanner::new(router, declaration.name.as_str().into(), declaration.shards);
        let store = declaration.store.as_deref().and_then(|store| types.store(store)).cloned();
        Self { declaration, scanner, store }
    }

    /// Lets the questions about one entity pass the calls that wait for it, so that an overloaded entity can be inspected.
    pub(crate) fn urgent(mut self) -> Self {
        self.scanner.is_urgent = true;
        self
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

    /// Returns one run of an entity, by its id or the name of its reminder. Below level 4, its story is empty.
    pub(crate) async fn run(
        &self,
        id: &EntityId,
        run: &str,
        level: u16,
    ) -> Result<Option<(RunView, Story)>, ScanError> {
        let wanted = if level >= Level::STORIES { Wanted::Story } else { Wanted::Run };
        match self.scanner.ask_about(id, wanted(id.clone(), RunKey::name_of_shown(run))).await {
            Found::Story(run) => Ok(run.map(|run| *run)),
            Found::Run(run) => Ok(run.map(|run| (run, Story::default()))),
            other => Err(self.scanner.error(self.group_of(id), other)),
        }
    }

    /// Returns the newest runs of a cluster at this level.
    pub(crate) async fn newest_runs(&self, mut search: RunSearch, level: u16) -> Result<Vec<RunLine>, ScanError> {
        let mut newest = Vec::new();
        if level < Level::STORIES {
            // A leader may not know the search, so it has to send all its runs.
            let mut lines = self.list_runs(search.filter.clone(), None);
            while let Some(line) = lines.try_next().await? {
                search.offer(&mut newest, line);
            }
            return Ok(newest);
        }

        let scanner = self.scanner.clone().only(search.filter.entity.clone());
        // Runs pass the spaces in this order, so none is missed.
        for space in RUN_SPACES {
            let parts = if search.filter.reads(space) { scanner.parts() } else { Vec::new() };
            let mut open: Vec<_> = parts.into_iter().map(|part| (part, Span::default())).collect();
            while !open.is_empty() {
                let mut asks = Vec::new();
                for (part, span) in open.split_off(open.len().saturating_sub(GROUPS_AT_ONCE)) {
                    asks.push(scanner.ask_all(part, Wanted::NewestRuns(Box::new(search.clone()), space, span)));
                }

                for (part, found) in join_all(asks).await.into_iter().flatten() {
                    let Found::RunList(page) = found else { return Err(scanner.error(part.group, found)) };
                    for line in page.runs {
                        search.offer(&mut newest, line);
                    }
                    open.extend(page.rest.map(|rest| (part, rest)));
                }
            }
        }
        Ok(newest)
    }

    /// Lists runs, from the one after this entity's run on.
    pub(crate) fn list_runs(
        &self,
        filter: RunFilter,
        after: Option<(&EntityId, &str)>,
    ) -> BoxStream<'static, Result<RunLine, ScanError>> {
        let span = after.map(|(id, run)| self.scanner.span_after(id, run)).unwrap_or_default();
        self.scanner.clone().run_lines(filter, span)
    }

    /// Passes an operator's order to a run of an entity. It needs no readable state.
    pub(crate) async fn steer(&self, id: &EntityId, steer: Steer) -> Result<(), AskFailure> {
        // An order has only numbers and texts.
        self.scanner.path(id).write(PUT, encode(&Put::Steer(steer)).unwrap_or_default()).await.map(drop)
    }

    /// Counts the queued and open runs of all entities.
    pub(crate) async fn count_runs(&self) -> Result<RunCounts, ScanError> {
        self.count(Wanted::RunCounts).await
    }

    /// Counts their ended runs.
    pub(crate) async fn count_outcomes(&self) -> Result<RunCounts, ScanError> {
        self.count(Wanted::OutcomeCounts).await
    }

    /// Asks for one page at a time, because a group may have millions of runs.
    async fn count(&self, page: fn(Span) -> Wanted) -> Result<RunCounts, ScanError> {
        let mut all = RunCounts::default();
        let mut open: Vec<_> = self.scanner.parts().into_iter().map(|part| (part, Span::default())).collect();
        while let Some((part, span)) = open.pop() {
            for (part, found) in self.scanner.ask_all(part, page(span)).await {
                let Found::RunCounts(counts, rest) = found else { return Err(self.scanner.error(part.group, found)) };
                for (key, count) in counts.0 {
                    all.add(key, count);
                }
                open.extend(rest.map(|rest| (part, rest)));
            }
        }
        Ok(all)
    }

    /// Counts all entities, and finds the largest ones. It asks for one page at a time.
    pub(crate) async fn sizes(&self) -> Result<Sizes, ScanError> {
        let mut all = Sizes::default();
        let mut open: Vec<_> = self.scanner.parts().into_iter().map(|part| (part, Vec::new())).collect();
        while let Some((part, from)) = open.pop() {
            for (part, found) in self.scanner.ask_all(part, Wanted::Sizes(from)).await {
                let Found::Sizes(sizes, next) = found else { return Err(self.scanner.error(part.group, found)) };
                all.add(sizes);
                open.extend(next.map(|next| (part, next)));
            }
        }
        Ok(all)
    }

    /// Returns the handle of stuck work that was listed earlier.
    pub(crate) fn stuck_row(&self, row: StuckRow) -> Stuck {
        Stuck::new(self.scanner.clone(), row)
    }

    /// Returns the work of an entity. `None` if it is not in memory, or its leader does not say.
    pub(crate) async fn activity(&self, id: &EntityId) -> Option<Activity> {
        self.scanner.path(id).of_region().order(ACTIVITY, &()).await.ok().flatten()
    }
}

#[cfg(feature = "export")]
mod transfer {
    use std::collections::BTreeMap;

    use futures_util::future::join_all;

    use super::{Committed, Found, Inspector, ScanError, Wanted};
    use crate::actor::AskFailure;
    use crate::base::{Direction, EntityId, Span};
    use crate::codec::{decode, encode};
    use crate::entity::table::EntryPage;
    use crate::ledger::{Amended, PUT, Put, Stamp};

    impl Inspector {
        /// Reads small states with one scan for each group, and returns them by the positions of their ids. The entities that the result
        /// lacks have to be [read alone](Self::committed).
        pub(crate) async fn small_states(
            &self,
            ids: &[&EntityId],
        ) -> Vec<(usize, Result<Option<Committed>, ScanError>)> {
            if self.declaration.store.is_some() {
                return Vec::new();
            }
            let mut groups = BTreeMap::<_, Vec<_>>::new();
            for (position, id) in ids.iter().enumerate() {
                let path = self.scanner.path(id);
                groups.entry(path.group()).or_default().push((path.home.bucket, position));
            }
            let scans = groups.values().map(|members| {
                // If the group has split, the answer covers the buckets from that of this entity on.
                let (_, lowest) = members.iter().copied().min().unwrap_or_default();
                let wanted = members.iter().map(|(_, position)| ids[*position].clone()).collect();
                self.scanner.ask_from(ids[lowest], Wanted::States(wanted))
            });
            let answers = join_all(scans.collect::<Vec<_>>()).await;
            let mut all = Vec::new();
            for ((group, members), (found, end)) in groups.into_iter().zip(answers) {
                let Found::States(states) = found else {
                    all.push((members[0].1, Err(self.scanner.error(group, found))));
                    continue;
                };
                for ((bucket, position), state) in members.into_iter().zip(states) {
                    if bucket < end {
                        all.push((position, Ok(state)));
                    }
                }
            }
            all
        }

        /// Returns the first entries in a span of an entity's map.
        pub(crate) async fn entries(
            &self,
            id: &EntityId,
            map: u64,
            span: Span,
            direction: Direction,
        ) -> Result<EntryPage, ScanError> {
            match self.scanner.ask_about(id, Wanted::Entries { id: id.as_str().to_owned(), map, span, direction }).await
            {
                Found::Entries(page) => Ok(page),
                other => Err(self.scanner.error(self.group_of(id), other)),
            }
        }

        /// Returns the stamp of an entity, when all records up to that stamp are committed.
        pub(crate) async fn stamp(&self, id: &EntityId) -> Result<Stamp, AskFailure> {
            let reply = self.scanner.path(id).write(PUT, encode(&Put::Stamp).unwrap_or_default()).await?;
            decode(&reply).map_err(|error| AskFailure::Unavailable { reason: error.to_string() })
        }

        /// Has an entity replace or delete its state.
        pub(crate) async fn put(&self, id: &EntityId, put: &Put) -> Result<Amended, AskFailure> {
            let body = encode(put).map_err(|error| AskFailure::Unavailable { reason: error.to_string() })?;
            let reply = self.scanner.path(id).write(PUT, body).await?;
            let amended = match put {
                Put::Delete | Put::Steer(_) | Put::Stamp => Ok(Some(Ok(Vec::new()))),
                Put::Change(_) => decode(&reply).map(Some),
                Put::Amend(..) | Put::IfStamp(..) => decode(&reply),
            };
            amended.map_err(|error| AskFailure::Unknown { reason: error.to_string() })
        }
    }
}

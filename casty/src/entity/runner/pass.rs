//! Builds the indexes that a group lacks: stores each entity again whose indexed values miss one, and then marks them as complete.
//! A pass also removes the indexed values of deleted entities, which release 0.1.2 could leave.
//!
//! A pass lives only while its region is open. The next one lists the entities again, and skips those that are done.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::stream::FuturesUnordered;
use futures_util::{StreamExt, stream};
use tokio::sync::Notify;
use tokio::time::sleep;

use super::RunnerParts;
use super::turn::FAILURE_DELAY_MAX;
use crate::actor::{AskError, AskFailure};
use crate::base::{EntityId, Level, label, line, spawn_blocking_boxed};
use crate::entity::api::handle::EntityPath;
use crate::entity::builds::{Build, LeftOut};
use crate::entity::table::{IdRange, Step};
use crate::entity::types::TypeStatus;
use crate::ledger::REWRITE;
use crate::state::{Declared, IndexOf};

/// How many entities a pass stores again at a time.
const REWRITES_MAX: usize = 32;

/// How often a pass that cannot begin looks whether it can now.
const WAIT_PERIOD: Duration = Duration::from_millis(250);

/// The delay after a pass in which an entity has failed. It doubles with each further one.
const PASS_DELAY_MIN: Duration = Duration::from_secs(1);

/// How often a group looks whether the entities that are left out of an index have been repaired.
const LEFT_OUT_PERIOD: Duration = Duration::from_secs(2);

/// An entity type whose state is in the table.
struct StoredType {
    tag: u32,
    name: String,
    shards: u32,
    version: u32,
    indexes: Vec<u64>,
    declared: &'static [IndexOf],
}

/// Why a pass has not completed its indexes.
enum Obstacle {
    /// It waits for other nodes.
    Waits(&'static str),
    Failed(String),
}

pub(super) struct Passes(pub(super) RunnerParts);

impl Passes {
    /// Looks after the indexes of each type that this program runs, until the region closes.
    pub(super) async fn run(self) {
        let built = Notify::new();
        tokio::join!(self.complete_all(&built), self.clear_former_indexes(), self.report_left_out(&built));
    }

    /// Tells the monitor which entities are left out of indexes. The monitor reads no table itself, because a disk may hang.
    async fn report_left_out(&self, built: &Notify) {
        let mut learned = self.0.types.learned();
        loop {
            learned.mark_unchanged();
            let mut looks_again = true;
            if let Ok(left_out) = self.left_out().await {
                // Only a build leaves out further entities.
                looks_again = !left_out.0.is_empty();
                self.0.types.builds().set_left_out(self.0.group.id(), left_out);
            }
            tokio::select! {
                biased;
                changed = learned.changed() => if changed.is_err() { return },
                () = built.notified() => {}
                () = sleep(self.0.router.env().idle_period(LEFT_OUT_PERIOD)), if looks_again => {}
            }
        }
    }

    async fn left_out(&self) -> Result<LeftOut, String> {
        let mut left_out = LeftOut::default();
        let types: Vec<_> = self.stored_types().collect();
        for StoredType { tag, name, indexes, declared, .. } in types {
            for (index, id) in declared.iter().zip(indexes) {
                let table = self.0.table.clone();
                let ids = self.list(move || table.left_out(tag, id)).await?;
                if !ids.is_empty() {
                    left_out.0.entry((name.clone(), index.name.to_owned())).or_default().extend(ids);
                }
            }
        }
        Ok(left_out)
    }

    async fn complete_all(&self, built: &Notify) {
        let mut learned = self.0.types.learned();
        let mut building = BTreeSet::new();
        let mut builds = FuturesUnordered::new();
        loop {
            learned.mark_unchanged();
            for wanted in self.incomplete().filter(|wanted| building.insert(wanted.tag)) {
                builds.push(self.complete(wanted.tag));
            }
            // The records of this leader name all its indexes, so only a new type or a new level can need another pass.
            tokio::select! {
                biased;
                Some(tag) = builds.next() => {
                    building.remove(&tag);
                    built.notify_one();
                }
                changed = learned.changed() => if changed.is_err() { return },
            }
        }
    }

    /// Removes the indexed values of deleted entities from the types that get no pass, because only an earlier version had indexes.
    async fn clear_former_indexes(&self) {
        let mut learned = self.0.types.learned();
        let mut cleared = BTreeSet::new();
        loop {
            learned.mark_unchanged();
            let unindexed = self.stored_types().filter(|stored| stored.indexes.is_empty() && stored.version > 1);
            let unindexed: Vec<_> = unindexed.filter(|stored| cleared.insert(stored.tag)).collect();
            for stored in unindexed {
                if let Err(Obstacle::Failed(why)) = self.clear_deleted(&stored).await {
                    tracing::warn!(
                        target: "casty::entity::runner::pass",
                        group = %self.0.group.id(),
                        entity_type = %label(&stored.name),
                        why = %line(&why),
                        "cannot remove the indexed values of deleted entities; the next leader tries again"
                    );
                }
            }
            if learned.changed().await.is_err() {
                return;
            }
        }
    }

    /// Makes passes until the indexes of a type are complete. Returns the type.
    async fn complete(&self, tag: u32) -> u32 {
        let mut delay = WAIT_PERIOD;
        while let Some(wanted) = { self.incomplete().find(|wanted| wanted.tag == tag) } {
            delay = if self.attempt(&wanted).await {
                (2 * delay).clamp(PASS_DELAY_MIN, FAILURE_DELAY_MAX)
            } else {
                (2 * delay).min(self.0.router.env().idle_period(WAIT_PERIOD))
            };
            sleep(delay).await;
        }
        self.0.types.builds().end(self.0.group.id(), tag);
        tag
    }

    fn stored_types(&self) -> impl Iterator<Item = StoredType> {
        let of = |(tag, name, shards)| {
            let TypeStatus::Known { run, store: None, .. } = self.0.types.get(tag) else { return None };
            let ids = run.declared().index_ids(run.layout()?);
            let mut indexes: Vec<_> = ids.into_iter().map(|id| self.0.types.index_id(tag, id)).collect();
            if !indexes.is_empty() {
                indexes.extend(Declared::index_id_of_level(self.0.types.level().load(Ordering::Relaxed)));
            }
            Some(StoredType {
                tag,
                name,
                shards,
                version: run.layout()?.version,
                indexes,
                declared: run.declared().indexes,
            })
        };
        self.0.types.all_shards().into_iter().filter_map(of)
    }

    fn incomplete(&self) -> impl Iterator<Item = StoredType> {
        let is_complete =
            |stored: &StoredType| stored.indexes.iter().all(|index| self.0.table.is_complete(stored.tag, *index));
        self.stored_types().filter(move |stored| !is_complete(stored))
    }

    /// Makes a pass if it can begin. Returns whether it has.
    async fn attempt(&self, wanted: &StoredType) -> bool {
        let group = self.0.group.id();
        let note = |done, obstacle: Option<String>, has_failed| {
            self.0.types.builds().set(group, wanted.tag, Build { done, obstacle, has_failed });
        };
        let mut done = 0;
        match self.pass(wanted, &mut done).await {
            Ok(()) => {
                if done > 0 {
                    tracing::info!(
                        target: "casty::entity::runner::pass",
                        %group,
                        entity_type = %label(&wanted.name),
                        entities = done,
                        "the indexes of an entity type are built"
                    );
                }
                self.0.types.builds().end(group, wanted.tag);
                (self.0.commit)(vec![Step::Complete { entity_type: wanted.tag, indexes: wanted.indexes.clone() }]);
                true
            }
            Err(Obstacle::Waits(why)) => {
                note(done, Some(why.to_owned()), false);
                false
            }
            Err(Obstacle::Failed(why)) => {
                tracing::warn!(
                    target: "casty::entity::runner::pass",
                    %group,
                    entity_type = %label(&wanted.name),
                    why = %line(&why),
                    "cannot build an index; it is tried again"
                );
                note(done, Some(why), true);
                true
            }
        }
    }

    /// Stores the entities again that lack an index. `done` counts those that have all indexes.
    async fn pass(&self, wanted: &StoredType, done: &mut u64) -> Result<(), Obstacle> {
        if self.0.types.level().load(Ordering::Relaxed) < Level::DATA {
            return Err(Obstacle::Waits("the leader does not know the level of its cluster yet"));
        }
        let mut failure = self.clear_deleted(wanted).await.err();
        let mut next = Some(Vec::new());
        while let Some(from) = next {
            let page = self.page(wanted, from).await.map_err(Obstacle::Failed)?;
            next = page.next;
            *done += page.done;
            // An entity that this version has stored cannot be run by an older program, unless the version has `back_to`.
            if !page.missing.is_empty() && !self.is_rolled_out(wanted) {
                return Err(Obstacle::Waits("not all nodes run the program with this index"));
            }
            let rewrites = page.missing.into_iter().map(|id| self.rewrite(wanted, id));
            let mut rewrites = stream::iter(rewrites).buffer_unordered(REWRITES_MAX);
            while let Some(rewritten) = rewrites.next().await {
                *done += u64::from(rewritten.is_ok());
                // The other entities are stored all the same, so that the next pass has only those that fail.
                failure = failure.or(rewritten.err());
            }
            self.0.types.builds().advance(self.0.group.id(), wanted.tag, *done);
        }
        failure.map_or(Ok(()), Err)
    }

    /// Removes the indexed values of the deleted entities of a type.
    async fn clear_deleted(&self, wanted: &StoredType) -> Result<(), Obstacle> {
        let mut failure = None;
        let mut next = Some(Vec::new());
        while let Some(from) = next {
            let table = self.0.table.clone();
            let tag = wanted.tag;
            let deleted;
            (deleted, next) =
                self.list(move || table.deleted_but_indexed(tag, &from)).await.map_err(Obstacle::Failed)?;
            // The cell decides, because the entity may be created again meanwhile.
            let rewrites = deleted.into_iter().map(|id| self.rewrite(wanted, id));
            let mut rewrites = stream::iter(rewrites).buffer_unordered(REWRITES_MAX);
            while let Some(rewritten) = rewrites.next().await {
                failure = failure.or(rewritten.err());
            }
        }
        failure.map_or(Ok(()), Err)
    }

    /// Returns whether all nodes that this one reaches run the type in this version or a later one.
    fn is_rolled_out(&self, wanted: &StoredType) -> bool {
        let programs = self.0.types.programs();
        // A node that has just started has not heard the programs of the others yet.
        let is_silent = |voter| self.0.transport.is_linked(voter) && !programs.has_heard(voter);
        let me = self.0.group.status().leader.map(|leader| leader.node);
        !self.0.group.roster().voters.into_iter().any(|voter| Some(voter) != me && is_silent(voter))
            && programs.versions(wanted.tag).is_none_or(|(lowest, _)| lowest >= wanted.version)
    }

    /// Lists the next entities of a type.
    async fn page(&self, wanted: &StoredType, from: Vec<u8>) -> Result<Listed, String> {
        let table = self.0.table.clone();
        let tag = wanted.tag;
        let indexes = Arc::<[u64]>::from(&*wanted.indexes);
        let list = move || {
            let page = table.ids(tag, &IdRange { prefix: String::new(), from, limit: usize::MAX })?;
            let mut listed = Listed { missing: Vec::new(), done: 0, next: page.next };
            for id in page.ids.into_iter().map(EntityId::from) {
                if table.is_indexed(tag, id.clone(), &indexes)? {
                    listed.done += 1;
                } else {
                    listed.missing.push(id);
                }
            }
            Ok(listed)
        };
        self.list(list).await
    }

    /// Runs a listing of the table, on another thread if the node has any.
    async fn list<T: Send + 'static>(
        &self,
        list: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> Result<T, String> {
        let has_threads = self.0.router.env().handler_threads().is_some();
        let listed =
            if has_threads { spawn_blocking_boxed(list).await.map_err(|error| error.to_string())? } else { list() };
        listed.map_err(|error| format!("cannot list the entities: {error}"))
    }

    async fn rewrite(&self, wanted: &StoredType, id: EntityId) -> Result<(), Obstacle> {
        let path = EntityPath::new(self.0.router.clone(), &wanted.name, wanted.shards, id.clone());
        loop {
            match path.write(REWRITE, Vec::new()).await {
                Ok(_) => break,
                // The entity or its group is busy, or about to move.
                Err(AskFailure::MailboxFull | AskFailure::Timeout { .. }) => sleep(WAIT_PERIOD).await,
                Err(failure) => {
                    let why = AskError::<String>::from(failure);
                    return Err(Obstacle::Failed(format!("cannot store the entity `{}`: {why}", label(&id))));
                }
            }
        }
        // A test cluster replaces its program while entities of the earlier one are in memory.
        let table = &self.0.table;
        let has_state = || table.row(wanted.tag, id.as_str()).map(|row| row.is_some_and(|row| row.state.is_some()));
        match table.is_indexed(wanted.tag, id.clone(), &wanted.indexes).and_then(|is_done| Ok(is_done || !has_state()?))
        {
            Ok(true) => Ok(()),
            Ok(false) => Err(Obstacle::Waits("an entity still runs the earlier program")),
            Err(error) => Err(Obstacle::Failed(format!("cannot read the entity `{}`: {error}", label(&id)))),
        }
    }
}

impl Drop for Passes {
    fn drop(&mut self) {
        self.0.types.builds().forget(self.0.group.id());
    }
}

/// A page of the entities of a type.
struct Listed {
    /// Those that lack an index.
    missing: Vec<EntityId>,
    /// The number of the others.
    done: u64,
    next: Option<Vec<u8>>,
}

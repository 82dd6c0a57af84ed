//! Imports lines, and deletes single entities.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt, StreamExt};
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep};

use super::sources::{READ_AHEAD_MAX, Reader, Stored};
use super::undo::{has_state_of, only_adding};
use crate::actor::{AskError, AskFailure, Env};
use crate::base::{EntityId, Level, ThreadRng, label, line, spawn_blocking_boxed};
use crate::codec::{stack, tag};
use crate::entity::table::STATES_AT_ONCE;
use crate::entity::{EntityTypes, Inspector, ScanError};
use crate::ledger::{Amended, Put};
use crate::node::ops::lines::plan::{PANICKED, Plan, Planned};
use crate::node::ops::lines::resolve::{Found, Resolved, Setting};
use crate::node::ops::lines::tally::Compared;
use crate::node::ops::lines::undo::UndoPoint;
use crate::node::ops::lines::{ImportError, ImportReport, ImportedEntity, JsonLines};
use crate::node::ops::repairs::Repairs;
use crate::node::ops::report::{MonitorError, unread};
use crate::state::{maps_in, split_name};

/// The most values that the diffs of one call list together.
const DIFF_VALUES_MAX: usize = 10_000;

/// How often the lines of an entity are applied to its stored values, if these keep changing meanwhile.
const AMENDMENTS_MAX: usize = 100;

/// The most entities that an import writes at a time.
const IMPORTED_AT_ONCE_MAX: usize = 256;

/// An entity with a longer id is read alone, so that a scan stays small.
const SHORT_ID_BYTES: usize = 1_024;

/// The most bytes of new values that wait for the check of the other lines. A short line can change a large field.
const CHECKED_BYTES_MAX: usize = 64 << 20;

/// The further entities are compared again when they are written, this many at a time.
const COMPARED_AGAIN_AT_ONCE: usize = 8;

/// How long a write is repeated that was not applied.
const REPEAT_FOR: Duration = Duration::from_secs(2);

/// The time between two attempts.
const REPEAT_EVERY: Duration = Duration::from_millis(20);

/// One call of an import.
struct Import {
    types: Arc<[JsonLines]>,
    /// By the position of their type.
    inspectors: BTreeMap<usize, Arc<Inspector>>,
    env: Arc<Env>,
    entity_types: EntityTypes,
    level: u16,
    mode: Mode,
    first_line: u64,
    /// Comparing a large entity takes much memory, so only two are compared at a time.
    comparing: Semaphore,
    comparing_again: Semaphore,
    fingerprinting: Semaphore,
}

/// Why an entity has not got all its writes.
enum Stop {
    Failed(ImportError),
    /// The entity has changed since the undo point.
    Skipped(EntityId),
}

/// Runs code of the user's types, which may take long, or wait for the entries of a map.
async fn run_blocking<T: Send + 'static>(env: &Arc<Env>, work: impl FnOnce() -> T + Send + 'static) -> Option<T> {
    let env = env.clone();
    let work = move || {
        let _inside = env.enter();
        stack::on_large(|| catch_unwind(AssertUnwindSafe(work)).ok())
    };
    // The work may wait for the runtime, so it needs a thread even in a `TestCluster`. Only a simulation has none.
    if ThreadRng::is_seeded() { work() } else { spawn_blocking_boxed(work).await.ok()? }
}

impl Import {
    fn setting(&self, lines: &JsonLines) -> Setting {
        let map_bytes_max = self.entity_types.settings(tag(&lines.entity_type)).map_bytes_max();
        Setting { level: self.level, map_bytes_max, lists: self.mode == Mode::DryRun }
    }

    /// Reads some entities, and compares them with their lines. The results have their order.
    async fn resolve_all(
        &self,
        entities: &[Arc<Planned>],
    ) -> BoxStream<'_, (Arc<Planned>, Result<Resolved, ImportError>)> {
        let small = self.resolve_small(entities).await;
        let mut all = Vec::new();
        for (planned, resolved) in entities.iter().cloned().zip(small) {
            all.push(match resolved {
                Some(resolved) => std::future::ready((planned, resolved)).boxed(),
                None => async move { (planned.clone(), self.resolve(&planned).await) }.boxed(),
            });
        }
        stream::iter(all).buffered(READ_AHEAD_MAX).boxed()
    }

    /// Reads the small ones among some entities, and compares them with their lines. A request and a change of the thread for each would
    /// take most of an import's time. The other entities have no result.
    async fn resolve_small(&self, entities: &[Arc<Planned>]) -> Vec<Option<Result<Resolved, ImportError>>> {
        let mut results: Vec<_> = entities.iter().map(|_| None).collect();
        if self.level < Level::STATE_SCANS || entities.len() == 1 {
            return results;
        }
        let mut comparisons = Vec::new();
        for (entity_type, inspector) in self.inspectors.iter().filter(|(_, it)| !it.declaration.single) {
            let fits = |it: &Planned| it.entity_type == *entity_type && it.id.as_str().len() <= SHORT_ID_BYTES;
            let positions: Vec<_> = (0..entities.len()).filter(|position| fits(&entities[*position])).collect();
            let ids: Vec<_> = positions.iter().map(|position| &entities[*position].id).collect();
            for (number, committed) in inspector.small_states(&ids).await {
                let position = positions[number];
                let planned = &entities[position];
                // Stored entries take further requests, which should run in parallel.
                if let Ok(Some(committed)) = &committed
                    && needs_maps(planned)
                    && committed.state.as_ref().is_some_and(|(state, _)| !maps_in(state).is_empty())
                {
                    continue;
                }
                let stored = |committed| Reader::new(inspector.clone()).with_fields(planned.id.clone(), committed);
                match self.comparison(planned, committed.map(|committed| committed.map(stored))) {
                    Ok(compare) => comparisons.push((position, compare)),
                    Err(error) => results[position] = Some(Err(error)),
                }
            }
        }
        let compare_all = move || comparisons.into_iter().map(|(position, compare)| (position, compare())).collect();
        // After a panic, each entity is compared alone, so that the error has the right line.
        let compared: Vec<_> = run_blocking(&self.env, compare_all).await.unwrap_or_default();
        for (position, resolved) in compared {
            results[position] = Some(resolved);
        }
        results
    }

    /// Reads an entity, and compares it with its lines.
    async fn resolve(&self, planned: &Arc<Planned>) -> Result<Resolved, ImportError> {
        let lines = &self.types[planned.entity_type];
        let inspector = &self.inspectors[&planned.entity_type];
        let wrong = |cause: &str| ImportError::wrong(planned.line, cause);
        if inspector.declaration.single && planned.id.as_str() != lines.entity_type {
            return Err(wrong(&format!("its type is a singleton, whose only id is `{}`", label(&lines.entity_type))));
        }
        let reader = Reader::new(inspector.clone());
        let id = planned.id.clone();
        let stored = if needs_maps(planned) { reader.read(id).await } else { reader.read_fields(id).await };
        let compare = self.comparison(planned, stored)?;
        let _turn = self.comparing.acquire().await;
        run_blocking(&self.env, compare).await.unwrap_or_else(|| Err(wrong(PANICKED)))
    }

    /// Returns the work that compares an entity with its lines. That work may block.
    fn comparison(
        &self,
        planned: &Arc<Planned>,
        stored: Result<Option<Stored>, ScanError>,
    ) -> Result<impl FnOnce() -> Result<Resolved, ImportError> + Send + use<>, ImportError> {
        let lines = &self.types[planned.entity_type];
        let wrong = |cause: &str| ImportError::wrong(planned.line, cause);
        let stored = stored.map_err(|error| ImportError {
            line: planned.line,
            cause: unread(error).to_string(),
            is_wrong: false,
        })?;
        // In the dry run of a file, an earlier part may have created the entity.
        let begins_part = planned.line == self.first_line || lines.is_in_parts;
        let may_continue = self.mode == Mode::DryRun && planned.has_only_entries && begins_part && self.first_line > 1;
        if stored.is_none() && !planned.is_complete() && !may_continue {
            return Err(wrong(match planned.has_only_entries {
                true => {
                    "the entity does not exist; check the id, and put the entries directly behind the line of their entity"
                }
                false => "the entity does not exist, so it needs all its values in `fields` and `maps`",
            }));
        }
        let setting = self.setting(lines);
        let entity_types = self.entity_types.clone();
        let types = self.types.clone();
        let own = planned.clone();
        let is_newer = stored.as_ref().is_some_and(|stored| stored.is_newer(lines));
        Ok(move || {
            let state = stored.as_ref().and_then(|stored| stored.readable(&types[own.entity_type], &entity_types).ok());
            let _maps = stored.as_ref().map(|stored| stored.restoring(&types[own.entity_type], &entity_types));
            let found = match (&stored, &state) {
                (Some(stored), Some(state)) => Found::State(state, stored.records),
                (Some(_), None) => Found::Unreadable,
                (None, _) => Found::Missing,
            };
            own.resolve(&types[own.entity_type], &found, setting).map(|resolved| Resolved { is_newer, ..resolved })
        })
    }

    async fn compare_and_write(&self, planned: Arc<Planned>) -> (Option<ImportedEntity>, Option<Stop>) {
        let _turn = self.comparing_again.acquire().await;
        match self.resolve(&planned).await {
            Ok(resolved) => self.write(planned, resolved).await,
            Err(error) => (None, Some(Stop::Failed(error))),
        }
    }

    /// Makes the writes of an entity in their order, until one fails.
    async fn write(&self, planned: Arc<Planned>, mut resolved: Resolved) -> (Option<ImportedEntity>, Option<Stop>) {
        let inspector = &self.inspectors[&planned.entity_type];
        let entity_type = inspector.declaration.name.clone();
        let mut entity =
            ImportedEntity { entity_type, id: planned.id.clone(), changed: BTreeSet::new(), is_certain: true };
        let undo = self.types[planned.entity_type].undo.as_ref();
        let mut done = 0;
        let mut attempts = 1;
        while let Some((number, write)) = resolved.writes.get(done) {
            let mut write = Cow::Borrowed(write);
            let continues = done > 0 || planned.has_only_entries;
            if let Some(undo) = undo {
                match self.with_condition(undo, &planned, write.into_owned(), continues).await {
                    Ok(conditional) => write = Cow::Owned(conditional),
                    Err(stop) => return ((done > 0).then_some(entity), Some(stop)),
                }
            }
            let error = match put(inspector, &entity.id, &write).await {
                Ok(Some(Ok(changed))) => {
                    let names = changed.iter().map(|name| split_name(name).0);
                    entity.changed.extend(names.filter(|name| !resolved.rewritten.contains(name)).map(str::to_owned));
                    done += 1;
                    continue;
                }
                Ok(None) if undo.is_some() && (continues || attempts == AMENDMENTS_MAX) => {
                    return ((done > 0).then_some(entity), Some(Stop::Skipped(planned.id.clone())));
                }
                // Only the first write depends on stored values, so nothing is written yet.
                Ok(None) if attempts < AMENDMENTS_MAX => match self.resolve(&planned).await {
                    Ok(again) => {
                        resolved = again;
                        attempts += 1;
                        continue;
                    }
                    Err(error) => error,
                },
                Ok(None) => {
                    let cause =
                        "handlers keep changing the values that it depends on, so the entity is not changed; try again";
                    ImportError { line: *number, cause: cause.to_owned(), is_wrong: false }
                }
                Ok(Some(Err(cause))) => ImportError::wrong(*number, line(&cause).to_string()),
                Err(failure) => {
                    entity.is_certain = !may_be_applied(&failure);
                    let is_wrong = matches!(failure, AskFailure::TooLarge { .. } | AskFailure::TooDeep { .. });
                    ImportError { line: *number, cause: describe(failure), is_wrong }
                }
            };
            return ((done > 0 || !entity.is_certain).then_some(entity), Some(Stop::Failed(error)));
        }
        (Some(entity), None)
    }

    /// Returns a write that overwrites only values of the undo point. It `continues` if an earlier write has emptied the maps.
    async fn with_condition(
        &self,
        undo: &UndoPoint,
        planned: &Planned,
        write: Put,
        continues: bool,
    ) -> Result<Put, Stop> {
        let (replacement, amendment) = match write {
            Put::Change(replacement) if continues => return Ok(only_adding(replacement)),
            Put::Change(replacement) => (replacement, None),
            Put::Amend(replacement, amendment) => (replacement, Some(amendment)),
            Put::Delete | Put::Steer(_) | Put::Stamp | Put::IfStamp(..) => unreachable!("no line gives this write"),
        };
        let inspector = &self.inspectors[&planned.entity_type];
        let failed = |cause| Stop::Failed(ImportError { line: planned.line, cause, is_wrong: false });
        let _turn = self.fingerprinting.acquire().await;
        // The stamp comes first, so that it notices each record which the comparison misses.
        let stamp = repeat(|| inspector.stamp(&planned.id).boxed()).await.map_err(|failure| match failure {
            AskFailure::Timeout { .. } => {
                failed("the entity has not answered in time; `casty entity` shows a handler that runs".to_owned())
            }
            other => failed(describe(other)),
        })?;
        match has_state_of(undo, inspector, &planned.id).await {
            Ok(true) => Ok(Put::IfStamp(stamp, replacement, amendment)),
            Ok(false) => Err(Stop::Skipped(planned.id.clone())),
            Err(error) => Err(failed(unread(error).to_string())),
        }
    }

    /// Adds the result of a dry run for one entity to the report. `room` is the number of values that may still be listed.
    fn report(&self, planned: &Planned, resolved: Resolved, room: &mut usize, report: &mut ImportReport) {
        let Resolved { mut diff, maps, is_newer, .. } = resolved;
        report.has_newer |= is_newer;
        let lines = &self.types[planned.entity_type];
        if lines.is_in_parts {
            let maps = maps.into_iter().map(|(name, map)| (name.to_owned(), map)).collect();
            let compared =
                Compared { line: planned.line, diff, maps, map_bytes_max: self.setting(lines).map_bytes_max };
            report.tally = Some(planned.tally.clone().with(compared));
        } else if !diff.is_empty() {
            diff.truncate(*room);
            *room -= diff.values.len();
            report.overwritten.add(&diff);
            report.diffs.push(diff);
        }
    }
}

/// Returns whether the stored entries are read before the comparison. In a simulation, the comparison cannot wait for them.
fn needs_maps(planned: &Planned) -> bool {
    planned.reads_entries() || ThreadRng::is_seeded()
}

async fn put(inspector: &Inspector, id: &EntityId, put: &Put) -> Result<Amended, AskFailure> {
    repeat(|| inspector.put(id, put).boxed()).await
}

/// Repeats a request that has not reached its entity.
async fn repeat<'a, T>(request: impl Fn() -> BoxFuture<'a, Result<T, AskFailure>>) -> Result<T, AskFailure> {
    let deadline = Instant::now() + REPEAT_FOR;
    loop {
        match request().await {
            // The group moves or has many calls. Or the repair has waited behind a call for which the entity could not start.
            Err(AskFailure::MailboxFull | AskFailure::Unavailable { .. }) if Instant::now() < deadline => {
                sleep(REPEAT_EVERY).await;
            }
            ended => return ended,
        }
    }
}

fn may_be_applied(failure: &AskFailure) -> bool {
    matches!(failure, AskFailure::Timeout { .. } | AskFailure::Unknown { .. })
}

fn describe(failure: AskFailure) -> String {
    match failure {
        // The usual text advises a programmer.
        AskFailure::Timeout { .. } => {
            "the entity has not answered in time, and may still take the change; `casty entity` shows a handler that runs".to_owned()
        }
        other => line(&AskError::<String>::from(other)).to_string(),
    }
}

/// Whether an import changes entities.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    Write,
    DryRun,
}

impl Repairs {
    pub(crate) async fn import(
        &self,
        types: &[JsonLines],
        text: Bytes,
        first_line: u64,
        mode: Mode,
    ) -> Result<ImportReport, MonitorError> {
        self.check_level()?;
        let env = self.core.env().clone();
        let types = Arc::<[JsonLines]>::from(types);
        let readers = types.clone();
        let plan = run_blocking(&env, move || Plan::of(&readers, &text, first_line)).await;
        let Plan { entities, mut report } = plan.ok_or_else(|| MonitorError::Unavailable(PANICKED.to_owned()))?;
        let mut inspectors = BTreeMap::new();
        for entity_type in entities.iter().map(|planned| planned.entity_type).collect::<BTreeSet<_>>() {
            inspectors.insert(entity_type, Arc::new(self.inspector_for(&types[entity_type])?));
        }
        if report.error.is_some() {
            return Ok(report);
        }
        let entity_types = self.monitoring.own.entity_types().clone();
        let level = self.core.level();
        let import = &Import {
            types,
            inspectors,
            env,
            entity_types,
            level,
            mode,
            first_line,
            comparing: Semaphore::new(2),
            comparing_again: Semaphore::new(COMPARED_AGAIN_AT_ONCE),
            fingerprinting: Semaphore::new(READ_AHEAD_MAX),
        };
        let entities: Vec<_> = entities.into_iter().map(Arc::new).collect();
        let mut writes = Vec::new();
        let mut waiting_bytes = 0;
        let mut room = DIFF_VALUES_MAX;
        for some in entities.chunks(STATES_AT_ONCE) {
            let mut resolving = import.resolve_all(some).await;
            while let Some((planned, resolved)) = resolving.next().await {
                match resolved {
                    Ok(resolved) if mode == Mode::DryRun => import.report(&planned, resolved, &mut room, &mut report),
                    Ok(resolved) if waiting_bytes + resolved.bytes() <= CHECKED_BYTES_MAX => {
                        waiting_bytes += resolved.bytes();
                        writes.push(import.write(planned, resolved).boxed());
                    }
                    Ok(_) => writes.push(import.compare_and_write(planned).boxed()),
                    Err(error) => {
                        report.fail(error);
                        return Ok(report);
                    }
                }
            }
        }
        let mut writes = stream::iter(writes).buffer_unordered(IMPORTED_AT_ONCE_MAX);
        while let Some((entity, stop)) = writes.next().await {
            report.written.extend(entity);
            match stop {
                Some(Stop::Failed(error)) => report.fail(error),
                Some(Stop::Skipped(id)) => report.skipped.push(id),
                None => {}
            }
        }
        Ok(report)
    }

    pub(crate) async fn delete(&self, entity_type: &str, id: &str) -> Result<(), MonitorError> {
        self.check_level()?;
        let inspector = self.monitoring.inspectors.of(entity_type)?.urgent();
        let entity = format!("`{}/{}`", label(&entity_type), label(&id));
        let id = EntityId::from(id);
        if inspector.committed(&id).await.map_err(unread)?.is_none() {
            return Err(MonitorError::NotFound(format!("stored state of {entity}")));
        }
        self.delete_rows(entity_type, id.as_str()).await
    }

    /// Deletes an entity, also one without state.
    pub(crate) async fn delete_rows(&self, entity_type: &str, id: &str) -> Result<(), MonitorError> {
        let inspector = self.monitoring.inspectors.of(entity_type)?.urgent();
        let entity = format!("`{}/{}`", label(&entity_type), label(&id));
        put(&inspector, &id.into(), &Put::Delete).await.map(drop).map_err(|failure| {
            let error = if may_be_applied(&failure) { MonitorError::Unknown } else { MonitorError::Unavailable };
            error(format!("cannot delete {entity}: {}", describe(failure)))
        })
    }
}

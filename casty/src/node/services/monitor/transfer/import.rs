//! Imports lines, and deletes single entities.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, StreamExt, stream};
use tokio::time::sleep;

use super::JsonLines;
use super::read::{Object, Read};
use super::values::without_place;
use crate::actor::stored::{Operation, Put, Replacement};
use crate::actor::{AskError, AskFailure};
use crate::base::{EntityId, StableMap, label, line};
use crate::codec::stack;
use crate::entity::Inspector;
use crate::node::services::monitor::entities::unread;
use crate::node::services::monitor::{Monitor, MonitorError, Monitoring};
use crate::state::split_name;

/// The most entities that an import writes at a time.
const IMPORTED_AT_ONCE_MAX: usize = 256;

/// A record gets no further entry after this many bytes of entries.
const IMPORTED_ENTRY_BYTES_MAX: usize = 1 << 20;

/// How often a write is tried that finds no room, and the time between two attempts.
const ROOM_ATTEMPTS: (u32, Duration) = (10, Duration::from_millis(200));

/// The result of [`Monitor::import`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ImportReport {
    /// The number of lines with the fields of an entity.
    pub entities: u64,
    /// The number of lines with an entry.
    pub entries: u64,
    /// The entities that were written, or may have been. It is empty after a dry run.
    pub written: Vec<ImportedEntity>,
    /// Why the first line has failed that was not applied.
    pub error: Option<ImportError>,
}

/// An entity that an import has written.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ImportedEntity {
    /// The name of its type.
    pub entity_type: String,
    /// Its id.
    pub id: EntityId,
    /// The fields and maps that have got other values. A map with entries always counts.
    pub changed: BTreeSet<String>,
    /// Whether all its writes were answered. Otherwise the last one may have been applied or not.
    pub is_certain: bool,
}

/// Why a line was not imported.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot import line {line}: {cause}")]
#[non_exhaustive]
pub struct ImportError {
    /// The number of the line.
    pub line: u64,
    /// The cause.
    pub cause: String,
    /// Whether the line is wrong. Otherwise the cluster has not taken it, and a repetition may succeed.
    pub is_wrong: bool,
}

/// The writes of one entity, each with the number of its first line.
struct Planned {
    /// The position of its type among those of the import.
    entity_type: usize,
    id: EntityId,
    writes: Vec<(u64, Replacement)>,
    /// The size of the entries in the last write.
    entry_bytes: usize,
}

#[derive(Default)]
struct Plan {
    entities: Vec<Planned>,
    places: StableMap<(usize, EntityId), usize>,
    report: ImportReport,
}

impl Plan {
    /// Reads all lines, up to the first one that is wrong.
    fn of(types: &[JsonLines], text: &[u8], first_line: u64) -> Self {
        let mut plan = Self::default();
        for (number, text) in (first_line..).zip(text.split(|byte| *byte == b'\n')) {
            let added = catch_unwind(AssertUnwindSafe(|| plan.add(types, number, text)));
            if let Err(cause) = added.unwrap_or_else(|_| Err("the program has panicked; see its log".to_owned())) {
                plan.report.error = Some(ImportError { line: number, cause: line(&cause).to_string(), is_wrong: true });
                break;
            }
        }
        plan
    }

    fn add(&mut self, types: &[JsonLines], number: u64, text: &[u8]) -> Result<(), String> {
        let text = str::from_utf8(text).ok().filter(|text| !text.contains('\0'));
        // Files that were joined may have a byte-order mark in any line.
        let text = text.ok_or("it is not UTF-8; save the file as UTF-8")?.trim_start_matches('\u{feff}');
        if text.trim().is_empty() {
            return Ok(());
        }
        let mut object: Object<'_> = serde_json::from_str(text).map_err(|error| {
            let (why, column) = (without_place(&error), error.column());
            format!(
                "it is not one JSON object: {why} at column {column}; write each object on one line, as `jq -c` does"
            )
        })?;
        let name: String = object.need("type")?;
        let id = EntityId::from(object.need::<String>("id")?);
        let Some(entity_type) = types.iter().position(|lines| lines.entity_type == name) else {
            return Err(format!("the program has no type `{}` that it allows to repair", label(&name)));
        };
        let lines = &types[entity_type];
        let read = (lines.read)(lines, object)?;
        let place = *self.places.entry((entity_type, id.clone())).or_insert(self.entities.len());
        if place == self.entities.len() {
            self.entities.push(Planned { entity_type, id, writes: Vec::new(), entry_bytes: 0 });
        }
        let planned = &mut self.entities[place];
        let version = lines.layout.version;
        match read {
            Read::Fields(fields) => {
                self.report.entities += 1;
                planned.begin(number, Replacement { version, fields, entries: Vec::new() });
            }
            Read::Entry(entry) => {
                self.report.entries += 1;
                if planned.writes.is_empty() || planned.entry_bytes >= IMPORTED_ENTRY_BYTES_MAX {
                    planned.begin(number, Replacement { version, fields: Vec::new(), entries: Vec::new() });
                }
                planned.entry_bytes += Operation::HEADER_BYTES + entry.1.len() + entry.2.len();
                if let Some((_, last)) = planned.writes.last_mut() {
                    last.entries.push(entry);
                }
            }
        }
        Ok(())
    }
}

impl Planned {
    fn begin(&mut self, line: u64, replacement: Replacement) {
        self.writes.push((line, replacement));
        self.entry_bytes = 0;
    }

    /// Fails if the first line keeps stored values, and the entity has none.
    async fn check(&self, lines: &JsonLines, inspector: &Inspector) -> Option<ImportError> {
        let (line, first) = self.writes.first()?;
        let keeps = first.fields.len() < lines.layout.fields.len();
        // Entries alone may belong to an entity that an earlier part of the import creates.
        if !keeps || first.fields.is_empty() && !first.entries.is_empty() {
            return None;
        }
        let (cause, is_wrong) = match inspector.committed(&self.id).await {
            Ok(Some(_)) => return None,
            Ok(None) => (
                "the entity does not exist, so its hidden fields have no values; add them to `fields`".to_owned(),
                true,
            ),
            Err(error) => (unread(error).to_string(), false),
        };
        Some(ImportError { line: *line, cause, is_wrong })
    }

    /// Makes the writes in their order, until one fails.
    async fn write(self, inspector: &Inspector) -> (Option<ImportedEntity>, Option<ImportError>) {
        let entity_type = inspector.declaration.name.clone();
        let mut entity = ImportedEntity { entity_type, id: self.id, changed: BTreeSet::new(), is_certain: true };
        for (done, (line, replacement)) in self.writes.into_iter().enumerate() {
            match put(inspector, &entity.id, &Put::Change(replacement)).await {
                Ok(changed) => entity.changed.extend(changed.iter().map(|name| split_name(name).0.to_owned())),
                Err(failure) => {
                    entity.is_certain = !matches!(failure, AskFailure::Timeout { .. } | AskFailure::Unknown { .. });
                    let is_wrong = matches!(failure, AskFailure::TooLarge { .. } | AskFailure::TooDeep { .. });
                    let error = ImportError { line, cause: describe(failure), is_wrong };
                    return ((done > 0 || !entity.is_certain).then_some(entity), Some(error));
                }
            }
        }
        (Some(entity), None)
    }
}

async fn put(inspector: &Inspector, id: &EntityId, put: &Put) -> Result<Vec<String>, AskFailure> {
    let (attempts, pause) = ROOM_ATTEMPTS;
    for _ in 1..attempts {
        match inspector.put(id, put).await {
            // The group moves, or has many calls.
            Err(AskFailure::MailboxFull) => sleep(pause).await,
            ended => return ended,
        }
    }
    inspector.put(id, put).await
}

fn describe(failure: AskFailure) -> String {
    line(&AskError::<String>::from(failure)).to_string()
}

impl Monitoring {
    async fn import(
        &self,
        types: &[JsonLines],
        text: Bytes,
        first_line: u64,
        is_dry: bool,
    ) -> Result<ImportReport, MonitorError> {
        self.check_level()?;
        let env = self.core.env().clone();
        let readers = Arc::<[JsonLines]>::from(types);
        let read = move || {
            let _inside = env.enter();
            Ok(stack::on_large(|| Plan::of(&readers, &text, first_line)))
        };
        let plan = self.core.on_disk(read).await.map_err(|error| MonitorError::Unavailable(error.to_string()))?;
        let Plan { entities, mut report, .. } = plan;
        let mut inspectors = BTreeMap::new();
        for entity_type in entities.iter().map(|planned| planned.entity_type).collect::<BTreeSet<_>>() {
            inspectors.insert(entity_type, self.inspector_for(&types[entity_type])?);
        }
        let checks = entities.iter().map(|it| it.check(&types[it.entity_type], &inspectors[&it.entity_type]).boxed());
        let errors: Vec<_> =
            stream::iter(checks.collect::<Vec<_>>()).buffer_unordered(IMPORTED_AT_ONCE_MAX).collect().await;
        report.error = errors.into_iter().flatten().chain(report.error).min_by_key(|error| error.line);
        if is_dry || report.error.is_some() {
            return Ok(report);
        }
        let writes = entities.into_iter().map(|planned| {
            let inspector = &inspectors[&planned.entity_type];
            planned.write(inspector).boxed()
        });
        let mut writes = stream::iter(writes.collect::<Vec<_>>()).buffer_unordered(IMPORTED_AT_ONCE_MAX);
        while let Some((entity, error)) = writes.next().await {
            report.written.extend(entity);
            report.error = error.into_iter().chain(report.error).min_by_key(|error| error.line);
        }
        Ok(report)
    }
}

impl Monitor {
    /// Imports some [lines](JsonLines) of these types. `first_line` is the number of the first one, for errors. If a line is wrong, none is applied.
    ///
    /// The line of an entity replaces its fields and empties its maps, and the line of an entry sets that entry. So an import can be repeated.
    /// Both are committed together for the first MiB of entries. No handler runs, and reminders, posts and flows stay as they are. An entity
    /// in memory restarts. A state that cannot be loaded any more can be replaced too.
    ///
    /// # Errors
    ///
    /// Fails if the cluster does not have a type, or the level of casty 0.1.2. The errors of lines are in the report.
    pub fn import<'a>(
        &'a self,
        types: &'a [JsonLines],
        lines: Bytes,
        first_line: u64,
    ) -> BoxFuture<'a, Result<ImportReport, MonitorError>> {
        async move { self.admitted()?.import(types, lines, first_line, false).await }.boxed()
    }

    /// Checks lines like [`import`](Self::import), and changes nothing. It does not compute indexed values.
    pub fn check_import<'a>(
        &'a self,
        types: &'a [JsonLines],
        lines: Bytes,
        first_line: u64,
    ) -> BoxFuture<'a, Result<ImportReport, MonitorError>> {
        async move { self.admitted()?.import(types, lines, first_line, true).await }.boxed()
    }

    /// Deletes an entity like [`Ctx::delete`](crate::Ctx::delete), without a handler. Its state need not be readable.
    ///
    /// # Errors
    ///
    /// Fails with [`MonitorError::NotFound`] if it has no stored state. After [`MonitorError::Unavailable`], it may be deleted or not.
    pub fn delete<'a>(&'a self, entity_type: &'a str, id: &'a str) -> BoxFuture<'a, Result<(), MonitorError>> {
        async move {
            let monitoring = self.admitted()?;
            monitoring.check_level()?;
            let inspector = monitoring.inspector(entity_type)?.urgent();
            let entity = format!("`{}/{}`", label(&entity_type), label(&id));
            let id = EntityId::from(id);
            if inspector.committed(&id).await.map_err(unread)?.is_none() {
                return Err(MonitorError::NotFound(format!("stored state of {entity}")));
            }
            let deleted = put(&inspector, &id, &Put::Delete).await;
            deleted
                .map(drop)
                .map_err(|failure| MonitorError::Unavailable(format!("cannot delete {entity}: {}", describe(failure))))
        }
        .boxed()
    }
}

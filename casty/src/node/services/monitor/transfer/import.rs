//! Imports lines, and deletes single entities.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, StreamExt, stream};
use tokio::time::{Instant, sleep};

use super::plan::{Plan, Planned};
use super::{ImportError, ImportReport, ImportedEntity, JsonLines};
use crate::actor::{AskError, AskFailure};
use crate::base::{EntityId, label, line};
use crate::codec::stack;
use crate::entity::Inspector;
use crate::ledger::{Put, Replaced};
use crate::node::services::monitor::entities::unread;
use crate::node::services::monitor::{Monitor, MonitorError, Monitoring};
use crate::state::split_name;

/// The most entities that an import writes at a time.
const IMPORTED_AT_ONCE_MAX: usize = 256;

/// How long a write is repeated that was not applied.
const REPEAT_FOR: Duration = Duration::from_secs(2);

/// The time between two attempts.
const REPEAT_EVERY: Duration = Duration::from_millis(20);

impl Planned {
    /// Makes the writes in their order, until one fails.
    async fn write(self, inspector: &Inspector) -> (Option<ImportedEntity>, Option<ImportError>) {
        let entity_type = inspector.declaration.name.clone();
        let mut entity = ImportedEntity { entity_type, id: self.id, changed: BTreeSet::new(), is_certain: true };
        for (done, (number, replacement)) in self.writes.into_iter().enumerate() {
            let error = match put(inspector, &entity.id, &Put::Change(replacement)).await {
                Ok(Ok(changed)) => {
                    entity.changed.extend(changed.iter().map(|name| split_name(name).0.to_owned()));
                    continue;
                }
                Ok(Err(cause)) => ImportError::wrong(number, line(&cause).to_string()),
                Err(failure) => {
                    entity.is_certain = !may_be_applied(&failure);
                    let is_wrong = matches!(failure, AskFailure::TooLarge { .. } | AskFailure::TooDeep { .. });
                    ImportError { line: number, cause: describe(failure), is_wrong }
                }
            };
            return ((done > 0 || !entity.is_certain).then_some(entity), Some(error));
        }
        (Some(entity), None)
    }
}

async fn put(inspector: &Inspector, id: &EntityId, put: &Put) -> Result<Replaced, AskFailure> {
    let deadline = Instant::now() + REPEAT_FOR;
    loop {
        match inspector.put(id, put).await {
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
        let Plan { mut entities, mut report, .. } = plan;
        if let [planned] = &mut entities[..]
            && is_dry
            && types[planned.entity_type].is_in_parts
        {
            report.tally = Some(std::mem::take(&mut planned.tally));
        }
        let mut inspectors = BTreeMap::new();
        for entity_type in entities.iter().map(|planned| planned.entity_type).collect::<BTreeSet<_>>() {
            inspectors.insert(entity_type, self.inspector_for(&types[entity_type])?);
        }
        let checks = entities
            .iter()
            .map(|it| it.check(&types[it.entity_type], &inspectors[&it.entity_type], first_line, is_dry).boxed());
        let checks = stream::iter(checks.collect::<Vec<_>>()).buffer_unordered(IMPORTED_AT_ONCE_MAX);
        for checked in checks.collect::<Vec<_>>().await {
            match checked {
                Ok(overwritten) => report.overwritten.add(overwritten),
                Err(error) => report.error = report.error.into_iter().chain([error]).min_by_key(|error| error.line),
            }
        }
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
    /// The order of the lines does not matter. They are refused if they have a field or a key of an entity twice, or if a map has another
    /// number of entries than its `len`. So pass all lines of an entity in one call, or use [`JsonLines::in_parts`].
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

    /// Checks lines like [`import`](Self::import), and changes nothing. It computes neither indexed values nor the size of maps.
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
    /// Fails with [`MonitorError::NotFound`] if it has no stored state. After [`MonitorError::Unknown`], it may be deleted or not.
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
            put(&inspector, &id, &Put::Delete).await.map(drop).map_err(|failure| {
                let error = if may_be_applied(&failure) { MonitorError::Unknown } else { MonitorError::Unavailable };
                error(format!("cannot delete {entity}: {}", describe(failure)))
            })
        }
        .boxed()
    }
}

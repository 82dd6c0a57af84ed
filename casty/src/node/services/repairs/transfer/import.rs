//! Imports lines, and deletes single entities.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{FutureExt, StreamExt, stream};
use tokio::time::{Instant, sleep};

use super::plan::{Plan, Planned};
use super::{ImportError, ImportReport, ImportedEntity, JsonLines};
use crate::actor::{AskError, AskFailure};
use crate::base::{EntityId, label, line};
use crate::codec::stack;
use crate::entity::Inspector;
use crate::ledger::{Put, Replaced};
use crate::node::services::monitor::MonitorError;
use crate::node::services::monitor::entities::unread;
use crate::node::services::repairs::Repairs;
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

/// Whether an import changes entities.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::node::services::repairs) enum Mode {
    Write,
    DryRun,
}

impl Repairs {
    pub(in crate::node::services::repairs) async fn import(
        &self,
        types: &[JsonLines],
        text: Bytes,
        first_line: u64,
        mode: Mode,
    ) -> Result<ImportReport, MonitorError> {
        let is_dry = mode == Mode::DryRun;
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

    pub(in crate::node::services::repairs) async fn delete(
        &self,
        entity_type: &str,
        id: &str,
    ) -> Result<(), MonitorError> {
        self.check_level()?;
        let inspector = self.monitoring.inspector(entity_type)?.urgent();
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
}

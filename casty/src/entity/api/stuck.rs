//! Lists the reminders and posts that are stuck, and retries or discards them.

use std::fmt;
use std::time::SystemTime;

use futures_util::future::BoxFuture;
use futures_util::{FutureExt, StreamExt, TryStreamExt, stream};

use super::listing::{GROUPS_AT_ONCE, Part, ScanError, Scanner};
use crate::actor::AskError;
use crate::base::{EntityId, label, line, stable_hash_parts};
use crate::codec::tag;
use crate::entity::controls::Controls;
use crate::entity::orders::{REPAIR, Repair};
use crate::entity::scan::{Found, Wanted};
use crate::entity::table::{OF_RUN, StuckCount, StuckRow};
use crate::ledger::{RunKey, StoredMessage, time_of};

/// A reminder, a post or a flow that has failed or is late, as [`Entities::stuck`](crate::entity::Entities::stuck) lists it. `Display` gives one line.
///
/// casty keeps trying it: after a second at first, and at last every ten minutes. So it needs no repair once its cause is gone.
#[derive(Clone)]
pub struct Stuck {
    of: Scanner,
    kind: StuckKind,
    row: StuckRow,
}

/// The kind of work that is stuck.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StuckKind {
    /// A reminder.
    #[non_exhaustive]
    Reminder {
        /// Its name.
        name: String,
    },
    /// The first post from one entity to another.
    #[non_exhaustive]
    Post {
        /// The name of the target's entity type.
        entity_type: String,
        /// The id of the target.
        entity: EntityId,
        /// The number of posts that wait, including this one.
        posts: u32,
    },
    /// The run of a flow.
    #[non_exhaustive]
    Flow {
        /// The [id](crate::durable::RunId) of the run, or the name of the reminder of a `#[message(flow)]`.
        name: String,
    },
}

pub(in crate::entity) fn stuck(of: Scanner) -> BoxFuture<'static, Result<Vec<Stuck>, ScanError>> {
    stuck_with_count(of, false).map(|listed| Ok(listed?.0)).boxed()
}

/// Also returns the number of all stuck work. If the groups `can_count`, it includes the work that they do not list.
pub(in crate::entity) fn stuck_with_count(
    of: Scanner,
    can_count: bool,
) -> BoxFuture<'static, Result<(Vec<Stuck>, StuckCount), ScanError>> {
    let lists: Vec<_> = of.parts().into_iter().map(|part| stuck_in(of.clone(), part, can_count).boxed()).collect();
    async move {
        let mut lists = stream::iter(lists).buffered(GROUPS_AT_ONCE).boxed();
        let mut stuck = Vec::new();
        let mut count = StuckCount::default();
        while let Some((listed, counted)) = lists.try_next().await? {
            stuck.extend(listed);
            count.add(counted);
        }
        Ok((stuck, count))
    }
    .boxed()
}

async fn stuck_in(of: Scanner, part: Part, can_count: bool) -> Result<(Vec<Stuck>, StuckCount), ScanError> {
    let mut stuck = Vec::new();
    let mut count = StuckCount::default();
    for (part, found) in of.ask_all(part, Wanted::Stuck).await {
        let Found::Stuck(rows) = found else { return Err(of.error(part.group, found)) };
        count.add(StuckCount::of(&rows));
        stuck.extend(rows.into_iter().map(|row| Stuck::new(of.clone(), row)));
    }
    if count.is_cut && can_count {
        count = StuckCount::default();
        for (part, found) in of.ask_all(part, Wanted::StuckCount).await {
            let Found::StuckCount(counted) = found else { return Err(of.error(part.group, found)) };
            count.add(counted);
        }
    }
    Ok((stuck, count))
}

impl Stuck {
    pub(in crate::entity) fn new(of: Scanner, row: StuckRow) -> Self {
        let name = || RunKey::shown(&row.row.name);
        let is_flow = row.message.as_deref().is_some_and(|message| message.starts_with(OF_RUN));
        let kind = match row.target.clone() {
            Some((entity_type, entity, posts)) => StuckKind::Post { entity_type, entity, posts },
            None if is_flow => StuckKind::Flow { name: name() },
            None => StuckKind::Reminder { name: name() },
        };
        Self { of, kind, row }
    }

    /// Describes a row of the entity type with this name and number of shards.
    #[cfg(feature = "testkit")]
    pub(crate) fn of_row(
        router: std::sync::Arc<crate::entity::Router>,
        name: &str,
        shards: u32,
        row: StuckRow,
    ) -> Self {
        Self::new(Scanner::new(router, name.into(), shards), row)
    }

    /// Returns the name of the type of its [entity](Self::entity).
    pub fn entity_type(&self) -> &str {
        &self.of.name
    }

    /// Returns a number that is the same in each listing, and on each node.
    pub(crate) fn key(&self) -> u64 {
        let StuckRow { row, number, .. } = &self.row;
        let (term, count) = (number.term.to_le_bytes(), number.count.to_le_bytes());
        stable_hash_parts(&[self.of.name.as_bytes(), row.entity.as_str().as_bytes(), &row.name, &term, &count])
    }

    /// Returns the id of the entity that has set the reminder, or has made the post.
    pub fn entity(&self) -> &EntityId {
        &self.row.row.entity
    }

    /// Returns whether it is a reminder, a post or a flow.
    pub fn kind(&self) -> &StuckKind {
        &self.kind
    }

    /// Returns the wire name of its message. A reminder that deletes has none.
    pub fn message(&self) -> Option<&str> {
        self.row.message.as_deref().map(|message| message.strip_prefix(OF_RUN).unwrap_or(message))
    }

    /// Names a pause as the reason, if one holds this work or may hold it.
    pub(crate) fn explain(&mut self, controls: &Controls) {
        let is_paused = match &self.row.target {
            Some((target_type, ..)) => controls.pauses(tag(target_type), None),
            None => controls.pauses(self.row.row.entity_type, self.message()),
        };
        controls.explain(&mut self.row.why, is_paused);
    }

    pub(crate) fn row(&self) -> &StuckRow {
        &self.row
    }

    /// Reads its message. Returns `None` if it is gone, has no message, or has a large one.
    pub(crate) async fn read_message(&self) -> Result<Option<StoredMessage>, ScanError> {
        match self.of.ask_about(self.entity(), Wanted::Message(self.row.row.clone(), self.row.number)).await {
            Found::Message(message) => Ok(message),
            other => Err(self.of.error(self.of.path(self.entity()).group(), other)),
        }
    }

    /// Returns when it should have been handled.
    pub fn since(&self) -> SystemTime {
        time_of(self.row.since)
    }

    /// Returns how many attempts have failed since it was stored or [retried](Self::retry).
    pub fn failures(&self) -> u32 {
        self.row.timing.failed.max(self.row.timing.lost.saturating_sub(1)).into()
    }

    /// Returns why the last attempt has failed, for example which handler the program lacks.
    pub fn reason(&self) -> &str {
        if self.row.why.is_empty() {
            "it is late: its handler is slow, its group has no leader, or reminders are held"
        } else {
            &self.row.why
        }
    }

    /// Has it tried again now. This does nothing if it has been handled or replaced since it was listed. If a post waits for room, the
    /// handlers of its whole queue may exceed the limit on fan-outs.
    ///
    /// # Errors
    ///
    /// Fails if its group does not answer, and on a client.
    pub async fn retry(&self) -> Result<(), AskError> {
        self.repair(false).await
    }

    /// Removes it for good, so that the next post of its queue can follow. A reminder that repeats ends too. A new setting
    /// that waits behind its open firing applies. An attempt that is under way may still succeed. The run of a `#[message(flow)]` ends
    /// **without its undos**.
    ///
    /// # Errors
    ///
    /// Fails like [`retry`](Self::retry). The run of a `#[flow]`, its calls and their answers are [`Invalid`](AskError::Invalid): cancel that run
    /// instead.
    pub async fn discard(&self) -> Result<(), AskError> {
        self.repair(true).await
    }

    fn repair(&self, discards: bool) -> BoxFuture<'static, Result<(), AskError>> {
        let StuckRow { row, number, .. } = &self.row;
        let path = self.of.path(&row.entity).of_region();
        let repair = Repair {
            is_post: matches!(self.kind, StuckKind::Post { .. }),
            name: row.name.clone(),
            number: *number,
            discards,
        };
        async move { Ok(path.order::<bool>(REPAIR, &repair).await.map(drop)?) }.boxed()
    }
}

impl fmt::Display for Stuck {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}: ", label(&self.of.name), label(self.entity()))?;
        match &self.kind {
            StuckKind::Reminder { name } => write!(f, "the reminder `{}`", label(name))?,
            StuckKind::Flow { name } if RunKey::of_name(&self.row.row.name).is_some() => {
                write!(f, "the run {name} of the flow `{}`", label(&self.message().unwrap_or_default()))?
            }
            StuckKind::Flow { name } => write!(f, "the flow `{}`", label(name))?,
            StuckKind::Post { entity_type, entity, posts } => {
                write!(f, "post 1 of {posts} to {}/{}", label(entity_type), label(entity))?
            }
        }
        write!(f, " is stuck (failures: {}): {}", self.failures(), line(&self.reason()))
    }
}

impl fmt::Debug for Stuck {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut fields = f.debug_struct("Stuck");
        fields.field("entity_type", &self.of.name).field("entity", self.entity()).field("kind", &self.kind);
        fields
            .field("message", &self.message())
            .field("failures", &self.failures())
            .field("reason", &self.reason())
            .finish_non_exhaustive()
    }
}

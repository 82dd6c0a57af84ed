//! The reports of stuck work.

use std::cmp::Reverse;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde::Serialize;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::Inspectors;
use super::recount::Recount;
use super::values::{Unshown, show_masked};
use crate::actor::{Env, Registered};
use crate::base::{EntityId, Level, SharedSort, StableMap, label, line, stable_hash_parts};
use crate::entity::table::{StuckCount, StuckRow};
use crate::entity::{Stuck, StuckKind};
use crate::ledger::{RunKey, StoredMessage, millis};
use crate::node::core::Core;
use crate::node::ops::report::{MonitorError, unread};
use crate::state::ShowFields;

/// How long a report waits for a new listing.
const LISTING_WAIT_MAX: Duration = Duration::from_millis(500);

/// The stuck work of all entity types.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct StuckList {
    /// The stuck reminders, posts and flows, the oldest first.
    pub stuck: Vec<StuckReport>,
    /// The same, grouped by cause, the most frequent one first.
    pub causes: Vec<StuckCause>,
    /// The number of all stuck reminders, posts and flows. It is above the length of the list if a group has more than
    /// it lists.
    pub count: usize,
    /// Whether there may be even more than `count`.
    pub is_cut: bool,
    /// Why the work of some types is missing.
    pub errors: Vec<String>,
}

/// A stuck reminder, or the first post of a stuck queue. The methods of [`Stuck`] explain the fields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct StuckReport {
    /// Names it for [`retry`](crate::monitor::Monitor::retry) and [`discard`](crate::monitor::Monitor::discard), on any
    /// node.
    pub key: String,
    /// The type of its entity.
    #[serde(rename = "type")]
    pub entity_type: String,
    /// The id of its entity.
    pub id: EntityId,
    /// `"reminder"`, `"post"` or `"flow"`.
    pub kind: &'static str,
    /// The name of a reminder, or of a flow's run.
    pub name: Option<String>,
    /// The id of the run of a `#[flow]`. Such a run cannot be discarded, but
    /// [cancelled](crate::monitor::Monitor::cancel_run).
    pub run: Option<String>,
    /// The type of a post's target.
    pub target_type: Option<String>,
    /// The id of a post's target.
    pub target_id: Option<EntityId>,
    /// The number of posts in its queue.
    pub posts: Option<u32>,
    /// The wire name of its message.
    pub message: Option<String>,
    /// When it should have been handled.
    pub since_ms: u64,
    /// How many attempts have failed.
    pub failures: u32,
    /// Why the last one has failed.
    pub reason: String,
    /// The [key](StuckCause::key) of its cause.
    pub cause: String,
    #[serde(skip)]
    row: StuckRow,
}

/// Stuck work of one type, kind and message whose reasons differ only in numbers and in the ids of its entities.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct StuckCause {
    /// Names it, on any node.
    pub key: String,
    /// How many of the listed reminders and queues of posts have it.
    pub count: usize,
    /// The [key](StuckReport::key) of the oldest one.
    pub oldest: String,
}

/// The message of stuck work. `Debug` leaves its content out.
#[derive(Clone)]
pub struct StuckMessage {
    message: StoredMessage,
    env: Arc<Env>,
}

/// The result of the last listing of stuck work.
#[derive(Default)]
struct LastListing {
    stuck: Option<(Arc<[Stuck]>, StuckCount)>,
    recount: Recount,
}

impl StuckMessage {
    /// Decodes the message as the actor `A` would, and passes it to `show` as one field with its wire name.
    ///
    /// # Errors
    ///
    /// Fails if `A` does not have this message, or cannot decode it. The error contains no value of the message.
    pub fn show<A: Registered>(&self, show: &mut impl ShowFields) -> Result<(), MonitorError> {
        let refused = |why: Unshown| MonitorError::Refused(format!("cannot show the message: {why}"));
        let tag = self.message.tag_in(A::NAME, A::MESSAGES).map_err(|_| refused(Unshown::NoType))?;
        let (_, body) = self.message.caller().map_err(|_| refused(Unshown::Damaged))?;
        show_masked(&self.env, tag, &body, &mut |tag, body| A::__show_message(tag, body, show)).map_err(refused)
    }
}

impl fmt::Debug for StuckMessage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StuckMessage").field("name", &self.message.wire_name()).finish_non_exhaustive()
    }
}

impl StuckReport {
    pub(super) fn of(stuck: &Stuck) -> Self {
        let (kind, name, target_type, target_id, posts) = match stuck.kind().clone() {
            StuckKind::Reminder { name } => ("reminder", Some(name), None, None, None),
            StuckKind::Flow { name } => ("flow", Some(name), None, None, None),
            StuckKind::Post { entity_type, entity, posts } => {
                ("post", None, Some(entity_type), Some(entity), Some(posts))
            }
        };
        let ids = [Some(stuck.entity()), target_id.as_ref()];
        let reason = pattern(stuck.reason(), ids.into_iter().flatten().map(EntityId::as_str));
        let message = stuck.message().unwrap_or_default();
        let cause = [stuck.entity_type(), kind, message, target_type.as_deref().unwrap_or_default(), &reason];

        Self {
            key: format!("{:012x}", stuck.key() >> 16),
            cause: format!("{:08x}", stable_hash_parts(&cause.map(str::as_bytes)) >> 32),
            entity_type: stuck.entity_type().to_owned(),
            id: stuck.entity().clone(),
            kind,
            name,
            run: RunKey::of_name(&stuck.row().row.name).map(|run| run.to_string()),
            target_type,
            target_id,
            posts,
            message: stuck.message().map(str::to_owned),
            since_ms: millis(stuck.since()),
            failures: stuck.failures(),
            reason: stuck.reason().to_owned(),
            row: stuck.row().clone(),
        }
    }
}

/// Returns the words of a reason, without those that have digits or are parts of these ids.
fn pattern<'a>(reason: &'a str, ids: impl Iterator<Item = &'a str>) -> String {
    let words = |text: &'a str| text.split(|char: char| !char.is_alphanumeric()).filter(|word| !word.is_empty());
    let own: Vec<_> = ids.flat_map(words).collect();
    let is_common = |word: &&str| !own.contains(word) && !word.contains(|char: char| char.is_ascii_digit());
    words(reason).filter(is_common).collect::<Vec<_>>().join(" ")
}

/// Groups stuck work that is listed with the oldest first.
fn causes(stuck: &[StuckReport]) -> Vec<StuckCause> {
    let mut causes = Vec::new();
    let mut places = StableMap::default();
    for it in stuck {
        let place = *places.entry(&it.cause).or_insert(causes.len());
        if place == causes.len() {
            causes.push(StuckCause { key: it.cause.clone(), count: 0, oldest: it.key.clone() });
        }
        causes[place].count += 1;
    }
    causes.shared_sort_by_key(|cause| Reverse(cause.count));
    causes
}

pub(super) fn is_post_to(stuck: &Stuck, target_type: &str, target: &EntityId) -> bool {
    matches!(stuck.kind(), StuckKind::Post { entity_type, entity, .. } if entity_type == target_type && entity == target)
}

/// Lists stuck work, and keeps the last list for the reports.
pub(crate) struct StuckWork {
    core: Arc<Core>,
    inspectors: Arc<Inspectors>,
    listing: Mutex<LastListing>,
}

impl StuckWork {
    pub(crate) fn new(core: Arc<Core>, inspectors: Arc<Inspectors>) -> Arc<Self> {
        Arc::new(Self { core, inspectors, listing: Mutex::default() })
    }

    /// Lists the stuck work of all types now.
    pub(crate) async fn list(&self) -> StuckList {
        let (stuck, StuckCount { count, is_cut }, errors) = self.scan().await;
        let stuck: Vec<_> = stuck.iter().map(StuckReport::of).collect();
        StuckList { causes: causes(&stuck), stuck, count, is_cut, errors }
    }

    pub(crate) async fn message_of(&self, stuck: &StuckReport) -> Result<Option<StuckMessage>, MonitorError> {
        if self.core.level() < Level::OPERATOR {
            // Its leader may not understand the question.
            return Ok(None);
        }
        let message = self.handle_of(stuck)?.read_message().await.map_err(unread)?;
        Ok(message.map(|message| StuckMessage { message, env: self.core.env().clone() }))
    }

    /// Lists the stuck work of all types, the oldest first. Also returns its number, and why types are missing.
    async fn scan(&self) -> (Arc<[Stuck]>, StuckCount, Vec<String>) {
        let mut stuck = Vec::new();
        let mut count = StuckCount::default();
        let mut errors = Vec::new();
        // Entities have no reminders or posts at level 0.
        let inspectors = if self.core.level() > 0 { self.inspectors.in_groups() } else { Vec::new() };
        for inspector in inspectors {
            match inspector.stuck(self.core.level()).await {
                Ok((listed, counted)) => {
                    stuck.extend(listed);
                    count.add(counted);
                }
                Err(error) => errors.push(line(&error).to_string()),
            }
        }

        let controls = self.inspectors.entity_types.steering().controls();
        for stuck in &mut stuck {
            stuck.explain(&controls);
        }
        stuck.shared_sort_by_key(|stuck| (stuck.since(), stuck.key()));
        let stuck = Arc::<[Stuck]>::from(stuck);
        self.listing.lock().stuck = errors.is_empty().then(|| (stuck.clone(), count));
        (stuck, count, errors)
    }

    /// Has the stuck work listed again soon, because an operator has changed it.
    pub(crate) fn outdate(&self) {
        self.listing.lock().recount.outdate();
    }

    pub(crate) fn last(&self) -> Arc<[Stuck]> {
        self.listing.lock().stuck.clone().unwrap_or_default().0
    }

    /// Returns the count of the last listing, and begins the next one if it is due.
    pub(crate) fn count(self: &Arc<Self>) -> Option<StuckCount> {
        self.begin_listing();
        self.last_count()
    }

    /// Works like [`count`](Self::count), but waits a moment for a listing that it begins. A node that is seldom asked
    /// has no earlier one, or an old one.
    pub(crate) async fn fresh_count(self: &Arc<Self>) -> Option<StuckCount> {
        if let Some(ended) = self.begin_listing() {
            _ = timeout(LISTING_WAIT_MAX, ended).await;
        }
        self.last_count()
    }

    fn last_count(&self) -> Option<StuckCount> {
        self.listing.lock().stuck.as_ref().map(|(_, count)| *count)
    }

    /// Begins a listing if one is due, and returns a receiver for its end.
    fn begin_listing(self: &Arc<Self>) -> Option<oneshot::Receiver<()>> {
        if self.core.readiness().stops() || !self.listing.lock().recount.begin() {
            return None;
        }

        let (end, ended) = oneshot::channel();
        let work = self.clone();
        self.core.tasks().spawn(async move {
            let (.., errors) = work.scan().await;
            work.listing.lock().recount.end(errors.is_empty());
            _ = end.send(());
        });
        Some(ended)
    }

    pub(crate) fn handle_of(&self, stuck: &StuckReport) -> Result<Stuck, MonitorError> {
        Ok(self.inspectors.of(&stuck.entity_type)?.urgent().stuck_row(stuck.row.clone()))
    }

    /// Counts the listed stuck work whose last attempt has failed.
    pub(crate) async fn count_failing(&self) -> u64 {
        let (stuck, ..) = self.scan().await;
        stuck.iter().filter(|stuck| stuck.failures() > 0).count() as u64
    }
}

impl StuckList {
    /// Returns the stuck work with this key.
    ///
    /// # Errors
    ///
    /// Fails with [`MonitorError::NotFound`] if it is not stuck, or with [`MonitorError::Unavailable`] if the list may
    /// lack it.
    pub fn get(&self, key: &str) -> Result<&StuckReport, MonitorError> {
        self.stuck.iter().find(|stuck| stuck.key == key).ok_or_else(|| match self.errors.first() {
            Some(error) => MonitorError::Unavailable(error.clone()),
            None => MonitorError::NotFound(format!("stuck work with the key `{}`; it may have succeeded", label(&key))),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reasons_that_differ_in_numbers_and_own_ids_have_one_pattern() {
        let of = |reason, id| pattern(reason, [id].into_iter());
        assert_eq!(of("`ann@b.org` has 17 of 20.5 cents", "ann@b.org"), of("`bob` has 3 of 4 cents", "bob"));
        assert_ne!(of("the card has expired", "ann"), of("the card is unknown", "ann"));
    }
}

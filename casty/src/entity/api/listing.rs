//! The caller's side of [scans](crate::entity::scan): asks the groups of a type, and merges their pages.

use std::collections::BTreeSet;
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt, Stream, StreamExt, TryFutureExt, TryStreamExt};

use tokio::time::{Instant, sleep};

use super::handle::EntityPath;
use crate::actor::{AskError, AskFailure};
use crate::base::{BUCKETS, Direction, EntityId, GroupId, label};
use crate::codec::{encode_transient, tag};
use crate::entity::Router;
use crate::entity::builds::{Build, quoted};
use crate::entity::scan::{Found, Query, SCAN, Wanted, shard_for};
use crate::entity::table::{IdPage, IdRange, IndexPage, IndexRange, RunPage};
use crate::ledger::{OWNER_ID_BYTES_MAX, Refusal, SORT_KEY_BYTES_MAX};

/// The number of ids or entries that each group is asked for first. Many callers want only a few.
pub(in crate::entity) const FIRST_PAGE: usize = 256;

/// How long a look-up waits for an index that is being built. That is enough for a new type.
const BUILDING_WAIT_MAX: Duration = Duration::from_secs(2);

/// How often it asks again meanwhile.
const BUILDING_PERIOD: Duration = Duration::from_millis(50);

/// The number of groups that are asked for runs or stuck work at a time.
pub(in crate::entity) const GROUPS_AT_ONCE: usize = 16;

/// The most bytes of ids or index entries that a scan asks for at a time, if each has [`KEY_BYTES`].
const ASKED_BYTES_MAX: usize = 48 << 20;

/// The size of the largest index entry.
const KEY_BYTES: usize = SORT_KEY_BYTES_MAX + OWNER_ID_BYTES_MAX;

/// Why [`ids`](crate::entity::Entities::ids), [`exists`](crate::entity::Entities::exists), [`stuck`](crate::entity::Entities::stuck) or a [look-up](crate::entity::LookUp) has failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ScanError {
    /// A database keeps the entities, so the cluster does not know their ids.
    #[error("cannot look for entities of `{}`: the store `{}` keeps them; ask that database", label(.entity_type), label(.store))]
    InDatabase {
        /// The name of the entity type.
        entity_type: String,
        /// The name of the store.
        store: String,
    },
    /// A group has not answered, for example because it has no leader. Try again; a listing can continue [after](Ids::after) its last id.
    #[error("cannot look for entities of `{}` in group {group}: {reason}", label(.entity_type))]
    Unavailable {
        /// The name of the entity type.
        entity_type: String,
        /// The group.
        group: GroupId,
        /// The cause.
        reason: String,
    },
    /// An index does not have all entities yet, because it is new. Try again later.
    #[error(
        "cannot use an index of `{}` yet: group {group} has built it for {done} entities{}",
        label(.entity_type),
        .obstacle.as_ref().map(|why| format!("; {why}")).unwrap_or_default()
    )]
    Building {
        /// The name of the entity type.
        entity_type: String,
        /// The group that lacks entities.
        group: GroupId,
        /// The number of its entities that are in the index.
        done: u64,
        /// Why the group does not get on, if it waits or an entity has failed.
        obstacle: Option<String>,
    },
    /// An entry of an index is no value of its type, for example because a newer program has stored a new variant.
    #[error("cannot decode a value in the index `{index}` of `{}`: its type has changed; if it has a new variant, deploy the program with that variant, or else give the index a new name", label(.entity_type))]
    Unreadable {
        /// The name of the entity type.
        entity_type: String,
        /// The name of the index.
        index: &'static str,
    },
    /// Entities are [left out](crate::guide::data#changing-an-index) of an index, because their stored values
    /// exceed its limits.
    #[error(
        "cannot use an index of `{}`: it lacks {}, whose values are too long or too many; change these values, or search without such entities with `partial()`",
        label(.entity_type),
        quoted(.ids)
    )]
    #[non_exhaustive]
    Incomplete {
        /// The name of the entity type.
        entity_type: String,
        /// Up to ten such entities of one group. There may be more.
        ids: Vec<EntityId>,
    },
}

/// The stream of [`Entities::ids`](crate::entity::Entities::ids). It ends after an error.
#[must_use = "nothing is read until it is polled"]
pub struct Ids {
    of: Scanner,
    prefix: String,
    ids: BoxStream<'static, Result<EntityId, ScanError>>,
}

impl Ids {
    pub(in crate::entity) fn new(of: Scanner, prefix: String) -> Self {
        Self { ids: of.clone().list(prefix.clone(), Vec::new()), of, prefix }
    }

    /// Begins the listing after this id, which need not exist.
    pub fn after(mut self, id: impl Into<EntityId>) -> Self {
        let from = [id.into().as_str().as_bytes(), &[0]].concat();
        self.ids = self.of.clone().list(self.prefix.clone(), from);
        self
    }

    /// Returns the next id, or `None` after the last one.
    pub async fn next(&mut self) -> Option<Result<EntityId, ScanError>> {
        self.ids.next().await
    }
}

impl Stream for Ids {
    type Item = Result<EntityId, ScanError>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.ids.poll_next_unpin(cx)
    }
}

impl fmt::Debug for Ids {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Ids").field("entity_type", &self.of.name).field("prefix", &self.prefix).finish_non_exhaustive()
    }
}

/// Sends the scans of one entity type.
#[derive(Clone)]
pub(in crate::entity) struct Scanner {
    pub(in crate::entity) router: Arc<Router>,
    pub(in crate::entity) name: Arc<str>,
    pub(in crate::entity) shards: u32,
    /// Whether its questions about one entity pass the calls that wait for this entity.
    pub(in crate::entity) is_urgent: bool,
    /// If set, a listing needs only the group of this entity.
    only: Option<EntityId>,
    /// Whether a look-up accepts an index that entities are left out of.
    pub(super) is_partial: bool,
}

/// The buckets from the first one of a group up to `end`. The group may have given some of them to children.
#[derive(Clone, Copy)]
pub(in crate::entity) struct Part {
    pub(in crate::entity) group: GroupId,
    end: u8,
}

/// A scan with its encoding, which all groups share.
struct Question {
    wanted: Wanted,
    body: Vec<u8>,
}

impl Question {
    /// Returns how many groups may be asked at a time.
    fn groups_at_once(&self) -> usize {
        let keys = match &self.wanted {
            Wanted::Index(range) if range.counts => 0,
            Wanted::Index(IndexRange { limit, .. }) | Wanted::Ids(IdRange { limit, .. }) => *limit,
            _ => return GROUPS_AT_ONCE,
        };
        (ASKED_BYTES_MAX / KEY_BYTES / keys.max(1)).max(1)
    }
}

/// The keys of one group that the caller has not taken yet.
struct Source {
    part: Part,
    keys: std::vec::IntoIter<Vec<u8>>,
    /// How many keys its last page has had, or has counted.
    count: usize,
    /// Its next page.
    next: Option<Wanted>,
}

/// A listing or a look-up that has begun.
struct Merge {
    of: Scanner,
    direction: Direction,
    sources: Vec<Source>,
    /// The first key of each source, with the number of the source.
    firsts: BTreeSet<(Vec<u8>, usize)>,
    /// The sources whose first key is missing in `firsts`.
    behind: Vec<usize>,
}

impl Merge {
    async fn begin(of: Scanner, first: Wanted, direction: Direction) -> Result<Self, ScanError> {
        let sources = of.all_pages(of.for_all_parts(first)).await?;
        Ok(Self { of, direction, firsts: BTreeSet::new(), behind: (0..sources.len()).collect(), sources })
    }

    async fn next(mut self) -> Result<Option<(Vec<u8>, Self)>, ScanError> {
        while let Some(number) = self.behind.pop() {
            let source = &mut self.sources[number];
            if let Some(key) = source.keys.next() {
                self.firsts.insert((key, number));
            } else if let Some(next) = source.next.take() {
                // There are several pages if the group has split meanwhile.
                let mut pages = self.of.pages(source.part, self.of.question(next)).boxed().await?.into_iter();
                pages.next().into_iter().for_each(|first| *source = first);
                let known = self.sources.len();
                self.sources.extend(pages);
                self.behind.extend((known..self.sources.len()).chain([number]));
            }
        }
        let first = if self.direction == Direction::Up { self.firsts.pop_first() } else { self.firsts.pop_last() };
        let Some((key, number)) = first else { return Ok(None) };
        self.behind.push(number);
        Ok(Some((key, self)))
    }
}

impl Scanner {
    pub(in crate::entity) fn new(router: Arc<Router>, name: Arc<str>, shards: u32) -> Self {
        Self { router, name, shards, is_urgent: false, only: None, is_partial: false }
    }

    /// Limits its listings to the group of one entity, if there is an id.
    pub(in crate::entity) fn only(self, id: Option<EntityId>) -> Self {
        Self { only: id, ..self }
    }

    pub(in crate::entity) fn exists(self, id: EntityId) -> BoxFuture<'static, Result<bool, ScanError>> {
        async move {
            match self.ask_about(&id, Wanted::Exists(id.as_str().to_owned())).await {
                Found::Exists(exists) => Ok(exists),
                other => Err(self.error(self.path(&id).group(), other)),
            }
        }
        .boxed()
    }

    fn list(self, prefix: String, from: Vec<u8>) -> BoxStream<'static, Result<EntityId, ScanError>> {
        let keys = self.merged(Wanted::Ids(IdRange { prefix, from, limit: FIRST_PAGE }), Direction::Up);
        keys.map_ok(|id| EntityId::from(&*String::from_utf8_lossy(&id))).boxed()
    }

    /// Returns the keys of all groups in one order. The stream ends after an error.
    pub(in crate::entity) fn merged(
        self,
        first: Wanted,
        direction: Direction,
    ) -> BoxStream<'static, Result<Vec<u8>, ScanError>> {
        Merge::begin(self, first, direction)
            .map_ok(|merge| stream::try_unfold(merge, Merge::next))
            .try_flatten_stream()
            .fuse()
            .boxed()
    }

    /// Counts the entries in a range of an index, until there are `enough`.
    pub(in crate::entity) async fn count(self, range: IndexRange, enough: usize) -> Result<usize, ScanError> {
        let mut open = self.for_all_parts(Wanted::Index(range));
        let mut count = 0;
        while !open.is_empty() && count < enough {
            let sources = self.all_pages(open).await?;
            count += sources.iter().map(|source| source.count).sum::<usize>();
            open = sources.into_iter().filter_map(|source| Some((source.part, self.question(source.next?)))).collect();
        }
        Ok(count.min(enough))
    }

    fn question(&self, wanted: Wanted) -> Arc<Question> {
        let query = Query { shards: self.shards, wanted };
        // A query has only numbers and texts.
        Arc::new(Question { body: encode_transient(&query).unwrap_or_default(), wanted: query.wanted })
    }

    fn for_all_parts(&self, wanted: Wanted) -> Vec<(Part, Arc<Question>)> {
        let question = self.question(wanted);
        self.parts().into_iter().map(|part| (part, question.clone())).collect()
    }

    /// Asks each part for a page. All are asked at once, unless their pages could be too large for that.
    fn all_pages(&self, questions: Vec<(Part, Arc<Question>)>) -> BoxFuture<'_, Result<Vec<Source>, ScanError>> {
        let at_once = questions.first().map_or(1, |(_, question)| question.groups_at_once());
        let pages = stream::iter(questions).map(|(part, question)| self.pages(part, question));
        pages.buffer_unordered(at_once).try_concat().boxed()
    }

    /// Returns a page of each group that has buckets of a part.
    async fn pages(&self, part: Part, question: Arc<Question>) -> Result<Vec<Source>, ScanError> {
        let began = Instant::now();
        let mut answers = self.ask_part(part, &question).await;
        while answers.iter().any(|(_, found)| matches!(found, Found::Building(_))) {
            if let Some(pages) = self.partial_pages(part, &question.wanted, &answers).boxed().await? {
                answers = pages;
                break;
            }
            if began.elapsed() >= BUILDING_WAIT_MAX {
                break;
            }
            sleep(BUILDING_PERIOD).await;
            answers = self.ask_part(part, &question).await;
        }
        let source = |(part, found): (Part, Found)| match (found, &question.wanted) {
            (Found::Ids(IdPage { ids, next }), Wanted::Ids(IdRange { prefix, .. })) => {
                let next =
                    next.map(|from| Wanted::Ids(IdRange { prefix: prefix.clone(), from, limit: u32::MAX as usize }));
                let keys: Vec<_> = ids.into_iter().map(String::into_bytes).collect();
                Ok(Source { part, count: keys.len(), keys: keys.into_iter(), next })
            }
            (Found::Index(IndexPage { keys, count, rest }), Wanted::Index(range)) => {
                let limit = range.limit.saturating_mul(4).min(u32::MAX as usize);
                let next = rest.map(|span| Wanted::Index(IndexRange { span, limit, ..*range }));
                Ok(Source { part, keys: keys.into_iter(), count, next })
            }
            (Found::RunList(RunPage { runs, rest }), Wanted::RunList(filter, _)) => {
                let keys: Vec<_> = runs.iter().map(super::runs::sort_key).collect();
                let next = rest.map(|rest| Wanted::RunList(filter.clone(), rest));
                Ok(Source { part, count: keys.len(), keys: keys.into_iter(), next })
            }
            (other, _) => Err(self.error(part.group, other)),
        };
        answers.into_iter().map(source).collect()
    }

    pub(in crate::entity) fn error(&self, group: GroupId, found: Found) -> ScanError {
        let entity_type = self.name.to_string();
        let reason = match found {
            Found::InDatabase(store) => return ScanError::InDatabase { entity_type, store },
            Found::Building(Build { done, obstacle, .. }) => {
                return ScanError::Building { entity_type, group, done, obstacle };
            }
            Found::Failed(reason) => reason,
            _ => "its leader has answered another question".to_owned(),
        };
        ScanError::Unavailable { entity_type, group, reason }
    }

    /// Returns the groups that may have entities of the type, as far as this node knows them.
    pub(in crate::entity) fn parts(&self) -> Vec<Part> {
        let only = self.only.as_ref().map(|id| self.path(id).home);
        let families = match only {
            Some(home) => Arc::new([home.family].into()),
            None => self.router.scan_routes.families(&self.name, self.shards, self.router.families().unwrap_or(1)),
        };
        let parts = |family| {
            let known: Vec<_> =
                self.router.groups_of(family).iter().map(|it| Part { group: it.group, end: it.buckets.end }).collect();
            // Without a cluster, the request fails.
            if known.is_empty() { vec![Part { group: family, end: BUCKETS }] } else { known }
        };
        let is_needed = |part: &Part| only.is_none_or(|home| (part.group.first()..part.end).contains(&home.bucket));
        families.iter().copied().flat_map(parts).filter(is_needed).collect()
    }

    /// Asks the group of a part, and the groups that have been split off it.
    pub(in crate::entity) async fn ask_all(&self, part: Part, wanted: Wanted) -> Vec<(Part, Found)> {
        self.ask_part(part, &self.question(wanted)).await
    }

    async fn ask_part(&self, Part { group, end }: Part, question: &Question) -> Vec<(Part, Found)> {
        let entity_type = tag(&self.name);
        let mut answers = Vec::with_capacity(1);
        let mut next = Some(group);
        while let Some(group) = next {
            let family = group.family();
            let id = self.router.scan_routes.id_in(entity_type, group.first());
            let path = EntityPath::of(self.router.clone(), family, entity_type, shard_for(family), id);
            let (found, covered) = self.ask(&path, question).await;
            next = group.at(covered).filter(|_| group.first() < covered && covered < end);
            answers.push((Part { group, end: covered.min(end) }, found));
        }
        answers
    }

    /// Asks the group of an entity.
    pub(in crate::entity) async fn ask_about(&self, id: &EntityId, wanted: Wanted) -> Found {
        self.ask(&self.path(id).of_region(), &self.question(wanted)).await.0
    }

    /// Asks the group of an entity. Also returns the bucket after the last one that the answer covers.
    #[cfg(feature = "export")]
    pub(in crate::entity) async fn ask_from(&self, id: &EntityId, wanted: Wanted) -> (Found, u8) {
        self.ask(&self.path(id).of_region(), &self.question(wanted)).await
    }

    pub(in crate::entity) fn path(&self, id: &EntityId) -> EntityPath {
        let mut path = EntityPath::new(self.router.clone(), &self.name, self.shards, id.clone());
        path.is_urgent = self.is_urgent;
        path
    }

    /// Returns the answer of a group, and the bucket after the last one that it covers.
    async fn ask(&self, path: &EntityPath, question: &Question) -> (Found, u8) {
        let why = match path.encoded_order(SCAN, question.body.clone()).await {
            Ok(answer) => return answer,
            // A node of 0.1.0 takes the shard of a scan for a sign that the type has changed.
            Err(AskFailure::Unavailable { reason })
                if matches!(Refusal::from_sentence(&reason), Refusal::Resharded { .. }) =>
            {
                "its leader runs casty 0.1.0; upgrade all nodes".to_owned()
            }
            // The usual text is about a request that may change something.
            Err(AskFailure::Timeout { after }) => format!("the group has not answered within {after:?}"),
            Err(failure) => AskError::<String>::from(failure).to_string(),
        };
        (Found::Failed(why), BUCKETS)
    }
}

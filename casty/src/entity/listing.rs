//! The caller's side of [scans](super::scan): asks the groups of a type, and merges their pages.

use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap};
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt, Stream, StreamExt, TryFutureExt, TryStreamExt};

use super::Router;
use super::handle::EntityPath;
use super::scan::{Found, Query, Wanted, shard_for};
use super::shard::{group_of, id_in, slot_of};
use super::table::{IdPage, IdRange};
use crate::actor::{AskError, AskFailure};
use crate::base::{BUCKETS, EntityId, GroupId, label};
use crate::codec::tag;

/// The number of ids that each group is asked for first. Many callers want only a few.
const FIRST_PAGE: usize = 256;

/// The number of groups that are asked for their first page at a time.
pub(super) const GROUPS_AT_ONCE: usize = 16;

/// Why [`ids`](super::Entities::ids), [`exists`](super::Entities::exists) or [`stuck`](super::Entities::stuck) has failed.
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
}

/// The stream of [`Entities::ids`](super::Entities::ids). It ends after an error.
#[must_use = "nothing is read until it is polled"]
pub struct Ids {
    of: Scanner,
    prefix: String,
    ids: BoxStream<'static, Result<EntityId, ScanError>>,
}

impl Ids {
    pub(super) fn new(of: Scanner, prefix: String) -> Self {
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
pub(super) struct Scanner {
    pub(super) router: Arc<Router>,
    pub(super) name: Arc<str>,
    pub(super) shards: u32,
}

/// The buckets from the first one of a group up to `end`. The group may have given some of them to children.
#[derive(Clone, Copy)]
pub(super) struct Part {
    pub(super) group: GroupId,
    end: u8,
}

/// The ids of one group that the listing has not taken yet.
struct Source {
    part: Part,
    ids: std::vec::IntoIter<String>,
    /// Where its next page begins.
    next: Option<Vec<u8>>,
}

/// A listing that has begun.
struct Merge {
    of: Scanner,
    prefix: String,
    sources: Vec<Source>,
    /// The first id of each source, with the number of the source.
    firsts: BinaryHeap<Reverse<(String, usize)>>,
    /// The sources whose first id is missing in `firsts`.
    behind: Vec<usize>,
}

impl Merge {
    async fn begin(of: Scanner, prefix: String, from: Vec<u8>) -> Result<Self, ScanError> {
        let first = IdRange { prefix: prefix.clone(), from, limit: FIRST_PAGE };
        let pages: Vec<_> = of.parts().into_iter().map(|part| of.clone().pages(part, first.clone()).boxed()).collect();
        let sources = stream::iter(pages).buffered(GROUPS_AT_ONCE).boxed().try_concat().await?;
        Ok(Self { of, prefix, firsts: BinaryHeap::new(), behind: (0..sources.len()).collect(), sources })
    }

    async fn next(mut self) -> Result<Option<(EntityId, Self)>, ScanError> {
        while let Some(number) = self.behind.pop() {
            let source = &mut self.sources[number];
            if let Some(id) = source.ids.next() {
                self.firsts.push(Reverse((id, number)));
            } else if let Some(from) = source.next.take() {
                let range = IdRange { prefix: self.prefix.clone(), from, limit: u32::MAX as usize };
                // There are several pages if the group has split meanwhile.
                let mut pages = self.of.clone().pages(source.part, range).boxed().await?.into_iter();
                pages.next().into_iter().for_each(|first| *source = first);
                let known = self.sources.len();
                self.sources.extend(pages);
                self.behind.extend((known..self.sources.len()).chain([number]));
            }
        }
        let Some(Reverse((id, number))) = self.firsts.pop() else { return Ok(None) };
        self.behind.push(number);
        Ok(Some((id.into(), self)))
    }
}

impl Scanner {
    pub(super) fn exists(self, id: EntityId) -> BoxFuture<'static, Result<bool, ScanError>> {
        async move {
            match self.ask_about(&id, Wanted::Exists(id.as_str().to_owned())).await {
                Found::Exists(exists) => Ok(exists),
                other => Err(self.error(self.path(&id).group(), other)),
            }
        }
        .boxed()
    }

    fn list(self, prefix: String, from: Vec<u8>) -> BoxStream<'static, Result<EntityId, ScanError>> {
        Merge::begin(self, prefix, from)
            .map_ok(|merge| stream::try_unfold(merge, Merge::next))
            .try_flatten_stream()
            .fuse()
            .boxed()
    }

    /// Returns the first ids of a range in each group that has buckets of a part.
    async fn pages(self, part: Part, range: IdRange) -> Result<Vec<Source>, ScanError> {
        let source = |(part, found): (Part, Found)| match found {
            Found::Ids(IdPage { ids, next }) => Ok(Source { part, ids: ids.into_iter(), next }),
            other => Err(self.error(part.group, other)),
        };
        self.ask_all(part, Wanted::Ids(range)).await.into_iter().map(source).collect()
    }

    pub(super) fn error(&self, group: GroupId, found: Found) -> ScanError {
        let entity_type = self.name.to_string();
        let reason = match found {
            Found::InDatabase(store) => return ScanError::InDatabase { entity_type, store },
            Found::Failed(reason) => reason,
            _ => "its leader has answered another question".to_owned(),
        };
        ScanError::Unavailable { entity_type, group, reason }
    }

    /// Returns the groups that may have entities of the type, as far as this node knows them.
    pub(super) fn parts(&self) -> Vec<Part> {
        let family = |shard| group_of(slot_of(&self.name, shard), self.router.families().unwrap_or(1));
        let families: BTreeSet<_> = (0..self.shards).map(family).collect();
        let parts = |family| {
            let known: Vec<_> =
                self.router.groups_of(family).iter().map(|it| Part { group: it.group, end: it.buckets.end }).collect();
            // Without a cluster, the request fails.
            if known.is_empty() { vec![Part { group: family, end: BUCKETS }] } else { known }
        };
        families.into_iter().flat_map(parts).collect()
    }

    /// Asks the group of a part, and the groups that have been split off it.
    pub(super) async fn ask_all(&self, Part { group, end }: Part, wanted: Wanted) -> Vec<(Part, Found)> {
        let (entity_type, mut answers, mut next) = (tag(&self.name), Vec::new(), Some(group));
        while let Some(group) = next {
            let (family, id) = (group.family(), id_in(entity_type, group.first()));
            let path = EntityPath::of(self.router.clone(), family, entity_type, shard_for(family), id);
            let (found, covered) = self.ask(&path, wanted.clone()).await;
            next = group.at(covered).filter(|_| group.first() < covered && covered < end);
            answers.push((Part { group, end: covered.min(end) }, found));
        }
        answers
    }

    /// Asks the group of an entity.
    pub(super) async fn ask_about(&self, id: &EntityId, wanted: Wanted) -> Found {
        self.ask(&self.path(id).of_region(), wanted).await.0
    }

    pub(super) fn path(&self, id: &EntityId) -> EntityPath {
        EntityPath::new(self.router.clone(), &self.name, self.shards, id.clone())
    }

    /// Returns the answer of a group, and the bucket after the last one that it covers.
    async fn ask(&self, path: &EntityPath, wanted: Wanted) -> (Found, u8) {
        let why = match path.order(tag("casty.scan"), &Query { shards: self.shards, wanted }).await {
            Ok(answer) => return answer,
            // A node of 0.1.0 takes the shard of a scan for a sign that the type has changed.
            Err(AskFailure::Unavailable { reason }) if reason.ends_with("look it up again") => {
                "its leader runs casty 0.1.0; upgrade all nodes".to_owned()
            }
            Err(failure) => AskError::<String>::from(failure).to_string(),
        };
        (Found::Failed(why), BUCKETS)
    }
}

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
use super::handle::{EntityPath, group_in};
use super::scan::{Found, Query, Wanted, shard_for};
use super::shard::shard_of;
use super::table::{IdPage, IdRange};
use crate::actor::{AskError, AskFailure};
use crate::base::{EntityId, GroupId, label};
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

/// The ids of one group that the listing has not taken yet.
struct Source {
    group: GroupId,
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
        let pages: Vec<_> =
            of.groups().into_iter().map(|group| of.clone().page(group, first.clone()).boxed()).collect();
        let sources: Vec<_> = stream::iter(pages).buffered(GROUPS_AT_ONCE).boxed().try_collect().await?;
        Ok(Self { of, prefix, firsts: BinaryHeap::new(), behind: (0..sources.len()).collect(), sources })
    }

    async fn next(mut self) -> Result<Option<(EntityId, Self)>, ScanError> {
        while let Some(number) = self.behind.pop() {
            let source = &mut self.sources[number];
            if let Some(id) = source.ids.next() {
                self.firsts.push(Reverse((id, number)));
            } else if let Some(from) = source.next.take() {
                let range = IdRange { prefix: self.prefix.clone(), from, limit: u32::MAX as usize };
                *source = self.of.clone().page(source.group, range).boxed().await?;
                self.behind.push(number);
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
            let group = group_in(&self.router, &self.name, shard_of(id.as_str(), self.shards));
            match self.ask(group, Wanted::Exists(id.as_str().to_owned())).await {
                Found::Exists(exists) => Ok(exists),
                other => Err(self.error(group, other)),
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

    async fn page(self, group: GroupId, range: IdRange) -> Result<Source, ScanError> {
        match self.ask(group, Wanted::Ids(range)).await {
            Found::Ids(IdPage { ids, next }) => Ok(Source { group, ids: ids.into_iter(), next }),
            other => Err(self.error(group, other)),
        }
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

    /// Returns the groups that have shards of the type.
    pub(super) fn groups(&self) -> BTreeSet<GroupId> {
        (0..self.shards).map(|shard| group_in(&self.router, &self.name, shard)).collect()
    }

    pub(super) async fn ask(&self, group: GroupId, wanted: Wanted) -> Found {
        let path = EntityPath::of(self.router.clone(), group, tag(&self.name), shard_for(group), "".into());
        match path.order(tag("casty.scan"), &Query { shards: self.shards, wanted }).await {
            Ok(found) => found,
            // A node of 0.1.0 takes the shard of a scan for a sign that the type has changed.
            Err(AskFailure::Unavailable { reason }) if reason.ends_with("look it up again") => {
                Found::Failed("its leader runs casty 0.1.0; upgrade all nodes".to_owned())
            }
            Err(failure) => Found::Failed(AskError::<String>::from(failure).to_string()),
        }
    }
}

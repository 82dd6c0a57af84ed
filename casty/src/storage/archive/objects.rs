//! Reads and writes the objects of an open archive, each call with a deadline.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{BoxFuture, ready};
use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt, StreamExt, TryStreamExt};
use tokio::time::timeout;

use super::content::Item;
use super::name::{Head, Name, Place};
use super::{ArchiveError, ArchiveKey, seal};
use crate::codec::decode;
use crate::codec::own::encode;

/// How many objects are fetched at a time. Most points are small, so a restore would mostly wait for round trips.
const FETCHED_OBJECTS_MAX: usize = 8;

/// How many objects are deleted at a time. Not every compatible store can delete in bulk.
pub(super) const DELETED_OBJECTS_MAX: usize = 32;

/// A listing may take as long as this many other calls.
const LISTING_CALLS: u32 = 10;

pub(super) type OnProgress = Arc<dyn Fn(u64, u64) + Send + Sync>;

pub(super) type OnRetry = Arc<dyn Fn(&ArchiveError) + Send + Sync>;

pub(crate) type Call<'a, T> = BoxFuture<'a, Result<T, ArchiveError>>;

/// The point or base to which an object belongs, its path, and its items.
type Object = (Head, String, Vec<Item>);

/// A place for objects. It needs neither locks nor conditional writes, because a name always has the same content.
pub(crate) trait Store: Send + Sync + 'static {
    /// Stores an object whole or not at all. It is durable when this succeeds.
    fn put(&self, path: String, object: Bytes) -> Call<'_, ()>;

    fn get(&self, path: String) -> Call<'_, Option<Bytes>>;

    /// Returns the paths of all objects below a folder. The empty name stands for the whole archive.
    /// It may leave out the paths up to `after`.
    fn list(&self, folder: String, after: Option<String>) -> Call<'_, Vec<String>>;

    /// Succeeds also if there is no such object.
    fn delete(&self, path: String) -> Call<'_, ()>;

    /// Returns whether the store would keep the bytes of this object after its deletion.
    fn keeps_versions(&self, _path: String) -> Call<'_, bool> {
        ready(Ok(false)).boxed()
    }

    /// Returns how long a call repeats its requests.
    fn trouble_max(&self) -> Duration {
        Duration::ZERO
    }
}

#[derive(Clone)]
pub(crate) struct Objects {
    pub(super) store: Arc<dyn Store>,
    pub(super) keys: Arc<[ArchiveKey]>,
    pub(super) patience: Duration,
    pub(super) on_progress: OnProgress,
}

impl Objects {
    /// Returns the id of the key that writes.
    pub(crate) fn key(&self) -> Option<u32> {
        self.keys.first().map(ArchiveKey::id)
    }

    /// Returns the object that has these items. This takes milliseconds.
    pub(crate) fn seal(&self, path: &str, items: &[Item]) -> Result<Bytes, ArchiveError> {
        seal::seal(path, encode(&items).map_err(ArchiveError::unavailable)?, self.keys.first())
    }

    pub(crate) async fn put(&self, path: &str, object: Bytes) -> Result<(), ArchiveError> {
        within(self.patience, self.store.put(path.to_owned(), object)).await
    }

    pub(crate) async fn get(&self, path: &str) -> Result<Vec<Item>, ArchiveError> {
        let object = within(self.patience, self.store.get(path.to_owned())).await?;
        let object = object.ok_or_else(|| ArchiveError::Missing { object: path.to_owned() })?;
        decode(&seal::open(path, &object, &self.keys)?).map_err(|error| ArchiveError::damaged(path, error))
    }

    /// Reads all objects of these points and bases in their order.
    pub(crate) fn read<'a>(
        &'a self,
        place: &'a Place,
        heads: Vec<Head>,
    ) -> BoxStream<'a, Result<Object, ArchiveError>> {
        let all = heads.iter().map(|head| u64::from(head.parts) + 1).sum();
        let mut done = 0;
        let count = move |object| {
            done += 1;
            (self.on_progress)(done, all);
            object
        };
        let paths = heads.into_iter().flat_map(move |head| head.objects().map(move |name| (head, place.path(name))));
        let get = move |(head, path): (Head, String)| {
            async move { self.get(&path).await.map(|items| (head, path, items)) }.boxed()
        };
        stream::iter(paths).map(get).buffered(FETCHED_OBJECTS_MAX).map(count).boxed()
    }

    pub(super) async fn list(&self, folder: &str, after: Option<String>) -> Result<Vec<String>, ArchiveError> {
        within(LISTING_CALLS * self.patience, self.store.list(folder.to_owned(), after)).await
    }

    /// Deletes objects. The bases go first, in their order, so that no object is missed meanwhile.
    pub(crate) async fn delete(&self, place: &Place, names: &[Name]) -> Result<(), ArchiveError> {
        let delete = |name: Name| within(self.patience, self.store.delete(place.path(name)));
        let (bases, others): (Vec<Name>, Vec<Name>) = names.iter().partition(|name| name.is_base());
        for base in bases {
            delete(base).await?;
        }
        stream::iter(others).map(delete).buffer_unordered(DELETED_OBJECTS_MAX).try_collect().await
    }

    pub(crate) async fn keeps_versions(&self, path: &str) -> Result<bool, ArchiveError> {
        within(self.patience, self.store.keeps_versions(path.to_owned())).await
    }
}

async fn within<T>(patience: Duration, call: Call<'_, T>) -> Result<T, ArchiveError> {
    let silent = |_| ArchiveError::unavailable(format_args!("it has not answered within {patience:?}"));
    timeout(patience, call).await.map_err(silent)?
}

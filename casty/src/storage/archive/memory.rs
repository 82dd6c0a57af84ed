//! An archive in memory that can fail, for simulations and for tests on a paused clock.

use std::collections::BTreeMap;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use parking_lot::{Mutex, MutexGuard};

use super::catalog::Catalog;
use super::name::Place;
use super::objects::{Call, Store};
use super::{Archive, ArchiveError};

type Stored = BTreeMap<String, Bytes>;

/// How the store treats the calls that begin.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Condition {
    /// Each call succeeds at once.
    #[default]
    Works,
    /// Each answer takes this long.
    Slow(Duration),
    /// Each call fails without an effect.
    Fails,
    /// Each deletion fails without an effect, and the other calls succeed.
    RefusesDeletes,
    /// A change takes effect, and its caller gets an error.
    LosesAnswers,
    /// No call ends. The changes take effect when the condition ends, also if their callers have died.
    Hangs,
}

/// The objects, and the faults of their store.
#[derive(Debug, Default)]
pub struct MemoryStore {
    objects: Mutex<Stored>,
    condition: Mutex<Condition>,
    late: Mutex<Vec<(String, Option<Bytes>)>>,
}

impl MemoryStore {
    /// Returns an archive in this store, for which each node keeps so many bytes of entries.
    pub fn archive(self: &Arc<Self>, log_bytes: u64) -> Archive {
        let mut archive = Archive::new("memory");
        archive.store = Some(self.clone());
        archive.pace.log_bytes = log_bytes;
        archive
    }

    /// Removes the objects whose paths contain a text.
    pub fn remove(&self, text: &str) {
        self.objects().retain(|path, _| !path.contains(text));
    }

    pub(crate) fn objects(&self) -> MutexGuard<'_, Stored> {
        self.objects.lock()
    }

    /// Returns what a listing would show now.
    pub(crate) fn catalog(&self) -> Catalog {
        Catalog::of(self.objects().keys().filter_map(|path| Place::parse(path)))
    }

    /// Sets how the next calls are treated.
    pub fn set(&self, condition: Condition) {
        *self.condition.lock() = condition;
        for (path, object) in self.late.lock().drain(..) {
            self.apply(path, object);
        }
    }

    fn apply(&self, path: String, object: Option<Bytes>) {
        match object {
            Some(object) => self.objects().insert(path, object),
            None => self.objects().remove(&path),
        };
    }

    async fn change(&self, path: String, object: Option<Bytes>) -> Result<(), ArchiveError> {
        let condition = *self.condition.lock();
        match condition {
            Condition::Hangs => self.late.lock().push((path, object)),
            Condition::RefusesDeletes if object.is_none() => {
                return Err(ArchiveError::unavailable("it deletes nothing"));
            }
            Condition::Fails => {}
            Condition::Works | Condition::Slow(_) | Condition::RefusesDeletes | Condition::LosesAnswers => {
                self.apply(path, object)
            }
        }
        self.answer(()).await
    }

    async fn answer<T>(&self, value: T) -> Result<T, ArchiveError> {
        let condition = *self.condition.lock();
        match condition {
            Condition::Works | Condition::RefusesDeletes => {}
            Condition::Slow(delay) => tokio::time::sleep(delay).await,
            Condition::Fails | Condition::LosesAnswers => return Err(ArchiveError::unavailable("it fails")),
            Condition::Hangs => pending().await,
        }
        Ok(value)
    }
}

impl Store for MemoryStore {
    fn put(&self, path: String, object: Bytes) -> Call<'_, ()> {
        self.change(path, Some(object)).boxed()
    }

    fn get(&self, path: String) -> Call<'_, Option<Bytes>> {
        self.answer(self.objects().get(&path).cloned()).boxed()
    }

    fn list(&self, folder: String, after: Option<String>) -> Call<'_, Vec<String>> {
        let prefix = if folder.is_empty() { folder } else { folder + "/" };
        let is_listed = |path: &&String| path.starts_with(&prefix) && Some(*path) > after.as_ref();
        self.answer(self.objects().keys().filter(is_listed).cloned().collect()).boxed()
    }

    fn delete(&self, path: String) -> Call<'_, ()> {
        self.change(path, None).boxed()
    }
}

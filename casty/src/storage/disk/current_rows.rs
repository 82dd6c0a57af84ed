//! The view of the rows that all reads share between two commits. Opening a view takes almost as long as finding a row in it.

use std::sync::Arc;

use parking_lot::Mutex;
use redb::{Database, ReadableDatabase};

use super::rows::{ROWS, RowsView};

#[derive(Default)]
pub(super) struct CurrentRows(Mutex<Shared>);

#[derive(Default)]
struct Shared {
    commits: u64,
    is_committing: bool,
    view: Option<Arc<RowsView>>,
}

impl CurrentRows {
    /// Returns a view with all commits that any other read has seen.
    pub(super) fn view(&self, database: &Database) -> Result<Arc<RowsView>, redb::Error> {
        self.shared_or(&|| Ok(database.begin_read()?.open_table(ROWS)?))
    }

    fn shared_or(&self, open: &dyn Fn() -> Result<RowsView, redb::Error>) -> Result<Arc<RowsView>, redb::Error> {
        let shared = self.0.lock();
        if let Some(view) = &shared.view {
            return Ok(view.clone());
        }
        let commits = shared.commits;
        // Opening may read the disk, and the writer must not wait for that.
        drop(shared);
        let view = Arc::new(open()?);
        let mut shared = self.0.lock();
        // The view may lack a commit that is under way, or has ended meanwhile. Only this read has begun before that commit's end.
        if shared.commits == commits && !shared.is_committing {
            shared.view = Some(view.clone());
        }
        Ok(view)
    }

    /// Runs a commit. Meanwhile no view is shared, because a read of another table can see the commit before it returns.
    pub(super) fn commit<T>(&self, commit: impl FnOnce() -> T) -> T {
        let mut shared = self.0.lock();
        shared.is_committing = true;
        shared.view = None;
        drop(shared);
        let result = commit();
        let mut shared = self.0.lock();
        shared.is_committing = false;
        shared.commits += 1;
        result
    }
}

#[cfg(test)]
mod tests {
    use redb::backends::InMemoryBackend;

    use super::super::rows::{self, Generation};
    use super::*;
    use crate::base::GroupId;

    const GENERATION: Generation = Generation { group: GroupId(1), number: 1 };

    #[test]
    fn a_view_is_shared_until_a_commit_and_never_if_one_has_overtaken_it() {
        let database = Database::builder().create_with_backend(InMemoryBackend::new()).unwrap();
        let current = CurrentRows::default();
        let store = |value: &[u8]| {
            let write = database.begin_write().unwrap();
            rows::put(&mut write.open_table(ROWS).unwrap(), GENERATION, b"key", value).unwrap();
            write.commit().unwrap();
        };
        let put = |value: &[u8]| current.commit(|| store(value));
        let get = || rows::get(&current.view(&database).unwrap(), GENERATION, b"key").unwrap().unwrap();

        put(b"first");
        assert!(Arc::ptr_eq(&current.view(&database).unwrap(), &current.view(&database).unwrap()));
        put(b"second");
        let overtaken = || {
            let view = database.begin_read()?.open_table(ROWS)?;
            put(b"third");
            Ok(view)
        };
        current.shared_or(&overtaken).unwrap();
        assert_eq!(get(), &b"third"[..]);
        current.commit(|| {
            assert_eq!(get(), &b"third"[..]);
            store(b"fourth");
            assert_eq!(get(), &b"fourth"[..]);
        });
    }
}

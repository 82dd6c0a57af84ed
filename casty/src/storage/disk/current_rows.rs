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
    view: Option<Arc<RowsView>>,
}

impl CurrentRows {
    /// Returns a view with all commits that have been [reported](Self::committed).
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
        // The view may lack a commit that has ended meanwhile. Only this read has begun before that commit.
        if shared.commits == commits {
            shared.view = Some(view.clone());
        }
        Ok(view)
    }

    /// Ends the shared view after a commit. This has to happen before the changes of that commit leave the memory.
    pub(super) fn committed(&self) {
        let mut shared = self.0.lock();
        shared.commits += 1;
        shared.view = None;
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
        let put = |value: &[u8]| {
            let write = database.begin_write().unwrap();
            rows::put(&mut write.open_table(ROWS).unwrap(), GENERATION, b"key", value).unwrap();
            write.commit().unwrap();
            current.committed();
        };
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
    }
}

//! Clusters whose nodes share an external store.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use casty::actor::{FromId, Registered};
use casty::prelude::*;
use casty::state::Persistent;
use casty::storage::{EntityKey, EntityStore, MemoryEntityStore, PostgresStore, SqliteStore, StoredEntity};
use casty_tests::cluster::Cluster;
use casty_tests::gates::Gate;
use casty_tests::postgres::Postgres;
use casty_tests::rows::{Rows, Way};
use tempfile::TempDir;
use tokio::task::spawn_blocking;

pub(crate) type Store = Arc<dyn EntityStore>;

/// Creates a store in memory.
pub(crate) async fn memory() -> Option<((), Store)> {
    Some(((), Arc::new(MemoryEntityStore::new())))
}

/// Creates a store in a SQLite file.
pub(crate) async fn sqlite() -> Option<(TempDir, Store)> {
    let folder = TempDir::new().unwrap();
    let store = SqliteStore::open(folder.path().join("entities.sqlite")).await.unwrap();
    Some((folder, Arc::new(store)))
}

/// Starts a PostgreSQL server and connects a store to it. Returns `None` if PostgreSQL is not available.
pub(crate) async fn postgres() -> Option<(Postgres, Store)> {
    let server = spawn_blocking(Postgres::start).await.unwrap()?;
    let store = PostgresStore::connect(&server.settings()).await.unwrap();
    Some((server, Arc::new(store)))
}

/// The name of the store in the cluster.
pub(crate) const LEDGER: &str = "ledger";

/// A cluster whose nodes share one store. `ways` controls the connection of each node to the store.
pub(crate) struct Setup {
    pub(crate) cluster: Cluster,
    pub(crate) ways: Vec<Rows>,
    pub(crate) store: Store,
}

impl Setup {
    /// Starts three nodes.
    pub(crate) async fn start(store: Store) -> Self {
        let (ways, next) = ([(); 3].map(|()| Rows::to(store.clone())).to_vec(), AtomicUsize::new(0));
        let way = || ways[next.fetch_add(1, Ordering::Relaxed)].clone();
        let cluster = Cluster::start_with(ways.len(), |config| config.entity_store(LEDGER, way())).await;
        Self { cluster, ways, store }
    }

    /// Starts three nodes with a store in memory.
    pub(crate) async fn in_memory() -> Self {
        Self::start(Arc::new(MemoryEntityStore::new())).await
    }

    /// Returns the entities of a type for calls from one node.
    pub(crate) async fn entities<A: Registered + Persistent + FromId>(&self, name: &str, number: usize) -> Entities<A> {
        self.cluster.node(number).entities::<A>(name).stored_in(LEDGER).start().await.unwrap()
    }

    /// Changes how the store behaves for all nodes.
    pub(crate) fn go(&self, way: Way) {
        self.ways.iter().for_each(|rows| rows.go(way));
    }

    /// Returns the number of saves that all nodes have started.
    pub(crate) fn begun(&self) -> u64 {
        self.ways.iter().map(Rows::begun).sum()
    }

    /// Returns the number of saves that all nodes have attempted.
    pub(crate) fn tried(&self) -> u64 {
        self.ways.iter().map(Rows::tried).sum()
    }

    /// Returns how often the row of an entity was saved.
    pub(crate) async fn revision(&self, entity_type: &str, id: &str) -> u64 {
        let key = EntityKey { entity_type: entity_type.into(), id: id.into() };
        self.store.load(&key).await.unwrap().map_or(0, |stored| stored.revision)
    }

    /// Saves the row of an entity again without a change, like another owner would.
    pub(crate) async fn touch(&self, entity_type: &str, id: &str) {
        let key = EntityKey { entity_type: entity_type.into(), id: id.into() };
        let StoredEntity { revision, row } = self.store.load(&key).await.unwrap().unwrap();
        self.store.save(&key, revision, row).await.unwrap();
    }
}

/// A list. `append` returns its length, and the gate counts the appended entries.
#[persistent(entries)]
pub(crate) struct List {
    id: EntityId,
    entries: Vec<u64>,
}

#[actor(name = "stores.List")]
impl List {
    fn new(id: EntityId) -> Self {
        Self { id, entries: Vec::new() }
    }

    #[message]
    fn append(&mut self, n: u64) -> u64 {
        self.entries.push(n);
        Gate::of(self.id.as_str()).enter();
        self.entries.len() as u64
    }

    #[message]
    fn entries(&self) -> Vec<u64> {
        self.entries.clone()
    }
}

//! A write puts only the changed parts of a large field into the log.

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use casty::GroupId;
use casty::prelude::*;
use casty::storage::{
    Change, FrozenRows, LogStore, MemoryLog, MemoryState, Payload, RowBatch, StagedRows, StateStore, Stores,
};
use casty_tests::cluster::{Cluster, DEADLINE, Folders, eventually, ready};
use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

const ELEMENTS: u32 = 2_000;

/// The most bytes of a log entry besides the element.
const OVERHEAD: usize = 1 << 10;

#[message]
#[derive(Clone, Debug, PartialEq)]
struct Content {
    list: Vec<String>,
    map: BTreeMap<u32, String>,
}

#[persistent]
#[derive(Clone)]
struct Library {
    content: Content,
    text: String,
    hashed: HashMap<u32, u32>,
}

/// Removes the element at a position if `removes`, and then adds `element` there if there is one.
#[message]
#[derive(Clone, Debug)]
struct Edit {
    collection: u8,
    at: u32,
    removes: bool,
    element: Option<String>,
}

#[actor(name = "patches.Library")]
impl Library {
    fn new(_: EntityId) -> Self {
        let element = |number| format!("element {number}");
        let list: Vec<_> = (0..ELEMENTS).map(element).collect();
        let map = (0..ELEMENTS).map(|key| (2 * key, element(key))).collect();
        Self {
            text: list.concat(),
            content: Content { list, map },
            hashed: (0..ELEMENTS).map(|key| (key, 0)).collect(),
        }
    }

    #[handler]
    fn edit(&mut self, edit: Edit) {
        let Edit { collection, at, removes, element } = edit;
        let range = |length: usize| at as usize % length..at as usize % length + usize::from(removes);
        let Content { list, map } = &mut self.content;
        match (collection, element) {
            (0, element) => drop(list.splice(range(list.len()), element)),
            (1, element) => self.text.replace_range(range(self.text.len()), &element.unwrap_or_default()),
            (_, Some(element)) => drop(map.insert(at % (2 * ELEMENTS), element)),
            (_, None) => drop(map.remove(&(at % (2 * ELEMENTS)))),
        }
    }

    #[message]
    fn count(&mut self, key: u32) {
        *self.hashed.entry(key).or_default() += 1;
    }

    #[message]
    fn all(&self) -> (Content, String, BTreeMap<u32, u32>) {
        (self.content.clone(), self.text.clone(), self.hashed.clone().into_iter().collect())
    }
}

/// An entity, and the state that it should have.
struct Edited {
    entity: EntityRef<Library>,
    group: GroupId,
    expected: Library,
    rng: StdRng,
}

impl Edited {
    /// Creates the entity, whose first write stores all fields.
    async fn through(libraries: &Entities<Library>, id: &str) -> Self {
        let (entity, group, expected) = (libraries.entity(id), libraries.group_of(id), Library::new(id.into()));
        let mut edited = Self { entity, group, expected, rng: StdRng::seed_from_u64(44) };
        edited.count().await;
        edited
    }

    /// Makes a random edit, and returns the size of its element.
    async fn edit(&mut self) -> usize {
        let rng = &mut self.rng;
        let element = rng.random_bool(0.7).then(|| "x".repeat(1 << rng.random_range(0..12)));
        let (removes, bytes) = (element.is_none() || rng.random(), element.as_ref().map_or(0, String::len));
        let edit = Edit { collection: rng.random_range(0..3), at: rng.random(), removes, element };
        self.expected.edit(edit.clone());
        self.entity.edit(edit).timeout(DEADLINE).await.unwrap();
        bytes
    }

    async fn count(&mut self) {
        let key = self.rng.random_range(0..ELEMENTS);
        self.expected.count(key);
        self.entity.count(key).timeout(DEADLINE).await.unwrap();
    }

    async fn check(&self) {
        assert!(self.entity.all().timeout(DEADLINE).await.unwrap() == self.expected.all(), "the state differs");
    }
}

/// Stores in memory that a test can look into.
#[derive(Default)]
struct Open {
    logs: Mutex<BTreeMap<GroupId, Arc<MemoryLog>>>,
    tables: Mutex<BTreeMap<GroupId, Arc<MemoryState>>>,
}

/// A table that does not change rows in place, like one that was written for 0.1.0.
struct Table(Arc<MemoryState>);

impl Stores for Open {
    fn log(&self, group: GroupId) -> io::Result<Arc<dyn LogStore>> {
        Ok(self.logs.lock().entry(group).or_default().clone())
    }

    fn state(&self, group: GroupId) -> io::Result<Box<dyn StateStore>> {
        Ok(Box::new(Table(self.tables.lock().entry(group).or_default().clone())))
    }
}

impl StateStore for Table {
    fn get(&self, key: &[u8]) -> io::Result<Option<Bytes>> {
        self.0.get(key)
    }

    fn write(&self, batch: &[Change<'_>]) -> io::Result<()> {
        self.0.write(batch)
    }

    fn freeze(&self) -> io::Result<FrozenRows> {
        self.0.freeze()
    }

    fn stage(&self) -> io::Result<Box<dyn StagedRows>> {
        self.0.stage()
    }
}

impl Open {
    /// Returns the last command in the log of a group.
    fn last_command(&self, group: GroupId) -> Bytes {
        let log = self.logs.lock()[&group].clone();
        let last = log.bounds().unwrap().last.unwrap().index;
        match log.read(last..last + 1, u64::MAX).unwrap().remove(0).payload {
            Payload::Command(command) => command,
            other => panic!("the last entry is no command: {other:?}"),
        }
    }

    fn rows(&self, group: GroupId) -> RowBatch {
        self.tables.lock()[&group].all_rows().unwrap()
    }
}

async fn open_cluster(level_max: u16) -> (Cluster, [Arc<Open>; 3]) {
    let (stores, next) = (<[Arc<Open>; 3]>::default(), AtomicUsize::new(0));
    let of_next = || stores[next.fetch_add(1, Ordering::Relaxed)].clone();
    let cluster = Cluster::start_with(3, |config| config.stores(of_next()).level_max(level_max)).await;
    reached(&cluster, level_max).await;
    (cluster, stores)
}

async fn reached(cluster: &Cluster, level: u16) {
    eventually(DEADLINE, "the level is reached", || cluster.live().all(|(_, node)| node.level() == level)).await;
}

#[tokio::test(start_paused = true)]
async fn each_edit_logs_its_element_also_on_the_next_leader_and_the_replicas_stay_equal() {
    let (mut cluster, stores) = open_cluster(1).await;
    let libraries = cluster.entities::<Library>("library").await.remove(0);
    let mut edited = Edited::through(&libraries, &cluster.ids_led_by(1, &libraries, "one").next().unwrap()).await;
    let group = edited.group;
    for round in 0..2 {
        for number in 0..60 {
            let element = edited.edit().await;
            cluster.quiet().await;
            let logged = stores[0].last_command(group).len();
            assert!(logged <= element + OVERHEAD, "edit {number} of round {round}: {logged} bytes for {element}");
            assert!(cluster.live().all(|(node, _)| stores[node].rows(group) == stores[0].rows(group)), "edit {number}");
        }
        // After a load, the hash map has another order than the stored one.
        edited.count().await;
        edited.check().await;
        if round == 0 {
            cluster.crash(1);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn at_level_0_the_log_has_whole_fields_in_the_batches_of_the_first_releases() {
    let (cluster, stores) = open_cluster(0).await;
    let mut edited = Edited::through(&cluster.entities("library").await[0], "one").await;
    edited.count().await;
    cluster.quiet().await;
    let command = stores[0].last_command(edited.group);
    assert!(command[0] == 0 && command.len() > 2 * ELEMENTS as usize, "kind {}, {} bytes", command[0], command.len());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_state_survives_a_rise_of_the_level_and_restarts_of_a_single_node() {
    let folders = Folders::new(1);
    let mut cluster = Cluster::start_in_with(&folders, |config| config.level_max(0)).await;
    let mut edited = Edited::through(&cluster.entities("library").await[0], "one").await;
    for _ in 0..3 {
        for _ in 0..20 {
            edited.edit().await;
            edited.count().await;
        }
        cluster.stop().await;
        cluster.begin_restart_with(&folders, [0], |config| config.level_after(std::time::Duration::ZERO)).await;
        ready(cluster.node(0)).await;
        edited.entity = cluster.entities("library").await[0].entity("one");
        edited.check().await;
        reached(&cluster, casty_tests::cluster::NEWEST_LEVEL).await;
    }
}

//! The content of a backup, and how its copy relates to the original.

use std::sync::Arc;

use casty::admin::{ClusterBackup, RecoverError, inspect, recover, recover_as};
use casty::base::BoxError;
use casty::durable::When;
use casty::machine::StateMachine;
use casty::prelude::*;
use casty::storage::MemoryEntityStore;
use casty_tests::bank::*;
use casty_tests::cluster::{Cluster, DEADLINE, Folders, config, eventually, node};
use casty_tests::gates::Gate;
use futures_util::TryStreamExt;
use futures_util::future::join_all;
use parking_lot::Mutex;
use tempfile::TempDir;

use super::{accounts, balance, config_in, restored, started};

/// Its snapshot needs several parts.
#[derive(Default)]
struct Scroll(Vec<u8>);

const SCROLL_BYTES: usize = 1_200_000;

impl StateMachine for Scroll {
    type Command = usize;
    type Output = ();

    fn apply(&mut self, bytes: usize) {
        self.0.resize(bytes, 7);
    }

    fn snapshot(&self) -> Result<Vec<u8>, BoxError> {
        Ok(self.0.clone())
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), BoxError> {
        self.0 = snapshot.to_vec();
        Ok(())
    }
}

#[persistent]
struct Note {
    text: String,
}

#[actor(name = "backups.Note")]
impl Note {
    fn new(_: EntityId) -> Self {
        Self { text: String::new() }
    }

    #[message]
    fn write(&mut self, text: String) {
        self.text = text;
    }

    #[message]
    fn read(&self) -> String {
        self.text.clone()
    }

    #[message]
    fn tear_up(&mut self, ctx: &mut Ctx<Self>) {
        ctx.delete();
    }

    #[message]
    fn ring_soon(&mut self, ctx: &mut Ctx<Self>) {
        ctx.remind("ring", When::now(), Ring);
    }

    #[message]
    fn ring(&mut self, ctx: &mut Ctx<Self>) {
        Gate::of(ctx.id().as_str()).enter();
    }

    #[message]
    fn forward(&mut self, to: String, ctx: &mut Ctx<Self>) {
        ctx.post(&ctx.entity::<Self>("note", to), Ring);
    }
}

async fn notes(node: &Node) -> Entities<Note> {
    node.entities("note").start().await.unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_in_memory_is_backed_up_while_a_node_is_down() {
    let store = MemoryEntityStore::default();
    let mut cluster = Cluster::start_with(3, |config| config.entity_store("database", store.clone())).await;
    let scrolls =
        join_all(cluster.live().map(|(_, node)| node.replicate("scroll", Scroll::default()).into_future())).await;
    scrolls[0].as_ref().unwrap().apply(SCROLL_BYTES).await.unwrap();
    cluster.node(0).entities::<Note>("letter").stored_in("database").start().await.unwrap();
    let original = cluster.entities::<Account>("account").await.remove(0);
    for user in 0..30 {
        original.ask(format!("user-{user}"), Deposit { amount: user }).await.unwrap();
    }
    cluster.replicated(3).await;
    cluster.crash(2);

    let (folder, reports) = (TempDir::new().unwrap(), Arc::new(Mutex::new(Vec::new())));
    let (path, seen) = (folder.path().join("new/today"), reports.clone());
    let backup = cluster.node(1).backup_cluster(&path).on_progress(move |now| seen.lock().push(now)).await.unwrap();
    assert_eq!((backup.groups, &backup.types_in_databases[..]), (1 + 3 + 1, &["letter".to_owned()][..]));
    let last = *reports.lock().last().unwrap();
    assert!((last.groups_done, last.groups) == (5, 5) && last.bytes > SCROLL_BYTES as u64, "{last:?}");
    assert_eq!(ClusterBackup::read(&path).unwrap(), backup);
    let inspection = inspect(&path).unwrap();
    assert!(inspection.to_string().contains("a complete backup of the cluster \"casty\": 5 groups"), "{inspection}");
    assert_eq!(original.ask("user-1", Deposit { amount: 100 }).await, Ok(101));

    let (first, _folder) = restored(&path).await;
    let scroll = first.replicate("scroll", Scroll::default()).await.unwrap();
    assert_eq!(scroll.read(|scroll| scroll.0 == [7; SCROLL_BYTES]).await, Ok(true));
    let copy = accounts(&first).await;
    for user in 0..30 {
        assert_eq!(copy.ask(format!("user-{user}"), Deposit { amount: 1 }).await, Ok(user + 1));
    }
    assert_eq!(first.level(), casty_tests::cluster::NEWEST_LEVEL);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_of_one_node_has_the_rows_of_its_file_with_the_changes_in_its_memory() {
    let (folders, backups) = (Folders::new(1), Folders::new(2));
    let mut cluster = Cluster::start_in(&folders).await;
    let original = notes(cluster.node(0)).await;
    // The table of each group needs several parts.
    let long = |number: usize| format!("{number}{}", " ".repeat(70_000));
    for number in 0..40 {
        original.entity(format!("{number:02}")).write(long(number)).await.unwrap();
    }
    cluster.node(0).compact_logs().await.unwrap();
    original.entity("00").write("changed".to_owned()).await.unwrap();
    original.entity("01").write("changed twice".to_owned()).await.unwrap();
    cluster.node(0).backup_cluster(backups.path(0)).await.unwrap();
    original.entity("01").write("changed".to_owned()).await.unwrap();
    original.entity("02").tear_up().await.unwrap();
    original.entity("new").write("changed".to_owned()).await.unwrap();
    cluster.node(0).backup_cluster(backups.path(1)).await.unwrap();

    let check = async |node: &Node| {
        let notes = notes(node).await;
        let ids: Vec<EntityId> = notes.ids("").try_collect().await.unwrap();
        assert!(ids.len() == 40 && !ids.contains(&"02".into()), "{ids:?}");
        for id in ids {
            let text = id.as_str().parse().ok().filter(|number| *number > 1).map_or("changed".to_owned(), long);
            assert!(notes.entity(id.clone()).read().await == Ok(text), "{id}");
        }
    };
    let (first, _folder) = restored(backups.path(1)).await;
    check(&started(config(2, 1).seeds([first.address()])).await).await;
    // The changes that the backups have read are still saved with the next checkpoint.
    cluster.node(0).compact_logs().await.unwrap();
    cluster.stop().await;
    cluster.start_again(&folders, [0]).await;
    check(cluster.node(0)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_runs_beside_the_original_under_another_name_with_its_reminders_held() {
    let (folders, gate) = (Folders::new(3), Gate::of("backups-alarm"));
    let original = started(config(1, 1).cluster_name("live").hold_reminders()).await;
    notes(&original).await.entity("backups-alarm").ring_soon().await.unwrap();
    accounts(&original).await.ask("alice", Deposit { amount: 5 }).await.unwrap();
    original.backup_cluster(folders.path(0)).await.unwrap();

    let from = [folders.path(0).to_owned()];
    let unnamed = recover_as(from.clone(), folders.path(1), "").await;
    assert!(matches!(unnamed, Err(RecoverError::Name { bytes: 0 })), "{unnamed:?}");
    assert_eq!(recover_as(from, folders.path(1), "copy").await.unwrap().cluster, "copy");
    let config = config_in("node-1", folders.path(1));
    assert!(Node::start(config.clone().cluster_name("live")).await.is_err(), "the folder belongs to the copy");
    let copy = started(config.clone().cluster_name("copy").hold_reminders()).await;
    assert_eq!(accounts(&copy).await.ask("alice", Deposit { amount: 1 }).await, Ok(6));
    assert_eq!(balance(&accounts(&original).await, "alice").await, 5);
    // The runner that delivers this later post would have fired the reminder.
    notes(&copy).await.entity("backups-alarm").forward("backups-echo".to_owned()).await.unwrap();
    eventually(DEADLINE, "the post arrives", || Gate::of("backups-echo").entered() > 0).await;
    assert_eq!(gate.entered(), 0);

    copy.shutdown().await;
    let copy = started(config.cluster_name("copy")).await;
    let _notes = notes(&copy).await;
    eventually(DEADLINE, "the reminder fires", || gate.entered() > 0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_with_the_same_name_does_not_mix_with_the_original() {
    let (mut cluster, folders) = (Cluster::start(3).await, Folders::new(2));
    let original = cluster.entities::<Account>("account").await.remove(1);
    original.ask("alice", Deposit { amount: 5 }).await.unwrap();
    cluster.node(0).backup_cluster(folders.path(0)).await.unwrap();
    recover([folders.path(0).to_owned()], folders.path(1)).await.unwrap();

    // The copy has the name of a node of the original, a later incarnation, and the seeds of the original.
    let config = config_in("node-1", folders.path(1)).seeds(cluster.live().map(|(_, node)| node.address()));
    let refused = Node::start(config.clone()).await.unwrap_err();
    assert!(refused.to_string().contains("another process with this name answers"), "{refused}");
    cluster.crash(0);
    let copy = node(config).await;
    assert_eq!(accounts(&copy).await.ask("alice", Deposit { amount: 1 }).await, Ok(6));
    assert_eq!(original.ask("alice", Deposit { amount: 10 }).await, Ok(15));
    assert_eq!(copy.members().len(), 1);
    assert!(cluster.live().all(|(_, node)| node.is_serving() && !node.members().contains(&copy.me())));
}

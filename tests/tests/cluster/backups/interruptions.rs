//! Backups during which nodes and leaders change.

use std::fs;
use std::path::Path;
use std::sync::Once;

use casty::admin::{BackupCluster, ClusterBackup, ClusterBackupError};
use casty::cluster::Kind;
use casty::prelude::*;
use casty_tests::bank::*;
use casty_tests::cluster::{Cluster, DEADLINE, Folders, config, eventually, node, ready, steady};
use casty_tests::gates::Gate;
use casty_tests::load::Load;

use super::{accounts, balance, restored};

/// Returns a backup by node 0. Once it has found the leaders, its frames are held back on these links, each from a node to a node.
fn backup_without(cluster: &Cluster, folder: &Path, links: &[(usize, usize)]) -> BackupCluster {
    let links: Vec<_> = links.iter().map(|(from, to)| (*from, cluster.node(*to).address())).collect();
    let (network, once) = (cluster.network.clone(), Once::new());
    let hold = move |_| once.call_once(|| links.iter().for_each(|(from, to)| network.hold(*from, to, Kind::BACKUP)));
    cluster.node(0).backup_cluster(folder).on_progress(hold)
}

/// Waits until node 1 has stopped its groups, and its answer to node 0 is held back.
async fn stopped(cluster: &Cluster) {
    let coordinator = cluster.node(0).address();
    eventually(DEADLINE, "the groups stop", || cluster.network.has_held(1, &coordinator, Kind::BACKUP)).await;
}

/// Returns an account whose group a node leads.
async fn led_by(cluster: &Cluster, number: usize, accounts: &Entities<Account>) -> String {
    let find = || cluster.ids_led_by(number, accounts, "user").next();
    eventually(DEADLINE, "the node leads a group", || find().is_some()).await;
    find().unwrap()
}

/// Keeps its node alive after the node has handed its groups over.
struct Lingerer;

#[actor]
impl Lingerer {
    async fn on_stop(&mut self) {
        Gate::of("backups-lingerer").pass().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_was_replaced_during_its_hold_does_not_provide_the_state() {
    let (cluster, folders) = (Cluster::start_with(3, steady).await, Folders::new(1));
    let original = cluster.entities::<Account>("account").await.remove(2);
    let (cause, effect) = (led_by(&cluster, 1, &original).await, led_by(&cluster, 2, &original).await);
    let _lingerer = cluster.node(1).spawn(Lingerer).await.unwrap();
    let backup = async {
        let backup = backup_without(&cluster, folders.path(0), &[(1, 0), (0, 2)]).await;
        Gate::of("backups-lingerer").open(1);
        backup.unwrap();
    };
    let replace = async {
        stopped(&cluster).await;
        cluster.node(1).shutdown().await;
    };
    // Only the next leader can commit the cause. Node 2 stops its groups after the effect.
    let write = async {
        stopped(&cluster).await;
        original.ask(&*cause, Deposit { amount: 1 }).await.unwrap();
        original.ask(&*effect, Deposit { amount: 1 }).await.unwrap();
        cluster.network.heal();
    };
    tokio::join!(backup, replace, write);
    let (node, _folder) = restored(folders.path(0)).await;
    let copy = accounts(&node).await;
    assert_eq!((balance(&copy, &cause).await, balance(&copy, &effect).await), (1, 1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn groups_continue_by_themselves_and_a_cancelled_backup_leaves_no_file() {
    let (cluster, folders) = (Cluster::start(3).await, Folders::new(2));
    let original = cluster.entities::<Account>("account").await.remove(1);
    let id = led_by(&cluster, 1, &original).await;
    let meanwhile = async {
        stopped(&cluster).await;
        // Node 1 never learns that the backup has ended.
        cluster.hold(0, 1, Kind::BACKUP);
        let second = cluster.node(0).backup_cluster(folders.path(1)).await;
        assert!(matches!(second, Err(ClusterBackupError::Running)), "{second:?}");
        assert!(ClusterBackup::read(folders.path(0)).is_err());
    };
    tokio::select! {
        result = backup_without(&cluster, folders.path(0), &[(1, 0)]) => unreachable!("{result:?}"),
        () = meanwhile => {}
    }
    assert_eq!(original.ask(id, Deposit { amount: 1 }).await, Ok(1));
    eventually(DEADLINE, "the file is removed", || fs::read_dir(folders.path(0)).unwrap().count() == 0).await;
    cluster.network.heal();
    cluster.node(0).backup_cluster(folders.path(0)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_nodes_back_up_at_the_same_time_and_no_call_fails() {
    let (cluster, folders) = (Cluster::start_with(3, steady).await, Folders::new(3));
    let load = Load::start(&cluster.entities::<Account>("account").await[0], 8);
    eventually(DEADLINE, "the clients write", || load.written() > 50).await;
    let before = load.written();
    let backups = cluster.live().map(|(number, node)| node.backup_cluster(folders.path(number)).into_future());
    futures_util::future::try_join_all(backups).await.unwrap();
    let written = load.finish().await;
    let (node, _folder) = restored(folders.path(2)).await;
    let (copy, mut sum) = (accounts(&node).await, 0);
    for (id, _) in &written {
        sum += balance(&copy, id).await;
    }
    assert!(sum >= before, "{sum} of {before} answered writes");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_older_leader_is_named() {
    let (mut cluster, folders) = (Cluster::empty().await, Folders::new(1));
    cluster.add(node(config(1, 2)).await);
    cluster.add(node(config(2, 2).seeds([cluster.node(0).address()]).level_newest(0)).await);
    ready(cluster.node(0)).await;
    led_by(&cluster, 1, &cluster.entities::<Account>("account").await[0]).await;
    let error = cluster.node(0).backup_cluster(folders.path(0)).await.unwrap_err();
    assert_eq!(error.to_string(), "cannot back up the cluster: node-2 runs casty 0.1.0; upgrade it");
}

//! The documented way to be rid of the bytes of a deleted entity.

use std::fs;
use std::path::Path;

use casty::admin::CompactError;
use casty::prelude::*;
use casty_tests::cluster::{Cluster, DEADLINE, Folders, eventually, ready};

#[persistent]
struct Customer {
    address: String,
}

#[actor(name = "erasure.Customer")]
impl Customer {
    fn new(_: EntityId) -> Self {
        Self { address: String::new() }
    }

    #[message]
    fn move_to(&mut self, address: String) {
        self.address = address;
    }

    #[message]
    fn erase(&mut self, ctx: &mut Ctx<Self>) {
        ctx.delete();
    }
}

/// Returns whether a file in the folder contains the text.
fn has(folder: &Path, text: &str) -> bool {
    let files = fs::read_dir(folder).unwrap().map(|file| fs::read(file.unwrap().path()).unwrap());
    files.into_iter().any(|bytes| String::from_utf8_lossy(&bytes).contains(text))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_that_replace_the_old_ones_after_a_compaction_have_no_byte_of_a_deleted_entity() {
    let (old, new) = (Folders::new(3), Folders::new(3));
    let mut cluster = Cluster::start_in(&old).await;
    let customers = cluster.entities::<Customer>("customer").await.remove(0);
    customers.entity("stays").move_to("1 Kept Street".to_owned()).await.unwrap();
    customers.entity("erased-id").move_to("2 Saved Street".to_owned()).await.unwrap();
    // One address is in the table of each file, and the next only in its log.
    cluster.node(1).compact_logs().await.unwrap();
    customers.entity("erased-id").move_to("3 Logged Street".to_owned()).await.unwrap();
    customers.entity("erased-id").erase().await.unwrap();
    assert!((0..3).any(|number| has(old.path(number), "3 Logged Street")));

    cluster.node(2).compact_logs().await.unwrap();
    for number in 0..3 {
        cluster.take(number).shutdown().await;
        cluster.begin_restart(&new, [number]).await;
        ready(cluster.node(number)).await;
        cluster.settled_on(&[0, 1, 2]).await;
        cluster.replicated(3).await;
    }
    cluster.stop().await;
    for folder in (0..3).map(|number| new.path(number)) {
        assert!(has(folder, "1 Kept Street"));
        assert_eq!(["2 Saved Street", "3 Logged Street", "erased-id"].map(|text| has(folder, text)), [false; 3]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_compaction_names_a_node_that_cannot_take_part() {
    let folders = Folders::new(3);
    let mut cluster = Cluster::start_in(&folders).await;
    cluster.take(2).shutdown().await;
    let failed = cluster.node(0).compact_logs().await.unwrap_err();
    let is_named = matches!(&failed, CompactError::Node { node, .. } if node.as_str() == "node-3");
    assert!(is_named && failed.to_string().contains("unreachable"), "{failed}");

    let earlier = Cluster::start_with(2, |config| config.level_newest(0)).await;
    eventually(DEADLINE, "the nodes know each other", || earlier.node(0).members().len() == 2).await;
    assert!(
        earlier.node(0).compact_logs().await.unwrap_err().to_string().contains("earlier release of casty; upgrade it")
    );
}

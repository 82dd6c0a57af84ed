//! Backups that an operator asks for.

use std::fs;
use std::num::NonZeroUsize;
use std::path::Path;

use casty::admin::ClusterBackup;
use serde_json::json;

use crate::bank::{alone, config};

fn names(folder: &Path) -> Vec<String> {
    let mut names: Vec<_> =
        fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    names
}

#[tokio::test]
async fn a_backup_removes_only_the_old_ones_of_its_cluster() {
    let ((node, accounts, desk), (other, ..)) = tokio::join!(alone(config(1)), alone(config(1).cluster_name("other")));
    accounts.entity("ann").open(1).await.unwrap();
    let folder = desk.folder.path().join("backups");
    let day = |day: u8| format!("2020-01-0{day}T02-00-00Z");
    other.backup_cluster(folder.join(day(1))).await.unwrap();
    for name in [day(2), day(4), "before-the-upgrade".to_owned()] {
        node.backup_cluster(folder.join(name)).await.unwrap();
    }
    // A crash has cut the first off. A later release has written the second.
    [3, 5].into_iter().for_each(|number| fs::create_dir(folder.join(day(number))).unwrap());
    fs::write(folder.join(day(5)).join("cluster.manifest"), "unknown").unwrap();
    other.backup_cluster(folder.join("2999-01-01T00-00-00Z")).await.unwrap();

    desk.admin.backups(&folder, NonZeroUsize::new(2));
    let name = desk.post("backup", json!({})).await.json()["name"].as_str().unwrap().to_owned();
    let backup = desk.until("cluster", |report| report["backup"]["state"] != "running").await["backup"].clone();
    assert!(
        backup["state"] == "done" && backup["name"] == name && backup["groups_done"] == backup["groups"],
        "{backup}"
    );
    assert_eq!(backup["bytes"], ClusterBackup::read(folder.join(&name)).unwrap().bytes);
    assert_eq!(
        names(&folder),
        [day(1), day(4), day(5), name, "2999-01-01T00-00-00Z".to_owned(), "before-the-upgrade".to_owned()]
    );
}

#[tokio::test]
async fn a_backup_that_fails_says_why() {
    let (_node, _, desk) = alone(config(1)).await;
    desk.admin.backups(desk.folder.path().join("tokens"), None);
    assert_eq!(desk.post("backup", json!({})).await.status, 202);
    let backup = desk.until("cluster", |report| report["backup"]["state"] != "running").await["backup"].clone();
    assert!(backup["state"] == "failed" && backup["error"].as_str().unwrap().starts_with("cannot "), "{backup}");
}

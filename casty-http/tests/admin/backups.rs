//! Backups that an operator asks for.

use std::fs;
use std::io::{self, BufRead, BufReader, Read};
use std::num::NonZeroUsize;
use std::path::Path;

use casty::admin::{ClusterBackup, Recover};
use serde_json::{Value, json};

use crate::bank::{Desk, alone, config};
use crate::client::eventually;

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

/// Stores the files of a download in a folder.
fn unpack(mut answer: &[u8], folder: &Path) {
    fs::create_dir(folder).unwrap();
    while let Some(end) = answer.iter().position(|byte| *byte == b'\n') {
        let line: Value = serde_json::from_slice(&answer[..end]).unwrap();
        answer = &answer[end + 1..];
        if let Some(name) = line["file"].as_str() {
            let (file, rest) = answer.split_at(line["bytes"].as_u64().unwrap() as usize);
            fs::write(folder.join(name), file).unwrap();
            answer = rest;
        }
    }
}

#[tokio::test]
async fn a_download_from_a_node_without_a_folder_is_restored_under_a_new_name() {
    let (_node, accounts, desk) = alone(config(1)).await;
    accounts.entity("ann").open(1).await.unwrap();
    let (status, answer) = desk.download("download-backup", Some(("application/json", Vec::new()))).await;
    let copy = desk.folder.path().join("copy");
    unpack(&answer, &copy);
    let backup = ClusterBackup::verify(&copy).unwrap();
    assert_eq!((status, &*backup.cluster), (200, "casty"));
    desk.until("cluster", |report| report["last_backup"]["bytes"] == backup.bytes).await;

    let folder = desk.folder.path().join("restored");
    let recovered = Recover::new([copy.clone()], &folder).node_id("node-7").await.unwrap();
    assert_eq!(recovered.recovery.node.as_str(), "node-7");
    let (_restored, accounts, desk) = alone(config(7).data_dir(&folder)).await;
    assert_eq!(accounts.entity("ann").card_number().await.unwrap(), "4111-1111");
    let report = desk.until("cluster", |report| report["health"]["status"] == "ok").await;
    assert_eq!(report["health"]["headline"], "The only node is up.");

    let file = copy.join(ClusterBackup::FILES[0]);
    let mut bytes = fs::read(&file).unwrap();
    let places: Vec<_> = (0..bytes.len() - 9).filter(|at| bytes[*at..].starts_with(b"4111-1111")).collect();
    for at in places {
        bytes[at] = b'5';
    }
    fs::write(file, bytes).unwrap();
    assert!(ClusterBackup::read(&copy).is_ok());
    assert!(ClusterBackup::verify(&copy).unwrap_err().to_string().contains("damaged"));
}

/// Begins a download that needs a confirmation. Returns its receipt, and the rest of its answer.
async fn begin_download(desk: &Desk) -> (Value, impl Read + Send + use<>) {
    let address = desk.address;
    let begin = move || {
        let agent = ureq::Agent::config_builder().proxy(None).build().new_agent();
        let request = agent.post(format!("http://{address}/api/v1/download-backup?confirm=true"));
        let request =
            request.content_type("application/json").header("authorization", "Bearer export-0123456789abcdef");
        // A node refuses a second backup in the same second.
        let mut answer = BufReader::new(request.send("{}").ok()?.into_body().into_reader());
        let mut lines = (&mut answer).lines().map(|line| serde_json::from_str::<Value>(&line.unwrap()).unwrap());
        let receipt = lines.find_map(|line| line.get("receipt").cloned()).unwrap();
        Some((receipt, answer))
    };
    eventually(async || tokio::task::spawn_blocking(begin).await.unwrap()).await
}

#[tokio::test]
async fn a_download_counts_and_displaces_older_backups_only_when_its_copy_is_confirmed() {
    let (node, _, desk) = alone(config(1)).await;
    let folder = desk.folder.path().join("backups");
    let old = "2020-01-01T02-00-00Z";
    node.backup_cluster(folder.join(old)).await.unwrap();
    desk.admin.backups(&folder, NonZeroUsize::new(1));
    let has_failed = |report: &Value| report["health"]["findings"][0]["kind"] == "backup_failed";
    for _ in 0..2 {
        let (receipt, answer) = begin_download(&desk).await;
        drop(answer);
        let report = desk.until("cluster", |report| report["backup"]["state"] == "failed" && has_failed(report)).await;
        assert_eq!(report["last_backup"]["name"], old);
        assert_eq!(names(&folder), [old, "uncopied"]);
        assert_eq!(names(&folder.join("uncopied")), [receipt["name"].as_str().unwrap()]);
    }
    let (_restarted, _, later) = alone(config(1)).await;
    later.admin.backups(&folder, None);
    assert_eq!(later.until("cluster", has_failed).await["last_backup"]["name"], old);

    let (receipt, mut answer) = begin_download(&desk).await;
    let mut future = receipt.clone();
    future["time_ms"] = json!(u64::MAX);
    assert_eq!(desk.post("backup-copy", json!({ "verified": future })).await.status, 409);
    assert_eq!(desk.post("backup-copy", json!({ "verified": receipt })).await.status, 202);
    tokio::task::spawn_blocking(move || io::copy(&mut answer, &mut io::sink())).await.unwrap().unwrap();
    assert_eq!(names(&folder), [receipt["name"].as_str().unwrap()]);
    assert_eq!(desk.until("cluster", |report| report["health"]["status"] == "ok").await["last_backup"], receipt);

    desk.post("backup-copy", json!({ "failed": "the mount is gone" })).await;
    assert!(desk.until("cluster", has_failed).await["health"].to_string().contains("the mount is gone"));
}

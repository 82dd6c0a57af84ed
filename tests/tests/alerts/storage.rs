//! Disks, backups and archives that fail.

use std::fs;
use std::process::Command;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use casty::archive::{Condition, MemoryStore};
use casty_tests::cluster::{DEADLINE, eventually};
use casty_tests::processes::Disk;
use casty_tests::skips::{lacks, skipped};
use serde_json::json;
use tempfile::TempDir;

use crate::alert::Alert;
use crate::paused::Paused;
use crate::process::Process;
use crate::program::VARIANT;
use crate::scrape::{Scrape, Targets};

const FREE: &str = "casty_disk_free_bytes";
const SYNCS: &str = "casty_log_sync_seconds_bucket";
const BACKED_UP: &str = "casty_backup_last_success_timestamp_seconds";
const VERIFIED: &str = "casty_archive_verified_timestamp_seconds";
const DAMAGED: &str = "casty_damaged_nodes";
const REPAIRED: &str = "casty_self_repair_timestamp_seconds";
const MIB: f64 = 1_048_576.0;

/// Delays each sync by 150 ms. With `-D`, the child of the test is the node itself.
const SLOW_DISK: &[&str] =
    &["strace", "-Df", "-o/dev/null", "-etrace=fsync,fdatasync", "-einject=fsync,fdatasync:delay_enter=150000"];

fn is_recent(timestamp: f64) -> bool {
    (UNIX_EPOCH.elapsed().unwrap().as_secs_f64() - timestamp).abs() < 3_600.0
}

#[tokio::test]
async fn another_program_fills_the_disk() {
    let mut node = Process::new(1);
    let disk = match Disk::mount(node.path("disk"), (1_024 + 64) << 20) {
        Ok(disk) => disk,
        Err(error) => return skipped("the alerts about free space", &error.to_string()),
    };
    node.set("CASTY_DATA_DIR", "disk/data").start().await;
    let good = node.scrape_with(FREE, |scrape| scrape.sum(FREE) > 1_032.0 * MIB).await;

    fs::write(disk.path().join("log"), vec![1; 8 << 20]).unwrap();
    let less = node.scrape_with(FREE, |scrape| scrape.sum(FREE) < good.sum(FREE) - 4.0 * MIB).await;
    Alert::named("CastyDiskFillsUp").with_trend().fires_between(&good, &less);

    fs::write(disk.path().join("dump"), vec![1; 64 << 20]).unwrap();
    let low = node.scrape_with(FREE, |scrape| matches!(scrape.values(FREE)[..], [free] if free < 1_024.0 * MIB)).await;
    Alert::named("CastyDiskAlmostFull").fires_between(&good, &low);
}

#[tokio::test]
async fn a_file_is_damaged_and_its_node_repairs_itself_once_it_may() {
    let mut nodes = Process::three().await;
    eventually(DEADLINE, "the directory names its member", || nodes[2].path("data/member").exists()).await;
    let sound = nodes.showing(DAMAGED, &[0, 0, 0]).await;

    nodes[2].kill();
    let file = nodes[2].path("data/casty.redb");
    let mut bytes = fs::read(&file).unwrap();
    bytes[4_096..].fill(7);
    fs::write(file, bytes).unwrap();
    nodes[2].set("CASTY_SELF_REPAIR", "false").spawn();
    let damaged = nodes.scrape_with(DAMAGED, |scrape| scrape.sum(DAMAGED) > 0.0).await;
    Alert::named("CastyDataDamaged").fires_between(&sound, &damaged);

    // A supervisor starts the node again while its groups elect their leaders.
    nodes[0].showing("casty_groups_without_leader", &[0]).await;
    nodes[2].unset("CASTY_SELF_REPAIR").start().await;
    let is_repaired = |scrape: &Scrape| is_recent(scrape.sum(REPAIRED)) && scrape.values(DAMAGED) == [0.0; 3];
    Alert::named("CastyNodeRepairedItself").fires_between(&sound, &nodes.scrape_with(REPAIRED, is_repaired).await);
}

#[tokio::test]
async fn each_sync_is_slow() {
    let Ok(traced) = Command::new(SLOW_DISK[0]).args(&SLOW_DISK[1..]).arg("true").status() else {
        return lacks("strace", ".ci/promtool");
    };
    if !traced.success() {
        return skipped("the alert about slow syncs", "strace may not trace processes here");
    }
    let quick_share = |scrape: &Scrape| {
        scrape.sum(&format!(r#"{SYNCS}{{le="0.1"}}"#)) / scrape.sum(&format!(r#"{SYNCS}{{le="+Inf"}}"#))
    };
    // The disk of a busy machine may be slow without the fault.
    let memory = TempDir::new_in("/dev/shm").unwrap();
    let mut node = Process::new(1);
    node.set("CASTY_DATA_DIR", memory.path()).set(VARIANT, "tills").start().await;
    let good = node.scrape_with(SYNCS, |scrape| quick_share(scrape) > 0.99).await;
    node.wrapper = SLOW_DISK;
    node.start().await;
    let bad = node.scrape_with(SYNCS, |scrape| quick_share(scrape) < 0.5).await;
    Alert::named("CastySlowSync").with_restart().fires_between(&good, &bad);
}

#[tokio::test]
async fn backups_fail_and_then_lose_their_setting() {
    let mut node = Process::new(1);
    node.set("CASTY_HTTP_BACKUP_DIR", "backups").start().await;
    let never = node.showing(BACKED_UP, &[0]).await;
    node.order("backup", json!({})).await;
    let good = node.scrape_with(BACKED_UP, |scrape| is_recent(scrape.sum(BACKED_UP))).await;
    assert_eq!(good.values("casty_backup_failed"), [0.0]);

    fs::rename(node.path("backups"), node.path("moved")).unwrap();
    fs::write(node.path("backups"), "no folder").unwrap();
    node.order("backup", json!({})).await;
    let failed = node.showing("casty_backup_failed", &[1]).await;
    Alert::named("CastyBackupFailed").fires_between(&good, &failed);
    assert_eq!(failed.values(BACKED_UP), good.values(BACKED_UP));
    Alert::named("CastyBackupTooOld").after_hours(26).fires_between(&good, &failed);

    node.unset("CASTY_HTTP_BACKUP_DIR").start().await;
    Alert::named("CastyBackupNotConfigured").after_hours(26).fires_between(&never, &node.showing(BACKED_UP, &[]).await);
}

#[tokio::test(start_paused = true)]
async fn the_store_of_the_archive_hangs() {
    let store = Arc::<MemoryStore>::default();
    let paused = Paused::start_with(1, |config| config.archive(store.archive(1 << 30))).await;
    paused.node().monitor().archive().unwrap().point().await.unwrap();
    let good = paused.showing("casty_archive_degraded", &[0]).await;
    store.set(Condition::Hangs);
    Alert::named("CastyArchiveDegraded").fires_between(&good, &paused.showing("casty_archive_degraded", &[1]).await);
}

#[tokio::test(start_paused = true)]
async fn the_verification_of_the_archive_stays_away_or_fails() {
    let store = Arc::<MemoryStore>::default();
    let paused = Paused::start_with(1, |config| config.archive(store.archive(1 << 30))).await;
    let archive = paused.node().monitor().archive().unwrap();
    archive.point().await.unwrap();
    archive.note_verification(None).await.unwrap();
    // The age is zero for a moment after each point.
    let has_age = |scrape: &Scrape| scrape.sum("casty_archive_age_seconds") > 0.0;
    let good = paused.scrape_with(VERIFIED, |scrape| is_recent(scrape.sum(VERIFIED)) && has_age(scrape)).await;
    Alert::named("CastyArchiveNotVerified").after_hours(29).fires_between(&good, &good);

    archive.note_verification(Some("an object is damaged")).await.unwrap();
    let bad = paused.scrape_with(VERIFIED, |scrape| scrape.values(VERIFIED) == [0.0] && has_age(scrape)).await;
    Alert::named("CastyArchiveNotVerified").fires_between(&good, &bad);
}

//! Passes a store that a release has split back and forth, while today's node separates its rows.

use std::fs;
use std::path::Path;
use std::process::Command;

use casty::prelude::BoxError;
use casty_tests::cluster::{DEADLINE, eventually};

use crate::split_store::{MIXED_ROWS_LEVEL, open, write_round};

/// The node has copied some rows when it has written this many bytes.
const BEGUN_BYTES: u64 = 4 << 20;

/// `earlier` is `tests/upgrade/round.rs`, built with the release.
pub(crate) async fn run(earlier: &Path) -> Result<(), BoxError> {
    let folder = tempfile::tempdir()?;
    let folder = &folder.path().join("store");
    let write_with_earlier = |round: u64| {
        let status = Command::new(earlier).arg(folder).arg(round.to_string()).status();
        assert!(status.is_ok_and(|status| status.success()), "the release has failed in round {round}");
    };
    write_with_earlier(1);

    // A rollback in the middle of the copy
    let node = open(folder, MIXED_ROWS_LEVEL).await?;
    let after_start = written_bytes().ok_or("the system does not count written bytes")?;
    eventually(DEADLINE, "the copy begins", || written_bytes() > Some(after_start + BEGUN_BYTES)).await;
    assert!(node.is_separating_rows(), "the separation has ended too early for this test");
    node.shutdown().await;
    write_with_earlier(2);

    // A rollback after the separation
    let node = open(folder, MIXED_ROWS_LEVEL).await?;
    write_round(&node, 3).await?;
    eventually(DEADLINE, "each group has its own rows", || !node.is_separating_rows()).await;
    node.shutdown().await;
    write_with_earlier(4);

    let node = open(folder, u16::MAX).await?;
    eventually(DEADLINE, "the level rises", || node.level() > MIXED_ROWS_LEVEL).await;
    write_round(&node, 5).await?;
    node.shutdown().await;
    Ok(())
}

/// Returns how many bytes this process and its ended children have written, if the system tells.
fn written_bytes() -> Option<u64> {
    let counters = fs::read_to_string("/proc/self/io").ok()?;
    counters.lines().find_map(|line| line.strip_prefix("wchar: ")?.parse().ok())
}

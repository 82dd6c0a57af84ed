//! Tests that state, events, messages and replies read back as they were written, and that edits of their types are noticed.

#![cfg(test)]

mod edits;
mod libraries;
mod refusals;
mod release;
mod upgrades;
mod versions;

use casty::prelude::*;
use casty_tests::cluster::{config, node, ready};

/// Starts a cluster of one node in a folder.
async fn alone(folder: &tempfile::TempDir) -> Node {
    alone_with(folder, |config| config).await
}

async fn alone_with(folder: &tempfile::TempDir, settings: impl FnOnce(NodeConfig) -> NodeConfig) -> Node {
    let node = node(settings(config(1, 1).data_dir(folder.path()))).await;
    ready(&node).await;
    node
}

/// Returns the reason of an `UnsupportedFormat`.
#[track_caller]
fn refusal<T: std::fmt::Debug>(result: Result<T, AskError>) -> String {
    match result {
        Err(AskError::UnsupportedFormat { reason }) => reason,
        other => panic!("not refused: {other:?}"),
    }
}

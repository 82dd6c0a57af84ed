//! Records the errors that groups log, and tests that an orderly stop causes none.

use std::fs::File;
use std::io::{Read, Seek};
use std::time::Duration;

use tokio::time::timeout;
use tracing::subscriber::{DefaultGuard, set_default};
use tracing::{Dispatch, Level};

use super::cluster::Cluster;
use crate::raft::RaftSettings;

/// The errors that this thread logs while the value exists.
pub(super) struct Errors {
    file: File,
    _recording: DefaultGuard,
    /// With a single subscriber, `tracing` would let the thread of another test disable an event.
    _second: Dispatch,
}

impl Errors {
    pub(super) fn record() -> Self {
        let (file, _second) = (tempfile::tempfile().unwrap(), Dispatch::new(tracing_subscriber::registry()));
        let subscriber = tracing_subscriber::fmt().with_max_level(Level::ERROR).with_writer(file.try_clone().unwrap());
        Self { file, _recording: set_default(subscriber.finish()), _second }
    }

    pub(super) fn into_text(mut self) -> String {
        let mut text = String::new();
        self.file.rewind().and_then(|()| self.file.read_to_string(&mut text)).unwrap();
        text
    }
}

#[tokio::test(start_paused = true)]
async fn entries_that_reach_a_follower_just_after_its_stop_cause_no_error() {
    let errors = Errors::record();
    let (cluster, leader, _) = Cluster::three(RaftSettings::default()).await;
    // The host still passes entries to the group, as another thread may while the host closes it.
    let follower = &cluster.nodes[cluster.others(leader)[0]];
    follower.group.stop().await;
    cluster.write(leader, 0..10).await;
    timeout(Duration::from_secs(5), follower.record.reached(1)).await.expect_err("the follower applies nothing");
    cluster.shutdown().await;
    assert_eq!(errors.into_text(), "");
}

//! The consensus library's configuration.

use std::sync::Arc;

use openraft::{Config, SnapshotPolicy};

use crate::base::GroupId;
use crate::raft::{RaftError, RaftSettings};

/// The largest number of proposals and requests that wait for the core of a group. When the queue is full, proposals
/// are refused.
const CORE_QUEUE: u64 = 4_096;
/// The largest number of commands that wait for the machine of a group. When the queue is full, the core waits.
const MACHINE_QUEUE: u64 = 1_024;

/// Returns the configuration of a group. `may_elect` tells whether this node may stand for election from the start.
pub(super) fn config(group: GroupId, settings: &RaftSettings, may_elect: bool) -> Result<Arc<Config>, RaftError> {
    let millis = |duration: std::time::Duration| duration.as_millis() as u64;
    let config = Config {
        cluster_name: group.to_string(),
        heartbeat_interval: millis(settings.heartbeat),
        election_timeout_min: millis(settings.election_min),
        election_timeout_max: millis(settings.election_max),
        max_payload_entries: settings.append_entries_max,
        api_channel_size: Some(CORE_QUEUE),
        notification_channel_size: Some(CORE_QUEUE),
        state_machine_channel_size: Some(MACHINE_QUEUE),
        snapshot_policy: SnapshotPolicy::LogsSinceLast(settings.snapshot_entries),
        // Only `trim` purges the log.
        max_in_snapshot_log_to_keep: u64::MAX,
        // One timer of the host starts the heartbeats of all groups, see `heartbeats`.
        enable_tick: false,
        enable_pre_vote: Some(true),
        enable_elect: may_elect,
        // A leader that restarts has to stand for election like any other node.
        enable_leader_restore: Some(false),
        // A follower whose disk has lost its last entries gets them again. It may not know of the loss.
        allow_log_reversion: Some(true),
        backoff: Some("50ms, 100ms ..200ms".to_owned()),
        ..Config::default()
    };
    let config = config.validate().map_err(|why| RaftError::Settings { group, why: why.to_string() })?;
    Ok(Arc::new(config))
}

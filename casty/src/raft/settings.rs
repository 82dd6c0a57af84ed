//! The settings of a host.

use std::time::Duration;

/// The settings of a host. They apply to all its groups.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RaftSettings {
    /// How often a leader sends a heartbeat to each follower.
    pub heartbeat: Duration,
    /// When the lease of its leader has expired, a follower waits for a random time and then stands for election. This
    /// is the shortest such time.
    pub election_min: Duration,
    /// The longest such time. This is also the length of the lease: after each message from its leader, a follower votes
    /// for no other node for this long. A leader stops reporting that it leads if no quorum has answered for twice as
    /// long.
    pub election_max: Duration,
    /// How long a message that only announces a commit waits for an entry that can carry the commit instead, and the longest
    /// time that a heartbeat or its answer waits for those of other groups.
    pub hold: Duration,
    /// The largest number of entries in one message.
    pub append_entries_max: u64,
    /// The log is compacted after this many entries, or after [`snapshot_log_bytes`](Self::snapshot_log_bytes).
    pub snapshot_entries: u64,
    /// The log is compacted after commands of this many bytes, or after [`snapshot_entries`](Self::snapshot_entries).
    pub snapshot_log_bytes: u64,
    /// How many entries before the last snapshot stay in the log, so that a follower that was disconnected for a moment
    /// does not need a snapshot. Fewer stay if they have more than 16 MiB.
    pub log_entries_kept: u64,
    /// The state is saved after this many bytes of changed rows, even if the log is still short. This keeps each save
    /// small, and also the amount of state that is only in memory. At four times this size, the group applies nothing
    /// until the state is saved. With the default, a file of several gigabytes waits for up to three times as much.
    pub checkpoint_bytes: u64,
    /// The size of a snapshot chunk, in bytes. A row that is larger than this gets its own chunk.
    pub snapshot_chunk_bytes: usize,
    /// The largest number of bytes of a received snapshot that are held in memory. Rows of a table on disk do not
    /// count.
    pub snapshot_bytes_max: u64,
    /// Whether snapshots are created and read on blocking threads, so that a large snapshot does not delay other
    /// groups. Simulations turn this off, because they have one thread.
    pub snapshot_threads: bool,
    /// The seed of the host's own random numbers.
    pub seed: u64,
}

impl Default for RaftSettings {
    fn default() -> Self {
        Self {
            heartbeat: Duration::from_millis(100),
            election_min: Duration::from_millis(150),
            election_max: Duration::from_millis(300),
            hold: Duration::from_millis(5),
            append_entries_max: 256,
            snapshot_entries: 5_000,
            snapshot_log_bytes: 64 << 20,
            log_entries_kept: 1_000,
            checkpoint_bytes: 2 << 20,
            snapshot_chunk_bytes: 512 << 10,
            snapshot_bytes_max: 1 << 30,
            snapshot_threads: true,
            seed: 0,
        }
    }
}

impl RaftSettings {
    /// Sets the times of elections, so that followers wait this long for their leader.
    pub(crate) fn election_timeout(self, time: Duration) -> Self {
        Self { heartbeat: time / 3, election_min: time / 2, election_max: time, ..self }
    }

    /// Returns the longest round trip to a majority with which a node should lead. A lease starts when a heartbeat is
    /// sent, so after a longer round trip little of it is left for proposals.
    pub(crate) fn round_trip_max(&self) -> Duration {
        self.election_max * 2 / 3
    }

    /// Returns the longest round trip to a majority that leaves enough of a lease to get a proposal through.
    pub(super) fn proposing_round_trip_max(&self) -> Duration {
        self.election_max * 9 / 10
    }

    /// Returns the longest round trip to a node that is offered a leadership. It is below
    /// [`round_trip_max`](Self::round_trip_max), so that a link near that limit does not move leaderships back and forth.
    pub(crate) fn successor_round_trip_max(&self) -> Duration {
        self.election_max / 2
    }

    /// Returns how long a leader still reports that it leads after the last answer from a quorum.
    pub(super) fn quorum_patience(&self) -> Duration {
        self.election_max * 2
    }

    /// Returns how long a leader may be without a lease before it checks whether its majority is too far away.
    pub(super) fn lease_patience(&self) -> Duration {
        self.election_max * 4
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_times_belong_to_one_election_timeout() {
        let settings = RaftSettings::default();
        assert_eq!(settings.clone().election_timeout(settings.election_max), settings);
    }
}

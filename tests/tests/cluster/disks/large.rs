//! State that is larger than the largest message between nodes.

use casty::GroupId;
use casty::base::BoxError;
use casty::codec::VALUE_BYTES_MAX;
use casty::machine::StateMachine;
use casty_tests::cluster::{DEADLINE, eventually};
use tempfile::TempDir;

use super::recovery::alone;

/// A counter with a padded snapshot.
#[derive(Default)]
struct Padded(u64);

impl StateMachine for Padded {
    type Command = ();
    type Output = u64;

    fn apply(&mut self, (): ()) -> u64 {
        self.0 += 1;
        self.0
    }

    fn snapshot(&self) -> Result<Vec<u8>, BoxError> {
        let mut snapshot = self.0.to_le_bytes().to_vec();
        snapshot.resize(VALUE_BYTES_MAX + 1, 0);
        Ok(snapshot)
    }

    fn restore(&mut self, snapshot: &[u8]) -> Result<(), BoxError> {
        self.0 = u64::from_le_bytes(*snapshot.first_chunk().ok_or("it is too short")?);
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_of_more_than_64_mib_is_read_after_a_restart() {
    let folder = TempDir::new().unwrap();
    let mut cluster = alone("node-1", folder.path()).await;
    let machine = cluster.node(0).replicate("padded", Padded::default()).await.unwrap();
    assert_eq!(machine.apply(()).await, Ok(1));
    machine.compact().await.unwrap();
    let saved = || {
        let groups = cluster.node(0).groups();
        groups.iter().any(|(group, status)| *group > GroupId::META && status.snapshot_index.is_some())
    };
    eventually(DEADLINE, "the snapshot is saved", saved).await;
    drop(machine);
    cluster.stop().await;
    drop(cluster);
    let cluster = alone("node-1", folder.path()).await;
    let machine = cluster.node(0).replicate("padded", Padded::default()).await.unwrap();
    assert_eq!(machine.read(|padded| padded.0).await, Ok(1));
}

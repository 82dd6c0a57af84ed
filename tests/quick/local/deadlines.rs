//! Tests that asks end in time, whatever ran before in the same place.

use std::time::Duration;

use casty::prelude::*;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::support::{Worker, diary, soon};

/// An ask may end this much later than its timeout.
const TOLERANCE: Duration = Duration::from_millis(25);

#[tokio::test(start_paused = true)]
async fn a_short_ask_after_a_long_one_ends_in_time() {
    let system = ActorSystem::new("test");
    let (notes, _read) = diary();
    let worker = system.spawn(Worker::new("w", &notes)).await.unwrap();
    // The long ask is answered shortly before its end, and long before.
    let longs = [1, 10, 3_600].map(Duration::from_secs);
    for (long, left) in longs.into_iter().flat_map(|long| [(long, Duration::from_millis(100)), (long, long / 2)]) {
        let (open, gate) = oneshot::channel();
        let waits = worker.wait(gate).timeout(long);
        let opens = async {
            tokio::time::sleep(long - left).await;
            open.send(()).unwrap();
        };
        assert_eq!(tokio::join!(waits, opens).0, Ok(()));
        for timeout in [50, 2_000].map(Duration::from_millis) {
            let ((_open, gate), begun) = (oneshot::channel(), Instant::now());
            assert_eq!(soon(worker.wait(gate).timeout(timeout)).await, Err(AskError::Timeout { after: timeout }));
            let late = begun.elapsed() - timeout;
            assert!(late <= TOLERANCE, "{timeout:?} after {long:?}, of which {left:?} were left, ended {late:?} late");
        }
    }
}

//! Early elections after the connection to a leader breaks.

use rand::{RngExt, SeedableRng, rngs::StdRng};

use super::engine::Engine;
use super::{Links, RaftSettings};
use crate::base::NodeKey;

/// The number of early elections after one broken connection. After that, the ordinary election timer takes over.
const TRIES: u32 = 4;
/// Each candidate adds a random part of its lease, divided by this, to its delay, so that the candidates of a group do not stand at
/// the same time.
const STAGGER: u32 = 6;
/// The lease, divided by this, is an extra delay after the lease has expired, because other voters may notice the expiry a little
/// later.
const MARGIN: u32 = 30;

/// Stands for election when the lease of `lost_leader` has expired. Does nothing if another node leads by then, or if
/// `lost_leader` is connected again. The pre-vote protects a healthy group: members that still receive messages from
/// their leader refuse it. A node that `is_reluctant` lets the others stand first.
pub(super) async fn replace_leader(
    engine: Engine,
    lost_leader: NodeKey,
    settings: RaftSettings,
    links: &dyn Links,
    seed: u64,
    is_reluctant: bool,
) {
    let mut rng = StdRng::seed_from_u64(seed);
    let lease = settings.election_max;
    let (mut pause, stagger) = (lease + lease / MARGIN, lease / STAGGER);
    if is_reluctant {
        pause += 2 * stagger;
    }
    for _ in 0..TRIES {
        tokio::time::sleep(pause + stagger.mul_f64(rng.random())).await;
        let view = engine.watch_leadership().view();
        let without_leader = view.leader.is_none_or(|leader| leader.node == lost_leader);
        if !without_leader || links.is_up(lost_leader) || !engine.elect().await {
            return;
        }
        pause = stagger;
    }
}

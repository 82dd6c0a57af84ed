//! Waits for the rare events of a region. Its task wakes for each request, and would otherwise register with all of them each time.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch::Receiver;
use tokio::time::{MissedTickBehavior, interval};

use super::{Region, Signal};
use crate::raft::Leadership;

/// How often a leader looks for sessions whose origins are gone.
const EXPIRY_PERIOD: Duration = Duration::from_secs(10);

/// How often a leader looks for idle entities, and for handlers that hold their thread.
const PASSIVATION_PERIOD: Duration = Duration::from_secs(1);

/// Wakes the task of a region until its group stops. `learned` changes with the entity types.
pub(super) async fn watch(region: Arc<Region>, mut leadership: Receiver<Leadership>, mut learned: Receiver<()>) {
    let (mut expiry, mut passivation) = (interval(EXPIRY_PERIOD), interval(PASSIVATION_PERIOD));
    passivation.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        let leads = leadership.borrow().ours.is_some();
        tokio::select! {
            Ok(()) = learned.changed() => region.signal(Signal::Learned),
            changed = leadership.changed() => match changed {
                Ok(()) => region.notify.notify_one(),
                Err(_) => return region.signal(Signal::Stopped),
            },
            _ = passivation.tick(), if leads => region.signal(Signal::Passivate),
            _ = expiry.tick() => region.signal(Signal::Expire),
        }
    }
}

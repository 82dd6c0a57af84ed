//! Decides when a node reports that it leads a group.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::engine::Engine;
use super::meters::Meters;
use super::{LeaderId, Leadership, RaftSettings};

/// Publishes the leadership of one group until the group stops.
///
/// A new leader first confirms its leadership with a read index. The read index also waits until the leader's first
/// entry is applied, and with it everything that was committed before. After that, acknowledgements from a quorum are
/// enough. If they stop, the leader withdraws and has to confirm its leadership again. If slow links are the cause, it
/// steps down, because its heartbeats would still arrive and keep the other voters from electing a successor. So does a
/// leader whose acknowledgements take nearly a whole lease, because it can hardly propose, not even to hand over.
pub(super) async fn publish(
    engine: Engine,
    settings: RaftSettings,
    sender: watch::Sender<Leadership>,
    meters: Arc<Meters>,
) {
    let (mut watch, mut last) = (engine.watch_leadership(), None);
    let mut leased_at = Instant::now();
    loop {
        let view = watch.view();
        if view.leader.is_some() && view.leader != last {
            last = view.leader;
            meters.leader_changes.increment(1);
        }
        let Some(leader) = view.leads.then_some(view.leader).flatten() else {
            publish_if_changed(&sender, Leadership { leader: view.leader, ours: None });
            if !watch.changed().await {
                break;
            }
            continue;
        };
        let confirmed = if sender.borrow().ours == Some(leader) {
            stay_or_step_down(&engine, leader, &settings, &mut leased_at).await
        } else {
            publish_if_changed(&sender, Leadership { leader: Some(leader), ours: None });
            let confirmed = confirm_or_step_down(&engine, leader, &settings).await;
            leased_at = Instant::now();
            confirmed
        };
        if watch.view() != view {
            continue;
        }
        publish_if_changed(&sender, Leadership { leader: Some(leader), ours: confirmed.then_some(leader) });
        if !watch.changed_within(recheck_interval(&settings)).await {
            break;
        }
    }
    engine.close();
    publish_if_changed(&sender, Leadership::default());
}

/// Returns whether a confirmed leader still is. `leased_at` is when it was last seen with a lease, or found near its majority.
async fn stay_or_step_down(
    engine: &Engine,
    leader: LeaderId,
    settings: &RaftSettings,
    leased_at: &mut Instant,
) -> bool {
    let Some(age) = engine.quorum_age().filter(|age| *age <= settings.quorum_patience()) else { return false };
    let has_lease = age < settings.election_max;
    if !has_lease && leased_at.elapsed() < settings.lease_patience() {
        return true;
    }

    // A leader that can still propose hands over in order, and stays if no other node is nearer.
    if !has_lease && engine.is_too_far(settings.proposing_round_trip_max()).await {
        step_down(engine, leader).await;
        return false;
    }
    *leased_at = Instant::now();
    true
}

/// Returns whether a majority confirms the leadership. Ends the leadership if that majority is too far away.
async fn confirm_or_step_down(engine: &Engine, leader: LeaderId, settings: &RaftSettings) -> bool {
    let is_too_far = async {
        // Most leaders are confirmed at once, and need no probe.
        sleep(settings.heartbeat).await;
        engine.is_too_far(settings.round_trip_max()).await
    };
    tokio::select! {
        biased;
        is_confirmed = engine.confirm(leader, settings.quorum_patience()) => is_confirmed,
        true = is_too_far => {
            step_down(engine, leader).await;
            false
        }
    }
}

async fn step_down(engine: &Engine, leader: LeaderId) {
    tracing::warn!(
        target: "casty::raft::leadership",
        group = %engine.group(),
        "this node stops leading a group, because a majority answers too slowly; check its network and `election_timeout`"
    );
    engine.step_down(leader).await;
}

/// How often the age of the last quorum acknowledgement is checked.
fn recheck_interval(settings: &RaftSettings) -> Duration {
    settings.heartbeat.max(Duration::from_millis(1))
}

fn publish_if_changed(sender: &watch::Sender<Leadership>, now: Leadership) {
    sender.send_if_modified(|before| {
        let changed = *before != now;
        *before = now;
        changed
    });
}

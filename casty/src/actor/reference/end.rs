//! Waiting for the end of an actor.

use std::pin::pin;

use super::target::Ended;
use crate::actor::life::cell::CellCore;
use crate::actor::waits::waiting::Edge;
use crate::actor::{Actor, RemoteTarget, StopReason};
use crate::base::line;

/// Waits until an actor on this node has stopped and its name is free.
pub(in crate::actor) fn end_of(cell: &CellCore) -> Ended<'_> {
    Box::pin(async move {
        let mut stopped = pin!(cell.stopped());
        let Some(waits) = cell.shared().env().sweeper().waits() else { return stopped.await };
        loop {
            let check_again = waits.check_again.notified();
            let edge = match Edge::to(cell) {
                Ok(edge) => edge,
                Err(path) => {
                    tracing::error!(
                        target: "casty::actor::end",
                        path = %line(&path),
                        "a handler cannot wait until an actor has stopped, because that actor waits for the handler; wait in another task"
                    );
                    return StopReason::StillRunning;
                }
            };
            tokio::select! {
                biased;
                reason = &mut stopped => return reason,
                () = check_again, if edge.is_some() => {}
            }
        }
    })
}

/// Waits until an actor on another node has stopped and its name is free.
pub(in crate::actor) async fn end_elsewhere<A: Actor>(remote: &dyn RemoteTarget<A>) -> StopReason {
    let reason = remote.ended().await;
    // A lost node may still run. Its actors keep their names until the cluster removes it.
    if reason != StopReason::NodeLost
        && let Some((naming, address)) = remote.env().naming().zip(remote.address().ok())
        && let Some(name) = address.name
    {
        naming.released(name, Some(address.node), address.number).await;
    }
    reason
}

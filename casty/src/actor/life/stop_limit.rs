//! Drops the task of an actor that outlasts the limit of [`Spawn::stop_within`](crate::actor::Spawn::stop_within).

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Either, select};
use tokio::task::coop::unconstrained;
use tokio::time::sleep;

use super::cell::{AnyCell, CellCore};
use crate::base::label;

/// Runs the life of an actor, but for at most `limit` after its mailbox has closed. Each stop and each drain closes it.
pub(super) fn with_stop_limit(
    life: BoxFuture<'static, ()>,
    cell: Arc<dyn AnyCell>,
    limit: Duration,
) -> BoxFuture<'static, ()> {
    async move {
        let overdue = async {
            poll_fn(|cx| cell.mailbox().poll_closed(cx)).await;
            sleep(limit).await;
        };
        // A busy actor uses up the budget of the task, which the timer would need too.
        if let Either::Right(((), life)) = select(life, pin!(unconstrained(overdue))).await {
            report_overdue(&cell, limit);
            drop(life);
        }
    }
    .boxed()
}

/// Logs and counts that the work of an actor is about to be dropped.
pub(super) fn report_overdue(cell: &CellCore, limit: Duration) {
    cell.shared().env().count_failure();
    tracing::warn!(
        target: "casty::actor::supervision",
        actor = %label(&cell.address()),
        after = ?limit,
        "an actor has not ended within the limit of `stop_within`; dropping it"
    );
}

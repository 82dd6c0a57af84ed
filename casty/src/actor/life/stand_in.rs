//! The loop of an actor that a test replaces.

use std::future::{Future, poll_fn};
use std::sync::Arc;

use tokio::sync::mpsc::UnboundedSender;

use super::cell::Cell;
use super::end::End;
use super::watch::{Signal, StopReason};
use crate::actor::Actor;
use crate::actor::mailbox::Received;

/// Passes every message to the test.
///
/// The [`End`] is created now and not in the task, so watchers are notified even if the task never runs.
pub(in crate::actor) fn stand_in<A: Actor>(
    inbox: UnboundedSender<A::Msg>,
    cell: Arc<Cell<A>>,
) -> impl Future<Output = ()> + Send {
    receive(inbox, End::new(cell))
}

async fn receive<A: Actor>(inbox: UnboundedSender<A::Msg>, mut end: End<A>) {
    let reason = loop {
        match poll_fn(|cx| end.cell.mailbox.poll_recv(cx, &mut end.batch)).await {
            Received::Batch => {
                while let Some(msg) = end.batch.pop() {
                    // This fails if the test has ended. The message is then dropped, and its caller gets an error.
                    drop(inbox.send(msg));
                }
            }
            Received::Signal => {
                end.cell.mailbox.take_signal();
                while let Some(signal) = end.cell.sideband.pop() {
                    if let Signal::Started { notify, .. } = signal {
                        // This fails if the program no longer waits.
                        let _ = notify.send(());
                    }
                }
            }
            Received::Closed | Received::Stop => break StopReason::Stopped,
        }
    };
    end.set_reason(reason);
}

//! Sends the counts of the client's calls to its node, which reports them with its own.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use super::inner::Inner;
use crate::base::NodeKey;
use crate::entity::SentCalls;
use crate::node::ClientMessage;

/// How often a client sends its counts. It is much shorter than the period of a chart, so that an even load looks even.
const PERIOD: Duration = Duration::from_secs(1);

/// The state of the counts between two messages.
#[derive(Default)]
pub(super) struct Counts {
    /// The node of the present connection, if it takes counts.
    pub(super) receiver: Mutex<Option<NodeKey>>,
    /// The counts for which the connection has had no room.
    unsent: Mutex<Option<ClientMessage>>,
}

impl Inner {
    /// Sends the counts in each period, until the client stops.
    pub(super) async fn keep_sending_counts(self: Arc<Self>) {
        loop {
            tokio::time::sleep(self.system.env().idle_period(PERIOD)).await;
            self.send_counts();
        }
    }

    /// Sends the counts of the calls that have ended. A message that has left is never repeated, so no call counts twice.
    pub(super) fn send_counts(&self) {
        if !self.links.is_attached() {
            // The next node learns of the calls that fail meanwhile.
            return;
        }
        let Some(node) = *self.counts.receiver.lock() else {
            // The node runs an earlier release. After its upgrade, the calls of days must not count as those of one second.
            self.router.take_calls();
            return;
        };
        let mut unsent = self.counts.unsent.lock();
        if unsent.as_ref().is_some_and(|message| !self.send_message(node, message)) {
            return;
        }
        *unsent = None;
        let calls = SentCalls::from(self.router.take_calls());
        if calls.counts.is_empty() {
            return;
        }
        let message = ClientMessage::Calls(calls);
        if !self.send_message(node, &message) {
            *unsent = Some(message);
        }
    }
}

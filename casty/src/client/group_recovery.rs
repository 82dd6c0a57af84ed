//! Asks a node to continue a group that has lost the majority of its replicas.

use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::time::Instant;

use super::Client;
use crate::base::GroupId;
use crate::node::{ClientMessage, GroupRecovery, RecoverGroupError};

/// How long to wait for the answer. The node gives up earlier.
const ANSWER_MAX: Duration = Duration::from_secs(40);

/// Continues a group that has lost the majority of its replicas, through the node of a client. It does the same as
/// [`Node::recover_group`](crate::cluster::Node::recover_group), which has the conditions and says what may be lost.
///
/// The command `casty recover --running` calls this function.
pub fn recover_group(client: &Client, group: GroupId) -> BoxFuture<'_, Result<GroupRecovery, RecoverGroupError>> {
    async move {
        let interrupted = |why: &str| RecoverGroupError::Interrupted { group, why: why.to_owned() };
        let inner = &client.inner;
        let node = client.gateway.node().ok_or_else(|| interrupted("the client is not connected to a node"))?;
        // The client would leave a node that knows no leader of the meta group, but this may be the group to recover.
        inner.knows_leader.send_replace(true);
        let send = |id| inner.send_message(node.key, &ClientMessage::RecoverGroup { id, group });
        let answer = inner.calls.ask(node.key, Instant::now() + ANSWER_MAX, send).await;
        answer.unwrap_or_else(|_| Err(interrupted("the node has not answered; it must run this release of casty")))
    }
    .boxed()
}

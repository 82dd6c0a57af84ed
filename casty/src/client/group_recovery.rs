//! Asks a node to continue a group that has lost the majority of its replicas.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::time::Instant;

use super::Client;
use crate::base::GroupId;
use crate::node::{ClientMessage, GroupRecovery, RecoverGroupError};

/// How long to wait for the answer. The node gives up earlier.
const ANSWER_MAX: Duration = Duration::from_secs(40);

/// How long a node may take to list its groups.
const GROUP_LIST_MAX: Duration = Duration::from_secs(5);

/// Finds the groups that have lost the majority of their replicas, and continues each of them like [`recover_group`]. Returns a result for
/// each such group, so the list is empty if all groups have a majority. The client must be connected to a node that still has its data.
///
/// It ends at the first error, unless that only concerns a state machine that a program has not started. The call can be repeated.
///
/// The command `casty recover --running` calls this function if it gets no groups.
pub fn recover_lost_groups(client: &Client) -> BoxFuture<'_, Vec<Result<GroupRecovery, RecoverGroupError>>> {
    async move {
        let _stays = client.inner.recoveries.read().await;
        let mut results = Vec::new();
        let mut tried = BTreeSet::new();
        loop {
            // The list grows when the meta group has caught up, and when a recovered group places its child.
            let next = list_groups(client).await.map(|groups| groups.into_iter().find(|it| !tried.contains(it)));
            let group = match next {
                Ok(Some(group)) => group,
                Ok(None) => return results,
                Err(error) => {
                    results.push(Err(error));
                    return results;
                }
            };
            tried.insert(group);
            match recover_group(client, group).await {
                Err(RecoverGroupError::NotLost { .. } | RecoverGroupError::NoSuchGroup { .. }) => {}
                result @ (Ok(_) | Err(RecoverGroupError::NoReplica { .. })) => results.push(result),
                Err(error) => {
                    results.push(Err(error));
                    return results;
                }
            }
        }
    }
    .boxed()
}

/// Returns the groups that the node of a client knows, the meta group first.
async fn list_groups(client: &Client) -> Result<Vec<GroupId>, RecoverGroupError> {
    let interrupted = |why: &str| RecoverGroupError::Interrupted { group: GroupId::META, why: why.to_owned() };
    let inner = &client.inner;
    let node = client.gateway.node().ok_or_else(|| interrupted("the client is not connected to a node"))?;
    let send = |id| inner.send_message(node.key, &ClientMessage::ListGroups { id });
    match inner.calls.ask::<Vec<GroupId>>(node.key, Instant::now() + GROUP_LIST_MAX, send).await {
        Ok(groups) if groups.is_empty() => {
            Err(interrupted("the node has no data; connect to a node that has kept its data"))
        }
        Ok(groups) => Ok(groups),
        Err(_) => Err(interrupted("the node has not listed its groups; name them if it runs an earlier release")),
    }
}

/// Continues a group that has lost the majority of its replicas, through the node of a client. It does the same as
/// [`Node::recover_group`](crate::cluster::Node::recover_group), which has the conditions and says what may be lost.
///
/// The command `casty recover --running` calls this function.
pub fn recover_group(client: &Client, group: GroupId) -> BoxFuture<'_, Result<GroupRecovery, RecoverGroupError>> {
    async move {
        let interrupted = |why: &str| RecoverGroupError::Interrupted { group, why: why.to_owned() };
        let inner = &client.inner;
        let node = client.gateway.node().ok_or_else(|| interrupted("the client is not connected to a node"))?;
        let _stays = inner.recoveries.read().await;
        let send = |id| inner.send_message(node.key, &ClientMessage::RecoverGroup { id, group });
        let answer = inner.calls.ask(node.key, Instant::now() + ANSWER_MAX, send).await;
        answer.unwrap_or_else(|_| Err(interrupted("the node has not answered; it must run this release of casty")))
    }
    .boxed()
}

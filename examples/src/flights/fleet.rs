//! The cluster interface that the stream uses.

use casty::{BoxError, GroupId, NodeId};
use futures_util::future::LocalBoxFuture;

use super::error::FlightsError;
use super::rows::Flight;
use super::summary::Summary;

/// The answer to one request.
pub type Reply<T> = LocalBoxFuture<'static, Result<T, BoxError>>;

/// A cluster of aircraft, as the stream uses it. The stream's tests implement this trait without a cluster.
pub trait Fleet {
    /// Sends an aircraft its departure number `ordinal`. The request is sent when the future is first polled.
    fn depart(&self, ordinal: u64, flight: &Flight) -> Reply<u64>;
    /// Asks the aircraft `tailnum`, which was sent `sent` departures, for its totals and counters.
    fn report(&self, tailnum: &str, sent: u64) -> Reply<Summary>;
    /// Returns the group that the aircraft `tailnum` belongs to.
    fn group_of(&self, tailnum: &str) -> GroupId;
    /// Returns the leader of each group, as far as this process knows it.
    fn leaders(&self) -> Vec<(GroupId, Option<NodeId>)>;
    /// Returns the nodes that are running.
    fn running(&self) -> Vec<NodeId>;
    /// Kills a node immediately, without a clean shutdown. If killed nodes are to be replaced, also starts the
    /// replacement.
    fn kill(&mut self, node: &NodeId) -> Result<(), FlightsError>;
    /// Waits until every node that is being replaced has a replacement that is ready. This method is cancel safe and
    /// can be called again.
    fn wait_for_replacements(&mut self) -> LocalBoxFuture<'_, Result<(), FlightsError>>;
}

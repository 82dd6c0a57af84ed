//! Counts the leaders that were lost while they handled a request.

use super::LeaderId;
use crate::base::NodeKey;

/// The error text of a request that is not sent again because two leaders were lost while they handled it.
pub(crate) const LOST_TWICE: &str =
    "two nodes were lost while they handled this request; it is not sent to a third node, because it may be the cause";

/// The leaders that were lost while they handled one request. A leader is lost when the connection to its node breaks
/// while it leads.
///
/// A request can crash the node that handles it. If it were sent again after each loss, it could crash one node after
/// the other.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LostLeaders(Option<LeaderId>);

impl LostLeaders {
    /// One leader was lost during an earlier attempt. No leader has this id.
    pub(crate) const EARLIER: Self = Self(Some(LeaderId { term: 0, node: NodeKey(0) }));

    /// Adds a lost leader and returns whether it is the second one. The same leader counts once, even if the connection
    /// to it breaks several times, because its process did not stop.
    pub(crate) fn add(&mut self, leader: LeaderId) -> bool {
        self.0.replace(leader).is_some_and(|before| before != leader)
    }
}

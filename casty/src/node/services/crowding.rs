//! Tells the other nodes for which chains of posts this node has too many follow-ups.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;

use crate::entity::Crowding;
use crate::node::control::ControlMessage;
use crate::node::links::NodeLinks;
use crate::node::peers::Capability;

/// How often a node repeats its crowded chains.
const CROWDED_PERIOD: Duration = Duration::from_secs(1);

/// Sends the crowded chains whenever they change, and regularly while there are any.
pub(crate) async fn share_crowding(crowding: Arc<Crowding>, links: Arc<NodeLinks>) {
    crowding.changed().await;
    loop {
        let origins = crowding.own();
        let is_crowded = !origins.is_empty();
        links.control_all_with(Capability::Crowding, &ControlMessage::Crowded(origins));
        if is_crowded {
            _ = timeout(CROWDED_PERIOD, crowding.changed()).await;
        } else {
            crowding.changed().await;
        }
    }
}

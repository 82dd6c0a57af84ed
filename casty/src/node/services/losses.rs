//! Has the leader of a data group record that the group may have lost committed entries, so that followers of maps start over.
//!
//! The replica that notices a loss need not become the leader. It asks the leader again and again until its own table has the record.

use crate::base::{GroupId, Level};
use crate::node::cluster::replicas::Replicas;
use crate::node::control::ControlMessage;
use crate::node::core::Core;
use crate::node::peers::Capability;
use crate::raft::Group;

/// Reports the loss that this node's replica of a group has noticed, if there is one. Returns whether to call this again soon.
pub(crate) fn report(core: &Core, replicas: &Replicas, group: &Group) -> bool {
    let Some(term) = group.unrecorded_loss() else { return false };
    let Some(table) = replicas.table(group.id()) else { return false };

    // A node that has just restarted may not know the level yet.
    let is_before_upgrade = core.has_caught_up() && core.level() < Level::RECORDED_LOSSES;
    // If the next leader was elected while this replica asked the others, `term` is that of its first entry.
    let recorded = table.loss_term();
    let is_recorded = recorded > term || group.has_caught_up() && recorded == group.status().term;
    if is_before_upgrade || is_recorded {
        group.set_unrecorded_loss(None);
        return false;
    }

    let leader = group.leadership().borrow().leader;
    match leader.map(|leader| leader.node) {
        Some(leader) if leader == core.me() => record(core, replicas, group.id(), term),
        Some(leader) if core.links().supports(leader, Capability::Losses) => {
            core.links().control(leader, &ControlMessage::Loss { group: group.id(), term });
        }
        Some(_) | None => {}
    }
    true
}

/// Records a loss of entries up to this term, if this node leads the group.
pub(crate) fn record(core: &Core, replicas: &Replicas, group: GroupId, term: u64) {
    if core.level() >= Level::RECORDED_LOSSES
        && let Some(region) = replicas.regions().get(group)
    {
        region.record_loss(term);
    }
}

//! The commands of the meta group, and its verdicts.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::archive::Change;
use crate::actor::remote::Address;
use crate::base::{GroupId, Level, NodeId, NodeKey};
use crate::entity::Declaration;
use crate::entity::controls::Controls;
use crate::net::Member;
use crate::state::Schemas;

/// A proposal to the meta group. Any node may send one, and may repeat it without harm.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Command {
    /// Declares an entity type.
    Declare(Declaration),
    /// Admits a node. If it is a newer incarnation of a node of the cluster, it replaces the earlier one.
    Admit(Member),
    /// Marks a node as unreachable for too long, so that other nodes take over its replicas. `away: false` removes the mark,
    /// because the node is reachable again.
    Away { node: NodeKey, away: bool },
    /// Marks a node as leaving. It hands over its replicas.
    Leave { node: NodeKey },
    /// Removes a node without replicas from the cluster.
    Remove { node: NodeKey },
    /// Gives a group new replicas, if the epoch of its placement is still this one.
    Place { group: GroupId, epoch: u64, replicas: Vec<NodeKey> },
    /// Records that a group has reached the placement of this epoch.
    Settle { group: GroupId, epoch: u64 },
    /// Changes nothing. It is agreed if the epoch of the group's placement is still this one.
    Check { group: GroupId, epoch: u64 },
    /// Records that a former replica has deleted its data of the group.
    LetGo { group: GroupId, node: NodeKey },
    /// Records that the program of a node has a state machine with this name. The machine gets voters once enough nodes have
    /// offered it.
    Offer { name: String, node: NodeKey, attempt: u64 },
    /// Withdraws the offer that a node made in this attempt, because the node no longer waits for the state machine to begin.
    Withdraw { name: String, node: NodeKey, attempt: u64 },
    /// Gives a name to an actor.
    Register { name: Arc<str>, address: Address },
    /// Releases the name of the actor with this number on this node.
    Unregister { name: Arc<str>, node: NodeKey, number: u64 },
    /// Records that a node has restarted with the same incarnation. Numbers below `below` belong to its earlier runs, whose
    /// actors are gone.
    Restarted { node: NodeKey, below: u64 },
    /// Records that the cluster was recovered with this incarnation of a node. All other nodes are removed.
    Recovered { id: NodeId, incarnation: u64 },
    /// Raises the cluster to a level, if its nodes are exactly these. All of them have prepared for it.
    Rise { level: Level, nodes: Vec<NodeKey> },
    /// Admits a node that has prepared for this level.
    AdmitAt { member: Member, level: u16 },
    /// Declares an entity type with the schemas of its state. Level 1.
    DeclareSchemas(Declaration, Schemas),
    /// Places a group that was split off another one, if it has no placement. A majority of these voters has it. Level 1.
    AddGroup { group: GroupId, voters: Vec<NodeKey> },
    /// Removes the state machine that has this group. Its name is then free for a new one. Level 2.
    RemoveMachine { group: GroupId },
    /// Declares an entity type with its schemas, and with the `back_to` of one of its versions. Level 2.
    DeclareBackTo { declaration: Declaration, schemas: Schemas, version: u32, back_to: u32 },
    /// Changes the state of the archive. Level 3.
    Archive(Change),
    /// Replaces the controls, if these are the next revision. Level 3.
    Control(Arc<Controls>),
    /// Changes the audit record. Level 3.
    Audit(super::audit::Change),
    /// Records the mark of a node, or permits its repair. Level 5.
    Disk(super::disks::DiskChange),
}

impl Command {
    /// The number of kinds.
    const KINDS: u8 = 25;

    /// Returns whether this release knows the kind of an entry. An entry that does not begin with a kind is damaged, not unknown.
    pub(super) fn is_known(entry: &[u8]) -> bool {
        !matches!(entry.first(), Some(Self::KINDS..=250))
    }
}

/// The result of a proposal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Verdict {
    /// The proposal is accepted.
    Agreed,
    /// The cluster has declared the entity type differently, or another type has the same tag.
    Conflict(Declaration),
    /// An actor of `node` already has the name.
    Taken { node: NodeId },
    /// Nothing has changed: the proposal was outdated or invalid, or there is no room for it.
    Overtaken,
    /// Nothing is decided: the asked node does not lead the meta group, or the cluster has not admitted the node of the proposal
    /// yet. Ask again.
    Again,
    /// The cluster has this declaration with these schemas, and the proposal was made without knowing them. Level 1.
    Declared(Declaration, Schemas),
    /// The audit record has an entry with this number for the request. Level 3.
    Recorded(u64),
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::decode;

    #[test]
    fn every_kind_is_known_and_no_other() {
        let unknown = |kind: u8| decode::<Command>(&[kind]).unwrap_err().to_string().contains("expected variant index");
        for kind in 0..=250 {
            assert_eq!(Command::is_known(&[kind]), !unknown(kind), "kind {kind}");
        }
    }
}

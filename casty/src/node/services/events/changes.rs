//! Derives events from the difference between the published and the current state of the cluster. Pure.

use super::ClusterEvent;
use crate::base::{NodeId, NodeKey, SharedSort, SmallMap};
use crate::net::Member;
use crate::node::cluster::meta::{Stay, Topology};
use crate::raft::Leadership;

/// The current state of the cluster, as a node sees it.
pub(super) struct Current<'a> {
    pub(super) me: NodeKey,
    /// The nodes of the cluster.
    pub(super) topology: &'a Topology,
    /// The reachable nodes, by id, whether or not they belong to the cluster.
    pub(super) reachable: &'a [Member],
    /// The leadership of the meta group.
    pub(super) leadership: Leadership,
}

/// The published state. It has at most as many members as the cluster.
#[derive(Debug, Default)]
pub(super) struct Published {
    /// The members that were published as up, by key, and whether the last event said that they are up.
    members: SmallMap<NodeKey, (Member, bool)>,
    leader: Option<NodeId>,
}

impl Published {
    /// Returns the events that lead from the published to the current state: nodes that left, nodes that are unreachable, nodes
    /// that are up, each sorted by id, and the leader.
    pub(super) fn advance(&mut self, now: &Current<'_>) -> Vec<ClusterEvent> {
        let mut events: Vec<_> = self.left(now).into_iter().map(ClusterEvent::MemberLeft).collect();
        events.extend(self.lost(now).into_iter().map(ClusterEvent::MemberUnreachable));
        events.extend(self.came_up(now).into_iter().map(ClusterEvent::MemberUp));
        let leader = now.leader();
        if leader != self.leader {
            self.leader.clone_from(&leader);
            events.push(ClusterEvent::LeaderChanged { leader });
        }
        events
    }

    fn left(&mut self, now: &Current<'_>) -> Vec<Member> {
        let mut gone = Vec::new();
        self.members.retain(|key, (member, _)| {
            let stays = now.topology.nodes().contains_key(key);
            if !stays {
                gone.push(member.clone());
            }
            stays
        });
        by_id(gone)
    }

    fn lost(&mut self, now: &Current<'_>) -> Vec<Member> {
        // A leaving node becomes unreachable before it is removed. That is expected, so it is not published.
        let leaves = |key: &NodeKey| now.topology.nodes().get(key).is_some_and(|entry| entry.stay == Stay::Leaves);
        let mut lost = Vec::new();
        for (key, (member, up)) in &mut self.members {
            if *up && !now.reaches(*key) && !leaves(key) {
                *up = false;
                lost.push(member.clone());
            }
        }
        by_id(lost)
    }

    fn came_up(&mut self, now: &Current<'_>) -> Vec<Member> {
        let mut came_up = Vec::new();
        for member in now.reachable.iter().filter(|member| now.topology.nodes().contains_key(&member.key)) {
            let known = self.members.insert(member.key, (member.clone(), true));
            if known.is_none_or(|(_, up)| !up) {
                came_up.push(member.clone());
            }
        }
        by_id(came_up)
    }
}

impl Current<'_> {
    fn reaches(&self, key: NodeKey) -> bool {
        self.reachable.iter().any(|member| member.key == key)
    }

    /// Returns the leader. For this node, that needs a majority that follows it, because it may not know yet that another node
    /// leads.
    fn leader(&self) -> Option<NodeId> {
        let leader = self.leadership.leader?.node;
        if leader == self.me && self.leadership.ours.is_none() {
            return None;
        }
        self.topology.nodes().get(&leader).map(|entry| entry.id.clone())
    }
}

fn by_id(mut members: Vec<Member>) -> Vec<Member> {
    members.shared_sort_by(|a, b| (&a.id, a.incarnation).cmp(&(&b.id, b.incarnation)));
    members
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::net::Role;
    use crate::node::cluster::bootstrap::{Charter, Founder, Terms};
    use crate::node::cluster::meta::Command;
    use crate::raft::LeaderId;

    use ClusterEvent::{MemberLeft, MemberUnreachable, MemberUp};

    fn member(id: &str, incarnation: u64) -> Member {
        Member::new(id.into(), incarnation, "h:1", Role::Replica)
    }

    fn led_by(id: &str) -> ClusterEvent {
        ClusterEvent::LeaderChanged { leader: Some(id.into()) }
    }

    /// Node `a` of a cluster that `a`, `b` and `c` have founded, and the events that it has published.
    struct Publisher {
        topology: Topology,
        reachable: Vec<Member>,
        leadership: Leadership,
        published: Published,
    }

    impl Publisher {
        fn new() -> Self {
            let founders = ["a", "b", "c"].map(|id| Founder { id: id.into(), incarnation: 1 });
            let topology =
                Topology::founded(&Charter::new(founders.to_vec(), Terms { size: 3, groups: 1, replicas: 3 }));
            let reachable = vec![member("a", 1)];
            Self { topology, reachable, leadership: Leadership::default(), published: Published::default() }
        }

        /// Returns a node that has published everything about three reachable nodes.
        fn settled() -> Self {
            let mut publisher = Self::new();
            publisher.see(&["a", "b", "c"]);
            publisher
        }

        fn events(&mut self) -> Vec<ClusterEvent> {
            let Self { topology, reachable, leadership, published } = self;
            let now = || Current { me: member("a", 1).key, topology, reachable, leadership: *leadership };
            let events = published.advance(&now());
            assert_eq!(published.advance(&now()), [], "no event is published twice");
            events
        }

        fn see(&mut self, ids: &[&str]) -> Vec<ClusterEvent> {
            self.reachable = ids.iter().map(|id| member(id, 1)).collect();
            self.events()
        }

        fn decide(&mut self, command: Command) {
            self.topology.apply(command);
        }

        /// Moves the replicas of a node to other nodes, and removes the node.
        fn remove(&mut self, node: NodeKey) {
            self.decide(Command::Away { node, away: true });
            for group in self.topology.placements().keys().copied().collect::<Vec<_>>() {
                let at = &self.topology.placements()[&group];
                let (epoch, replicas) = (at.epoch, at.replicas.iter().filter(|at| **at != node).copied().collect());
                self.decide(Command::Place { group, epoch, replicas });
                self.decide(Command::Settle { group, epoch: epoch + 1 });
            }
            self.decide(Command::Remove { node });
        }

        fn lead(&mut self, id: &str, ours: bool) -> Vec<ClusterEvent> {
            let leader = LeaderId { term: 1, node: member(id, 1).key };
            self.leadership = Leadership { leader: Some(leader), ours: ours.then_some(leader) };
            self.events()
        }
    }

    #[test]
    fn a_node_is_up_when_it_is_admitted_and_reachable() {
        let mut publisher = Publisher::new();
        assert_eq!(publisher.events(), [MemberUp(member("a", 1))], "b and c are admitted, but not reachable");
        assert_eq!(publisher.see(&["a", "b", "c", "d"]), [MemberUp(member("b", 1)), MemberUp(member("c", 1))]);
        publisher.decide(Command::Admit(member("d", 1)));
        assert_eq!(publisher.events(), [MemberUp(member("d", 1))]);
    }

    #[test]
    fn a_lost_node_is_unreachable_and_up_again_when_it_is_back() {
        let mut publisher = Publisher::settled();
        assert_eq!(publisher.see(&["a", "b"]), [MemberUnreachable(member("c", 1))]);
        assert_eq!(publisher.see(&["a", "b", "c"]), [MemberUp(member("c", 1))]);
    }

    #[test]
    fn a_removed_node_has_left_after_it_was_unreachable() {
        let mut publisher = Publisher::settled();
        assert_eq!(publisher.see(&["a", "c"]), [MemberUnreachable(member("b", 1))]);
        publisher.remove(member("b", 1).key);
        assert_eq!(publisher.events(), [MemberLeft(member("b", 1))]);
        assert_eq!(publisher.see(&["a", "b", "c"]), [], "b is reachable, but does not belong to the cluster");
    }

    #[test]
    fn a_leaving_node_is_never_unreachable() {
        let mut publisher = Publisher::settled();
        publisher.decide(Command::Leave { node: member("c", 1).key });
        assert_eq!(publisher.see(&["a", "b"]), []);
        publisher.remove(member("c", 1).key);
        assert_eq!(publisher.events(), [MemberLeft(member("c", 1))]);
    }

    #[test]
    fn a_new_incarnation_is_up_after_the_earlier_one_has_left() {
        let mut publisher = Publisher::settled();
        publisher.reachable[1] = member("b", 2);
        publisher.decide(Command::Admit(member("b", 2)));
        assert_eq!(publisher.events(), [MemberLeft(member("b", 1)), MemberUp(member("b", 2))]);
    }

    #[test]
    fn there_is_no_left_event_for_a_node_that_was_never_up() {
        let mut publisher = Publisher::new();
        publisher.events();
        publisher.remove(member("c", 1).key);
        assert_eq!(publisher.events(), []);
    }

    #[test]
    fn this_node_leads_only_while_a_majority_follows_it() {
        let mut publisher = Publisher::settled();
        assert_eq!(publisher.lead("b", false), [led_by("b")]);
        assert_eq!(publisher.lead("a", false), [ClusterEvent::LeaderChanged { leader: None }]);
        assert_eq!(publisher.lead("a", true), [led_by("a")]);
    }
}

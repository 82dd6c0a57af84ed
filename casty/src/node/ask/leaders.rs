//! Repeats a question until the leader of each group has answered, through elections and splits.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::{NoAnswer, Question, ask_nodes};
use crate::base::{CollectTree, GroupId, NodeId, NodeKey, SmallMap, label};
use crate::node::core::Core;

/// The pause after a round in which no further group has answered.
const PAUSE: Duration = Duration::from_millis(50);

/// The number of tries of work that [takes long](LeaderQuestion::TAKES_LONG).
const LONG_ROUNDS: u32 = 5;

/// A question that only the leader of a group can answer. It collects the answers itself.
pub(crate) trait LeaderQuestion: Question {
    /// Why a node that has answered could not do its part.
    type Error: Send;

    /// Whether a leader may work for longer than the wait for leaders. Such work is repeated a few times if its leader
    /// is deposed, and never after a lost answer, because it may still be running.
    const TAKES_LONG: bool = false;

    /// Prepares the next round, and says who gets the question. It is given the first group without an answer.
    fn prepare(&mut self, _next: GroupId) -> Recipients {
        Recipients::AllNodes
    }

    /// Takes the answer of a node, and adds the groups for which it holds. A node that leads nothing adds none. With
    /// [`Recipients::AllNodes`], a group may answer again in a later round.
    fn take(&mut self, answer: Self::Answer, answered: &mut Answered) -> Result<(), Self::Error>;
}

/// The groups whose leaders have to answer.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Groups {
    /// All groups, including the meta group and those of state machines.
    All,
    /// The groups with entities.
    #[cfg_attr(not(feature = "export"), allow(dead_code, reason = "only an erasure searches these groups"))]
    Data,
    /// One group, and all that have split off from it.
    Family(GroupId),
}

/// The nodes that get the question in one round.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Recipients {
    /// The node that has announced that it leads this group.
    LeaderOf(GroupId),
    /// Each reachable node answers for all groups that it leads.
    AllNodes,
}

/// Why some groups have no answer.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Unanswered<E> {
    #[error("this node is in no cluster")]
    NoCluster,
    #[error("this node has stopped")]
    Stopped,
    /// It has at least one group.
    #[error("group {} has no leader; try again when it has one", .0[0])]
    NoLeader(Vec<GroupId>),
    #[error("{} may lead a group, but {}", label(.0), .1.with_remedy())]
    Silent(NodeId, NoAnswer),
    #[error("{node} has failed: {1}", node = label(.0))]
    Failed(NodeId, E),
}

/// The groups that have answered.
#[derive(Debug, Default)]
pub(crate) struct Answered {
    ends: SmallMap<GroupId, Option<u8>>,
}

impl Answered {
    /// Adds a group. An answer about entities has the `end` of the group's buckets, read after the work is done. An
    /// answer about the group itself, such as its log, has none. Then each child that this node knows has to answer,
    /// and no other.
    pub(crate) fn add(&mut self, group: GroupId, end: Option<u8>) {
        debug_assert!(end.is_none_or(|end| end > group.first()), "group {group} has no bucket");
        self.ends.insert(group, end);
    }

    /// Returns whether the answer of a group holds for this one. A parent answers for the children that it gets later.
    fn covers(&self, group: GroupId) -> bool {
        let was_part_of = |(parent, end): (&GroupId, &Option<u8>)| group.follows(*parent) && Some(group.first()) < *end;
        self.ends.contains_key(&group) || self.ends.iter().any(was_part_of)
    }

    /// Returns the groups that still have to answer, in their order. This is the rule for splits.
    fn lacking(&self, mut known: BTreeSet<GroupId>) -> Vec<GroupId> {
        // The rest of the buckets belongs to a child, of which this node may not have heard yet.
        known.extend(self.ends.iter().filter_map(|(group, end)| group.at((*end)?)));
        known.into_iter().filter(|group| !self.covers(*group)).collect()
    }
}

impl Groups {
    /// Returns these groups, as far as this node knows them. `None` if it is in no cluster.
    fn known_to(self, core: &Core) -> Option<BTreeSet<GroupId>> {
        if let Self::Family(group) = self {
            return Some([group].into());
        }

        let topology = core.topology().filter(|topology| !topology.nodes().is_empty())?;
        let begun = topology.placements().keys().copied().filter(|group| topology.has_begun(*group));
        // The child of a split takes writes before the meta group has placed it.
        let announced = core.router().groups().into_iter().map(|known| known.group);
        let all = begun.chain(announced);
        Some(all.filter(|group| matches!(self, Self::All) || group.is_data(topology.families())).collect_tree())
    }
}

impl Recipients {
    fn nodes(self, core: &Core) -> Vec<NodeKey> {
        match self {
            Self::LeaderOf(group) => Vec::from_iter(core.router().leader(group).map(|leading| leading.leader.node)),
            Self::AllNodes => core.reachable_nodes(),
        }
    }
}

/// Asks until all these groups have answered. Gives up when no further group has answered for the time `wait_max`.
pub(crate) async fn ask_leaders<Q: LeaderQuestion>(
    core: &Core,
    groups: Groups,
    wait_max: Duration,
    question: &mut Q,
) -> Result<(), Unanswered<Q::Error>> {
    let mut answered = Answered::default();
    let mut waited = Duration::ZERO;
    let mut failure = None;
    loop {
        let lacking = answered.lacking(groups.known_to(core).ok_or(Unanswered::NoCluster)?);
        // The failure of a node does not matter if other nodes have answered for all groups.
        let Some(&next) = lacking.first() else { return Ok(()) };
        if let Some(failure) = failure {
            return Err(failure);
        }
        if core.readiness().stops() {
            return Err(Unanswered::Stopped);
        }
        if waited >= wait_max {
            return Err(Unanswered::NoLeader(lacking));
        }

        let begun = Instant::now();
        let count_before = answered.ends.len();
        let nodes = question.prepare(next).nodes(core);
        for (node, answer) in ask_nodes(core, nodes, question).await {
            match answer.map(|answer| question.take(answer, &mut answered)) {
                Ok(Ok(())) => {}
                Ok(Err(error)) => failure = Some(Unanswered::Failed(core.shown_name(node), error)),
                // Its groups elect other leaders, or it answers in a later round.
                Err(NoAnswer::Unreachable) => {}
                Err(NoAnswer::Lost | NoAnswer::TimedOut(_)) if !Q::TAKES_LONG => {}
                Err(why) => failure = Some(Unanswered::Silent(core.shown_name(node), why)),
            }
        }

        if answered.ends.len() > count_before {
            waited = Duration::ZERO;
        } else if failure.is_none() {
            sleep(PAUSE).await;
            waited += if Q::TAKES_LONG { begun.elapsed().min(wait_max / LONG_ROUNDS) } else { begun.elapsed() };
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use futures_util::future::BoxFuture;

    use super::*;
    use crate::base::BUCKETS;
    use crate::entity::Leading;
    use crate::node::links::NodeLinks;
    use crate::node::peers::Capability;
    use crate::node::rig::Rig;
    use crate::raft::LeaderId;

    const WAIT: Duration = Duration::from_secs(10);

    /// Returns the group of the first family that begins at a bucket.
    fn at(first: u8) -> GroupId {
        GroupId(1).at(first).unwrap()
    }

    fn lacking(known: &[GroupId], ends: &[(GroupId, Option<u8>)]) -> Vec<GroupId> {
        Answered { ends: ends.iter().copied().collect() }.lacking(known.iter().copied().collect())
    }

    #[test]
    fn a_child_has_to_answer_unless_its_parent_has_answered_before_the_split() {
        assert_eq!(lacking(&[at(0)], &[(at(0), Some(BUCKETS))]), []);
        assert_eq!(lacking(&[at(0)], &[(at(0), Some(64))]), [at(64)], "this node has not heard of the split");
        assert_eq!(lacking(&[at(0)], &[(at(0), Some(64)), (at(64), Some(96))]), [at(96)]);
        assert_eq!(lacking(&[at(0), at(32), at(64)], &[(at(0), Some(64))]), [at(64)]);
        assert_eq!(lacking(&[at(0), at(64)], &[(at(64), Some(BUCKETS))]), [at(0)]);
        assert_eq!(lacking(&[at(0), GroupId(2)], &[(at(0), Some(BUCKETS))]), [GroupId(2)]);
        assert_eq!(lacking(&[at(0), at(64)], &[(at(0), None)]), [at(64)], "a child has a log of its own");
    }

    #[tokio::test(start_paused = true)]
    async fn a_child_that_has_lost_its_leader_before_its_placement_has_to_answer() {
        let rig = Rig::new(&["a", "b"]).await;
        rig.core.router().set_families(2);
        assert!(!Groups::All.known_to(&rig.core).unwrap().contains(&at(64)));

        let leader = LeaderId { term: 1, node: rig.b() };
        rig.core.router().learn(&[Leading { group: at(64), leader, epoch: 1, open: false }]);
        assert!(Groups::All.known_to(&rig.core).unwrap().contains(&at(64)));
    }

    /// The end of the group that answers in a round, if one does, and whether the node fails after that.
    type Round = (Option<u8>, Result<(), char>);

    /// A node whose rounds take six seconds each.
    struct Scripted<const LONG: bool> {
        rounds: std::vec::IntoIter<Round>,
        group: GroupId,
    }

    impl<const LONG: bool> Question for Scripted<LONG> {
        type Answer = ();

        fn needs(&self) -> Capability {
            Capability::Polls
        }

        fn patience(&self) -> Duration {
            WAIT
        }

        fn send(&self, _: &NodeLinks, _: NodeKey, _: u64) -> bool {
            false
        }

        fn answer_here(&self) -> BoxFuture<'_, ()> {
            sleep(Duration::from_secs(6)).boxed()
        }
    }

    impl<const LONG: bool> LeaderQuestion for Scripted<LONG> {
        type Error = char;
        const TAKES_LONG: bool = LONG;

        fn prepare(&mut self, next: GroupId) -> Recipients {
            self.group = next;
            Recipients::AllNodes
        }

        fn take(&mut self, (): (), answered: &mut Answered) -> Result<(), char> {
            let (end, result) = self.rounds.next().unwrap();
            if end.is_some() {
                answered.add(self.group, end);
            }
            result
        }
    }

    async fn ask(rig: &Rig, rounds: Vec<Round>) -> Result<(), Unanswered<char>> {
        let mut question = Scripted::<false> { rounds: rounds.into_iter(), group: at(0) };
        ask_leaders(&rig.core, Groups::Family(at(0)), WAIT, &mut question).await
    }

    #[tokio::test(start_paused = true)]
    async fn the_wait_begins_again_with_each_group_that_answers() {
        let rig = Rig::new(&["a", "b", "c"]).await;
        let nobody = (None, Ok(()));
        let half = (Some(64), Ok(()));
        assert_eq!(ask(&rig, vec![nobody, half, nobody, (Some(BUCKETS), Ok(()))]).await, Ok(()));
        assert_eq!(ask(&rig, vec![half, nobody, nobody]).await, Err(Unanswered::NoLeader(vec![at(64)])));
    }

    #[tokio::test(start_paused = true)]
    async fn long_work_is_repeated_a_few_times_if_its_leader_is_deposed() {
        let rig = Rig::new(&["a", "b"]).await;
        let rounds = vec![(None, Ok(())), (None, Ok(())), (Some(BUCKETS), Ok(()))];
        let mut question = Scripted::<true> { rounds: rounds.into_iter(), group: at(0) };
        assert_eq!(ask_leaders(&rig.core, Groups::Family(at(0)), WAIT, &mut question).await, Ok(()));

        question.rounds = vec![(None, Ok(())); LONG_ROUNDS as usize].into_iter();
        let asked = ask_leaders(&rig.core, Groups::Family(at(0)), WAIT, &mut question).await;
        assert_eq!(asked, Err(Unanswered::NoLeader(vec![at(0)])));
    }

    #[tokio::test(start_paused = true)]
    async fn a_failure_or_a_stop_ends_the_question_while_a_group_lacks_its_answer() {
        let rig = Rig::new(&["a", "b"]).await;
        assert_eq!(ask(&rig, vec![(Some(BUCKETS), Err('x'))]).await, Ok(()));
        assert_eq!(ask(&rig, vec![(Some(64), Err('x'))]).await, Err(Unanswered::Failed("a".into(), 'x')));

        rig.core.readiness().begin_to_stop();
        assert_eq!(ask(&rig, Vec::new()).await, Err(Unanswered::Stopped));
    }
}

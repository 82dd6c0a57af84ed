//! Tests of the plans for clusters of many sizes.

use super::*;
use crate::entity::allocation::{initial_placements, meta_votes};

fn nodes(keys: impl IntoIterator<Item = u64>) -> BTreeMap<NodeKey, NodeStatus> {
    keys.into_iter().map(|key| (NodeKey(key), NodeStatus::Available)).collect()
}

fn keys(nodes: &BTreeMap<NodeKey, NodeStatus>) -> Vec<NodeKey> {
    nodes.keys().copied().collect()
}

fn changes(placements: &Placements, nodes: &BTreeMap<NodeKey, NodeStatus>) -> Vec<(GroupId, Vec<NodeKey>)> {
    changes_in(&Zones::default(), placements, nodes)
}

fn changes_in(
    zones: &Zones,
    placements: &Placements,
    nodes: &BTreeMap<NodeKey, NodeStatus>,
) -> Vec<(GroupId, Vec<NodeKey>)> {
    rebalance(&Layout { placements, nodes, replicas: 3, machines: &BTreeMap::new(), zones, load: &Load::default() })
}

/// Carries out changes until there are none, as if each settled immediately. Returns the number of steps.
fn settle(placements: &mut Placements, nodes: &BTreeMap<NodeKey, NodeStatus>) -> usize {
    settle_in(&Zones::default(), placements, nodes)
}

fn settle_in(zones: &Zones, placements: &mut Placements, nodes: &BTreeMap<NodeKey, NodeStatus>) -> usize {
    for step in 0..1_000 {
        let changes = changes_in(zones, placements, nodes);
        if changes.is_empty() {
            return step;
        }
        for (group, replicas) in changes {
            let placement = placements.get_mut(&group).unwrap();
            placement.change(replicas);
            placement.before.clear();
        }
    }
    panic!("the placements never become stable");
}

fn loads(placements: &Placements, of: impl Fn(&Placement) -> Vec<NodeKey>) -> BTreeMap<NodeKey, usize> {
    let mut loads = BTreeMap::new();
    for (_, placement) in placements.iter().filter(|(group, _)| **group != GroupId::META) {
        of(placement).into_iter().for_each(|node| *loads.entry(node).or_default() += 1);
    }
    loads
}

fn assert_even(placements: &Placements, nodes: usize) {
    for loads in [
        loads(placements, |placement| placement.replicas.clone()),
        loads(placements, |placement| placement.replicas[..1].to_vec()),
    ] {
        let (least, most) = (loads.values().min().unwrap(), loads.values().max().unwrap());
        assert!(loads.len() == nodes && most - least <= 1, "{loads:?}");
    }
    for placement in placements.values() {
        let once: BTreeSet<_> = placement.replicas.iter().collect();
        assert_eq!(once.len(), placement.replicas.len(), "a node holds two replicas: {placement:?}");
    }
}

/// Returns zones with these numbers of nodes, and the nodes.
fn zones(sizes: &[u64]) -> (Zones, BTreeMap<NodeKey, NodeStatus>) {
    let all = (0..).zip(sizes).flat_map(|(zone, size)| (0..*size).map(move |number| (zone, 10 * number + zone)));
    let mut zones = Zones::default();
    all.clone().for_each(|(zone, node)| zones.learn(NodeKey(node), &zone.to_string()));
    (zones, nodes(all.map(|(_, node)| node)))
}

#[test]
fn the_loss_of_a_zone_costs_no_group_its_majority() {
    for sizes in [&[1, 1, 1][..], &[2, 1, 1], &[2, 2, 1], &[3, 1, 1], &[2, 2, 2], &[4, 3, 2], &[1, 2, 2, 4]] {
        let (zones, nodes) = zones(sizes);
        let mut placements = initial_placements(&keys(&nodes), 4 * nodes.len() as u16, 3);
        settle_in(&zones, &mut placements, &nodes);
        for Placement { replicas, .. } in placements.values() {
            let most = replicas.iter().map(|node| zones.count(*node, replicas)).max().unwrap();
            assert!(2 * most < replicas.len(), "{sizes:?}: {placements:?}");
        }
    }
}

#[test]
fn nodes_of_equal_zones_have_equal_loads() {
    for sizes in [&[2, 2, 2][..], &[3, 3, 3], &[2, 2]] {
        let (zones, nodes) = zones(sizes);
        let mut placements = initial_placements(&keys(&nodes), 4 * nodes.len() as u16, 3);
        settle_in(&zones, &mut placements, &nodes);
        assert_even(&placements, nodes.len());
    }
}

#[test]
fn a_lost_zone_gets_its_replicas_back() {
    let (zones, mut nodes) = zones(&[2, 2, 2]);
    let mut placements = initial_placements(&keys(&nodes), 12, 3);
    settle_in(&zones, &mut placements, &nodes);
    let in_first = |node: &NodeKey| zones.count(*node, &[NodeKey(0)]) == 1;
    nodes.iter_mut().filter(|(node, _)| in_first(node)).for_each(|(_, status)| *status = NodeStatus::Unreachable);
    assert_eq!(settle_in(&zones, &mut placements, &nodes), 0, "a zone may come back");
    nodes.iter_mut().filter(|(node, _)| in_first(node)).for_each(|(_, status)| *status = NodeStatus::Leaving);
    settle_in(&zones, &mut placements, &nodes);
    assert!(placements.values().all(|placement| !placement.replicas.iter().any(in_first)));
    nodes.values_mut().for_each(|status| *status = NodeStatus::Available);
    settle_in(&zones, &mut placements, &nodes);
    assert!(placements.values().all(|placement| placement.replicas.iter().any(in_first)));
    assert_even(&placements, 6);
}

#[test]
fn a_new_cluster_is_balanced() {
    for count in 1..=7 {
        let nodes = nodes(0..count);
        let placements = initial_placements(&keys(&nodes), 4 * count as u16, 3);
        assert_eq!(changes(&placements, &nodes), []);
    }
}

#[test]
fn all_leaderships_are_balanced_in_one_plan() {
    let nodes = nodes(0..3);
    let mut placements = initial_placements(&keys(&nodes), 12, 3);
    placements.values_mut().for_each(|placement| placement.replicas.sort_unstable());
    assert_eq!(changes(&placements, &nodes).len(), 8, "the first node keeps four groups");
    assert_eq!(settle(&mut placements, &nodes), 1);
    assert_even(&placements, 3);
}

#[test]
fn new_nodes_get_their_share() {
    for joined in [4, 5, 6, 9, 12] {
        let mut placements = initial_placements(&keys(&nodes(0..3)), 12, 3);
        settle(&mut placements, &nodes(0..joined));
        assert_even(&placements, joined as usize);
        assert_eq!(placements[&GroupId::META].replicas.len(), meta_votes(joined as usize));
    }
}

#[test]
fn a_leaving_node_is_replaced_in_all_groups() {
    let mut placements = initial_placements(&keys(&nodes(0..5)), 20, 3);
    let mut nodes = nodes(0..5);
    nodes.insert(NodeKey(2), NodeStatus::Leaving);
    settle(&mut placements, &nodes);
    assert!(placements.values().all(|placement| !placement.replicas.contains(&NodeKey(2))));
    assert!(placements.iter().all(|(group, at)| *group == GroupId::META || at.replicas.len() == 3));
    assert_even(&placements, 4);
}

#[test]
fn the_last_copy_is_never_given_up() {
    let mut placements = initial_placements(&keys(&nodes(0..3)), 12, 3);
    let mut nodes = nodes(0..3);
    nodes.insert(NodeKey(0), NodeStatus::Leaving);
    settle(&mut placements, &nodes);
    assert!(placements.values().all(|placement| placement.replicas.len() == 2));
    nodes.insert(NodeKey(1), NodeStatus::Leaving);
    settle(&mut placements, &nodes);
    assert!(placements.values().all(|placement| placement.replicas == [NodeKey(2)]));
    nodes.insert(NodeKey(2), NodeStatus::Leaving);
    assert_eq!(settle(&mut placements, &nodes), 0, "the last copy stays where it is");
}

#[test]
fn an_unreachable_node_keeps_its_replicas_and_gets_no_new_ones() {
    let mut placements = initial_placements(&keys(&nodes(0..3)), 12, 3);
    let mut nodes = nodes(0..5);
    nodes.insert(NodeKey(1), NodeStatus::Unreachable);
    nodes.insert(NodeKey(4), NodeStatus::Unreachable);
    settle(&mut placements, &nodes);
    assert!(loads(&placements, |placement| placement.replicas.clone())[&NodeKey(1)] > 0);
    assert!(placements.values().all(|placement| !placement.replicas.contains(&NodeKey(4))));
}

#[test]
fn only_a_few_groups_change_at_the_same_time() {
    let placements = initial_placements(&keys(&nodes(0..3)), 12, 3);
    let mut nodes = nodes(0..4);
    nodes.insert(NodeKey(0), NodeStatus::Leaving);
    let changes = changes(&placements, &nodes);
    assert_eq!(changes.iter().filter(|(group, _)| *group != GroupId::META).count(), CHANGES_MAX);
}

#[test]
fn a_change_in_progress_is_replaced_only_if_a_replica_is_on_a_leaving_node() {
    let mut placements = initial_placements(&keys(&nodes(0..3)), 1, 3);
    let mut nodes = nodes(0..5);
    placements.get_mut(&GroupId(1)).unwrap().change(vec![NodeKey(0), NodeKey(1), NodeKey(3)]);
    let of_group = |changes: Vec<(GroupId, Vec<NodeKey>)>| changes.into_iter().find(|(group, _)| *group == GroupId(1));
    assert_eq!(of_group(changes(&placements, &nodes)), None);
    nodes.insert(NodeKey(3), NodeStatus::Leaving);
    let changed = of_group(changes(&placements, &nodes)).unwrap().1;
    assert!(!changed.contains(&NodeKey(3)) && changed.len() == 3, "{changed:?}");
}

#[test]
fn only_nodes_with_a_state_machine_hold_its_group() {
    let (mut placements, nodes) = (initial_placements(&keys(&nodes(0..3)), 3, 3), nodes(0..5));
    settle(&mut placements, &nodes);
    let group = GroupId(4);
    placements.insert(group, Placement::new(vec![NodeKey(1), NodeKey(2)]));
    let next = |placements: &Placements, has: &[u64]| {
        let machines = BTreeMap::from([(group, has.iter().map(|node| NodeKey(*node)).collect())]);
        rebalance(&Layout {
            placements,
            nodes: &nodes,
            replicas: 3,
            machines: &machines,
            zones: &Zones::default(),
            load: &Load::default(),
        })
    };
    assert_eq!(next(&placements, &[1, 2]), []);
    let grown = vec![NodeKey(1), NodeKey(2), NodeKey(4)];
    assert_eq!(next(&placements, &[1, 2, 4]), [(group, grown.clone())]);
    placements.insert(group, Placement::new(grown));
    let without = next(&placements, &[2, 4]);
    assert_eq!(without.len(), 1, "both nodes with the state machine vote: {without:?}");
    assert!(!without[0].1.contains(&NodeKey(1)));
}

#[test]
fn votes_are_added_in_pairs_of_reachable_nodes() {
    let (meta, mut nodes) = (GroupId::META, nodes(0..5));
    let mut placements = BTreeMap::from([(meta, Placement::new(keys(&nodes)[..3].to_vec()))]);
    nodes.insert(NodeKey(4), NodeStatus::Unreachable);
    assert_eq!(changes(&placements, &nodes), [], "a fourth vote would wait for the fifth");
    nodes.insert(NodeKey(4), NodeStatus::Available);
    assert_eq!(changes(&placements, &nodes), [(meta, keys(&nodes))]);
    placements.insert(meta, Placement::new(keys(&nodes)));
    nodes.insert(NodeKey(1), NodeStatus::Unreachable);
    nodes.insert(NodeKey(4), NodeStatus::Leaving);
    assert_eq!(changes(&placements, &nodes), [(meta, vec![NodeKey(0), NodeKey(2), NodeKey(3)])]);
}

#[test]
fn a_data_group_keeps_all_its_copies_and_gets_more_in_pairs() {
    let (group, mut nodes) = (GroupId(1), nodes(0..5));
    nodes.insert(NodeKey(4), NodeStatus::Leaving);
    let next = |replicas: &[NodeKey], nodes: &BTreeMap<NodeKey, NodeStatus>| {
        let placements = BTreeMap::from([(group, Placement::new(replicas.to_vec()))]);
        let machines = BTreeMap::new();
        rebalance(&Layout {
            placements: &placements,
            nodes,
            replicas: 5,
            machines: &machines,
            zones: &Zones::default(),
            load: &Load::default(),
        })
    };
    let all = keys(&nodes);
    assert_eq!(next(&all, &nodes), [(group, all[..4].to_vec())], "no copy is given up");
    assert_eq!(next(&all[..3], &nodes), [], "a fourth copy would wait for the fifth");
    nodes.insert(NodeKey(4), NodeStatus::Available);
    assert_eq!(next(&all[..3], &nodes), [(group, all.clone())]);
    assert_eq!(next(&all[..4], &nodes), [(group, all.clone())]);
}

#[test]
fn reachable_voters_are_preferred_when_there_are_too_many() {
    let (mut placements, mut nodes) = (initial_placements(&keys(&nodes(0..5)), 5, 3), nodes(0..5));
    nodes.insert(NodeKey(0), NodeStatus::Unreachable);
    nodes.insert(NodeKey(4), NodeStatus::Leaving);
    settle(&mut placements, &nodes);
    assert_eq!(placements[&GroupId::META].replicas, [NodeKey(1), NodeKey(2), NodeKey(3)]);
}

/// Carries out moves and splits until there are none. Returns the smallest and the largest share of a node.
fn settle_with(load: &Load, placements: &mut Placements, nodes: &BTreeMap<NodeKey, NodeStatus>) -> (f64, f64) {
    let (machines, zones) = Default::default();
    for _ in 0..1_000 {
        let layout = Layout { placements, nodes, replicas: 3, machines: &machines, zones: &zones, load };
        let (changes, splits) = (rebalance(&layout), splits(&layout));
        if changes.is_empty() && splits.is_empty() {
            let (weights, all) = (View::new(&layout).weights, load.entities.iter().sum::<f64>());
            let led = |node| {
                layout.data().filter(move |(_, at)| at.replicas[0] == node).map(|(group, _)| weights[group].entities)
            };
            let shares = nodes.keys().map(|node| led(*node).sum::<f64>() * nodes.len() as f64 / all);
            return shares.fold((f64::MAX, 0.0), |(least, most), share| (least.min(share), most.max(share)));
        }
        placements.extend(changes.into_iter().map(|(group, replicas)| (group, Placement::new(replicas))));
        for (group, first) in splits {
            placements.insert(group.at(first).unwrap(), placements[&group].clone());
        }
    }
    panic!("the placements never become stable");
}

#[test]
fn groups_split_until_each_node_has_about_its_share_and_stay_when_the_cluster_is_idle() {
    let cases = [
        (&[29.0, 33.0, 38.0][..], &[4, 5, 6, 7, 12, 24, 100][..]),
        (&[0.0, 100.0, 0.0], &[3, 40]),
        (&[4.0, 13.0, 8.0, 75.0], &[100]),
    ];
    for (shares, sizes) in cases {
        let load = |all: f64| Load {
            entities: shares.iter().map(|it| it * all / 100.0).collect(),
            may_split: true,
            ..Load::default()
        };
        let mut placements = initial_placements(&keys(&nodes(0..3)), shares.len() as u16, 3);
        for size in sizes {
            let (least, most) = settle_with(&load(50_000.0), &mut placements, &nodes(0..*size));
            let groups = placements.len() as u64 - 1;
            assert!(
                least >= 0.6 && most <= 1.55 && groups <= 2 * size + 2,
                "{shares:?}, {size}: {least} to {most}, {groups} groups"
            );
        }
        let before = placements.clone();
        settle_with(&load(1.0), &mut placements, &nodes(0..*sizes.last().unwrap()));
        assert_eq!(placements, before);
    }
}

#[test]
fn a_group_with_few_entities_or_at_level_0_does_not_split() {
    for (entities, may_split, groups) in [(99.0, true, 3), (9_000.0, false, 3), (100.0, true, 6)] {
        let mut placements = initial_placements(&keys(&nodes(0..3)), 3, 3);
        settle_with(&Load { entities: vec![entities; 3], may_split, ..Load::default() }, &mut placements, &nodes(0..9));
        assert_eq!(placements.len() - 1, groups);
    }
}

#[test]
fn each_node_receives_one_copy_and_sends_two_at_a_time() {
    let (mut placements, nodes) = (initial_placements(&keys(&nodes(0..3)), 30, 3), nodes(0..20));
    placements.insert(GroupId::META, Placement::new(keys(&nodes)[..5].to_vec()));
    let leaders = placements.iter().map(|(group, at)| (*group, at.replicas[0])).collect();
    let (load, (machines, zones)) = (Load { leaders, ..Load::default() }, Default::default());
    let next = |placements: &_| {
        rebalance(&Layout { placements, nodes: &nodes, replicas: 3, machines: &machines, zones: &zones, load: &load })
    };
    let first = next(&placements);
    assert_eq!((first.len(), first.iter().map(|(_, replicas)| replicas[0]).collect::<BTreeSet<_>>().len()), (6, 6));
    first.into_iter().for_each(|(group, replicas)| placements.get_mut(&group).unwrap().change(replicas));
    assert_eq!(next(&placements), []);
}

#[test]
fn only_a_spare_takes_the_replicas_of_an_unreachable_node_and_it_takes_no_others_of_its_groups() {
    for size in 3..=9 {
        let mut nodes = nodes(1..=size);
        let mut placements = initial_placements(&keys(&nodes), 2 * size as u16, 3);
        settle(&mut placements, &nodes);
        let before = placements.clone();
        let holders = |placements: &Placements| loads(placements, |placement| placement.replicas.clone());
        nodes.insert(NodeKey(1), NodeStatus::Unreachable);
        settle(&mut placements, &nodes);
        assert_eq!(holders(&placements), holders(&before), "{size} nodes copy nothing for a restart");

        nodes.insert(NodeKey(99), NodeStatus::Available);
        // The meta group may get more votes first.
        placements.remove(&GroupId::META);
        let (group, replicas) = changes(&placements, &nodes).remove(0);
        assert!(
            before[&group].replicas.contains(&NodeKey(1)) && !replicas.contains(&NodeKey(1)),
            "{size}: {replicas:?}"
        );
        settle(&mut placements, &nodes);
        for placement in placements.values() {
            assert!(!placement.replicas.contains(&NodeKey(1)) || !placement.replicas.contains(&NodeKey(99)));
        }
    }
}

#[test]
fn a_node_that_avoids_leading_keeps_its_replicas_and_leads_only_if_all_nodes_avoid_it() {
    let nodes = nodes(0..3);
    for (avoiding, expected) in [(0..1, [0, 6, 6]), (0..2, [0, 0, 12]), (0..3, [4, 4, 4])] {
        let mut placements = initial_placements(&keys(&nodes), 12, 3);
        let load = Load { avoiding: avoiding.map(NodeKey).collect(), ..Load::default() };
        settle_with(&load, &mut placements, &nodes);

        let led = loads(&placements, |placement| placement.replicas[..1].to_vec());
        assert_eq!([0, 1, 2].map(|node| led.get(&NodeKey(node)).copied().unwrap_or(0)), expected);
        assert!(placements.values().all(|placement| placement.replicas.len() == 3));
    }
}

#[test]
fn a_growing_cluster_copies_no_group_back_to_a_node_that_has_given_it_up() {
    let machines = BTreeMap::new();
    let zones = Zones::default();
    for (families, size) in (1..=4).flat_map(|families| (4..=12).map(move |size| (families, size))) {
        let mut placements = initial_placements(&keys(&nodes(0..3)), families, 3);
        placements.remove(&GroupId::META);
        let entities = (1..=families).map(|family| 20_000.0 + 3_000.0 * f64::from(family)).collect();
        let mut load = Load { entities, may_split: true, ..Load::default() };
        let nodes = nodes(0..size);

        loop {
            let layout = Layout {
                placements: &placements,
                nodes: &nodes,
                replicas: 3,
                machines: &machines,
                zones: &zones,
                load: &load,
            };
            let changes = rebalance(&layout);
            let splits = splits(&layout);
            if changes.is_empty() && splits.is_empty() {
                break;
            }

            for (group, replicas) in changes {
                let returns = replicas.iter().any(|node| load.given_up.contains(&(group, *node)));
                assert!(!returns, "{families} families on {size} nodes: {group} moves to {replicas:?}");
                let former = placements[&group].replicas.iter().filter(|node| !replicas.contains(node));
                load.given_up.extend(former.map(|node| (group, *node)));
                placements.insert(group, Placement::new(replicas));
            }
            for (group, first) in splits {
                placements.insert(group.at(first).unwrap(), placements[&group].clone());
            }
        }

        assert_eq!(loads(&placements, |at| at.replicas[..1].to_vec()).len(), nodes.len(), "each node leads a group");
    }
}

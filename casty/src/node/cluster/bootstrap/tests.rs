//! Tests of the bootstrap, step by step.

use super::*;

fn founder(name: &str, incarnation: u64) -> Founder {
    Founder { id: name.into(), incarnation }
}

fn terms(size: usize) -> Terms {
    Terms { size, groups: 4, replicas: 3 }
}

fn three(incarnation_of_c: u64) -> Vec<Founder> {
    vec![founder("a", 1), founder("b", 1), founder("c", incarnation_of_c)]
}

fn bootstrap(name: &str) -> Bootstrap {
    Bootstrap::new(founder(name, 1).key(), terms(3), true)
}

fn promise_of(bootstrap: &mut Bootstrap, reachable: &[Founder]) -> Charter {
    bootstrap.check(reachable.to_vec());
    match bootstrap.check(reachable.to_vec()) {
        Some(Step::Promise(charter)) => charter,
        other => panic!("no promise: {other:?}"),
    }
}

#[test]
fn a_cluster_is_founded_only_after_all_founders_have_promised() {
    let (mut a, b, c) = (bootstrap("a"), founder("b", 1), founder("c", 1));
    let charter = promise_of(&mut a, &three(1));
    assert_eq!(a.promised(b.key(), &charter), None);
    assert_eq!(a.promised(c.key(), &charter), Some(Step::Found(charter.clone())));
    assert_eq!(a.charter(), Some(&charter));
}

#[test]
fn all_founders_found_the_same_cluster_in_whatever_order_they_see_the_nodes() {
    let (mut a, mut b) = (bootstrap("a"), bootstrap("b"));
    let mut other_order = three(1);
    other_order.reverse();
    assert_eq!(promise_of(&mut a, &three(1)).cluster_id(), promise_of(&mut b, &other_order).cluster_id());
}

#[test]
fn two_nodes_do_not_found_a_cluster_of_three() {
    let mut a = bootstrap("a");
    for _ in 0..5 {
        assert_eq!(a.check(three(1)[..2].to_vec()), None);
    }
}

#[test]
fn a_node_makes_no_promise_while_the_reachable_nodes_change() {
    let mut a = bootstrap("a");
    assert_eq!(a.check(three(1)), None);
    assert_eq!(a.check(three(2)), None);
    assert!(matches!(a.check(three(2)), Some(Step::Promise(_))));
}

#[test]
fn a_node_withdraws_its_promise_and_refuses_the_charter_after_a_founder_has_restarted() {
    let mut a = bootstrap("a");
    let old = promise_of(&mut a, &three(1));
    assert_eq!(a.check(three(2)), Some(Step::Withdraw(old.clone())));
    let new = promise_of(&mut a, &three(2));
    assert_ne!(old, new);
    assert_eq!(a.accept_raft(old.cluster_id()), (false, None), "a message of the refused cluster is not accepted");
    assert_eq!(a.learn_charter(founder("b", 1).key(), old.clone()), None, "the node does not join the refused cluster");
    a.promised(founder("b", 1).key(), &old);
    assert_eq!(a.promised(founder("c", 2).key(), &new), None, "b has not promised itself to the new charter");
    assert!(matches!(a.promised(founder("b", 1).key(), &new), Some(Step::Found(_))));
}

#[test]
fn a_node_waits_for_a_founder_that_is_unreachable_for_a_moment() {
    let mut a = bootstrap("a");
    let charter = promise_of(&mut a, &three(1));
    for _ in 1..CHECKS_BEFORE_WITHDRAWAL {
        assert_eq!(a.check(three(1)[..2].to_vec()), Some(Step::Promise(charter.clone())));
    }
    assert_eq!(a.check(three(1)), Some(Step::Promise(charter.clone())), "the founder is back");
    for _ in 1..CHECKS_BEFORE_WITHDRAWAL {
        a.check(three(1)[..2].to_vec());
    }
    assert_eq!(a.check(three(1)[..2].to_vec()), Some(Step::Withdraw(charter)));
}

#[test]
fn a_withdrawn_promise_does_not_count() {
    let (mut a, b, c) = (bootstrap("a"), founder("b", 1), founder("c", 1));
    let charter = promise_of(&mut a, &three(1));
    a.promised(b.key(), &charter);
    a.withdrawn(b.key(), charter.cluster_id());
    assert_eq!(a.promised(c.key(), &charter), None);
    assert!(matches!(a.promised(b.key(), &charter), Some(Step::Found(_))));
}

#[test]
fn promises_of_restarting_nodes_do_not_displace_others() {
    let (mut a, b, c) = (bootstrap("a"), founder("b", 1), founder("c", 1));
    let charter = promise_of(&mut a, &three(1));
    a.promised(b.key(), &charter);
    for incarnation in 0..2 * PROMISES_MAX as u64 {
        a.promised(founder("d", incarnation).key(), &charter);
    }
    assert!(a.promises.len() <= PROMISES_MAX);
    assert_eq!(a.promised(c.key(), &charter), Some(Step::Found(charter)), "the promises of `a` and `b` still count");
}

#[test]
fn a_node_remembers_a_bounded_number_of_abandoned_clusters() {
    let (mut a, b) = (bootstrap("a"), founder("b", 1).key());
    for id in 0..2 * latest::LATEST_MAX as u64 {
        a.abandoned(id);
    }
    let charter = Charter::new(three(1), terms(3));
    a.abandoned(charter.cluster_id());
    assert_eq!(a.learn_charter(b, charter), None, "the latest cluster is remembered");
    for clusters in [&a.refused, &a.abandoned] {
        assert_eq!(clusters.iter().count(), latest::LATEST_MAX);
    }
}

#[test]
fn nodes_that_promised_too_early_agree_after_they_see_the_same_nodes() {
    let all = || ["a", "b", "c", "d"].map(|name| founder(name, 1)).to_vec();
    let (mut b, mut c) = (bootstrap("b"), bootstrap("c"));
    promise_of(&mut b, &all()[1..]);
    let first = promise_of(&mut c, &all());
    assert!((0..CHECKS_BEFORE_WITHDRAWAL).any(|_| matches!(b.check(all()), Some(Step::Withdraw(_)))));
    assert_eq!(b.check(all()), Some(Step::Promise(first)));
}

#[test]
fn a_founder_stays_with_its_cluster() {
    let mut a = bootstrap("a");
    let charter = promise_of(&mut a, &three(1));
    assert_eq!(a.accept_raft(charter.cluster_id()), (true, Some(Step::Found(charter.clone()))));
    assert_eq!(a.check(three(2)), None);
    assert_eq!(a.accept_raft(charter.cluster_id()), (true, None));
    assert_eq!(a.learn_charter(founder("b", 1).key(), Charter::new(three(2), terms(3))), None);
}

#[test]
fn a_node_that_knows_a_founded_cluster_never_founds_another() {
    let mut d = bootstrap("d");
    let charter = Charter::new(three(1), terms(3));
    assert_eq!(d.learn_charter(founder("a", 1).key(), charter.clone()), Some(Step::Join(charter)));
    for _ in 0..3 {
        assert_eq!(d.check(vec![founder("d", 1), founder("e", 1), founder("f", 1)]), None);
    }
}

/// Returns node `a`, which has withdrawn its promise because it did not reach `c` for too long.
fn withdrawn() -> (Bootstrap, Charter) {
    let mut a = bootstrap("a");
    let charter = promise_of(&mut a, &three(1));
    assert!((0..CHECKS_BEFORE_WITHDRAWAL).any(|_| a.check(three(1)[..2].to_vec()).is_some_and(is_withdrawal)));
    (a, charter)
}

fn is_withdrawal(step: Step) -> bool {
    matches!(step, Step::Withdraw(_))
}

#[test]
fn a_node_that_withdrew_joins_the_cluster_if_a_majority_founded_it() {
    let (mut a, charter) = withdrawn();
    let (b, c) = (founder("b", 1).key(), founder("c", 1).key());
    assert_eq!(a.learn_charter(c, charter.clone()), None, "one of three is no majority");
    assert_eq!(a.learn_charter(c, charter.clone()), None, "a repetition does not count");
    assert_eq!(a.learn_charter(b, charter.clone()), Some(Step::Join(charter.clone())));
    assert_eq!(a.accept_raft(charter.cluster_id()), (false, None), "the node joined later, so it does not vote");
}

/// Returns node `a`, which has founded a cluster and hears nothing from the others.
fn alone() -> (Bootstrap, Charter) {
    let mut a = bootstrap("a");
    let charter = promise_of(&mut a, &three(1));
    a.promised(founder("b", 1).key(), &charter);
    assert!(matches!(a.promised(founder("c", 1).key(), &charter), Some(Step::Found(_))));
    (a, charter)
}

#[test]
fn a_founder_abandons_a_cluster_that_all_other_founders_refuse() {
    let ((mut a, charter), id) = (alone(), alone().1.cluster_id());
    a.withdrawn(founder("b", 1).key(), id);
    assert_eq!(a.check_viability(&three(1), true), None, "c may have founded it");
    a.withdrawn(founder("d", 1).key(), id);
    assert_eq!(a.check_viability(&three(1), true), None, "d is not a founder");
    a.withdrawn(founder("c", 1).key(), id);
    assert_eq!(a.check_viability(&three(1), true), Some(Step::Abandon(charter)));
}

#[test]
fn a_founder_abandons_a_cluster_if_the_others_refused_or_restarted_before_any_commit() {
    let ((mut a, charter), id) = (alone(), alone().1.cluster_id());
    assert_eq!(a.check_viability(&three(2), true), None, "b may have founded it");
    a.withdrawn(founder("b", 1).key(), id);
    assert_eq!(a.check_viability(&three(2), false), None, "c may have committed something with a");
    assert_eq!(a.check_viability(&three(2), true), Some(Step::Abandon(charter)));
}

#[test]
fn a_cluster_is_not_abandoned_if_two_restarted_founders_may_have_committed() {
    let (mut a, _) = alone();
    let both_again = vec![founder("a", 1), founder("b", 2), founder("c", 2)];
    assert_eq!(a.check_viability(&both_again, true), None);
}

#[test]
fn the_members_of_an_abandoned_cluster_stop_and_no_node_joins_it() {
    let (charter, c) = (Charter::new(three(1), terms(3)), founder("c", 1).key());
    let mut joined = bootstrap("d");
    joined.learn_charter(c, charter.clone());
    assert_eq!(joined.abandoned(charter.cluster_id()), Some(Step::Abandon(charter.clone())));
    let mut e = bootstrap("e");
    assert_eq!(e.abandoned(charter.cluster_id()), None);
    assert_eq!(e.learn_charter(c, charter), None);
}

#[test]
fn an_observer_never_founds() {
    let mut observer = Bootstrap::new(founder("a", 1).key(), terms(3), false);
    for _ in 0..3 {
        assert_eq!(observer.check(three(1)), None);
    }
}

#[test]
fn a_single_node_founds_a_cluster() {
    let mut a = Bootstrap::new(founder("a", 1).key(), terms(1), true);
    a.check(vec![founder("a", 1)]);
    assert!(matches!(a.check(vec![founder("a", 1)]), Some(Step::Found(_))));
}

#[test]
fn founders_that_withdrew_found_a_cluster_when_they_meet_again() {
    let (mut a, first) = withdrawn();
    let (mut b, mut c) = (bootstrap("b"), bootstrap("c"));
    for other in [&mut b, &mut c] {
        assert_eq!(promise_of(other, &three(1)), first);
    }
    // The other founders still keep their promises when `a` reaches them again.
    let second = promise_of(&mut a, &three(1));
    assert_eq!((second.attempt, &second.founders), (1, &first.founders));
    for other in [&mut b, &mut c] {
        assert_eq!(other.promised(founder("a", 1).key(), &second), None);
        assert_eq!(other.check(three(1)), Some(Step::Withdraw(first.clone())));
        assert_eq!(other.check(three(1)), Some(Step::Promise(second.clone())));
    }
    assert_eq!(a.promised(founder("b", 1).key(), &second), None);
    assert_eq!(a.promised(founder("c", 1).key(), &second), Some(Step::Found(second)));
}

#[test]
fn a_founder_that_has_restarted_before_its_first_vote_founds_the_cluster_of_one_that_has_voted() {
    let (_, charter) = alone();
    let mut b = bootstrap("b");
    b.resume();
    // It looks for a new cluster with another founder that has restarted, until it hears of the old one.
    assert_ne!(promise_of(&mut b, &three(2)), charter);
    assert_eq!(b.learn_charter(founder("a", 1).key(), charter.clone()), Some(Step::Found(charter)));
}

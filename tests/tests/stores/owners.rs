//! Tests what happens when two nodes both consider themselves the owner of an entity.

use std::sync::atomic::{AtomicUsize, Ordering};

use casty::AskError;
use casty::cluster::Kind;
use casty::storage::MemoryEntityStore;
use casty_tests::bank::*;
use casty_tests::cluster::{Cluster, DEADLINE, eventually, ready};
use casty_tests::gates::Gate;
use casty_tests::journal::*;
use casty_tests::rows::{Rows, Way};
use futures_util::future::{join, join_all};

use super::support::{LEDGER, List, Setup};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_late_save_of_the_old_owner_is_applied_once_and_in_order() {
    let setup = Setup::in_memory().await;
    let (caller, owner) = (0, 1);
    let lists = setup.entities::<List>("list", caller).await;
    let id = setup.cluster.ids_led_by(owner, &lists, "late").next().unwrap();
    setup.go(Way::HoldsSaves);
    let list = lists.entity(id);
    // The asks are polled in this order, and therefore sent in this order.
    let answers = join_all((1..=20).map(|n| list.append(n).timeout(DEADLINE)));
    let takeover = async {
        eventually(DEADLINE, "the owner saves", || setup.ways[owner].begun() == 1).await;
        setup.cluster.tear_off(owner);
        let next = || setup.ways[0].begun() + setup.ways[2].begun();
        eventually(DEADLINE, "the next owner has loaded the entity, and saves", || next() > 0).await;
        // Only this save may pass. Until the old owner learns that it was replaced, it continues to save later
        // requests.
        setup.ways[owner].pass_one();
        eventually(DEADLINE, "the late save arrives", || setup.ways[owner].saved() == 1).await;
        [0, 2].into_iter().for_each(|other| setup.ways[other].go(Way::Open));
    };
    let (lengths, ()) = join(answers, takeover).await;
    assert_eq!(lengths, (1..=20).map(Ok).collect::<Vec<_>>(), "every request is applied once, in the order sent");
    assert_eq!(list.entries().await, Ok((1..=20).collect()));
    assert!(setup.ways[0].refused() + setup.ways[2].refused() > 0, "the next owner detects the conflict when it saves");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn several_late_saves_of_the_old_owner_are_applied_once_and_in_order() {
    let setup = Setup::in_memory().await;
    let (caller, owner) = (0, 1);
    let lists = setup.entities::<List>("list", caller).await;
    let id = setup.cluster.ids_led_by(owner, &lists, "several").next().unwrap();
    setup.go(Way::HoldsSaves);
    let list = lists.entity(id.as_str());
    let first = tokio::spawn({
        let list = list.clone();
        async move { list.append(1).timeout(DEADLINE).await }
    });
    eventually(DEADLINE, "the owner saves the first entry", || setup.ways[owner].begun() == 1).await;
    let others = join_all((2..=20).map(|n| list.append(n).timeout(DEADLINE)));
    let takeover = async {
        eventually(DEADLINE, "the owner has the others to save next", || Gate::of(&id).entered() == 20).await;
        setup.cluster.tear_off(owner);
        let next = || setup.ways[0].begun() + setup.ways[2].begun();
        eventually(DEADLINE, "the next owner has loaded the entity, and saves", || next() > 0).await;
        setup.ways[owner].go(Way::Open);
        eventually(DEADLINE, "the late saves arrive", || setup.ways[owner].saved() > 0).await;
        setup.go(Way::Open);
    };
    let (lengths, ()) = join(others, takeover).await;
    assert_eq!(first.await.unwrap(), Ok(1));
    assert_eq!(lengths, (2..=20).map(Ok).collect::<Vec<_>>(), "every request is applied once, in the order sent");
    assert_eq!(list.entries().await, Ok((1..=20).collect()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_saved_by_a_crashed_owner_returns_unknown_while_the_store_is_down() {
    let mut setup = Setup::in_memory().await;
    let (caller, owner) = (0, 1);
    let accounts = setup.entities::<Account>("account", caller).await;
    let id = setup.cluster.ids_led_by(owner, &accounts, "saved").next().unwrap();
    let account = accounts.entity(id.as_str());
    setup.cluster.hold(owner, caller, Kind::REPLY);
    let depositing = tokio::spawn({
        let account = account.clone();
        async move { account.deposit(Deposit { amount: 7 }).timeout(DEADLINE).await }
    });
    eventually(DEADLINE, "the owner has saved", || setup.ways[owner].saved() == 1).await;
    setup.go(Way::Down);
    setup.cluster.crash(owner);
    let answer = depositing.await.unwrap();
    assert!(matches!(&answer, Err(AskError::Unknown { reason }) if reason.contains("`ledger`")), "{answer:?}");
    setup.go(Way::Open);
    assert_eq!(account.balance(GetBalance).await, Ok(7));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_that_the_old_owner_may_still_save_returns_unknown() {
    let setup = Setup::in_memory().await;
    let (caller, owner) = (0, 1);
    let accounts = setup.entities::<Account>("account", caller).await;
    let id = setup.cluster.ids_led_by(owner, &accounts, "late").next().unwrap();
    let account = accounts.entity(id.as_str());
    setup.go(Way::Down);
    setup.ways[owner].go(Way::HoldsSaves);
    let depositing = tokio::spawn({
        let account = account.clone();
        async move { account.deposit(Deposit { amount: 7 }).timeout(DEADLINE).await }
    });
    eventually(DEADLINE, "the owner saves", || setup.ways[owner].begun() == 1).await;
    setup.cluster.tear_off(owner);
    let answer = depositing.await.unwrap();
    assert!(matches!(&answer, Err(AskError::Unknown { reason }) if reason.contains("`ledger`")), "{answer:?}");
    setup.go(Way::Open);
    eventually(DEADLINE, "the late save arrives", || setup.ways[owner].saved() == 1).await;
    assert_eq!(account.balance(GetBalance).await, Ok(7));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_owner_without_a_majority_does_not_repeat_answers_from_the_store() {
    let mut setup = Setup::in_memory().await;
    let owner = 1;
    let mut depositing = Vec::new();
    let mut id = None;
    // Both other nodes send a request, so the next owner has also sent one itself.
    for (saves, caller) in [(1, 0), (2, 2)] {
        let accounts = setup.entities::<Account>("account", caller).await;
        let id = id.get_or_insert_with(|| setup.cluster.ids_led_by(owner, &accounts, "repeated").next().unwrap());
        let account = accounts.entity(id.as_str());
        setup.cluster.hold(owner, caller, Kind::REPLY);
        depositing.push(tokio::spawn(async move { account.deposit(Deposit { amount: 1 }).timeout(DEADLINE).await }));
        eventually(DEADLINE, "the owner has saved", || setup.ways[owner].saved() == saves).await;
    }
    setup.go(Way::HoldsLoads);
    setup.cluster.crash(owner);
    let next = || [0, 2].into_iter().find(|other| setup.ways[*other].loading() > 0);
    eventually(DEADLINE, "the next owner loads the entity", || next().is_some()).await;
    setup.cluster.tear_off(next().unwrap());
    setup.go(Way::Open);
    for answer in join_all(depositing).await {
        assert!(matches!(answer, Ok(Err(AskError::Unknown { .. }))), "the group has no leader: {answer:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_owner_that_finds_a_newer_row_reloads_it_and_keeps_the_order_of_requests() {
    let setup = Setup::in_memory().await;
    let (caller, owner) = (0, 1);
    let lists = setup.entities::<List>("list", caller).await;
    let accounts = setup.entities::<Account>("account", caller).await;
    let id = setup.cluster.ids_led_by(owner, &lists, "newer").next().unwrap();
    let list = lists.entity(id.as_str());
    assert_eq!(list.append(1).await, Ok(1));
    setup.touch("list", &id).await;
    assert_eq!(list.append(2).await, Ok(2));
    assert_eq!(setup.revision("list", &id).await, 3, "answered requests are saved");

    setup.touch("list", &id).await;
    setup.cluster.hold(owner, caller, Kind::REPLY);
    let refused = setup.ways[owner].refused();
    let answers = join_all((3..=4).map(|n| list.append(n).timeout(DEADLINE)));
    let later = async {
        eventually(DEADLINE, "the save is refused", || setup.ways[owner].refused() == refused + 1).await;
        // The message that these asks must be retried is held back, so this request arrives before the retries.
        let last = tokio::spawn({
            let list = list.clone();
            async move { list.append(5).timeout(DEADLINE).await }
        });
        // This request is sent to the same group afterwards.
        let neighbor = (0..).map(|n| format!("neighbor-{n}")).find(|it| accounts.group_of(it) == lists.group_of(&id));
        let saved = setup.ways[owner].saved();
        let neighbor = accounts.entity(neighbor.unwrap());
        let deposit = tokio::spawn(async move { neighbor.deposit(Deposit { amount: 1 }).timeout(DEADLINE).await });
        eventually(DEADLINE, "the owner has handled the later request", || setup.ways[owner].saved() > saved).await;
        setup.cluster.network.heal();
        assert_eq!(deposit.await.unwrap(), Ok(1));
        last.await.unwrap()
    };
    let (answers, last) = join(answers, later).await;
    assert_eq!((answers, last), (vec![Ok(3), Ok(4)], Ok(5)));
    assert_eq!(list.entries().await, Ok((1..=5).collect()), "in the order sent");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_owner_without_a_majority_returns_unknown_although_its_write_was_saved() {
    let setup = Setup::in_memory().await;
    let (owner, other) = (1, 0);
    let [here, there] = [owner, other].map(|number| setup.entities::<Account>("account", number));
    let (here, there) = (here.await, there.await);
    let id = setup.cluster.ids_led_by(owner, &here, "cut").next().unwrap();
    assert_eq!(here.entity(id.as_str()).deposit(Deposit { amount: 1 }).await, Ok(1));
    setup.ways[owner].go(Way::HoldsSaves);
    let account = here.entity(id.as_str());
    let depositing = tokio::spawn(async move { account.deposit(Deposit { amount: 10 }).timeout(DEADLINE).await });
    eventually(DEADLINE, "the owner saves", || setup.ways[owner].begun() == 2).await;
    setup.cluster.tear_off(owner);
    setup.ways[owner].go(Way::Open);
    eventually(DEADLINE, "the save arrives", || setup.ways[owner].saved() == 2).await;
    let account = there.entity(id.as_str());
    assert_eq!(account.balance(GetBalance).timeout(DEADLINE).await, Ok(11));
    assert_eq!(account.deposit(Deposit { amount: 5 }).await, Ok(16));
    let answer = depositing.await.unwrap();
    assert!(matches!(answer, Err(AskError::Unknown { .. })), "the node is no longer the leader: {answer:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_without_the_store_gives_its_groups_to_other_nodes() {
    let store = MemoryEntityStore::new();
    let with_store = AtomicUsize::new(0);
    let cluster = Cluster::start_with(3, |config| match with_store.fetch_add(1, Ordering::Relaxed) {
        1 => config,
        _ => config.entity_store(LEDGER, store.clone()),
    })
    .await;
    let accounts = cluster.node(1).entities::<Account>("account").stored_in(LEDGER).start().await.unwrap();
    // The entities belong to all groups, some of which the node led at first.
    let mut left: Vec<_> = (0..60).map(|user| format!("user-{user}")).collect();
    while let Some(id) = left.pop() {
        let account = accounts.entity(id.as_str());
        // The node may lead a group twice before the others know that it lacks the store. The outcome is unknown then.
        let deposited = match account.balance(GetBalance).await {
            Ok(0) => account.deposit(Deposit { amount: 1 }).await,
            read => read,
        };
        match deposited {
            Ok(balance) => assert_eq!(balance, 1),
            Err(AskError::Unavailable { reason } | AskError::Unknown { reason }) => {
                assert!(reason.contains("the store `ledger`"), "{reason}");
                left.push(id);
                ready(cluster.node(1)).await;
            }
            Err(other) => panic!("{other}"),
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_singleton_moves_with_its_stored_state_without_a_call() {
    let mut setup = Setup::in_memory().await;
    let mut journals = Vec::new();
    for (_, node) in setup.cluster.live() {
        journals.push(node.singleton::<Journal>("journal").stored_in(LEDGER).start().await.unwrap());
    }
    let saved = |ways: &[Rows]| ways.iter().position(|rows| rows.saved() > 0);
    eventually(DEADLINE, "one node runs the singleton", || saved(&setup.ways).is_some()).await;
    let owner = saved(&setup.ways).unwrap();
    let caller = setup.cluster.other_than(&[owner]);
    assert_eq!(journals[caller].lives(Lives).await, Ok(1));
    setup.cluster.crash(owner);
    let begun = || setup.cluster.live().any(|(number, _)| setup.ways[number].saved() > 0);
    eventually(DEADLINE, "another node runs the singleton", begun).await;
    assert_eq!(journals[caller].lives(Lives).timeout(DEADLINE).await, Ok(2));
}

//! Nodes with different programs pass requests to the one that can handle them.

use std::collections::BTreeSet;
use std::time::Duration;

use casty::cluster::{Client, ClientConfig, Tls};
use casty::monitor::{FindingKind, Status};
use casty::prelude::*;
use casty::testkit::Program;
use casty::testkit::sim::{Faults, Sim};
use casty_tests::cluster::{DEADLINE, eventually};
use casty_tests::health::finding_about;
use tokio::time::{Instant, timeout};

use crate::bank::*;

async fn with_canary() -> (Bank, Entities<new::Account>) {
    let mut bank = Bank::start().await;
    bank.deploy(0, handlers::program()).await;
    let cluster = &bank.cluster;
    let leaders = || cluster.node(0).leaders().into_iter().filter_map(|(_, leader)| leader).collect::<BTreeSet<_>>();
    eventually(DEADLINE, "the canary and other nodes lead", || {
        leaders().len() > 1 && leaders().contains(&cluster.node(0).id())
    })
    .await;
    let accounts = bank.accounts(0).await;
    (bank, accounts)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn calls_with_a_new_message_reach_the_canary_in_their_order() {
    let (bank, _) = with_canary().await;
    let config = ClientConfig::new([bank.cluster.node(1).address()]).tls(Tls::insecure()).ask_timeout(DEADLINE);
    let client = Client::connect(config).await.unwrap();
    let accounts = client.entities::<new::Account>(ACCOUNT).await.unwrap();
    for id in ids() {
        let account = accounts.entity(id);
        account.send(SetNote("first".to_owned())).await.unwrap();
        // The older program has this handler, and it replaces the note.
        account.ask(Fill(1, true)).await.unwrap();
        assert_eq!(account.ask(GetNote).await.unwrap(), "x");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn calls_with_a_key_reach_the_canary() {
    let (_bank, accounts) = with_canary().await;
    for id in ids() {
        accounts.keyed(id, "key").ask(SetNote("note".to_owned())).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn posts_of_the_canary_arrive_without_a_failure() {
    let (bank, accounts) = with_canary().await;
    let sender = bank.cluster.ids_led_by(0, &accounts, "sender").next().unwrap();
    for id in ids() {
        accounts.ask(sender.as_str(), PlanNote(Some(id), Duration::ZERO)).await.unwrap();
    }
    // A read of the note would move the group itself.
    let has_arrived = async {
        for id in ids() {
            while !accounts.exists(id.as_str()).await.unwrap() {
                assert!(accounts.stuck().await.unwrap().is_empty());
            }
        }
    };
    timeout(DEADLINE, has_arrived).await.expect("the posts arrive");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reminders_that_wait_after_a_rollback_fire_when_one_node_has_their_handler_again() {
    let (mut bank, accounts) = with_canary().await;
    for id in ids() {
        accounts.ask(id, PlanNote(None, Duration::from_secs(3))).await.unwrap();
    }
    bank.deploy(0, old::program()).await;
    let details = ["`bank.Account`", "`bank.SetNote` of version 1"];
    finding_about(bank.cluster.node(1), Status::Ok, FindingKind::HandlerMissing, &details).await;
    bank.deploy(2, handlers::program()).await;
    let accounts = bank.accounts(1).await;
    let until = Instant::now() + DEADLINE;
    timeout(DEADLINE, async { while !accounts.stuck().await.unwrap().is_empty() {} }).await.expect("they fire");
    for id in ids() {
        while accounts.ask(id.as_str(), GetNote).await.unwrap().is_empty() {
            assert!(Instant::now() < until, "the reminder of {id} has not fired");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_older_nodes_take_over_from_a_killed_canary_and_pass_its_entities_back() {
    let mut bank = Bank::start().await;
    bank.deploy(0, new::program()).await;
    let accounts = bank.accounts(1).await;
    for id in ids() {
        accounts.ask(id, SetNote("kept".to_owned())).await.unwrap();
    }
    bank.cluster.split(1, 64).await;
    bank.cluster.crash(0);
    for id in ids() {
        assert_eq!(accounts.ask(id, Deposit(1)).await.unwrap(), ("old".to_owned(), 1));
    }
    bank.deploy(0, new::program()).await;
    for id in ids() {
        assert_eq!(accounts.ask(id, GetNote).await.unwrap(), "kept");
    }
}

#[test]
fn a_group_does_not_return_to_a_node_without_the_handler() {
    Sim::new(3).faults(Faults::none()).lasting(Duration::from_secs(6)).run(0..1, |run| {
        run.configure(|node, config| config.program(if node == 0 { handlers::program() } else { old::program() }));
        run.client(|client| async move {
            let accounts = client.node().entities::<new::Account>(ACCOUNT).start().await.unwrap();
            for id in ids() {
                accounts.ask(id, GetNote).await.unwrap();
            }
            while client.goes_on() {
                for id in ids() {
                    assert_eq!(accounts.ask(id, Deposit(0)).await.unwrap().0, "handlers");
                }
            }
        });
    });
}

/// Lets a handler on an older leader ask an entity of its own group that a canary has stored. Returns the error of that ask.
async fn ask_within_a_group(canary: fn() -> Program) -> Option<String> {
    let mut bank = Bank::start().await;
    bank.deploy(0, canary()).await;
    let accounts = bank.accounts(1).await;
    for id in ids() {
        accounts.ask(id, SetNote("new".to_owned())).await.unwrap();
    }
    // No group moves to an older node while the canary runs. So it stays away until an older node has a group that it keeps, which is
    // one that is planned on it.
    bank.cluster.take(0).shutdown().await;
    let is_of_older_node = |id: &String| {
        let placement = bank.cluster.node(1).placements().into_iter().find(|it| it.group == accounts.group_of(id));
        let leader = bank.cluster.leader_now(accounts.group_of(id), 1).filter(|leader| *leader != 0);
        leader.is_some_and(|leader| placement.unwrap().replicas[0] == bank.cluster.node(leader).id())
    };
    let mut asked = None;
    eventually(DEADLINE, "an older node leads a group that is planned on it", || {
        asked = ids().find(is_of_older_node);
        asked.is_some()
    })
    .await;
    let asked = asked.unwrap();
    bank.deploy(0, canary()).await;
    let asker =
        (100..).map(|number| number.to_string()).find(|id| accounts.group_of(id) == accounts.group_of(&asked)).unwrap();
    let transfer = accounts.entity(asker).ask(Transfer(asked)).timeout(Duration::from_secs(8)).await;
    transfer.expect("the handler does not wait for the drain")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hand_over_does_not_hold_the_ask_of_a_handler_that_it_waits_for() {
    assert_eq!(ask_within_a_group(new::program).await, None);
    let refused = ask_within_a_group(migrated::program).await.unwrap();
    assert!(refused.contains("its group moves there when the asking handler has ended"), "{refused}");
}

#[test]
fn a_type_that_no_program_has_moves_no_group() {
    let without = Program::default().without::<old::Account>();
    Sim::new(3).durable().faults(Faults::none()).lasting(Duration::from_secs(1)).run(0..1, |run| {
        run.deploys([old::program(), without.clone()]);
        run.setup(|client| async move { Ok(client.node().entities::<old::Account>(ACCOUNT).start().await?) });
        run.finally("the terms stay", |client| async move {
            let terms = || client.node().groups().into_iter().map(|(_, status)| status.term).collect::<Vec<_>>();
            tokio::time::sleep(Duration::from_secs(3)).await;
            let before = terms();
            let error = client.program::<Entities<old::Account>>().ask("ann", Close).await.unwrap_err();
            assert!(error.to_string().contains("does not have the actor"), "{error}");
            assert_eq!(terms(), before);
            Ok(())
        });
    });
}

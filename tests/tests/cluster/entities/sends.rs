//! Messages and asks from entities to other entities.

use std::time::Duration;

use casty::AskError;
use casty::cluster::Kind;
use casty::cluster::NodeConfig;
use casty_tests::cluster::{Cluster, DEADLINE, eventually};
use casty_tests::desk::*;
use casty_tests::gates::Gate;
use casty_tests::journal::*;
use tokio::time::timeout;

// `LEADER` leads the group of the desk, and `TARGET` leads the group of the journal.
const ASKER: usize = 0;
const LEADER: usize = 1;
const TARGET: usize = 2;

struct Office {
    cluster: Cluster,
    desks: Vec<casty::cluster::Entities<Desk>>,
    journals: Vec<casty::cluster::Entities<Journal>>,
    desk: String,
    journal: String,
}

async fn office(name: &str) -> Office {
    office_with(name, |config| config).await
}

async fn office_with(name: &str, settings: impl Fn(NodeConfig) -> NodeConfig) -> Office {
    let cluster = Cluster::start_with(3, settings).await;
    let desks = cluster.entities::<Desk>("desk").await;
    let journals = cluster.entities::<Journal>("journal").await;
    let desk = cluster.ids_led_by(LEADER, &desks[ASKER], &format!("desk-{name}")).next().unwrap();
    let journal = cluster.ids_led_by(TARGET, &journals[ASKER], &format!("journal-{name}")).next().unwrap();
    cluster.quiet().await;
    Office { cluster, desks, journals, desk, journal }
}

impl Office {
    /// Returns the entries of the journal. The request follows all earlier messages of this node to the journal.
    async fn entries(&self, seen_by: usize) -> Vec<u64> {
        self.journals[seen_by].entity(self.journal.as_str()).entries(Entries).timeout(DEADLINE).await.unwrap()
    }

    /// Prevents the desk's group from committing writes.
    fn block_commits(&self) {
        self.cluster.hold(LEADER, ASKER, Kind::RAFT);
        self.cluster.hold(LEADER, TARGET, Kind::RAFT);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn messages_of_a_handler_are_sent_once_its_write_is_committed_and_arrive_once() {
    let office = office("sends").await;
    give_journals(&office.desk, &office.journals[LEADER]);
    let desk = office.desks[ASKER].entity(office.desk.as_str());
    // Open the connection to the journal, so that a message would arrive at once.
    office.journals[LEADER].entity(office.journal.as_str()).append(Append { n: 1 }).await.unwrap();

    office.block_commits();
    let forwarding = tokio::spawn({
        let (desk, to) = (desk.clone(), office.journal.clone());
        async move { desk.forward(Forward { to, n: 2 }).timeout(DEADLINE).await }
    });
    eventually(DEADLINE, "the handler has run", || Gate::of(&office.desk).entered() > 0).await;
    assert_eq!(office.entries(LEADER).await, [1], "the message must not be sent before the write is committed");
    office.cluster.network.heal();

    assert_eq!(forwarding.await.unwrap(), Ok(1));
    eventually(DEADLINE, "the message has arrived", || Gate::of(&office.journal).entered() > 1).await;
    assert_eq!(desk.forward(Forward { to: office.journal.clone(), n: 3 }).await, Ok(2));
    eventually(DEADLINE, "the next message has arrived", || Gate::of(&office.journal).entered() > 2).await;
    assert_eq!(office.entries(ASKER).await, [1, 2, 3], "both messages were sent once");
}

#[tokio::test(start_paused = true)]
async fn messages_of_a_handler_that_panics_are_never_sent() {
    let office = office("panics").await;
    for journals in &office.journals {
        give_journals(&office.desk, journals);
        let desk = office.desks[ASKER].entity(office.desk.as_str());
        let to = office.journal.clone();
        assert_eq!(desk.forward_and_panic(ForwardAndPanic { to, n: 1 }).await, Err(AskError::Failed));
    }
    let desk = office.desks[ASKER].entity(office.desk.as_str());
    assert_eq!(desk.forward(Forward { to: office.journal.clone(), n: 2 }).await, Ok(1));
    eventually(DEADLINE, "the last message has arrived", || Gate::of(&office.journal).entered() > 0).await;
    assert_eq!(office.entries(ASKER).await, [2]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_ask_of_a_handler_waits_until_earlier_writes_of_its_entity_are_committed() {
    let office = office("asks").await;
    give_journals(&office.desk, &office.journals[LEADER]);
    let desk = office.desks[ASKER].entity(office.desk.as_str());
    let consult = |n| Consult { to: office.journal.clone(), n };
    assert_eq!(desk.consult(consult(1)).await, Ok(1), "an entity asks another");

    let runs = Gate::of(&office.desk).entered();
    office.block_commits();
    let asking = tokio::spawn({
        let (desk, to, last) = (desk.clone(), office.journal.clone(), consult(3));
        async move {
            tokio::join!(desk.forward(Forward { to, n: 2 }).timeout(DEADLINE), desk.consult(last).timeout(DEADLINE))
        }
    });
    eventually(DEADLINE, "both handlers run", || Gate::of(&office.desk).entered() >= runs + 2).await;
    assert_eq!(office.entries(LEADER).await, [1], "the ask must not be sent before earlier writes are committed");
    office.cluster.network.heal();

    let (forwarded, consulted) = asking.await.unwrap();
    assert_eq!(forwarded, Ok(2));
    assert!(consulted.is_ok(), "{consulted:?}");
    eventually(Duration::from_secs(5), "all messages have arrived", || Gate::of(&office.journal).entered() >= 3).await;
    let mut entries = office.entries(ASKER).await;
    entries.sort_unstable();
    assert_eq!(entries, [1, 2, 3]);
    assert_eq!(desk.handled(Handled).await, Ok(3));
}

#[tokio::test(start_paused = true)]
async fn an_ask_of_a_handler_does_not_overtake_earlier_messages_of_its_entity() {
    let office = office_with("overtaking", |config| config.window(16)).await;
    give_journals(&office.desk, &office.journals[LEADER]);
    let desk = office.desks[ASKER].entity(office.desk.as_str());
    // Use up the journal's share of the window on the desk's node, so that messages of the desk have to wait there.
    let journal = office.journals[LEADER].entity(office.journal.as_str());
    for n in [1, 2] {
        journal.send(AppendLater { n }).await.unwrap();
    }
    eventually(DEADLINE, "the first append waits", || Gate::of(&office.journal).entered() == 1).await;
    assert_eq!(desk.forward(Forward { to: office.journal.clone(), n: 3 }).await, Ok(1));

    let asking = tokio::spawn({
        let (desk, consult) = (desk.clone(), Consult { to: office.journal.clone(), n: 4 });
        async move { desk.consult(consult).timeout(DEADLINE).await }
    });
    eventually(DEADLINE, "the second handler runs", || Gate::of(&office.desk).entered() == 2).await;
    // Meanwhile, an ask to another desk is answered.
    assert_eq!(office.desks[LEADER].entity("another").handled(Handled).await, Ok(0));
    Gate::of(&office.journal).open(2);
    timeout(DEADLINE, asking).await.unwrap().unwrap().unwrap();
    assert_eq!(office.entries(ASKER).await, [1, 2, 3, 4]);
}

//! Large replies to clients.

use std::time::Duration;

use casty::cluster::{GroupId, Kind, Net};
use casty::prelude::*;
use casty_tests::bulk::*;
use casty_tests::cluster::{Cluster, DEADLINE};
use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesOrdered;

use super::support::{CLIENT, client, gateway};

const REPLY_BYTES: usize = 12 << 20;

const REPLIES: usize = 50;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn small_calls_are_answered_while_many_large_replies_arrive() {
    let cluster = Cluster::start(3).await;
    cluster.entities::<Library>("library").await;
    let client = client(&cluster).await;
    let libraries = client.entities::<Library>("library").await.unwrap();
    let served_by = gateway(&cluster, &client);
    let fetching = (0..REPLIES).map(|n| {
        let library = libraries.entity(format!("library-{n}"));
        async move { library.fetch(Fetch { bytes: REPLY_BYTES }).timeout(3 * DEADLINE).await.map(|text| text.len()) }
    });
    let fetching = tokio::spawn(join_all(fetching));
    let mut pings = 0;
    while !fetching.is_finished() {
        assert_eq!(libraries.entity(format!("other-{pings}")).ping(Ping).await, Ok(true));
        pings += 1;
    }
    assert_eq!(fetching.await.unwrap(), vec![Ok(REPLY_BYTES); REPLIES]);
    println!("{pings} small calls were answered during {REPLIES} large ones");
    assert_eq!(gateway(&cluster, &client), served_by, "the client kept its gateway");
}

#[persistent(issued)]
struct Printer {
    issued: u64,
}

#[actor(name = "clients.Printer")]
impl Printer {
    fn new(_: EntityId) -> Self {
        Self { issued: 0 }
    }

    #[message]
    fn issue(&mut self) -> (u64, String) {
        self.issued += 1;
        (self.issued, "x".repeat(1 << 20))
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_take_effect_once_through_a_failover_although_the_group_drops_their_large_replies() {
    const PRINTERS: u64 = 24;
    const ROUNDS: u64 = 4;
    let mut cluster = Cluster::start_with(3, |config| config.groups(1)).await;
    cluster.entities::<Printer>("printer").await;
    let client = client(&cluster).await;
    let printers = client.entities::<Printer>("printer").await.unwrap();

    let issue = |call: u64| {
        let printer = printers.entity((call % PRINTERS).to_string());
        async move { printer.issue().timeout(3 * DEADLINE).await.map(|(number, _)| number) }
    };
    let mut replies: FuturesOrdered<_> = (0..PRINTERS * ROUNDS).map(issue).collect();
    for call in 0..PRINTERS * ROUNDS {
        // By now, the group has dropped replies of sessions that still have requests.
        if call == 2 * PRINTERS {
            let leader = cluster.leader_of(GroupId(1), 0).await;
            cluster.crash(leader);
        }
        assert_eq!(replies.next().await, Some(Ok(call / PRINTERS + 1)), "call {call}");
    }
}

/// Longer than a group may be without a leader.
const NEWS_DELAY: Duration = Duration::from_secs(3);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn calls_wait_for_the_news_of_a_leader_that_is_delayed_with_the_replies() {
    let mut cluster = Cluster::start(3).await;
    cluster.entities::<Library>("library").await;
    // The network of the test holds frames only on their way to an address.
    let listener = cluster.network.of(CLIENT).bind("127.0.0.1:0").await.unwrap();
    let client = client(&cluster).await;
    let libraries = client.entities::<Library>("library").await.unwrap();
    let served_by = gateway(&cluster, &client).unwrap();
    let ping_all = |timeout| {
        let libraries = (0..64).map(|n| libraries.entity(format!("delayed-{n}")));
        join_all(libraries.map(|library| async move { library.ping(Ping).timeout(timeout).await }))
    };
    assert_eq!(ping_all(DEADLINE).await, vec![Ok(true); 64]);
    let mut leaders = (1..=3).filter_map(|group| cluster.leader_now(GroupId(group), served_by));
    let leader = leaders.find(|leader| *leader != served_by).expect("another node leads a group");

    cluster.network.hold(served_by, &format!("127.0.0.1:{}", listener.port().unwrap()), Kind::RELAY);
    cluster.crash(leader);
    let patient = tokio::spawn(ping_all(DEADLINE));
    let impatient = ping_all(NEWS_DELAY).await;
    // Each call waits until its deadline. It is never sent if the client already knows that the leader is gone.
    let has_waited = |answer: &Result<_, _>| match answer {
        Err(AskError::Unavailable { reason }) => reason.starts_with("it was not sent in time"),
        answer => matches!(answer, Err(AskError::Timeout { .. })),
    };
    assert!(impatient.iter().all(has_waited), "{impatient:?}");
    cluster.network.heal();
    assert_eq!(patient.await.unwrap(), vec![Ok(true); 64]);
}

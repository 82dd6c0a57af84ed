//! Streams that read on behalf of a caller, from other nodes and from clients.

use casty::cluster::{Client, ClientConfig};
use casty::data::{Cursor, Follow, Followed, Map, Page};
use casty::durable::Subscription;
use casty::prelude::*;
use casty_tests::cluster::{Cluster, DEADLINE};
use futures_util::future::join_all;
use tokio::time::timeout;

/// The number of the client in the network of the test. No node has it.
const CLIENT: usize = 99;

/// The number of a round, and the caller that the handler has seen.
type Seen = (u64, Option<String>);

#[persistent(rounds, maps(rounds))]
#[derive(Default)]
struct Table {
    rounds: Map<u64, u64>,
}

#[actor("views")]
impl Table {
    fn new(_: EntityId) -> Self {
        Self::default()
    }

    #[message]
    fn play(&mut self, round: u64) {
        self.rounds.push(round);
    }

    #[message]
    fn view(&self, ctx: &Ctx<Self>) -> Seen {
        (self.rounds.len() as u64, ctx.caller())
    }

    #[message]
    fn since(&self, from: u64, ctx: &Ctx<Self>) -> Page<Seen> {
        self.rounds.page(from, 100).filter_map(|_, round| Some((round, ctx.caller())))
    }
}

/// Both kinds of stream of one caller.
struct Viewer {
    name: Option<String>,
    views: Subscription<Table, View>,
    rounds: Follow<Seen>,
}

impl Viewer {
    fn new(tables: &Entities<Table>, name: Option<&str>) -> Self {
        let mut views = tables.subscribe("t", View);
        let mut rounds = tables.follow("t", Cursor::START, |from| Since { from });
        if let Some(name) = name {
            views = views.for_caller(name);
            rounds = rounds.for_caller(name);
        }
        Self { name: name.map(str::to_owned), views, rounds }
    }

    /// Expects this round as the next item of both streams, in the view of this caller.
    async fn expect(&mut self, round: u64) {
        let expected = (round, self.name.clone());
        assert_eq!(self.views.next().await, Some(Ok(expected.clone())));

        let entry = self.rounds.next().await;
        assert!(matches!(&entry, Some(Ok(Followed::Entry { value, .. })) if *value == expected), "{entry:?}");
    }
}

async fn start_cluster() -> (Cluster, Vec<Entities<Table>>, usize) {
    let cluster = Cluster::start_paused(3, |config| config.groups(1).ask_timeout(DEADLINE)).await;
    let tables = cluster.entities::<Table>(Table::NAME).await;
    cluster.replicated(3).await;
    let leader = cluster.leader_of(tables[0].group_of("t"), 0).await;
    (cluster, tables, leader)
}

async fn play(tables: &Entities<Table>, round: u64, viewers: &mut [Viewer]) {
    tables.entity("t").play(round).await.unwrap();
    timeout(DEADLINE, join_all(viewers.iter_mut().map(|viewer| viewer.expect(round)))).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn each_caller_keeps_their_own_view_on_a_node_and_a_client_through_a_failover() {
    let (mut cluster, tables, leader) = start_cluster().await;
    let of_node = &tables[cluster.other_than(&[leader])];

    // The client connects to the leader, so the crash also takes its connection.
    let config = ClientConfig::new([cluster.node(leader).address()]).tls(Tls::insecure()).ask_timeout(DEADLINE);
    let client = Client::connect(config.net(cluster.network.of(CLIENT))).await.unwrap();
    let of_client = client.entities::<Table>(Table::NAME).await.unwrap();

    let mut viewers = Vec::new();
    for name in [Some("ann"), Some("bob"), None, Some("ann")] {
        viewers.push(Viewer::new(of_node, name));
        viewers.push(Viewer::new(&of_client, name));
    }
    play(of_node, 1, &mut viewers).await;
    play(of_node, 2, &mut viewers).await;

    cluster.crash(leader);
    play(of_node, 3, &mut viewers).await;
    play(of_node, 4, &mut viewers).await;
}

#[tokio::test(start_paused = true)]
async fn more_callers_than_a_window_holds_get_their_own_views_without_an_error() {
    let (cluster, tables, leader) = start_cluster().await;
    let tables = &tables[cluster.other_than(&[leader])];
    let mut viewers: Vec<_> = (0..2_500).map(|number| Viewer::new(tables, Some(&format!("user-{number}")))).collect();

    play(tables, 1, &mut viewers).await;
    play(tables, 2, &mut viewers).await;
}

//! Nodes on the paused clock of a test, for faults that take minutes to show.

use std::time::Duration;

use casty::cluster::{Client, ClientConfig};
use casty::prelude::*;
use casty_tests::cluster::Cluster;
use exporter::{PrometheusBuilder, PrometheusHandle};
use metrics::LocalRecorderGuard;

use crate::program::Till;
use crate::scrape::{Scrape, Targets};

/// The number of clients in the network of the test.
const CLIENT: usize = 99;

/// A cluster on the thread of the test. Its nodes share one recorder, so only the gauges of a single node have a meaning.
pub(crate) struct Paused {
    pub(crate) cluster: Cluster,
    pub(crate) tills: Entities<Till>,
    metrics: PrometheusHandle,
    _recording: LocalRecorderGuard<'static>,
}

impl Paused {
    pub(crate) async fn start() -> Self {
        Self::start_with(1, |config| config).await
    }

    pub(crate) async fn start_with(size: usize, settings: impl Fn(NodeConfig) -> NodeConfig) -> Self {
        let recorder = &*Box::leak(Box::new(PrometheusBuilder::new().build_recorder()));
        let _recording = metrics::set_default_local_recorder(recorder);
        let cluster = Cluster::start_paused(size, settings).await;
        for (_, node) in cluster.live() {
            // As with casty-http, the nodes then keep charts, and count stuck work.
            drop(node.monitor());
        }
        let tills = cluster.entities("till").await.remove(0);
        Self { cluster, tills, metrics: recorder.handle(), _recording }
    }

    pub(crate) fn node(&self) -> &Node {
        self.cluster.node(0)
    }

    /// Connects a client that reads this level to the first node.
    pub(crate) async fn client(&self, level: u16) -> (Client, Entities<Till>) {
        let config = ClientConfig::new([self.node().address()]).tls(Tls::insecure()).level_newest(level);
        let client = Client::connect(config.net(self.cluster.network.of(CLIENT))).await.unwrap();
        let tills = client.entities("till").await.unwrap();
        (client, tills)
    }

    /// Breaks the connections of clients to a node, until the network heals.
    pub(crate) fn cut_clients_off(&self, node: usize) {
        let address = self.cluster.node(node).address();
        self.cluster.network.cut(CLIENT, &address);
        self.cluster.network.sever(CLIENT, &address);
    }
}

impl Targets for Paused {
    const PERIOD: Duration = Duration::from_secs(2);

    fn scrape(&self) -> Scrape {
        let mut scrape = Scrape::default();
        scrape.add("node-1", Some(&self.metrics.render()));
        scrape
    }
}

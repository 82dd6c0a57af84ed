//! Starts a test cluster.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::{TestCluster, clock};
use crate::base::{BoxError, note_test_cluster};
use crate::net::MemoryNet;
use crate::node::{Node, NodeConfig};
use crate::storage::{Identity, SimulatedDisk};
use crate::testkit::Program;

/// The name of the cluster, and of its node.
const NAME: &str = "test";

/// The node starts this long before the first moment of the test.
const START_TIME: Duration = Duration::from_secs(3);

/// Starts a [`TestCluster`] when it is awaited. [`TestCluster::start`] returns it.
///
/// ```
/// # use casty::testkit::TestCluster;
/// # use std::time::{Duration, UNIX_EPOCH};
/// # struct FakeBank;
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() {
/// let new_year = UNIX_EPOCH + Duration::from_secs(1_893_456_000);
/// let cluster = TestCluster::start().provide(FakeBank).at(new_year).await;
/// assert_eq!(cluster.now(), new_year);
/// # }
/// ```
#[derive(Debug)]
#[must_use = "nothing is started until this is awaited"]
pub struct StartTestCluster {
    config: NodeConfig,
    time: Option<SystemTime>,
    sync_time: Duration,
}

impl StartTestCluster {
    pub(super) fn new() -> Self {
        // Nothing can connect to this node. With `Tls::insecure` instead of a secret, it would log a warning in every test.
        let config =
            NodeConfig::new("test-cluster:1").cluster_name(NAME).node_id(NAME).secret("the secret of a test cluster");
        Self { config: config.groups(1), time: None, sync_time: Duration::ZERO }
    }

    /// Gives the actors a value, as [`NodeConfig::provide`] does. There is one value for each type.
    pub fn provide<T: Send + Sync + 'static>(self, value: T) -> Self {
        self.configure(|config| config.provide(value))
    }

    /// Sets the versions of actors with which the test begins, if it has linked several. See [`TestCluster::deploy`].
    pub fn program(self, program: Program) -> Self {
        self.configure(|config| config.program(program))
    }

    /// Sets the time of day at which the test begins, for example for cron patterns. Default: the current second of the system's clock.
    pub fn at(mut self, time: SystemTime) -> Self {
        self.time = Some(time);
        self
    }

    /// Changes the settings of the node, for example its [`entity_store`](NodeConfig::entity_store) or its
    /// [`ask_timeout`](NodeConfig::ask_timeout). Settings for the network, the disk and other nodes have no effect.
    pub fn configure(mut self, change: impl FnOnce(NodeConfig) -> NodeConfig) -> Self {
        self.config = change(self.config);
        self
    }

    /// Lets each commit take this time. The tests of casty use it to meet a run in each of its steps.
    #[doc(hidden)]
    pub fn sync_time(mut self, time: Duration) -> Self {
        self.sync_time = time;
        self
    }

    async fn start(self) -> Result<TestCluster, BoxError> {
        clock::pause().await;
        note_test_cluster();
        let first_moment = Instant::now() + START_TIME;
        let this_second = UNIX_EPOCH + Duration::from_secs(UNIX_EPOCH.elapsed()?.as_secs());
        let now = self.time.unwrap_or(this_second).checked_sub(START_TIME).ok_or("its time is too early")?;
        let disk = SimulatedDisk::without_scrubs();
        let stores = disk.open(&Identity { node: NAME.into(), cluster: NAME.to_owned() })?;
        let (counter, turns) = watch::channel(0);
        let config = self.config.net(Arc::new(MemoryNet::default())).stores(Arc::new(stores));
        let node = Node::start(config.of_test_cluster(now, counter)).await?;
        let Ok(ready) = timeout_at(first_moment, node.ready()).await else {
            return Err(format!("its node still waits for {}", node.missing().unwrap_or_default()).into());
        };
        ready?;
        sleep_until(first_moment).await;
        disk.set_delay(self.sync_time);
        Ok(TestCluster { node, turns })
    }
}

impl IntoFuture for StartTestCluster {
    type Output = TestCluster;
    type IntoFuture = BoxFuture<'static, TestCluster>;

    fn into_future(self) -> Self::IntoFuture {
        self.start()
            .map(|started| started.unwrap_or_else(|error| panic!("cannot start a test cluster: {error}")))
            .boxed()
    }
}

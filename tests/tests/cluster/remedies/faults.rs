//! Types and singletons that do not run, failed backups, and a DNS that fails.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use casty::cluster::{Listener, Net, Stream};
use casty::monitor::{FindingKind, Status};
use casty::prelude::*;
use casty::testkit::Program;
use casty_tests::cluster::{Cluster, insecure, node, ready};
use casty_tests::fault::PORT;
use casty_tests::health::{all_is_well, finding, finding_about, has, health_with};
use futures_util::future::BoxFuture;
use tokio::sync::watch;
use tokio::time::sleep;

use super::calls::Page;
use super::{add, patient};

/// The state of a mock of another system.
#[derive(Clone, Copy, PartialEq)]
enum Mode {
    Works,
    Fails,
    Hangs,
}

#[derive(Clone)]
struct Service(watch::Receiver<Mode>);

impl Service {
    async fn call(mut self) -> io::Result<()> {
        match *self.0.wait_for(|mode| *mode != Mode::Hangs).await.map_err(io::Error::other)? {
            Mode::Works => Ok(()),
            _ => Err(io::Error::other("the service is down")),
        }
    }
}

struct Biller;

#[actor(name = "remedies.Biller")]
impl Biller {
    fn new(_: EntityId) -> Self {
        Self
    }

    async fn on_start(&mut self, ctx: &mut Ctx<Self>) -> Result<(), BoxError> {
        let service = Service(ctx.provided::<Service>().unwrap().0.clone());
        Ok(service.call().await?)
    }

    #[message]
    fn bill_all(&self) {}
}

/// Restarts the node with this place in the cluster, and returns its new place.
async fn restart(cluster: &mut Cluster, place: usize, settings: impl FnOnce(NodeConfig) -> NodeConfig) -> usize {
    let number = cluster.node(place).id().as_str().strip_prefix("node-").unwrap().parse().unwrap();
    cluster.take(place).shutdown().await;
    let place = add(cluster, number, settings).await;
    ready(cluster.node(place)).await;
    // A report would fetch what the restarted node has to learn without one.
    sleep(Duration::from_secs(10)).await;
    place
}

#[tokio::test(start_paused = true)]
async fn a_type_is_missed_when_its_last_node_is_gone_until_it_is_retired() {
    let (_mode, service) = watch::channel(Mode::Works);
    let mut cluster = Cluster::start_paused(3, |config| patient(config).provide(Service(service.clone()))).await;
    cluster.entities::<Page>("page").await;
    cluster.node(0).singleton::<Biller>("biller").start().await.unwrap();
    let without = |config: NodeConfig| config.program(Program::default().without::<Page>().without::<Biller>());
    for place in 0..2 {
        let restarted = restart(&mut cluster, place, without).await;
        health_with(cluster.node(restarted), |health| health.status == Status::Ok).await;
    }
    let last = restart(&mut cluster, 2, without).await;
    for (_, node) in cluster.live() {
        let found = finding_about(node, Status::Degraded, FindingKind::TypeWithoutNode, &["`page`"]).await;
        assert!(found.remedy.contains("does not have the actor") && found.remedy.contains("`retired_types`"));
        finding_about(node, Status::Degraded, FindingKind::TypeWithoutNode, &["`biller`"]).await;
    }
    restart(&mut cluster, last, |config| without(config).retired_types(["page", "biller"])).await;
    for (_, node) in cluster.live() {
        all_is_well(node).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_retired_type_that_runs_gets_a_note() {
    let cluster = Cluster::start_paused(1, |config| config.retired_types(["page"])).await;
    all_is_well(cluster.node(0)).await;
    cluster.entities::<Page>("page").await;
    finding_about(cluster.node(0), Status::Ok, FindingKind::RetiredTypeRuns, &["`page`"]).await;
}

#[tokio::test(start_paused = true)]
async fn a_singleton_whose_start_fails_or_hangs_is_reported_until_it_starts() {
    for fault in [Mode::Fails, Mode::Hangs] {
        let (mode, service) = watch::channel(fault);
        let cluster = Cluster::start_paused(3, |config| config.provide(Service(service.clone()))).await;
        cluster.node(0).singleton::<Biller>("biller").start().await.unwrap();
        for (_, node) in cluster.live() {
            finding_about(node, Status::Degraded, FindingKind::SingletonNotStarted, &["`biller`", "node-"]).await;
        }
        mode.send_replace(Mode::Works);
        all_is_well(cluster.node(0)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_failed_backup_outlasts_a_rolling_restart_and_ends_with_a_good_one() {
    let mut cluster = Cluster::start_paused(3, patient).await;
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("file"), "").unwrap();
    cluster.node(0).backup_cluster(folder.path().join("file/monday")).await.unwrap_err();
    let mut last = 0;
    for place in 0..3 {
        last = restart(&mut cluster, place, |config| config).await;
    }
    for (_, node) in cluster.live() {
        let found = finding(node, Status::Degraded, FindingKind::BackupFailed).await;
        assert!(found.remedy.contains("node-1 reported") && found.remedy.contains("monday"), "{found:?}");
    }
    cluster.node(last).backup_cluster(folder.path().join("tuesday")).await.unwrap();
    for (_, node) in cluster.live() {
        all_is_well(node).await;
    }
}

/// A network whose names come from a mock.
struct WithResolver(Arc<dyn Net>, Service);

impl Net for WithResolver {
    fn bind<'a>(&'a self, addr: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Listener>>> {
        self.0.bind(addr)
    }

    fn connect<'a>(&'a self, addr: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Stream>>> {
        Box::pin(async move {
            self.look_up(addr).await?;
            self.0.connect(addr).await
        })
    }

    fn look_up<'a>(&'a self, _: &'a str) -> BoxFuture<'a, io::Result<()>> {
        Box::pin(self.1.clone().call())
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_whose_dns_fails_or_hangs_says_so() {
    for fault in [Mode::Fails, Mode::Hangs] {
        let mut cluster = Cluster::start_paused(3, patient).await;
        let (mode, resolver) = watch::channel(fault);
        let net = Arc::new(WithResolver(cluster.network.of(3), Service(resolver)));
        let config = insecure(&format!("node-4:{PORT}")).node_id("node-4").seeds([cluster.node(0).address()]);
        let place = cluster.add(node(patient(config).net(net)).await);
        let node = cluster.node(place);
        finding_about(node, Status::Unknown, FindingKind::LookUpFailed, &["node-4", "node-1"]).await;
        mode.send_replace(Mode::Works);
        all_is_well(node).await;

        cluster.isolate(place);
        finding_about(node, Status::Unknown, FindingKind::NodeUnreachable, &["node-1, node-2 and node-3"]).await;
        mode.send_replace(fault);
        let health = health_with(node, |health| !has(health, FindingKind::NodeUnreachable)).await;
        assert!(health.findings[0].remedy.starts_with("Check the DNS of node-4"), "{health:?}");
        mode.send_replace(Mode::Works);
        cluster.network.heal();
        all_is_well(node).await;
    }
}

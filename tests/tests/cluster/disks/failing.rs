//! A store whose reads fail while nothing is written to it.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use casty::GroupId;
use casty::cluster::NotReady;
use casty::storage::{Change, FrozenRows, LogStore, MemoryStores, StagedRows, StateStore, Stores};
use casty_tests::bank::{Account, Deposit};
use casty_tests::cluster::{Cluster, DEADLINE, eventually};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::sync::SetOnce;
use tokio::time::timeout;

/// Stores whose rows become unreadable when the test says so. Logs and votes still work.
#[derive(Clone, Default)]
struct Failing(Arc<Signals>);

#[derive(Default)]
struct Signals {
    /// Set when rows become unreadable.
    broken: SetOnce<()>,
    /// Set when a read has failed.
    read_failed: SetOnce<()>,
    /// Set when the store reports its failure.
    reported: SetOnce<()>,
}

struct FailingRows {
    rows: Box<dyn StateStore>,
    signals: Arc<Signals>,
}

impl Stores for Failing {
    fn log(&self, group: GroupId) -> io::Result<Arc<dyn LogStore>> {
        MemoryStores.log(group)
    }

    fn state(&self, group: GroupId) -> io::Result<Box<dyn StateStore>> {
        Ok(Box::new(FailingRows { rows: MemoryStores.state(group)?, signals: self.0.clone() }))
    }

    fn failure(&self) -> BoxFuture<'static, io::Error> {
        let signals = self.0.clone();
        async move {
            signals.reported.wait().await;
            io::Error::other("the disk is gone")
        }
        .boxed()
    }
}

impl StateStore for FailingRows {
    fn get(&self, key: &[u8]) -> io::Result<Option<Bytes>> {
        if self.signals.broken.initialized() {
            let _ = self.signals.read_failed.set(());
            return Err(io::Error::other("the disk is gone"));
        }
        self.rows.get(key)
    }

    fn write(&self, batch: &[Change<'_>]) -> io::Result<()> {
        self.rows.write(batch)
    }

    fn freeze(&self) -> io::Result<FrozenRows> {
        self.rows.freeze()
    }

    fn stage(&self) -> io::Result<Box<dyn StagedRows>> {
        self.rows.stage()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_cannot_read_its_store_stops_and_another_node_answers_its_requests() {
    let (stores, next) = (<[Failing; 3]>::default(), AtomicUsize::new(0));
    let of_next = || Arc::new(stores[next.fetch_add(1, Ordering::Relaxed)].clone());
    let cluster = Cluster::start_with(3, |config| config.stores(of_next())).await;
    let accounts = cluster.entities::<Account>("account").await;
    let id = cluster.ids_led_by(1, &accounts[0], "user").next().unwrap();
    let (alice, signals) = (accounts[0].entity(id), &stores[1].0);
    signals.broken.set(()).unwrap();
    let asking = tokio::spawn(async move { alice.deposit(Deposit { amount: 1 }).await });
    timeout(DEADLINE, signals.read_failed.wait()).await.unwrap();
    signals.reported.set(()).unwrap();
    assert_eq!(timeout(DEADLINE, cluster.node(1).ended()).await, Ok(NotReady::StoreFailed));
    assert_eq!(asking.await.unwrap(), Ok(1));
    eventually(DEADLINE, "the others have removed the node", || cluster.node(0).members().len() == 2).await;
}

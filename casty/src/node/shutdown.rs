//! Stops a node: in order, on a signal, or as a crash does.

use std::io;
use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::time::Instant;

use super::inner::Inner;
use super::{Node, NotReady};
use crate::actor::{Shutdown, ShutdownReport, on_shutdown_signal};
use crate::base::{OnDrop, spawn_boxed_on};
use crate::entity::LAST_SENDS_MAX;
use crate::net::Cluster;

impl Node {
    /// Waits until the node stops its part in the cluster by itself, and returns the reason. For example, its disk failed or
    /// the cluster removed it. The future does not complete while the node works.
    ///
    /// Other nodes then no longer see this node, but its process and its actors continue to run. Shut the node down, and start
    /// it again or exit.
    pub fn ended(&self) -> BoxFuture<'_, NotReady> {
        async move { self.inner.core.readiness().ended().await }.boxed()
    }

    /// Stops the node. First, other nodes take over the groups that it leads, so that requests continue to be answered. Then the
    /// node stops its actors, its consensus groups and its links. The actors stop as [`Shutdown::default`] says.
    ///
    /// Running handlers of entities and open [`complete_later`](crate::Ctx::complete_later) calls end and are committed first, within
    /// [`drain_timeout`](super::NodeConfig::drain_timeout). Running [attempts](crate::durable::Run::attempt) don't delay the
    /// handover: the node waits for them afterwards, and sends their results to the new leaders.
    ///
    /// Before another node starts an entity or a singleton that has an `on_stop`, that `on_stop` ends here. Each has
    /// five seconds, and the node waits as long as they keep finishing.
    ///
    /// The node waits up to ten seconds until the messages are handled that it has sent to entities, also those of `on_stop` and of its
    /// entities' handlers. It logs how many are left.
    ///
    /// Without a `data_dir`, groups that would lose their majority with the stopping nodes first move to other nodes, within 20
    /// seconds. A node that is alone stops at once.
    ///
    /// With an archive, the node first waits up to two seconds for a point.
    ///
    /// The `data_dir` is free when this returns, so it also waits for a backup that is running.
    pub fn shutdown(&self) -> BoxFuture<'_, ShutdownReport> {
        self.stop(self.inner.core.system().shutdown().boxed(), false).boxed()
    }

    /// Stops the node as [`shutdown`](Self::shutdown) does, with other settings for its actors.
    pub fn shutdown_with<'a>(&'a self, how: &'a Shutdown) -> BoxFuture<'a, ShutdownReport> {
        self.stop(self.inner.core.system().shutdown_with(how).boxed(), how.is_immediate()).boxed()
    }

    /// Stops the whole node on the signals of [`ActorSystem::shutdown_on_ctrl_c`](crate::ActorSystem::shutdown_on_ctrl_c). A
    /// second signal drops the actors at once. The node still closes its consensus groups and its links.
    ///
    /// # Errors
    ///
    /// Also stops the node when it has [ended](Self::ended) by itself, and returns the [`NotReady`] as the error. End the process
    /// with it, so that its supervisor starts it again.
    pub fn shutdown_on_ctrl_c(&self) -> BoxFuture<'_, io::Result<ShutdownReport>> {
        async move {
            let stopped = on_shutdown_signal(self.name(), self.shutdown(), |at_once| async move {
                self.shutdown_with(&at_once).await
            });
            tokio::select! {
                // A node that has already ended installs no signal handlers.
                biased;
                why = self.inner.core.readiness().ended() => {
                    self.shutdown().await;
                    Err(io::Error::other(why))
                }
                report = stopped => report,
            }
        }
        .boxed()
    }

    /// Stops the node. `actors` stops its actors. If it should stop at once, other nodes elect their leaders afterwards.
    async fn stop(&self, actors: BoxFuture<'_, ShutdownReport>, at_once: bool) -> ShutdownReport {
        if self.inner.core.readiness().why_ended() == Some(NotReady::RuntimeEnded) {
            // No task is left to hand anything over, and the steps below would wait for them.
            self.inner.core.stores().close().await;
            return actors.await;
        }

        let failed_before = self.inner.core.env().failures();
        if !at_once {
            self.inner.archiving.before_stop().await;
        }
        self.inner.core.readiness().begin_to_stop();
        let began = Instant::now();
        if !at_once {
            // Other nodes do not transfer leaderships back to a node that announces that it stops.
            self.inner.announce(None);
            self.inner.hand_over.transfer_leaderships().await;
        }
        self.inner.reconciler.set_rescues(false);
        let drain = if at_once { None } else { Some(self.inner.hand_over.drain(began).await) };
        self.inner.replicas.carrier().stop();
        let deadline = Instant::now() + LAST_SENDS_MAX;
        if !at_once {
            // Their handlers may need the actors of this node.
            self.inner.core.router().open_sends().earlier_ones_ended(deadline).await;
        }
        let time_left = deadline.duration_since(Instant::now());
        let mut report = actors.await;
        self.inner.core.router().begin_to_close(&NotReady::ShutDown.to_string());
        let _ended = match &drain {
            Some(drain) => {
                let mut drain = drain.lock().await;
                Some((self.inner.hand_over.end_entities(&mut drain, Instant::now() + time_left).await, drain))
            }
            None => None,
        };
        if !at_once {
            self.inner.monitoring.past.save().await;
        }
        self.inner.hub.close(&NotReady::ShutDown.to_string());
        self.inner.core.router().close(&NotReady::ShutDown.to_string());
        self.inner.core.host().shutdown().await;
        self.cluster.shutdown().await;
        self.inner.core.calls().links_closed();
        self.inner.core.tasks().abort_all();
        // The task that records the end of the incarnation may have been aborted a line above.
        self.inner.record_end().await;
        self.inner.core.stores().close().await;

        // Entities stop before and after the other actors.
        report.failed = self.inner.core.env().failures() - failed_before;
        report
    }
}

/// Stops the node as a crash does: the links close at once, and no other node is notified. The data folder is free a
/// moment later.
pub(super) struct StopOnDrop {
    inner: Arc<Inner>,
    cluster: Arc<Cluster>,
    /// The runtime of the node's tasks.
    runtime: Handle,
}

impl StopOnDrop {
    pub(super) fn new(inner: Arc<Inner>, cluster: Arc<Cluster>) -> Self {
        Self { inner, cluster, runtime: Handle::current() }
    }
}

impl Drop for StopOnDrop {
    fn drop(&mut self) {
        self.inner.core.readiness().begin_to_stop();
        // The links close first. Otherwise the actors, which stop with their system, would notify other nodes.
        self.cluster.cut();
        self.inner.replicas.carrier().stop();
        self.inner.core.calls().links_closed();
        self.inner.core.tasks().abort_all();

        let (host, stores) = (self.inner.core.host().clone(), self.inner.core.stores().clone());
        let is_inside = Handle::try_current().is_ok_and(|current| current.id() == self.runtime.id());
        if !is_inside && self.runtime.runtime_flavor() == RuntimeFlavor::CurrentThread {
            // Such a runtime only runs during `block_on`, which may never be called again.
            stores.close_blocking();
        }

        // The runtime may end before the task has run.
        let unfinished = stores.clone();
        let close_anyway = OnDrop::new(move || unfinished.close_blocking());
        spawn_boxed_on(&self.runtime, async move {
            let _close_anyway = close_anyway;
            host.shutdown().await;
            stores.close().await;
        });
    }
}

//! Asks the archiver to do a job now, from any node.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};

use super::Archiving;
use crate::base::{GroupId, Level, NodeKey, label, line};
use crate::node::control::ControlMessage;
use crate::node::ops::report::MonitorError;
use crate::storage::archive::Point;

/// The most orders that wait for one job.
pub(super) const ARCHIVE_ORDERS_MAX: usize = 64;

/// How long an order waits for a point, and how long it looks for an archiver.
pub(super) const POINT_WAIT_MAX: Duration = Duration::from_secs(30);

/// How long an order waits for a base or a deletion.
const BASE_WAIT_MAX: Duration = Duration::from_secs(86_400);

/// How long a cluster that has just started may take to reach its level.
const FIRST_RISE: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Order {
    /// Its result is a point that has all earlier writes, and can be restored.
    Point,
    /// Its result is the first point of a new base.
    Base,
    /// Lists the store, and deletes the expired objects and those with lower numbers. Its result is the oldest point that remains.
    Review { dropped: u64 },
}

/// The result of an order, or why it has failed. `None` if the node is not the archiver.
pub(crate) type Outcome = Option<Result<Point, String>>;

pub(super) type Reply = oneshot::Sender<Result<Point, String>>;

/// The orders for one job. Each needs a run that begins after it.
#[derive(Default)]
pub(super) struct Waiting {
    later: Vec<Reply>,
    running: Vec<Reply>,
}

impl Waiting {
    pub(super) fn add(&mut self, reply: Reply) {
        // An order that is dropped is sent again.
        if !self.has_any() || self.later.len() + self.running.len() < ARCHIVE_ORDERS_MAX {
            self.later.push(reply);
        }
    }

    pub(super) fn has_any(&mut self) -> bool {
        self.later.retain(|reply| !reply.is_closed());
        self.running.retain(|reply| !reply.is_closed());
        !self.later.is_empty() || !self.running.is_empty()
    }

    pub(super) fn begin(&mut self) {
        self.running.append(&mut self.later);
    }

    pub(super) fn answer(&mut self, result: &Result<Point, String>) {
        for reply in self.running.drain(..) {
            // The operator may have stopped waiting.
            let _ = reply.send(result.clone());
        }
    }
}

impl Order {
    fn patience(self) -> Duration {
        if self == Self::Point { POINT_WAIT_MAX } else { BASE_WAIT_MAX }
    }
}

impl Archiving {
    /// Sends an order to the archiver, and waits for its result.
    pub(in crate::node) async fn order(&self, order: Order) -> Result<Point, MonitorError> {
        if self.settings.is_none() && self.state().is_none() {
            return Err(MonitorError::Refused(self.lacks_setting()));
        }
        self.check_level().await?;
        let until = Instant::now() + POINT_WAIT_MAX;
        while Instant::now() < until && !self.core.readiness().stops() {
            let outcome = match self.core.router().leader(GroupId::META).map(|leading| leading.leader.node) {
                Some(node) if node == self.core.me() => self.carry_out(order).await,
                Some(node) => {
                    let send = |id| self.core.links().control(node, &ControlMessage::Archive { id, order });
                    let deadline = Instant::now() + order.patience() + POINT_WAIT_MAX;
                    self.core.calls().ask::<Outcome>(node, deadline, send).await.ok().flatten()
                }
                None => None,
            };
            if let Some(result) = outcome {
                return result.map_err(|why| MonitorError::Unavailable(line(&why).to_string()));
            }
            sleep(self.core.host().settings().heartbeat).await;
        }
        Err(MonitorError::Unavailable("cannot reach the node that writes the archive; see `casty status`".to_owned()))
    }

    pub(super) async fn check_level(&self) -> Result<(), MonitorError> {
        let mut decisions = self.core.watch_topology();
        let risen =
            decisions.wait_for(|topology| topology.as_ref().is_some_and(|it| it.level().number >= Level::ARCHIVE));
        if !timeout(FIRST_RISE, risen).await.is_ok_and(|risen| risen.is_ok()) {
            let why = "cannot use the archive before the cluster has the level of casty 0.1.3; finish the upgrade";
            return Err(MonitorError::Refused(why.to_owned()));
        }
        Ok(())
    }

    /// Carries out the order of another node.
    pub(crate) fn take_order(self: &Arc<Self>, from: NodeKey, id: u64, order: Order) {
        let archiving = self.clone();
        self.core.tasks().spawn(async move {
            let outcome = archiving.carry_out(order).await;
            archiving.core.links().control(from, &ControlMessage::Archived { id, outcome });
        });
    }

    async fn carry_out(&self, order: Order) -> Outcome {
        if self.settings.is_none() {
            return Some(Err(self.lacks_setting()));
        }
        let (reply, result) = oneshot::channel();
        self.orders.lock().as_ref()?.try_send((order, reply)).ok()?;
        match timeout(order.patience(), result).await {
            Ok(result) => result.ok(),
            Err(_) => {
                let awaited = if self.awaits_leaders.load(Ordering::Relaxed) {
                    "a group has no leader that answers in time; see `casty status`, and try again"
                } else {
                    "it waits for its store or for a base; try again"
                };
                let cause = self.troubles().cause().unwrap_or(awaited).to_owned();
                Some(Err(format!("the archive has not got there within {:?}: {cause}", order.patience())))
            }
        }
    }

    pub(super) fn set_awaits_leaders(&self, awaits: bool) {
        self.awaits_leaders.store(awaits, Ordering::Relaxed);
    }

    pub(super) fn lacks_setting(&self) -> String {
        format!("cannot use the archive: {} lacks the setting `archive`; set it on all nodes", label(self.core.id()))
    }
}

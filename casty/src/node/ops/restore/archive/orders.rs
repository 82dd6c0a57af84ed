//! Asks the archiver to do a job now, from any node.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::Archiving;
use super::fault::Fault;
use crate::base::{GroupId, Level, NodeKey, label};
use crate::node::ask::{
    Answered, Groups, LeaderQuestion, Question, Recipients, ReportedError, Unanswered, answer_later, ask_leaders,
};
use crate::node::control::ControlMessage;
use crate::node::links::NodeLinks;
use crate::node::ops::report::MonitorError;
use crate::node::peers::Capability;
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
    /// Lists the store, and deletes the expired objects and those with lower numbers. Its result is the oldest point
    /// that remains.
    Review { dropped: u64 },
}

/// The result of an order, or why it has failed. `None` if the node is not the archiver.
pub(crate) type Outcome = Option<Result<Point, String>>;

pub(super) type Reply = oneshot::Sender<Result<Point, Arc<Fault>>>;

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

    pub(super) fn answer(&mut self, result: &Result<Point, Arc<Fault>>) {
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

        let mut asking = Asking { archiving: self, order, point: None };
        let asked = ask_leaders(&self.core, Groups::Family(GroupId::META), POINT_WAIT_MAX, &mut asking).await;
        if let Err(Unanswered::Failed(_, why)) = asked {
            return Err(MonitorError::Unavailable(why.to_string()));
        }
        let why = "cannot reach the node that writes the archive; see `casty status`";
        asking.point.ok_or_else(|| MonitorError::Unavailable(why.to_owned()))
    }

    pub(super) async fn check_level(&self) -> Result<(), MonitorError> {
        if !self.core.wait_for_level(Level::ARCHIVE, FIRST_RISE).await {
            let why = "cannot use the archive before the cluster has the level of casty 0.1.3; finish the upgrade";
            return Err(MonitorError::Refused(why.to_owned()));
        }
        Ok(())
    }

    /// Carries out the order of another node.
    pub(crate) fn take_order(self: &Arc<Self>, from: NodeKey, id: u64, order: Order) {
        let archiving = self.clone();
        let answer = async move { ControlMessage::Archived { id, outcome: archiving.carry_out(order).await } };
        answer_later(&self.core, from, answer.boxed());
    }

    async fn carry_out(&self, order: Order) -> Outcome {
        if self.settings.is_none() {
            return Some(Err(self.lacks_setting()));
        }
        let (reply, result) = oneshot::channel();
        self.orders.lock().as_ref()?.try_send((order, reply)).ok()?;
        match timeout(order.patience(), result).await {
            // An archiver that ends drops its orders, and the next one gets them again.
            Ok(result) => Some(result.ok()?.map_err(|fault| fault.to_string())),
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

/// An order on its way to the archiver, and its result.
struct Asking<'a> {
    archiving: &'a Archiving,
    order: Order,
    point: Option<Point>,
}

impl Question for Asking<'_> {
    type Answer = Outcome;

    fn needs(&self) -> Capability {
        Capability::Archive
    }

    fn patience(&self) -> Duration {
        self.order.patience() + POINT_WAIT_MAX
    }

    fn send(&self, links: &NodeLinks, to: NodeKey, id: u64) -> bool {
        links.control(to, &ControlMessage::Archive { id, order: self.order })
    }

    fn answer_here(&self) -> BoxFuture<'_, Outcome> {
        self.archiving.carry_out(self.order).boxed()
    }
}

impl LeaderQuestion for Asking<'_> {
    type Error = ReportedError;

    fn prepare(&mut self, meta: GroupId) -> Recipients {
        Recipients::LeaderOf(meta)
    }

    fn take(&mut self, outcome: Outcome, answered: &mut Answered) -> Result<(), ReportedError> {
        if let Some(result) = outcome {
            self.point = Some(result.map_err(ReportedError)?);
            answered.add(GroupId::META, None);
        }
        Ok(())
    }
}

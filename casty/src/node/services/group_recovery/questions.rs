//! The two questions of a recovery.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::time::Instant;

use super::{Recoveries, RecoveryAnswer, SURVEY_MAX};
use crate::base::{GroupId, NodeKey};
use crate::node::ask::Question;
use crate::node::control::ControlMessage;
use crate::node::links::NodeLinks;
use crate::node::peers::Capability;

/// Asks how far a node's replica of a group goes.
pub(super) struct Describe<'a> {
    pub(super) recoveries: &'a Recoveries,
    pub(super) group: GroupId,
}

impl Question for Describe<'_> {
    type Answer = RecoveryAnswer;

    fn needs(&self) -> Capability {
        Capability::GroupRecovery
    }

    fn patience(&self) -> Duration {
        SURVEY_MAX
    }

    fn send(&self, links: &NodeLinks, to: NodeKey, id: u64) -> bool {
        links.control(to, &ControlMessage::DescribeReplica { id, group: self.group })
    }

    fn answer_here(&self) -> BoxFuture<'_, RecoveryAnswer> {
        async { RecoveryAnswer::Replica(self.recoveries.replica_report(self.group)) }.boxed()
    }
}

/// Asks a node to become the only voter of a group.
pub(super) struct TakeOver<'a> {
    pub(super) recoveries: &'a Recoveries,
    pub(super) group: GroupId,
    pub(super) epoch: u64,
    pub(super) gone: &'a BTreeSet<NodeKey>,
    pub(super) deadline: Instant,
}

impl Question for TakeOver<'_> {
    type Answer = RecoveryAnswer;

    fn needs(&self) -> Capability {
        Capability::GroupRecovery
    }

    fn patience(&self) -> Duration {
        self.deadline.duration_since(Instant::now())
    }

    fn send(&self, links: &NodeLinks, to: NodeKey, id: u64) -> bool {
        let Self { group, epoch, gone, .. } = *self;
        links.control(to, &ControlMessage::TakeOver { id, group, epoch, gone: gone.clone() })
    }

    fn answer_here(&self) -> BoxFuture<'_, RecoveryAnswer> {
        self.recoveries.answer_take_over(self.group, self.epoch, self.gone).boxed()
    }
}

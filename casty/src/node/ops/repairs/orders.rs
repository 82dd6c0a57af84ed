//! The methods of [`Monitor`] that pass an order to the [`Repairs`](super::Repairs) of its node.

#[cfg(feature = "export")]
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;

use super::Remedy;
#[cfg(feature = "export")]
use super::transfer::export::Export;
#[cfg(feature = "export")]
use super::transfer::import::Mode;
#[cfg(feature = "export")]
use crate::base::EntityId;
use crate::base::NodeId;
#[cfg(feature = "export")]
use crate::node::ops::lines::{ImportReport, JsonLines, UndoPoint};
use crate::node::ops::monitor::Monitor;
use crate::node::ops::monitor::runs::{RunDetails, RunName};
use crate::node::ops::monitor::stuck::StuckReport;
use crate::node::ops::report::MonitorError;

impl Monitor {
    /// Has the stuck work with this [key](StuckReport::key) tried again now, like [`Stuck::retry`](crate::durable::Stuck::retry).
    pub fn retry<'a>(&'a self, key: &'a str) -> BoxFuture<'a, Result<(), MonitorError>> {
        async move { self.retry_listed(self.stuck().await?.get(key)?).await }.boxed()
    }

    /// Removes the stuck work with this [key](StuckReport::key) for good, like [`Stuck::discard`](crate::durable::Stuck::discard).
    pub fn discard<'a>(&'a self, key: &'a str) -> BoxFuture<'a, Result<(), MonitorError>> {
        async move { self.discard_listed(self.stuck().await?.get(key)?).await }.boxed()
    }

    /// Works like [`retry`](Self::retry), without listing all stuck work again.
    pub fn retry_listed<'a>(&'a self, stuck: &'a StuckReport) -> BoxFuture<'a, Result<(), MonitorError>> {
        async move { self.repairs()?.repair_stuck(stuck, Remedy::Retry).await }.boxed()
    }

    /// Works like [`discard`](Self::discard), without listing all stuck work again.
    pub fn discard_listed<'a>(&'a self, stuck: &'a StuckReport) -> BoxFuture<'a, Result<(), MonitorError>> {
        async move { self.repairs()?.repair_stuck(stuck, Remedy::Discard).await }.boxed()
    }

    /// [Cancels](crate::guide::flows#cancelling) a run, and returns it as it is after that request. A run that is
    /// [bound](RunDetails::bound_by) goes on. The run of a `#[message(flow)]` is stopped as by [`forget`](crate::Ctx::forget).
    ///
    /// # Errors
    ///
    /// Fails like [`run`](Self::run), and with [`MonitorError::Refused`] if the outcome of the run is fixed. It is safe to repeat.
    pub fn cancel_run<'a>(&'a self, run: &'a RunName) -> BoxFuture<'a, Result<RunDetails, MonitorError>> {
        async move { self.repairs()?.cancel_run(run, false).await }.boxed()
    }

    /// Works like [`cancel_run`](Self::cancel_run), and also ends a run that is bound. **The effects of its steps without an undo stay,**
    /// and those of the others are taken back.
    pub fn force_cancel<'a>(&'a self, run: &'a RunName) -> BoxFuture<'a, Result<RunDetails, MonitorError>> {
        async move { self.repairs()?.cancel_run(run, true).await }.boxed()
    }

    /// Passes the undo, or the `then`, that keeps a run from ending. `skip` is the [number](RunDetails::skip) from a report of the run, so
    /// no other undo is passed. **The effect of that step stays,** unless a try of its undo succeeds meanwhile. Returns the run as it was.
    ///
    /// It also ends the wait of a cancelled run for a call that gets no answer. That call is then in doubt, and is not undone.
    ///
    /// # Errors
    ///
    /// Fails like [`run`](Self::run), and with [`MonitorError::Refused`] if the run is not at this undo, or the undo has not failed.
    pub fn skip_undo<'a>(&'a self, run: &'a RunName, skip: u16) -> BoxFuture<'a, Result<RunDetails, MonitorError>> {
        async move { self.repairs()?.skip_undo(run, skip).await }.boxed()
    }

    /// Asks the program of a node to [leave](crate::cluster::Node::leave) the cluster, and returns when it has agreed. Only a program that waits in
    /// [`asked_to_leave`](Self::asked_to_leave) agrees. The last node that can hold replicas is not asked, and neither is the only one
    /// whose program can run some entities.
    pub fn ask_to_leave<'a>(&'a self, node: &'a str) -> BoxFuture<'a, Result<(), MonitorError>> {
        async move { self.repairs()?.ask_to_leave(node).await }.boxed()
    }

    /// Has the cluster remove a node that is gone for good, as it would after [`remove_after`](crate::cluster::NodeConfig::remove_after).
    /// Returns when the cluster has decided that. Other nodes then take over its replicas, and the node disappears from the
    /// [report](Self::cluster). If it returns before that, it stays.
    ///
    /// # Errors
    ///
    /// Fails with [`MonitorError::Refused`] if the node answers, or if one of its groups has no majority without it.
    pub fn remove_node<'a>(&'a self, node: &'a str) -> BoxFuture<'a, Result<(), MonitorError>> {
        async move { self.repairs()?.remove_node(node).await }.boxed()
    }

    /// Removes all data that was deleted or overwritten before this call from the files of all nodes, and returns these nodes.
    ///
    /// It [compacts the logs](crate::cluster::Node::compact_logs). Then one node at a time replaces its file by a copy without free pages,
    /// and empties its journal. Calls continue meanwhile. Each node needs free space for a copy of its current data, and 64 MiB more.
    ///
    /// # Errors
    ///
    /// Fails if a node is unreachable, runs an earlier release or lacks the space, and if a group has no leader. It is safe to repeat.
    pub fn compact(&self) -> BoxFuture<'_, Result<Vec<NodeId>, MonitorError>> {
        async move { self.repairs()?.erasure.compact().await }.boxed()
    }

    /// Removes a [state machine](crate::cluster::Node::replicate) that no program starts any more, and **deletes its state** on all
    /// nodes. A program that starts a machine with this name later gets a new one.
    ///
    /// # Errors
    ///
    /// Fails with [`MonitorError::Refused`] if a reachable node has started the machine or may still do so, if most of
    /// its voters are unreachable, and below
    /// [level](crate::cluster::Node::level) 2.
    pub fn remove_machine<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<(), MonitorError>> {
        async move { self.repairs()?.remove_machine(name).await }.boxed()
    }
}

#[cfg(feature = "export")]
impl Monitor {
    /// Prepares an export of the entities of a type, in the order of their ids. It starts no entity. Migrations, defaults and events apply.
    ///
    /// Each entity is read at another moment, unless the export is that [of a backup](Export::of_backup).
    pub fn export(&self, lines: JsonLines) -> Export {
        Export::new(self.clone(), lines)
    }

    /// Imports some [lines](JsonLines) of these types. `first_line` is the number of the first one, for errors. If a line is wrong, none is applied.
    ///
    /// The line of an entity replaces its fields and empties its maps, and the line of an entry sets that entry. So an import can be repeated.
    /// Both are committed together for the first MiB of entries. No handler runs, and reminders, posts and flows stay as they are. An entity
    /// in memory restarts, unless it has the values already. A state that cannot be loaded any more can be replaced too. The lines of an earlier
    /// version pass through the migrations.
    ///
    /// The order of the lines does not matter. They are refused if they have a field or a key of an entity twice, or if a map has another
    /// number of entries than its `len`. So pass all lines of an entity in one call, or use [`JsonLines::in_parts`].
    ///
    /// # Errors
    ///
    /// Fails if the cluster does not have a type, or the level of casty 0.1.2. The errors of lines are in the report.
    pub fn import<'a>(
        &'a self,
        types: &'a [JsonLines],
        lines: Bytes,
        first_line: u64,
    ) -> BoxFuture<'a, Result<ImportReport, MonitorError>> {
        async move { self.repairs()?.import(types, lines, first_line, Mode::Write).await }.boxed()
    }

    /// Makes a point of the archive, and notes the states of these entities in it, for [`JsonLines::unless_changed_since`].
    ///
    /// # Errors
    ///
    /// Fails if the archive cannot be written or read, or if a group does not answer.
    pub fn undo_point<'a>(
        &'a self,
        entity_type: &'a str,
        ids: Vec<EntityId>,
    ) -> BoxFuture<'a, Result<UndoPoint, MonitorError>> {
        async move {
            let inspector = self.repairs()?.monitoring.inspector(entity_type)?;
            UndoPoint::make(&self.archive()?, &inspector, ids).await
        }
        .boxed()
    }

    /// Checks lines like [`import`](Self::import), and changes nothing. The report has their [diffs](ImportReport::diffs). It computes
    /// no indexed values.
    pub fn check_import<'a>(
        &'a self,
        types: &'a [JsonLines],
        lines: Bytes,
        first_line: u64,
    ) -> BoxFuture<'a, Result<ImportReport, MonitorError>> {
        async move { self.repairs()?.import(types, lines, first_line, Mode::DryRun).await }.boxed()
    }

    /// Deletes an entity like [`Ctx::delete`](crate::Ctx::delete), without a handler. Its state need not be readable.
    ///
    /// # Errors
    ///
    /// Fails with [`MonitorError::NotFound`] if it has no stored state. After [`MonitorError::Unknown`], it may be deleted or not.
    pub fn delete<'a>(&'a self, entity_type: &'a str, id: &'a str) -> BoxFuture<'a, Result<(), MonitorError>> {
        async move { self.repairs()?.delete(entity_type, id).await }.boxed()
    }
}

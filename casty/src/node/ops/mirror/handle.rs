//! The operations on a mirror.

use std::fmt;
use std::sync::{Arc, Weak};

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};

use super::orders::{Answer, Order, unavailable};
use super::program::Program;
use super::{MirrorError, Mirroring};
use crate::base::{EntityId, SharedSort};

/// A [mirror](crate::mirror) of the cluster. The mirror continues when this is dropped.
///
/// [`ClusterReport::mirrors`](crate::monitor::ClusterReport::mirrors) has its lag and its state.
#[derive(Clone)]
pub struct Mirror {
    mirroring: Weak<Mirroring>,
    name: String,
}

/// A row that the sink has refused, or that the program cannot decode. The sink lacks it, or has an earlier value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RefusedRow {
    /// The name of the entity type.
    #[serde(rename = "type")]
    pub entity_type: String,
    /// The id of the entity. One above 1 KiB is shortened.
    pub id: EntityId,
    /// The map and the key of an entry, as in `lines[7]`.
    pub entry: Option<String>,
    /// Why the last attempt has failed.
    pub cause: String,
}

impl Mirror {
    pub(in crate::node) fn new(mirroring: &Arc<Mirroring>, name: String) -> Self {
        Self { mirroring: Arc::downgrade(mirroring), name }
    }

    /// Returns the name of the mirror.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Waits until the sink has all writes that were committed before this call, and each copy is complete. Refused rows are tried again.
    ///
    /// It keeps waiting while the sink or a group is unavailable, so give it a timeout. It also waits for the end of a deploy that changes
    /// the mirror, so a node must not need it to become ready.
    ///
    /// # Errors
    ///
    /// Fails if the mirror has [stopped](MirrorError::Stopped), if rows are still [refused](MirrorError::Refused), or if this node stops.
    pub fn caught_up(&self) -> BoxFuture<'_, Result<(), MirrorError>> {
        async move {
            let fingerprint = self.program().map(|program| program.shape.fingerprint);
            let mut rows = 0;
            for answer in self.order(Order::CatchUp(fingerprint)).await? {
                if let Answer::CaughtUp { refused } = answer {
                    rows += refused;
                }
            }
            if rows == 0 { Ok(()) } else { Err(MirrorError::Refused { mirror: self.name.clone(), rows }) }
        }
        .boxed()
    }

    /// Begins a new copy, and so continues a mirror that has stopped or is retired. [`caught_up`](Self::caught_up) waits for its end.
    ///
    /// **The copy overwrites the sink.** After a restore of the cluster, the sink may be the only place that has the lost writes.
    ///
    /// # Errors
    ///
    /// Fails if a group or the sink does not answer within 20 seconds, or if the sink belongs to a cluster with another name.
    pub fn copy(&self) -> BoxFuture<'_, Result<(), MirrorError>> {
        async move { self.order(Order::Copy).await.map(drop) }.boxed()
    }

    /// Ends the mirror in the whole cluster, and frees the space of its waiting rows. The sink keeps what it has, and may still get the
    /// batches that are under way. Programs that start the mirror send nothing until a [`copy`](Self::copy).
    ///
    /// # Errors
    ///
    /// Fails if a group does not answer within 20 seconds. It needs no sink.
    pub fn retire(&self) -> BoxFuture<'_, Result<(), MirrorError>> {
        async move { self.order(Order::Retire).await.map(drop) }.boxed()
    }

    /// Lists the first 256 refused rows of each group. casty keeps trying them, at last every ten minutes.
    ///
    /// # Errors
    ///
    /// Fails if a group does not answer within 20 seconds.
    pub fn refused(&self) -> BoxFuture<'_, Result<Vec<RefusedRow>, MirrorError>> {
        async move {
            let mut all = Vec::new();
            for answer in self.order(Order::ListRefused).await? {
                if let Answer::Refused(rows) = answer {
                    all.extend(rows);
                }
            }
            all.shared_sort_by(|one, other| (&one.entity_type, &one.id).cmp(&(&other.entity_type, &other.id)));
            Ok(all)
        }
        .boxed()
    }

    /// Returns the statements that give the sink the views of this node's program. `None` if the sink has no views, or this node does not
    /// run the mirror.
    pub fn views(&self) -> Option<String> {
        let program = self.program()?;
        program.sink.views(&program.source)
    }

    /// Stops the mirror on this node, as if its program lacked it. Changes wait until it is started again, for example with another sink.
    pub fn stop(&self) {
        if let Some(mirroring) = self.mirroring.upgrade() {
            mirroring.programs.lock().remove(&self.name);
            mirroring.programs_changed.notify_one();
        }
    }

    fn program(&self) -> Option<Arc<Program>> {
        self.mirroring.upgrade()?.program(&self.name)
    }

    async fn order(&self, order: Order) -> Result<Vec<Answer>, MirrorError> {
        let mirroring = self.mirroring.upgrade().ok_or_else(|| unavailable(&self.name, "this node has stopped"))?;
        mirroring.order(&self.name, order).await
    }
}

impl fmt::Debug for Mirror {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Mirror").field(&self.name).finish()
    }
}

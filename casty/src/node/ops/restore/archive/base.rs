//! Copies the states of all groups to the store, while writes and points continue.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::FutureExt;
use tokio::sync::{Mutex, oneshot};

use super::archiver::Background;
use super::cut::positions_in;
use super::fault::Fault;
use super::status::Job;
use super::upload::{Upload, Writer};
use crate::base::{GroupId, NodeKey, try_join_all};
use crate::node::cluster::meta::archive::Base;
use crate::node::ops::restore::backup::protocol::{Part, Step};
use crate::node::ops::restore::backup::round::{PART_WAIT_MAX, Round};
use crate::storage::LogPosition;
use crate::storage::archive::content::{Item, Positions};
use crate::storage::archive::name::Kind;
use crate::storage::archive::{Point, PointId};

/// A base is due after as many bytes of entries as the last one has, but not before this many.
const ENTRY_BYTES: u64 = 1 << 30;

/// It is also due after this many bytes of commands of state machines, because a restore holds them in memory.
const MACHINE_BYTES: u64 = 256 << 20;

/// A base that is being written. Dropping this ends it.
pub(super) struct NewBase {
    pub(super) id: PointId,
    pub(super) positions: Positions,
    /// Takes the next point, if that continues the base. Only then is its last object written.
    pub(super) point: Option<oneshot::Sender<Point>>,
    pub(super) task: Background<Base>,
}

impl Writer {
    pub(super) fn is_base_due(&self, last: &Base) -> bool {
        let verified = self.node.state().and_then(|state| state.verified.clone());
        let failed_ms = verified.filter(|verified| verified.failure.is_some()).map(|verified| verified.time_ms);
        // A clock that was far ahead must not put the next base off.
        self.node.now_ms().abs_diff(last.point.time_ms) >= self.settings.pace.base_every.as_millis() as u64
            || last.entry_bytes >= last.bytes.max(ENTRY_BYTES)
            || last.machine_bytes >= MACHINE_BYTES
            // All new points may depend on the damaged object.
            || failed_ms.is_some_and(|failed_ms| (last.point.time_ms..=self.node.now_ms()).contains(&failed_ms))
            // The old key may be lost, or about to be removed.
            || last.key != self.objects.key()
    }

    /// Freezes all groups for the point with this number, and begins to copy them.
    pub(super) async fn begin_base(
        self: &Arc<Self>,
        number: u64,
        left_out: &BTreeSet<GroupId>,
    ) -> Result<NewBase, Fault> {
        self.node.set_awaits_leaders(true);
        let round = Round::begin(&self.node.backups, left_out).await?;
        let frozen = round.ask_all(|groups| Step::Freeze(groups.to_vec()), PART_WAIT_MAX).await?;
        let (positions, _) = positions_in(frozen, &round)?;
        let upload = Upload::new(self, Job::Base, number);
        let id = upload.id();
        let (sender, point) = oneshot::channel();
        let task = Background::spawn(write(round, upload, point, self.objects.key()).boxed());
        Ok(NewBase { id, positions, point: Some(sender), task })
    }
}

async fn write(round: Round, upload: Upload, point: oneshot::Receiver<Point>, key: Option<u32>) -> Result<Base, Fault> {
    let upload = Mutex::new(upload);
    // All leaders are read at the same time, so that none of them gives up while it waits for its turn.
    let copies: Vec<_> =
        round.participants.leaders.iter().map(|(node, groups)| copy(&round, *node, groups, &upload).boxed()).collect();
    try_join_all(copies).await?;
    let upload = upload.into_inner();
    let bytes = upload.bytes();
    let point = point.await.map_err(|_| Fault::Unrelated)?;
    upload.finish(Kind::Base, point.time_ms, point.id.token).await?;
    Ok(Base { point, bytes, key, entry_bytes: 0, machine_bytes: 0 })
}

async fn copy(round: &Round, node: NodeKey, groups: &[GroupId], upload: &Mutex<Upload>) -> Result<(), Fault> {
    for &group in groups {
        let mut hashed = 0;
        let mut is_complete = false;
        while !is_complete {
            let item = match round.read(node, group, &mut hashed).await? {
                Part::Head(bytes) => Item::Head(group, bytes),
                Part::Rows(bytes) => Item::Rows(group, bytes),
                Part::End { term, index, meta, .. } => {
                    Item::Snapshot { group, through: LogPosition { term, index }, meta }
                }
            };
            is_complete = matches!(item, Item::Snapshot { .. });
            upload.lock().await.add(item).await?;
        }
    }
    Ok(())
}

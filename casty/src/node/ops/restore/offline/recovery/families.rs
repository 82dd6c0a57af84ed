//! Takes over the data groups of a recovered cluster, so that each bucket has exactly one group. Their logs may be from before or after
//! any split.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, ready};
use parking_lot::Mutex;

use super::RecoveredGroup;
use crate::base::{BUCKETS, BoxError, CollectTree, GroupId, NodeKey, SharedSort, SmallMap, small_map_of};
use crate::entity::table::{GroupState, SharedState, encode_split, is_split};
use crate::node::cluster::splitting::{has_had, store_child};
use crate::raft::{Birth, Parent, apply_splits, take_over};
use crate::storage::Stores;

/// Makes `me` the only voter of all data groups, in terms above `seen`. `reports` has those of the files, and gets the others.
pub(super) async fn take_over_all(
    stores: Arc<dyn Stores>,
    me: NodeKey,
    seen: u64,
    families: u16,
    placed: &[GroupId],
    reports: &mut Vec<RecoveredGroup>,
) -> Result<(), BoxError> {
    // In this order, a parent comes before its children.
    let place = |group: GroupId| (group.family(), group.first());
    let found = reports.extract_if(.., |report| report.group.is_data(families));
    let mut left = small_map_of(found.map(|report| (place(report.group), report)));
    for group in placed.iter().filter(|group| group.is_data(families)) {
        left.entry(place(*group)).or_insert_with(|| RecoveredGroup::lost(*group));
    }
    let mut all: BTreeSet<_> = left.keys().copied().collect_tree();
    while let Some(report) = take_next(&mut left) {
        let group = report.group;
        // The table may be older than its splits. Of these children, it creates those that do not exist yet.
        let followers = all.range((group.family(), group.first() + 1)..(group.family(), BUCKETS));
        let missed = followers.rev().map(|(_, first)| encode_split(*first, true)).collect();
        let (log, table) = (stores.log(group)?, SharedState::new(GroupState::new(stores.state(group)?)));
        take_over(&*log, me, seen, missed).await?;
        let parent = Offline::new(stores.clone(), group, table.clone());
        apply_splits(&*log, Box::new(table.clone()), parent.clone()).await?;
        for child in std::mem::take(&mut *parent.children.lock()) {
            // A child that the meta group knows has had changes of its own.
            let complete = report.complete && !placed.contains(&child);
            all.insert(place(child));
            left.insert(place(child), RecoveredGroup { group: child, complete, ..report.clone() });
        }
        if let Some(next) = group.at(table.end()).filter(|next| all.insert(place(*next))) {
            left.insert(place(next), RecoveredGroup::lost(next));
        }
        reports.push(report);
    }
    reports.shared_sort_by_key(|report| report.group);
    Ok(())
}

/// Takes the last group that has a table, because of all tables that still have a bucket, the last one has its newest rows. The groups
/// that no table has created follow in their order.
fn take_next(left: &mut SmallMap<(GroupId, u8), RecoveredGroup>) -> Option<RecoveredGroup> {
    let (&next, _) = left.iter().rfind(|(_, report)| report.from.is_some()).or(left.first())?;
    left.remove(&next)
}

/// The owner of a table whose node does not run.
pub(in crate::node::ops::restore::offline) struct Offline {
    stores: Arc<dyn Stores>,
    group: GroupId,
    table: SharedState,
    /// The groups that it has created.
    children: Mutex<Vec<GroupId>>,
}

impl Offline {
    pub(in crate::node::ops::restore::offline) fn new(
        stores: Arc<dyn Stores>,
        group: GroupId,
        table: SharedState,
    ) -> Arc<Self> {
        Arc::new(Self { stores, group, table, children: Mutex::default() })
    }
}

impl Parent for Offline {
    fn can_split(&self) -> bool {
        true
    }

    fn is_split(&self, command: &[u8]) -> bool {
        is_split(command)
    }

    fn split(&self, birth: Birth) -> BoxFuture<'_, Result<(), BoxError>> {
        async move {
            if let Some(child) = self.table.take_child()
                && let Some(id) = self.group.at(child.first)
                && !has_had(&*self.stores, id)?
            {
                store_child(&*self.stores, (self.group, &self.table), id, child, &birth).await?;
                self.children.lock().push(id);
            }
            Ok(())
        }
        .boxed()
    }

    fn may_purge(&self) -> BoxFuture<'_, ()> {
        ready(()).boxed()
    }
}

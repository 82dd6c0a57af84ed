//! A node's report on its program, and on the versions in the groups that it leads.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;

use crate::base::{CollectTree, GroupId, SmallMap, line, stable_hash};
use crate::codec::own::encode;
use crate::codec::tag;
use crate::entity::table::{SharedState, VersionCounts};
use crate::entity::{EntityTypes, Versions};
use crate::node::cluster::replicas::Replicas;
use crate::node::core::Core;
use crate::node::ops::monitor::protocol::vitals::ProgramState;

/// The entities of one type, in one leadership of a group.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Counted {
    pub(crate) group: GroupId,
    pub(crate) term: u64,
    /// The end of the group's buckets, which a split changes.
    pub(super) end: u8,
    pub(crate) entity_type: u32,
}

/// Counts the entities of each version in the groups that this node leads.
pub(crate) struct VersionWatch {
    core: Arc<Core>,
    entity_types: EntityTypes,
    replicas: Arc<Replicas>,
    /// No entity gets a version that its leader does not have, so one count serves a whole leadership.
    counts: Mutex<SmallMap<Counted, Arc<OnceLock<VersionCounts>>>>,
}

impl VersionWatch {
    pub(super) fn new(core: Arc<Core>, entity_types: EntityTypes, replicas: Arc<Replicas>) -> Self {
        Self { core, entity_types, replicas, counts: Mutex::default() }
    }

    /// Returns the state of this node's program, and begins the counts that are missing.
    pub(crate) fn program(&self) -> ProgramState {
        let outline = self.entity_types.outline();
        let versions = outline.types.keys().filter_map(|&tag| Some((tag, outline.actor(tag)?.version)));
        ProgramState {
            fingerprint: stable_hash(&encode(&outline).unwrap_or_default()) as u32,
            versions: versions.collect_tree(),
            used: self.entity_types.all_meters().iter().map(|meters| tag(meters.in_memory().0)).collect_tree(),
            counts: self.counts(),
        }
    }

    /// Returns the finished counts, and begins those that are missing.
    pub(super) fn counts(&self) -> BTreeMap<(GroupId, u32), VersionCounts> {
        let mut types = self.entity_types.with_versions();
        types.retain(|versions| self.needs_count(versions));

        let mut counts = BTreeMap::new();
        let mut known = self.counts.lock();
        // A count ends when its entry is dropped.
        let mut earlier = std::mem::take(&mut *known);
        for group in self.core.host().groups() {
            let Some(leader) = group.leadership().borrow().ours else { continue };
            let Some(table) = self.replicas.table(group.id()) else { continue };
            for versions in &types {
                let counted =
                    Counted { group: group.id(), term: leader.term, end: table.end(), entity_type: versions.tag };
                let count = if versions.is_in_database {
                    Some(self.entity_types.newer_rows().count(counted.group, counted.entity_type))
                } else {
                    let count = earlier.remove(&counted).unwrap_or_else(|| self.begin_count(&table, counted));
                    known.entry(counted).or_insert(count).get().cloned()
                };
                counts.extend(count.map(|count| ((counted.group, counted.entity_type), count)));
            }
        }
        counts
    }

    /// Returns whether some program cannot run a newer version, or none can take a snapshot of it. A count reads all
    /// rows of the type.
    fn needs_count(&self, versions: &Versions) -> bool {
        let Some((lowest, highest)) = self.entity_types.programs().versions(versions.tag) else { return false };
        versions.after(lowest).any(|newer| !versions.runs(lowest, newer) || versions.has_events && newer > highest)
    }

    fn begin_count(&self, table: &SharedState, counted: Counted) -> Arc<OnceLock<VersionCounts>> {
        let result = Arc::new(OnceLock::new());
        let wanted = Arc::downgrade(&result);
        let table = table.clone();
        let core = self.core.clone();

        self.core.tasks().spawn(async move {
            let mut counts = VersionCounts::new();
            let mut next = Some(Vec::new());
            while let Some(from) = next.take() {
                if wanted.strong_count() == 0 {
                    return;
                }
                let table = table.clone();
                match core.on_disk(move || table.count_versions(counted.entity_type, from)).await {
                    Ok((page, more)) => {
                        for (version, count) in page {
                            *counts.entry(version).or_default() += count;
                        }
                        next = more;
                    }
                    // Without a count, `can_stop` assumes that there are newer entities.
                    Err(error) => {
                        return tracing::warn!(
                            target: "casty::node::ops::monitor::watch::versions",
                            group = %counted.group,
                            error = %line(&error),
                            "cannot count the versions of entities"
                        );
                    }
                }
            }
            if let Some(result) = wanted.upgrade() {
                result.get_or_init(|| counts);
            }
        });
        result
    }
}

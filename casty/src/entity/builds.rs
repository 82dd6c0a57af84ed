//! How far the groups that this node leads have got with their indexes.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::table::LEFT_OUT_NAMED_MAX;
use crate::base::{EntityId, GroupId, SmallMap, label};

/// The progress of the indexes of one type in one group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Build {
    /// The number of entities that have all indexes.
    pub(crate) done: u64,
    /// Why the last pass has not completed them.
    pub(crate) obstacle: Option<String>,
    /// Whether that is an error. Otherwise the pass waits.
    pub(crate) has_failed: bool,
}

/// The first entities that are left out of each index, by the names of the type and the index.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LeftOut(pub(crate) BTreeMap<(String, String), BTreeSet<EntityId>>);

impl LeftOut {
    /// Joins those of several groups or nodes.
    pub(crate) fn join<'a>(parts: impl Iterator<Item = &'a Self>) -> Self {
        let mut all = Self::default();
        for (index, ids) in parts.flat_map(|part| &part.0) {
            let first = all.0.entry(index.clone()).or_default();
            first.extend(ids.iter().cloned());
            while first.len() > LEFT_OUT_NAMED_MAX {
                first.pop_last();
            }
        }
        all
    }
}

/// Returns ids as a list for a sentence.
pub(crate) fn quoted<'a>(ids: impl IntoIterator<Item = &'a EntityId>) -> String {
    ids.into_iter().map(|id| format!("`{}`", label(id))).collect::<Vec<_>>().join(", ")
}

/// The builds by group and entity type.
#[derive(Default)]
pub(crate) struct Builds {
    running: Mutex<SmallMap<(GroupId, u32), Build>>,
    left_out: Mutex<SmallMap<GroupId, LeftOut>>,
}

impl Builds {
    pub(super) fn set(&self, group: GroupId, entity_type: u32, build: Build) {
        self.running.lock().insert((group, entity_type), build);
    }

    /// Notes the progress of a pass. The error of an earlier one stays until this one ends.
    pub(super) fn advance(&self, group: GroupId, entity_type: u32, done: u64) {
        let mut builds = self.running.lock();
        let build = builds.entry((group, entity_type)).or_default();
        build.done = done;
        build.obstacle.take_if(|_| !build.has_failed);
    }

    pub(super) fn end(&self, group: GroupId, entity_type: u32) {
        self.running.lock().remove(&(group, entity_type));
    }

    pub(super) fn forget(&self, group: GroupId) {
        self.running.lock().retain(|(of, _), _| *of != group);
        self.left_out.lock().remove(&group);
    }

    pub(super) fn set_left_out(&self, group: GroupId, left_out: LeftOut) {
        self.left_out.lock().insert(group, left_out);
    }

    pub(crate) fn left_out(&self) -> LeftOut {
        LeftOut::join(self.left_out.lock().values())
    }

    /// Returns the build of each type, summed over the groups. It leaves out the obstacles, which name entities.
    pub(crate) fn by_type(&self) -> SmallMap<u32, Build> {
        let mut types = SmallMap::<_, Build>::new();
        for ((_, entity_type), build) in &*self.running.lock() {
            let sum = types.entry(*entity_type).or_default();
            sum.done += build.done;
            sum.has_failed |= build.has_failed;
        }
        types
    }

    pub(super) fn get(&self, group: GroupId, entity_type: u32) -> Build {
        self.running.lock().get(&(group, entity_type)).cloned().unwrap_or_default()
    }
}

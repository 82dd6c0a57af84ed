//! How far the groups that this node leads have got with their indexes.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::base::GroupId;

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

/// The builds by group and entity type.
#[derive(Default)]
pub(crate) struct Builds(Mutex<BTreeMap<(GroupId, u32), Build>>);

impl Builds {
    pub(super) fn set(&self, group: GroupId, entity_type: u32, build: Build) {
        self.0.lock().insert((group, entity_type), build);
    }

    /// Notes the progress of a pass. The error of an earlier one stays until this one ends.
    pub(super) fn advance(&self, group: GroupId, entity_type: u32, done: u64) {
        let mut builds = self.0.lock();
        let build = builds.entry((group, entity_type)).or_default();
        build.done = done;
        build.obstacle.take_if(|_| !build.has_failed);
    }

    pub(super) fn end(&self, group: GroupId, entity_type: u32) {
        self.0.lock().remove(&(group, entity_type));
    }

    pub(super) fn forget(&self, group: GroupId) {
        self.0.lock().retain(|(of, _), _| *of != group);
    }

    /// Returns the build of each type, summed over the groups. It leaves out the obstacles, which name entities.
    pub(crate) fn by_type(&self) -> BTreeMap<u32, Build> {
        let mut types = BTreeMap::<_, Build>::new();
        for ((_, entity_type), build) in &*self.0.lock() {
            let sum = types.entry(*entity_type).or_default();
            sum.done += build.done;
            sum.has_failed |= build.has_failed;
        }
        types
    }

    pub(super) fn get(&self, group: GroupId, entity_type: u32) -> Build {
        self.0.lock().get(&(group, entity_type)).cloned().unwrap_or_default()
    }
}

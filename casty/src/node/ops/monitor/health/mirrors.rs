//! Sums up what the leaders of all groups say about each mirror.

use super::survey::Survey;
use crate::base::{Level, SmallMap, small_map_of};
use crate::node::ops::mirror::status::{Figures, Obstacle};

impl Survey<'_> {
    /// Returns the mirrors that any program or any group has.
    pub(crate) fn mirrors(&self) -> SmallMap<&str, Figures> {
        let names = self.vitals.values().flat_map(|vitals| vitals.troubles.mirrors.keys());
        let mut mirrors = small_map_of(names.map(|name| (name.as_str(), Figures::default())));
        for (name, sum) in &mut mirrors {
            if self.topology.level().number < Level::MIRRORS {
                *sum = Figures::blocked(Obstacle::Level);
                continue;
            }
            for group in self.groups.iter().filter(|group| group.id.is_data(self.topology.families())) {
                let leader = group.leader.and_then(|leader| self.vitals.get(&leader));
                let figures = match leader.map(|vitals| vitals.troubles.mirrors.get(*name)) {
                    Some(Some(led)) => led.get(&group.id).cloned(),
                    Some(None) => Some(Figures::blocked(Obstacle::NoProgram)),
                    None => None,
                };
                sum.add(&figures.unwrap_or_else(|| Figures::blocked(Obstacle::NoLeader)));
            }
            for notice in self.vitals.values().filter_map(|vitals| vitals.notices.views.get(*name)) {
                sum.views.add(notice);
            }
        }
        mirrors
    }
}

//! The losses of committed entries that the guarantees allow: most voters of a group lose power before their latest writes are synced.

use std::collections::BTreeSet;

use super::cluster::ClusterGroup;
use super::host::Host;
use crate::base::{CollectTree, GroupId, StableMap};

/// The groups that may have lost committed entries, each with the term of its last entry before the loss.
#[derive(Default)]
pub(super) struct Losses(Vec<(ClusterGroup, u64)>);

impl Losses {
    /// Returns what may be lost if these machines lose power now.
    pub(super) fn if_cut(hosts: &[Host], cut: &[usize]) -> Self {
        let lazy: Vec<_> = cut.iter().copied().filter(|host| hosts[*host].is_lazy()).collect();
        Self::if_lost(hosts, &lazy)
    }

    /// Returns what may be lost if these machines lose their latest writes now.
    pub(super) fn if_lost(hosts: &[Host], losing: &[usize]) -> Self {
        let running = || hosts.iter().filter_map(|host| Some((host, host.incarnation()?.process.node()?)));
        let lossy = running().filter(|(host, _)| losing.contains(&host.number));
        let lossy: BTreeSet<_> = lossy.map(|(_, node)| node.me().key).collect_tree();
        let mut terms = StableMap::<ClusterGroup, u64>::default();
        for (host, node) in running() {
            let mut groups = node.majorities_of(&lossy);
            if losing.contains(&host.number)
                && let Some(incarnation) = host.incarnation()
            {
                // A node that shuts down has closed its groups before their entries are synced.
                groups.extend(incarnation.process.sole_groups());
            }
            for (id, term) in groups {
                let last =
                    terms.entry(ClusterGroup { cluster_id: node.cluster_id().unwrap_or_default(), id }).or_default();
                *last = term.max(*last);
            }
        }
        Self(terms.into_iter().collect())
    }

    pub(super) fn add(&mut self, more: Self) {
        self.0.extend(more.0);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns whether answered writes to entities may be missing.
    pub(super) fn concern_entities(&self) -> bool {
        self.0.iter().any(|(group, _)| group.id != GroupId::META)
    }

    /// Returns how many losses a group had before an entry of this term.
    pub(super) fn before(&self, group: ClusterGroup, term: u64) -> usize {
        self.0.iter().filter(|(of, last)| *of == group && *last < term).count()
    }
}

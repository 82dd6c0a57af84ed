//! Finds links that keep breaking or stay full, and hosts that do not answer. Pure.

use std::cmp::Reverse;

use super::survey::Survey;
use crate::base::{NodeKey, SharedSort};
use crate::node::ops::monitor::protocol::sections::PeerLink;
use crate::node::ops::report::words::form;
use crate::node::ops::report::{Finding, FindingKind, Status};

impl Survey<'_> {
    /// Iterates over the links between the nodes of the cluster, each with the end that reports it.
    pub(super) fn links(&self) -> impl Iterator<Item = (NodeKey, &PeerLink)> {
        let all =
            self.vitals.iter().flat_map(|(from, it)| it.sections.network.links.iter().map(move |link| (*from, link)));
        all.filter(|(_, link)| self.topology.nodes().contains_key(&link.to))
    }

    /// Returns the pairs of nodes whose link keeps breaking.
    pub(super) fn breaking_links(&self) -> Vec<(NodeKey, NodeKey)> {
        let reported: Vec<_> =
            self.links().filter(|(_, link)| link.keeps_breaking).map(|(from, link)| (from, link.to)).collect();
        // If the other end answers and knows of no breaks, they were its restarts.
        let counts = |&(from, to): &(NodeKey, NodeKey)| {
            !self.vitals.contains_key(&to) || from < to && reported.contains(&(to, from))
        };
        reported.iter().copied().filter(counts).collect()
    }

    /// Returns findings that name each link that keeps breaking once, under the end that has more of them.
    pub(super) fn breaking_link_findings(&self) -> Vec<Finding> {
        let mut findings = Vec::new();
        for (node, peers) in self.by_common_end(self.breaking_links()) {
            let mut remedy = "Check the network between these nodes for outages, and for an MTU that drops large \
                              packets. Stop no other node meanwhile."
                .to_owned();
            if !peers.iter().chain([&node]).all(|end| self.vitals.contains_key(end)) {
                remedy += " If a node keeps restarting instead, its log says why.";
            }

            let text = format!(
                "The {} of {} to {} {} breaking.",
                form(peers.len(), "link", "links"),
                self.names([node], "and"),
                self.names(peers.iter().copied(), "and"),
                form(peers.len(), "keeps", "keep")
            );
            findings.push(Finding::new(FindingKind::LinkCut, Status::Degraded, text, remedy));
        }
        findings
    }

    /// Returns nodes with the other ends of their links, so that each link appears once, under the end that has more.
    pub(super) fn by_common_end(&self, mut links: Vec<(NodeKey, NodeKey)>) -> Vec<(NodeKey, Vec<NodeKey>)> {
        let touches = |node: NodeKey, (from, to): &(NodeKey, NodeKey)| *from == node || *to == node;
        let mut nodes: Vec<_> = self.topology.nodes().iter().collect();
        nodes.shared_sort_by_key(|(node, entry)| {
            (Reverse(links.iter().filter(|link| touches(**node, link)).count()), &entry.id)
        });

        let mut ends = Vec::new();
        for (&node, _) in nodes {
            let own: Vec<_> = links.extract_if(.., |link| touches(node, link)).collect();
            if !own.is_empty() {
                ends.push((node, self.nodes(|peer| peer != node && own.iter().any(|link| touches(peer, link)))));
            }
        }
        ends
    }

    /// Returns whether a link from or to this node stays full. Its other links may share the narrow part.
    pub(super) fn has_full_link(&self, node: NodeKey) -> bool {
        self.links().any(|(from, link)| link.full_at_kilobits.is_some() && (from == node || link.to == node))
    }

    /// Returns a note for each node whose data waits for its links.
    pub(super) fn full_link_notes(&self) -> Vec<Finding> {
        let mut notes = Vec::new();
        for &node in self.vitals.keys() {
            let own = self.links().filter(|(from, _)| *from == node);
            let full: Vec<_> = own.filter_map(|(_, link)| Some((link.to, link.full_at_kilobits?))).collect();
            let Some(kilobits) = full.iter().map(|(_, kilobits)| *kilobits).max() else { continue };

            let text = format!(
                "{} has more data for {} than {}.",
                self.names([node], "and"),
                self.names(full.iter().map(|(to, _)| *to), "and"),
                form(full.len(), "the link carries", "the links carry")
            );
            let rate =
                if kilobits < 2_000 { format!("{kilobits} kbit/s") } else { format!("{} Mbit/s", kilobits / 1_000) };
            let remedy = format!(
                "Up to {rate} get through. That is normal while a node catches up. If it lasts, add bandwidth, write \
                 less, or check the load of the receiver."
            );
            notes.push(Finding::new(FindingKind::LinkSlow, Status::Ok, text, remedy));
        }
        notes
    }

    /// Returns the first sentences of a remedy if the hosts of some of these nodes do not answer, or else nothing.
    pub(super) fn silent_hosts(&self, nodes: &[NodeKey]) -> String {
        let is_silent = |node: &NodeKey| {
            let Some(address) = self.addresses.get(node) else { return false };
            self.vitals.values().any(|vitals| vitals.sections.network.unanswered.contains(address))
        };
        let silent: Vec<_> = nodes.iter().copied().filter(is_silent).collect();
        let names = self.names(silent.iter().copied(), "and");
        match silent.len() {
            0 => String::new(),
            1 => format!("The host of {names} does not answer. Check its machine, the network and the firewalls. "),
            _ => format!("The hosts of {names} do not answer. Check their machines, the network and the firewalls. "),
        }
    }
}

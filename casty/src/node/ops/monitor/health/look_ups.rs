//! The findings about nodes that cannot find the addresses of others. Pure.

use super::survey::Survey;
use crate::base::{NodeKey, label, line};
use crate::node::ops::monitor::protocol::vitals::Faults;
use crate::node::ops::report::words::list;
use crate::node::ops::report::{Finding, FindingKind, Status};

impl Faults {
    /// Returns the finding of a node that reaches too few others, if its look-ups fail. `otherwise` is the remedy for
    /// stopped nodes.
    pub(crate) fn failed_look_ups(&self, node: &str, otherwise: &str) -> Option<Finding> {
        let text = if self.unresolved.is_empty() {
            format!("{node} cannot look up the other nodes: {}.", line(self.discovery_error.as_ref()?))
        } else {
            format!("{node} cannot look up {}.", list(self.unresolved.iter().map(label), "or"))
        };
        // Docker and Kubernetes remove the name of a node that has stopped, so the node cannot be sure.
        let remedy = format!(
            "Check the DNS of {node} and the names in its settings, and ask another node, because the others may \
             run. If the names exist only while their nodes run, these may have stopped. {otherwise}"
        );
        Some(Finding::new(FindingKind::LookUpFailed, Status::Unknown, text, remedy))
    }
}

impl Survey<'_> {
    /// Returns whether a failed look-up explains why one node has no link to another one.
    pub(super) fn cannot_look_up(&self, from: NodeKey, to: NodeKey) -> bool {
        self.faults(from)
            .zip(self.addresses.get(&to))
            .is_some_and(|(faults, address)| faults.unresolved.contains(address))
    }

    /// Returns a note about the nodes whose resolvers are slow. Links do not wait for them.
    pub(super) fn slow_look_up_notes(&self) -> Option<Finding> {
        let took_ms = |node| self.vitals.get(&node)?.sections.network.slow_lookup_ms;
        let slow = self.nodes(|node| took_ms(node).is_some());
        let seconds = slow.iter().filter_map(|node| took_ms(*node)).max()? / 1_000;
        let remedy = format!(
            "A look-up has taken {seconds} s, so a changed address is found late. Check that each name server of \
             these machines answers."
        );
        let verbs = ["looks up names slowly", "look up names slowly"];
        self.finding(FindingKind::LookUpFailed, Status::Ok, &slow, verbs, &remedy)
    }

    /// Returns a finding for each node that cannot look up the names of running nodes.
    pub(super) fn look_up_findings(&self) -> Vec<Finding> {
        let cuts = self.cuts();
        let mut findings = Vec::new();
        for &from in self.vitals.keys() {
            let is_cut = |to| cuts.contains(&(from, to)) || cuts.contains(&(to, from));
            let others = self.names(self.nodes(|to| is_cut(to) && self.cannot_look_up(from, to)), "or");
            if !others.is_empty() {
                let node = self.names([from], "and");
                findings.push(Finding::new(
                    FindingKind::LookUpFailed,
                    Status::Degraded,
                    format!("{node} cannot look up the name of {others}."),
                    format!("Check the DNS of {node}. Stop no other node meanwhile."),
                ));
            }
        }
        findings
    }
}

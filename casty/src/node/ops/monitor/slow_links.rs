//! Finds links that are too slow for the election timeout.

use std::cmp::Reverse;

use serde::{Deserialize, Serialize};

use super::Monitoring;
use super::survey::Survey;
use crate::base::NodeKey;
use crate::node::ops::report::words::form;
use crate::node::ops::report::{Finding, Status};

/// A slow link, as the node at one end measures it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SlowLink {
    pub(super) to: NodeKey,
    pub(super) round_trip_ms: u32,
    /// Whether the link is so slow that leaderships avoid it.
    pub(super) is_avoided: bool,
}

impl Monitoring {
    /// Returns the open links of this node whose round trip exceeds the advised third of the election timeout.
    pub(super) fn slow_links(&self) -> Vec<SlowLink> {
        let Some(topology) = self.core.topology() else { return Vec::new() };
        let settings = self.core.host().settings();
        let advised = settings.election_max / 3;

        let mut links = Vec::new();
        for &to in topology.nodes().keys().filter(|node| self.core.reaches(**node)) {
            let round_trip = self.core.links().round_trip(to).usual();
            // The margin spares a cluster that follows the advice exactly.
            if round_trip > advised + advised / 10 {
                let round_trip_ms = u32::try_from(round_trip.as_millis()).unwrap_or(u32::MAX);
                links.push(SlowLink {
                    to,
                    round_trip_ms,
                    is_avoided: round_trip > settings.successor_round_trip_max(),
                });
            }
        }
        links
    }
}

impl Survey<'_> {
    /// Returns findings that name each slow link once, under the end that has more of them.
    pub(super) fn slow_link_findings(&self) -> Vec<Finding> {
        let mut links = Vec::new();
        for (&from, vitals) in &self.vitals {
            let is_known = |link: &&SlowLink| self.topology.nodes().contains_key(&link.to);
            links.extend(vitals.notices.slow_links.iter().filter(is_known).map(|link| (from, *link)));
        }
        let touches = |node: NodeKey, (from, link): &(NodeKey, SlowLink)| *from == node || link.to == node;
        let mut nodes: Vec<_> = self.topology.nodes().iter().collect();
        nodes.sort_by_key(|(node, entry)| {
            (Reverse(links.iter().filter(|link| touches(**node, link)).count()), &entry.id)
        });

        let mut findings = Vec::new();
        for (&node, _) in nodes {
            let own: Vec<_> = links.extract_if(.., |link| touches(node, link)).collect();
            let Some(millis) = own.iter().map(|(_, link)| u64::from(link.round_trip_ms)).max() else { continue };
            let peers = self.nodes(|peer| peer != node && own.iter().any(|link| touches(peer, link)));
            findings.push(Finding {
                status: if own.iter().any(|(_, link)| link.is_avoided) { Status::Degraded } else { Status::Ok },
                text: format!(
                    "{} has {} to {}.",
                    self.names([node], "and"),
                    form(peers.len(), "a slow link", "slow links"),
                    self.names(peers, "and")
                ),
                remedy: format!(
                    "A round trip takes up to {millis} ms. Check the network and the load of these nodes. If they are that \
                     far apart, set `election_timeout` to at least {} ms and `link_timeout` to at least {} ms on all nodes.",
                    3 * millis,
                    10 * millis
                ),
            });
        }
        findings
    }
}

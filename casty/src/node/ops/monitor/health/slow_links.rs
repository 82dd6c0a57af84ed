//! Finds links that are too slow for the election timeout.

use super::survey::Survey;
use crate::node::ops::monitor::protocol::vitals::SlowLink;
use crate::node::ops::report::words::form;
use crate::node::ops::report::{Finding, FindingKind, Status};

impl Survey<'_> {
    /// Returns findings that name each slow link once, under the end that has more of them.
    pub(super) fn slow_link_findings(&self) -> Vec<Finding> {
        let mut links = Vec::new();
        for (&from, vitals) in &self.vitals {
            let is_known = |link: &&SlowLink| self.topology.nodes().contains_key(&link.to);
            links.extend(vitals.notices.slow_links.iter().filter(is_known).map(|link| (from, *link)));
        }

        let mut findings = Vec::new();
        for (node, peers) in self.by_common_end(links.iter().map(|(from, link)| (*from, link.to)).collect()) {
            let own: Vec<_> = links.extract_if(.., |(from, link)| *from == node || link.to == node).collect();
            let Some(millis) = own.iter().map(|(_, link)| u64::from(link.round_trip_ms)).max() else { continue };

            // On a full link, pings wait behind the data, so their time says nothing about the distance.
            let advice = if own.iter().all(|(from, link)| self.has_full_link(*from) || self.has_full_link(link.to)) {
                "Data fills a link of these nodes, so check its bandwidth.".to_owned()
            } else {
                format!(
                    "Check the network and the load of these nodes. If they are that far apart, set \
                     `election_timeout` to at least {} ms and `link_timeout` to at least {} ms on all nodes.",
                    3 * millis,
                    10 * millis
                )
            };
            findings.push(Finding::new(
                FindingKind::LinkSlow,
                if own.iter().any(|(_, link)| link.is_avoided) { Status::Degraded } else { Status::Ok },
                format!(
                    "{} has {} to {}.",
                    self.names([node], "and"),
                    form(peers.len(), "a slow link", "slow links"),
                    self.names(peers, "and")
                ),
                format!("A round trip takes up to {millis} ms. {advice}"),
            ));
        }
        findings
    }
}

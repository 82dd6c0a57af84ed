//! Carries events and charts across restarts.
//!
//! A node with a monitor takes them over from the node that has run longest, before it is ready. It also saves them
//! when it stops in order, for a cluster that stops as a whole. A failure of either step only leaves a gap.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

use super::reports::Reports;
use super::sampler::Sampler;
use crate::base::{GroupId, Level, NodeId, NodeKey, SharedSort, join_all, line, stable_hash_parts};
use crate::codec::decode;
use crate::codec::own::encode;
use crate::node::core::Core;
use crate::node::ops::monitor::protocol::{Answer, Past, Question};
use crate::node::ops::monitor::queries::Queries;
use crate::node::ops::monitor::view::Sample;
use crate::node::ops::monitor::watch::Watches;
use crate::node::peers::Capability;

/// The name of the file in the `data_dir`.
const FILE: &str = "monitor";

/// The beginning of the file. A checksum follows.
const FORMAT: &[u8] = b"casty monitor 1\n";

/// How long a node waits for the file, for the events of the other nodes, and for their charts.
const PAST_STEP_MAX: Duration = Duration::from_secs(2);

/// How often a starting node checks whether it can ask the others.
const PERIOD: Duration = Duration::from_millis(10);

/// The content of the file.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Saved {
    past: Past,
    charts: Vec<(NodeId, Vec<Sample>)>,
}

impl Saved {
    fn to_bytes(&self) -> Vec<u8> {
        let body = encode(self).unwrap_or_default();
        [FORMAT, &stable_hash_parts(&[&body]).to_le_bytes(), &body].concat()
    }

    fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (checksum, body) = bytes.strip_prefix(FORMAT)?.split_first_chunk()?;
        if u64::from_le_bytes(*checksum) != stable_hash_parts(&[body]) {
            return None;
        }
        decode(body).ok()
    }
}

/// Takes the past over when the node starts, and saves it when the node stops.
pub(crate) struct PastKeeper {
    core: Arc<Core>,
    watches: Arc<Watches>,
    queries: Arc<Queries>,
    sampler: Arc<Sampler>,
    reports: Arc<Reports>,
    /// Notified when the program first asks for a monitor.
    is_wanted: Notify,
    file: Option<PathBuf>,
}

impl PastKeeper {
    pub(crate) fn new(
        core: Arc<Core>,
        watches: Arc<Watches>,
        queries: Arc<Queries>,
        sampler: Arc<Sampler>,
        reports: Arc<Reports>,
        data_dir: Option<&Path>,
    ) -> Arc<Self> {
        Arc::new(Self {
            core,
            watches,
            queries,
            sampler,
            reports,
            is_wanted: Notify::new(),
            file: data_dir.map(|folder| folder.join(FILE)),
        })
    }

    /// Has the past taken over. A node that still starts is not ready before that, so a rolling restart waits for it.
    pub(crate) fn want(&self) {
        let readiness = self.core.readiness();
        readiness.set_awaits_past(!readiness.has_been_ready(|| false));
        self.is_wanted.notify_one();
    }

    /// Takes over the events and the charts, once the program has asked for a monitor.
    pub(crate) async fn take_over(self: Arc<Self>) {
        self.is_wanted.notified().await;
        let Saved { past: saved, charts } = self.read_saved().await.unwrap_or_default();
        self.watches.history.inherit_saved(&saved);
        for (node, samples) in charts {
            self.watches.charts.inherit(&node, samples);
        }

        while !self.can_ask_for_past() {
            sleep(PERIOD).await;
        }
        let told = self.take_over_from_others().await.unwrap_or_default();
        self.watches.history.inherit_told(told, saved);
        self.reports.outdate();
        self.core.readiness().set_awaits_past(false);
    }

    /// Returns the other nodes that are reachable, and have charts.
    fn charting_nodes(&self) -> Vec<NodeKey> {
        let Some(topology) = self.core.topology() else { return Vec::new() };
        let others = topology.nodes().keys().copied().filter(|node| *node != self.core.me());
        others.filter(|node| self.core.links().supports(*node, Capability::Concerns)).collect()
    }

    fn can_ask_for_past(&self) -> bool {
        let has_leader = self.core.router().leader(GroupId::META).is_some();
        // A cluster without a majority needs its events most.
        let has_waited = || self.core.started().elapsed() > PAST_STEP_MAX && !self.charting_nodes().is_empty();
        self.core.topology_if_admitted().is_some() && (has_leader || has_waited())
    }

    /// Takes over the charts of the node that has run longest, and returns its events. That node has taken over all
    /// earlier ones.
    async fn take_over_from_others(&self) -> Option<Past> {
        let asks: Vec<_> = self.charting_nodes().into_iter().map(|node| self.past_of(node).boxed()).collect();
        let mut offers: Vec<_> = join_all(asks).await.into_iter().flatten().collect();
        offers.shared_sort_by_key(|offer| offer.uptime_ms);
        let Offer { node: source, past, charted, .. } = offers.pop()?;

        let deadline = Instant::now() + PAST_STEP_MAX;
        // The charts of all nodes may not fit into one frame.
        for nodes in charted.chunks(16) {
            let patience = deadline.duration_since(Instant::now());
            let question = |node: &NodeId| Question::Chart { node: Some(node.clone()), after_ms: 0 };
            let asks: Vec<_> =
                nodes.iter().map(|node| self.queries.query(source, question(node), patience).boxed()).collect();
            let answers = join_all(asks).await;
            for (node, answer) in nodes.iter().zip(answers) {
                if let Ok(Answer::Chart(samples)) = answer {
                    self.watches.charts.inherit(node, samples);
                }
            }
        }
        Some(past)
    }

    async fn past_of(&self, node: NodeKey) -> Option<Offer> {
        if !self.core.links().supports(node, Capability::Troubles) {
            // An earlier release passes on only its charts.
            let charted = self.core.topology()?.nodes().values().map(|entry| entry.id.clone()).collect();
            return Some(Offer { node, uptime_ms: 0, past: Past::default(), charted });
        }
        match self.queries.query(node, Question::Past, PAST_STEP_MAX).await.ok()? {
            Answer::Past { uptime_ms, past, charted } => Some(Offer { node, uptime_ms, past, charted }),
            _ => None,
        }
    }

    async fn read_saved(&self) -> Option<Saved> {
        let path = self.file.clone()?;
        let bytes = timeout(PAST_STEP_MAX, self.core.on_disk(move || fs::read(path))).await.ok()?.ok()?;
        let saved = Saved::from_bytes(&bytes);
        if saved.is_none() {
            tracing::warn!(
                target: "casty::node::ops::monitor::gather::past",
                "cannot read the saved events and charts; the node continues without them"
            );
        }
        saved
    }

    /// Sends the figures of the last seconds to the other nodes, and saves the events and the charts.
    pub(crate) async fn save(&self) {
        if !self.watches.signals.has_monitor() || !self.sampler.record_last_period() || self.core.level() < Level::AUDIT
        {
            return;
        }
        let Some(path) = self.file.clone() else { return };

        let past = self.watches.history.last_past();
        let bytes = Saved { past, charts: self.watches.charts.all() }.to_bytes();
        if let Ok(Err(error)) = timeout(PAST_STEP_MAX, self.core.on_disk(move || fs::write(path, bytes))).await {
            tracing::warn!(
                target: "casty::node::ops::monitor::gather::past",
                error = %line(&error),
                "cannot save the events and charts"
            );
        }
    }
}

/// The past of another node.
struct Offer {
    node: NodeKey,
    uptime_ms: u64,
    past: Past,
    /// The nodes whose charts it has.
    charted: Vec<NodeId>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_has_a_fixed_format_and_any_damage_is_noticed() {
        let saved = Saved { past: Past::sample(), charts: vec![("a".into(), Vec::new())] };
        let bytes = saved.to_bytes();
        assert_eq!(&bytes[FORMAT.len() + 8..], b"\x01\x07\x00\x01e\x01\x07\x00\x01e\x01\x01a\x01b\x01\x01a\x00");
        assert_eq!(Saved::from_bytes(&bytes), Some(saved));
        for position in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[position] ^= 1;
            assert_eq!(Saved::from_bytes(&damaged), None);
            assert_eq!(Saved::from_bytes(&bytes[..position]), None);
        }
    }
}

//! Keeps the last hour of the charts.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;

use super::traffic::PERIOD;
use crate::base::{NodeId, SharedSort, SmallMap};
use crate::ledger::millis;
use crate::node::core::Core;
use crate::node::ops::monitor::view::{ProcessReport, Sample};

pub(crate) const PERIOD_MS: u64 = PERIOD.as_millis() as u64;

/// How long samples are kept.
pub(crate) const CHART_MS: u64 = 3_600_000;

/// The most samples of one node. They cover that time.
const CHART_SAMPLES_MAX: usize = 720;

/// The most nodes whose samples are kept, including those that are gone.
const CHARTED_NODES_MAX: usize = 256;

#[derive(Default)]
struct Charts {
    /// The samples of each node, the oldest first.
    nodes: SmallMap<NodeId, VecDeque<Sample>>,
}

impl Sample {
    fn add(&mut self, other: &Self) {
        let sum = |one: Option<u64>, other: Option<u64>| one.into_iter().chain(other).reduce(u64::saturating_add);
        self.nodes = self.nodes.saturating_add(other.nodes);
        self.calls = self.calls.saturating_add(other.calls);
        self.failed = self.failed.saturating_add(other.failed);
        self.handled = self.handled.saturating_add(other.handled);
        self.entities = self.entities.saturating_add(other.entities);
        self.unknown_outcomes = self.unknown_outcomes.saturating_add(other.unknown_outcomes);
        self.repeated = self.repeated.saturating_add(other.repeated);
        self.call_p99_us = self.call_p99_us.max(other.call_p99_us);
        self.commit_p99_us = self.commit_p99_us.max(other.commit_p99_us);
        self.sync_p99_us = self.sync_p99_us.max(other.sync_p99_us);
        self.processor_percent = sum(self.processor_percent, other.processor_percent);
        self.memory_bytes = sum(self.memory_bytes, other.memory_bytes);
        self.disk_used_bytes = sum(self.disk_used_bytes, other.disk_used_bytes);
    }
}

impl Charts {
    fn add(&mut self, node: NodeId, sample: Sample, now_ms: u64) {
        if self.nodes.len() >= CHARTED_NODES_MAX && !self.nodes.contains_key(&node) {
            let last_time = |samples: &VecDeque<Sample>| samples.back().map(|sample| sample.time_ms);
            let oldest = self.nodes.iter().min_by_key(|(_, samples)| last_time(samples)).map(|(id, _)| id.clone());
            self.nodes.retain(|id, _| Some(id) != oldest.as_ref());
        }

        let samples = self.nodes.entry(node).or_default();
        // The clock of the node may have been set back.
        while samples.pop_back_if(|last| last.time_ms >= sample.time_ms).is_some() {}
        while samples.pop_front_if(|first| first.time_ms.saturating_add(CHART_MS) <= now_ms).is_some() {}
        if samples.len() == CHART_SAMPLES_MAX {
            samples.pop_front();
        }
        samples.push_back(sample);
        debug_assert!(samples.len() <= CHART_SAMPLES_MAX && self.nodes.len() <= CHARTED_NODES_MAX);
    }

    /// Returns the samples of one node or of the cluster that end after `after_ms`.
    fn samples(&self, node: Option<&NodeId>, after_ms: u64, now_ms: u64) -> Vec<Sample> {
        let after_ms = after_ms.max(now_ms.saturating_sub(CHART_MS));
        let mut sums = SmallMap::new();
        for (_, samples) in self.nodes.iter().filter(|(id, _)| node.is_none_or(|node| node == *id)) {
            for sample in samples.iter().rev().take_while(|sample| sample.time_ms > after_ms) {
                let time_ms = sample.time_ms;
                sums.entry(time_ms).or_insert_with(|| Sample { time_ms, ..Sample::default() }).add(sample);
            }
        }
        // Each node ends its period at its own tick, so the newest sum may still lack some.
        let is_complete = |sum: &Sample| node.is_some() || sum.time_ms.saturating_add(PERIOD_MS / 2) <= now_ms;
        sums.into_iter().map(|(_, sum)| sum).filter(is_complete).collect()
    }

    /// Adds the samples that another process has kept of a node.
    fn inherit(&mut self, node: &NodeId, mut samples: Vec<Sample>, now_ms: u64) {
        samples.extend(self.nodes.remove(node).unwrap_or_default());
        // Of two samples of one period, the later one replaces the earlier one. It may include a restart.
        samples.shared_sort_by_key(|sample| (sample.time_ms, sample.calls, sample.handled));
        for sample in samples.into_iter().filter(|sample| sample.time_ms.saturating_add(CHART_MS) > now_ms) {
            self.add(node.clone(), sample, now_ms);
        }
    }

    /// Adds the counts of the process before this one, if that has stopped within the same period.
    fn complete(&self, me: &NodeId, sample: &mut Sample) {
        let Some(last) = self.nodes.get(me).and_then(VecDeque::back) else { return };
        if last.time_ms == sample.time_ms {
            let Sample { calls, failed, handled, unknown_outcomes, repeated, call_p99_us, .. } = *last;
            sample.add(&Sample {
                calls,
                failed,
                handled,
                unknown_outcomes,
                repeated,
                call_p99_us,
                ..Sample::default()
            });
        }
    }
}

/// Keeps the samples of all nodes.
pub(crate) struct ChartWatch {
    core: Arc<Core>,
    charts: Mutex<Charts>,
    process: Mutex<ProcessReport>,
}

impl ChartWatch {
    pub(super) fn new(core: Arc<Core>) -> Self {
        Self { core, charts: Mutex::default(), process: Mutex::default() }
    }

    /// Adds the sample of another node.
    pub(crate) fn add(&self, node: NodeId, sample: Sample) {
        self.charts.lock().add(node, sample, self.now_ms());
    }

    /// Adds a sample of this node, and returns it in the form that the other nodes should get.
    pub(crate) fn add_own(&self, mut sample: Sample) -> Sample {
        let mut charts = self.charts.lock();
        charts.complete(self.core.id(), &mut sample);
        charts.add(self.core.id().clone(), sample.clone(), self.now_ms());
        sample
    }

    /// Adds the samples that another process has kept of a node.
    pub(crate) fn inherit(&self, node: &NodeId, samples: Vec<Sample>) {
        self.charts.lock().inherit(node, samples, self.now_ms());
    }

    /// Returns the samples of one node or of the cluster that end after `after_ms`.
    pub(crate) fn samples(&self, node: Option<&NodeId>, after_ms: u64) -> Vec<Sample> {
        self.charts.lock().samples(node, after_ms, self.now_ms())
    }

    pub(crate) fn nodes(&self) -> Vec<NodeId> {
        self.charts.lock().nodes.keys().cloned().collect()
    }

    pub(crate) fn all(&self) -> Vec<(NodeId, Vec<Sample>)> {
        let charts = self.charts.lock();
        charts.nodes.iter().map(|(node, samples)| (node.clone(), samples.iter().cloned().collect())).collect()
    }

    /// Returns the end of the first known period of this node.
    pub(crate) fn first_ms(&self) -> Option<u64> {
        Some(self.charts.lock().nodes.get(self.core.id())?.front()?.time_ms)
    }

    /// Returns the figures of this process in the last period.
    pub(crate) fn process(&self) -> ProcessReport {
        self.process.lock().clone()
    }

    pub(crate) fn set_process(&self, process: ProcessReport) {
        *self.process.lock() = process;
    }

    fn now_ms(&self) -> u64 {
        millis(self.core.env().now())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn samples_are_bounded_in_age_number_and_nodes_whatever_the_clocks_say() {
        let mut charts = Charts::default();
        let sample = |time_ms| Sample { time_ms, nodes: 1, calls: 2, ..Sample::default() };
        let end = 2 * CHART_MS;
        for time_ms in (0..=end).step_by(PERIOD_MS as usize) {
            charts.add("right".into(), sample(time_ms), time_ms);
            charts.add("ahead".into(), sample(time_ms + end), time_ms);
        }
        assert!(charts.nodes.values().all(|samples| samples.len() == CHART_SAMPLES_MAX));
        charts.add("ahead".into(), sample(end), end);
        let last = charts.samples(None, end - 1, end + PERIOD_MS);
        assert_eq!(last, [Sample { nodes: 2, calls: 4, ..sample(end) }]);
        assert_eq!(charts.samples(None, end - 1, end), [], "other nodes may still send theirs");
        for node in 0..2 * CHARTED_NODES_MAX {
            charts.add(node.to_string().into(), sample(end - PERIOD_MS), end);
        }
        assert!(charts.nodes.len() == CHARTED_NODES_MAX && charts.nodes.contains_key(&NodeId::from("right")));
    }
}

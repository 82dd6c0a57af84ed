//! The last hour of the charts.
//!
//! Each node with a monitor sends a sample of each period to all others. So the figures of a node outlast it.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::process::Usage;
use super::query::{Answer, Query, Question};
use super::traffic::PERIOD;
use super::view::NodeDetails;
use super::{Monitor, Monitoring};
use crate::base::{NodeId, Tally};
use crate::ledger::millis;
use crate::node::ops::report::MonitorError;
use crate::node::peers::Capability;

const PERIOD_MS: u64 = PERIOD.as_millis() as u64;

/// How long samples are kept.
const CHART_MS: u64 = 3_600_000;

/// The most samples of one node. They cover that time.
const CHART_SAMPLES_MAX: usize = 720;

/// The most nodes whose samples are kept, including those that are gone.
const CHARTED_NODES_MAX: usize = 256;

/// How long a node may take to send the samples from before this node's start.
const EARLIER_CHART_MAX: Duration = Duration::from_secs(2);

/// The figures of a node or of a cluster over the last hour.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct Chart {
    /// The time between two samples. Longer gaps have no figures.
    pub period_ms: u64,
    /// The samples, the oldest first.
    pub samples: Vec<Sample>,
}

/// The figures of one period. For a cluster, percentiles are those of its slowest node, and all other figures are sums.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Sample {
    /// The end of the period.
    pub time_ms: u64,
    /// The number of nodes that have sent figures.
    pub nodes: u32,
    /// The calls to entities that have ended, on the nodes of their callers. Those of a client count on its node.
    pub calls: u64,
    /// How many of them have failed.
    pub failed: u64,
    /// The 99th percentile of their time, in microseconds.
    pub call_p99_us: Option<u64>,
    /// The handlers of entities that have run, also for clients, reminders and posts.
    pub handled: u64,
    /// The 99th percentile of the time of a commit.
    pub commit_p99_us: Option<u64>,
    /// The 99th percentile of the time of a sync of the disk.
    pub sync_p99_us: Option<u64>,
    /// The entities in memory.
    pub entities: u64,
    /// The requests that have ended without an answer, and may have been applied.
    pub unknown_outcomes: u64,
    /// The requests that were sent once more, because a leader has not answered.
    pub repeated: u64,
    /// The processor time of the process, in percent of one core. Only Linux has this figure.
    pub processor_percent: Option<u64>,
    /// The resident memory of the process. Only Linux has this figure.
    pub memory_bytes: Option<u64>,
    /// The bytes of all files on the disk of the `data_dir`.
    pub disk_used_bytes: Option<u64>,
}

/// The process of a node. Only Linux has the optional figures.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ProcessReport {
    /// The number of cores that it may use.
    pub cores: u32,
    /// Its processor time in the last period, in percent of one core.
    pub processor_percent: Option<u64>,
    /// Its resident memory.
    pub memory_bytes: Option<u64>,
    /// The memory of its machine, or the limit of its container if that is lower.
    pub memory_max_bytes: Option<u64>,
}

#[derive(Default)]
pub(super) struct Charts {
    /// The samples of each node, the oldest first.
    nodes: BTreeMap<NodeId, VecDeque<Sample>>,
    /// The counters of this node at the begin of the present period.
    begin: Option<Begin>,
    /// Whether the node stops, and has ended its last period.
    is_closed: bool,
    pub(super) process: ProcessReport,
}

struct Begin {
    at: Instant,
    time_ms: u64,
    details: NodeDetails,
    usage: Usage,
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
    pub(super) fn add(&mut self, node: NodeId, sample: Sample, now_ms: u64) {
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
    }

    /// Returns the samples of one node or of the cluster that end after `after_ms`.
    pub(super) fn samples(&self, node: Option<&NodeId>, after_ms: u64, now_ms: u64) -> Vec<Sample> {
        let after_ms = after_ms.max(now_ms.saturating_sub(CHART_MS));
        let mut sums = BTreeMap::new();
        for (_, samples) in self.nodes.iter().filter(|(id, _)| node.is_none_or(|node| node == *id)) {
            for sample in samples.iter().rev().take_while(|sample| sample.time_ms > after_ms) {
                let time_ms = sample.time_ms;
                sums.entry(time_ms).or_insert_with(|| Sample { time_ms, ..Sample::default() }).add(sample);
            }
        }
        // Each node ends its period at its own tick, so the newest sum may still lack some.
        let is_complete = |sum: &Sample| node.is_some() || sum.time_ms.saturating_add(PERIOD_MS / 2) <= now_ms;
        sums.into_values().filter(is_complete).collect()
    }

    pub(super) fn nodes(&self) -> Vec<NodeId> {
        self.nodes.keys().cloned().collect()
    }

    pub(super) fn all(&self) -> Vec<(NodeId, Vec<Sample>)> {
        self.nodes.iter().map(|(node, samples)| (node.clone(), samples.iter().cloned().collect())).collect()
    }

    /// Adds the samples that another process has kept of a node.
    pub(super) fn inherit(&mut self, node: &NodeId, mut samples: Vec<Sample>, now_ms: u64) {
        samples.extend(self.nodes.remove(node).unwrap_or_default());
        // Of two samples of one period, the later one replaces the earlier one. It may include a restart.
        samples.sort_unstable_by_key(|sample| (sample.time_ms, sample.calls, sample.handled));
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

    /// Returns the end of the first known period of this node.
    fn first_ms(&self, me: &NodeId) -> Option<u64> {
        Some(self.nodes.get(me)?.front()?.time_ms)
    }
}

impl Monitoring {
    /// Ends the present period if its time is over, and sends its sample to the other nodes.
    pub(crate) fn record_period(&self) {
        let now_ms = millis(self.core.env().now());
        // The periods of all nodes end at the same times, so that their samples can be added.
        let time_ms = now_ms - now_ms % PERIOD_MS;
        if !self.charts.lock().is_closed {
            self.record_period_until(time_ms, now_ms);
        }
    }

    /// Ends the present period early, because the node stops. Returns `false` if it has done so before.
    pub(super) fn record_last_period(&self) -> bool {
        if std::mem::replace(&mut self.charts.lock().is_closed, true) {
            return false;
        }
        let now_ms = millis(self.core.env().now());
        let time_ms = now_ms - now_ms % PERIOD_MS;
        // The tick that ends the period before this one may not have come yet.
        self.record_period_until(time_ms, now_ms);
        self.record_period_until(time_ms + PERIOD_MS, now_ms);
        true
    }

    fn record_period_until(&self, time_ms: u64, now_ms: u64) {
        if self.charts.lock().begin.as_ref().is_some_and(|begin| begin.time_ms == time_ms) {
            return;
        }
        // A simulation must not depend on its machine.
        let usage = if self.core.env().handler_threads().is_some() { Usage::read() } else { Usage::default() };
        let details = self.vitals().details;
        let next = Begin { at: Instant::now(), time_ms, details: details.clone(), usage };
        let Some(begin) = self.charts.lock().begin.replace(next) else { return };
        let length = begin.at.elapsed();
        let calls = self.end_period(length);
        let p99 = |now: &[u64], before: &[u64]| {
            let added: Vec<_> = now.iter().zip(before).map(|(now, before)| now.saturating_sub(*before)).collect();
            Tally::percentile(&added, 99)
        };
        let processor = usage.processor.zip(begin.usage.processor).map(|(now, before)| now.saturating_sub(before));
        let sample = Sample {
            time_ms,
            nodes: 1,
            calls: calls.calls(),
            failed: calls.failed(),
            call_p99_us: Tally::percentile(&calls.times, 99),
            handled: details.calls.saturating_sub(begin.details.calls),
            commit_p99_us: p99(&details.commit_time.counts, &begin.details.commit_time.counts),
            sync_p99_us: p99(&details.sync_time.counts, &begin.details.sync_time.counts),
            entities: details.entities,
            unknown_outcomes: details.unknown_outcomes.saturating_sub(begin.details.unknown_outcomes),
            repeated: details.repeated.saturating_sub(begin.details.repeated),
            processor_percent: processor.map(|time| (time.as_millis() * 100 / length.as_millis().max(1)) as u64),
            memory_bytes: usage.memory_bytes,
            disk_used_bytes: details.disk.map(|disk| disk.used_bytes),
        };
        let cores = usage.processor.and_then(|_| std::thread::available_parallelism().ok());
        self.charts.lock().process = ProcessReport {
            cores: cores.map_or(1, |cores| cores.get() as u32),
            processor_percent: sample.processor_percent,
            memory_bytes: usage.memory_bytes,
            memory_max_bytes: usage.memory_max_bytes,
        };
        if self.has_monitor() {
            self.share(sample, now_ms);
        }
    }

    fn share(&self, mut sample: Sample, now_ms: u64) {
        self.charts.lock().complete(self.core.id(), &mut sample);
        self.charts.lock().add(self.core.id().clone(), sample.clone(), now_ms);
        let news = Query::News { sample, backup: self.backups.last() };
        for member in self.core.links().members() {
            if member.key != self.core.me() && self.core.links().supports(member.key, Capability::Concerns) {
                self.send_query(member.key, &news);
            }
        }
    }

    /// Returns the samples from before `until_ms` that the node with the longest memory has.
    async fn earlier_samples(&self, node: Option<NodeId>, after_ms: u64, until_ms: u64) -> Vec<Sample> {
        let links = self.core.links();
        let others = links.members().into_iter().filter(|member| member.key != self.core.me());
        let others = others.filter(|member| links.supports(member.key, Capability::Concerns));
        let question = Question::Chart { node, after_ms };
        let ask = |key| self.query(key, question.clone(), EARLIER_CHART_MAX).boxed();
        // A few nodes are enough, unless all of them have restarted too.
        let answers = futures_util::future::join_all(others.take(4).map(|it| ask(it.key)).collect::<Vec<_>>()).await;
        let charts = answers.into_iter().filter_map(|answer| match answer? {
            Answer::Chart(samples) => Some(samples),
            _ => None,
        });
        let mut samples = charts.max_by_key(Vec::len).unwrap_or_default();
        samples.retain(|sample| sample.time_ms <= until_ms);
        samples
    }
}

impl Monitor {
    /// Returns the figures of the last hour that end after `after_ms`: those of one node, or else those of the cluster. They include nodes
    /// that have stopped since. Only nodes whose programs have asked for a monitor have figures.
    pub fn chart<'a>(&'a self, node: Option<&'a str>, after_ms: u64) -> BoxFuture<'a, Result<Chart, MonitorError>> {
        async move {
            let monitoring = self.running()?;
            let node = node.map(NodeId::from);
            let now_ms = millis(monitoring.core.env().now());
            let after_ms = after_ms.max(now_ms.saturating_sub(CHART_MS));
            let first_ms = monitoring.charts.lock().first_ms(&self.id).unwrap_or(now_ms);
            // This node has started within the hour, and others know what happened before.
            let mut samples = match after_ms.saturating_add(PERIOD_MS) < first_ms {
                true => monitoring.earlier_samples(node.clone(), after_ms, first_ms).await,
                false => Vec::new(),
            };
            let after_ms = samples.last().map_or(after_ms, |last| last.time_ms);
            samples.extend(monitoring.charts.lock().samples(node.as_ref(), after_ms, now_ms));
            Ok(Chart { period_ms: PERIOD_MS, samples })
        }
        .boxed()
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

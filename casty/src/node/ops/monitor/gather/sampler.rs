//! Takes a sample of each period, and sends it to all other nodes, so that the figures of a node outlast it.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::base::{NodeId, Tally};
use crate::ledger::millis;
use crate::node::core::Core;
use crate::node::ops::monitor::protocol::{Answer, Query, Question};
use crate::node::ops::monitor::queries::Queries;
use crate::node::ops::monitor::view::{Chart, NodeDetails, ProcessReport, Sample};
use crate::node::ops::monitor::watch::Watches;
use crate::node::ops::monitor::watch::charts::{CHART_MS, PERIOD_MS};
use crate::node::ops::monitor::watch::process::Usage;
use crate::node::ops::restore::backup::Backups;
use crate::node::peers::Capability;

/// How long a node may take to send the samples from before this node's start.
const EARLIER_CHART_MAX: Duration = Duration::from_secs(2);

/// The counters of this node at the beginning of a period.
struct Begin {
    at: Instant,
    time_ms: u64,
    details: NodeDetails,
    usage: Usage,
}

/// Ends the periods of this node, and puts charts together.
pub(crate) struct Sampler {
    core: Arc<Core>,
    backups: Arc<Backups>,
    watches: Arc<Watches>,
    queries: Arc<Queries>,
    begin: Mutex<Option<Begin>>,
    /// Whether the node stops, and has ended its last period.
    is_closed: AtomicBool,
}

impl Sampler {
    pub(crate) fn new(
        core: Arc<Core>,
        backups: Arc<Backups>,
        watches: Arc<Watches>,
        queries: Arc<Queries>,
    ) -> Arc<Self> {
        Arc::new(Self { core, backups, watches, queries, begin: Mutex::default(), is_closed: AtomicBool::new(false) })
    }

    /// Ends the present period if its time is over, and sends its sample to the other nodes.
    pub(crate) fn record_period(&self) {
        let now_ms = millis(self.core.env().now());
        // The periods of all nodes end at the same times, so that their samples can be added.
        let time_ms = now_ms - now_ms % PERIOD_MS;
        if !self.is_closed.load(Ordering::Acquire) {
            self.record_period_until(time_ms);
        }
    }

    /// Ends the present period early, because the node stops. Returns `false` if it has done so before.
    pub(super) fn record_last_period(&self) -> bool {
        if self.is_closed.swap(true, Ordering::AcqRel) {
            return false;
        }
        let now_ms = millis(self.core.env().now());
        let time_ms = now_ms - now_ms % PERIOD_MS;
        // The tick that ends the period before this one may not have come yet.
        self.record_period_until(time_ms);
        self.record_period_until(time_ms + PERIOD_MS);
        true
    }

    fn record_period_until(&self, time_ms: u64) {
        if self.begin.lock().as_ref().is_some_and(|begin| begin.time_ms == time_ms) {
            return;
        }

        // A simulation must not depend on its machine.
        let usage = if self.core.env().handler_threads().is_some() { Usage::read() } else { Usage::default() };
        let details = self.queries.own().vitals().details;
        let next = Begin { at: Instant::now(), time_ms, details: details.clone(), usage };
        // The first call only begins a period.
        let Some(begin) = self.begin.lock().replace(next) else { return };

        let length = begin.at.elapsed();
        let calls = self.watches.traffic.end_period(length, &self.watches.history);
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
        self.watches.charts.set_process(ProcessReport {
            cores: cores.map_or(1, |cores| cores.get() as u32),
            processor_percent: sample.processor_percent,
            memory_bytes: usage.memory_bytes,
            memory_max_bytes: usage.memory_max_bytes,
        });
        if self.watches.signals.has_monitor() {
            self.share(sample);
        }
    }

    fn share(&self, sample: Sample) {
        let sample = self.watches.charts.add_own(sample);
        let news = Query::News { sample, backup: self.backups.last() };
        for member in self.core.links().members() {
            if member.key != self.core.me() && self.core.links().supports(member.key, Capability::Concerns) {
                self.queries.send_query(member.key, &news);
            }
        }
    }

    /// Returns the figures of one node, or else of the cluster, that end after `after_ms`.
    pub(crate) async fn chart(&self, node: Option<NodeId>, after_ms: u64) -> Chart {
        let now_ms = millis(self.core.env().now());
        let after_ms = after_ms.max(now_ms.saturating_sub(CHART_MS));
        let first_ms = self.watches.charts.first_ms().unwrap_or(now_ms);

        let mut samples = Vec::new();
        if after_ms.saturating_add(PERIOD_MS) < first_ms {
            // This node has started within the hour, and others know what happened before.
            samples = self.earlier_samples(node.clone(), after_ms, first_ms).await;
        }

        let after_ms = samples.last().map_or(after_ms, |last| last.time_ms);
        samples.extend(self.watches.charts.samples(node.as_ref(), after_ms));
        Chart { period_ms: PERIOD_MS, samples }
    }

    /// Returns the samples from before `until_ms` that the node with the longest memory has.
    async fn earlier_samples(&self, node: Option<NodeId>, after_ms: u64, until_ms: u64) -> Vec<Sample> {
        let links = self.core.links();
        let others = links.members().into_iter().filter(|member| member.key != self.core.me());
        let others = others.filter(|member| links.supports(member.key, Capability::Concerns));
        // A few nodes are enough, unless all of them have restarted too.
        let few = others.take(4).map(|member| member.key).collect();
        let answers = self.queries.query_each(few, Question::Chart { node, after_ms }, EARLIER_CHART_MAX).await;

        let charts = answers.into_iter().filter_map(|(_, answer)| match answer {
            Answer::Chart(samples) => Some(samples),
            _ => None,
        });
        let mut samples = charts.max_by_key(Vec::len).unwrap_or_default();
        samples.retain(|sample| sample.time_ms <= until_ms);
        samples
    }
}

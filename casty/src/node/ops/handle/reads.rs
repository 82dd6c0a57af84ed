//! The methods of [`Monitor`] that read.

use std::sync::Arc;
use std::time::SystemTime;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::time::Instant;

use super::Monitor;
use crate::base::{EntityId, Level, NodeId, label};
use crate::entity::Ids;
use crate::entity::controls::Stage;
use crate::entity::table::StuckCount;
use crate::ledger::millis;
use crate::node::ops::monitor::REPORT_LIFETIME;
use crate::node::ops::monitor::gather::canary::{CanaryGoal, CanaryReport};
use crate::node::ops::monitor::inspect::audit::{AuditList, AuditQuery};
use crate::node::ops::monitor::inspect::entities::EntityReport;
use crate::node::ops::monitor::inspect::flows::FlowList;
use crate::node::ops::monitor::inspect::outcomes::OutcomeList;
use crate::node::ops::monitor::inspect::runs::{RunDetails, RunList, RunName, RunQuery};
use crate::node::ops::monitor::inspect::stuck::{StuckList, StuckMessage, StuckReport, causes};
use crate::node::ops::monitor::inspect::top::TopReport;
use crate::node::ops::monitor::view::{Chart, ClusterReport, Health, Stop};
use crate::node::ops::monitor::watch::charts::{CHART_MS, PERIOD_MS};
use crate::node::ops::monitor::watch::traffic::PERIOD;
use crate::node::ops::report::{MonitorError, Status, unknown_node, unread};

impl Monitor {
    /// Returns the report of the cluster. It waits half a second at most for other nodes, and needs no majority. Callers share a report
    /// for half a second.
    pub fn cluster(&self) -> BoxFuture<'_, Arc<ClusterReport>> {
        self.report(None).boxed()
    }

    /// Returns a report that has begun after `since`, or else a recent one.
    async fn report(&self, since: Option<Instant>) -> Arc<ClusterReport> {
        let Ok(monitoring) = self.running() else {
            let health = Health::unknown(format!("{} has stopped.", label(&self.id)), "Ask another node.");
            return Arc::new(ClusterReport::empty(&self.cluster, &self.id, millis(SystemTime::now()), health));
        };
        let mut last = monitoring.last.lock().await;
        if let Some((report, begun, ended)) = &*last
            && since.map_or_else(|| ended.elapsed() < REPORT_LIFETIME, |since| *begun > since)
            && monitoring.outdated.lock().is_none_or(|outdated| *begun > outdated)
        {
            return report.clone();
        }
        let begun = Instant::now();
        let report = Arc::new(monitoring.report().await);
        *last = Some((report.clone(), begun, Instant::now()));
        report
    }

    /// Returns whether all groups continue if this node is stopped now, and whether it could start again. It asks all nodes again. It reserves nothing, so stop one node at
    /// a time. It fails if this node cannot judge the cluster.
    pub fn can_stop<'a>(&'a self, node: &'a str) -> BoxFuture<'a, Result<Stop, MonitorError>> {
        async move {
            let report = self.report(Some(Instant::now())).await;
            if report.health.status == Status::Unknown {
                return Err(MonitorError::Unavailable(format!(
                    "cannot tell whether a node may stop: {}",
                    report.health
                )));
            }
            report
                .nodes
                .iter()
                .find(|it| it.id.as_str() == node)
                .map(|it| it.stop.clone())
                .ok_or_else(|| unknown_node(node))
        }
        .boxed()
    }

    /// Lists the ids of an entity type that begin with `prefix`, like [`Entities::ids`](crate::cluster::Entities::ids).
    pub fn ids(&self, entity_type: &str, prefix: &str) -> Result<Ids, MonitorError> {
        Ok(self.admitted()?.inspector(entity_type)?.ids(prefix.to_owned()))
    }

    /// Reads the committed state of an entity, including all changes that were committed before the call. It does not start the entity,
    /// and answers while a handler hangs.
    pub fn entity<'a>(
        &'a self,
        entity_type: &'a str,
        id: &'a str,
    ) -> BoxFuture<'a, Result<EntityReport, MonitorError>> {
        async move { self.admitted()?.entity_report(entity_type, EntityId::from(id)).await }.boxed()
    }

    /// Counts the runs of all flows by their open step. It reads every reminder of the cluster, so it is no report to poll.
    pub fn flows(&self) -> BoxFuture<'_, Result<FlowList, MonitorError>> {
        async move { Ok(self.admitted()?.list_flows().await) }.boxed()
    }

    /// Counts the ended runs of each flow by their outcome. Each group reads all that it keeps, so this is no report to poll.
    ///
    /// # Errors
    ///
    /// Fails with [`MonitorError::Refused`] below [level](crate::cluster::Node::level) 3.
    pub fn outcomes(&self) -> BoxFuture<'_, Result<OutcomeList, MonitorError>> {
        async move { self.admitted()?.list_outcomes().await }.boxed()
    }

    /// Lists a page of runs. Unless the query names an entity, each group reads its runs until the page is full, so this is no report to poll.
    ///
    /// # Errors
    ///
    /// Fails if a group does not answer, and with [`MonitorError::Refused`] below [level](crate::cluster::Node::level) 3.
    pub fn runs<'a>(&'a self, query: &'a RunQuery) -> BoxFuture<'a, Result<RunList, MonitorError>> {
        async move { self.admitted()?.list_runs(query).await }.boxed()
    }

    /// Reads a run with its steps and undos. It starts no entity.
    ///
    /// # Errors
    ///
    /// Fails like [`runs`](Self::runs), and with [`MonitorError::NotFound`] if the run is unknown or no longer kept.
    pub fn run<'a>(&'a self, run: &'a RunName) -> BoxFuture<'a, Result<RunDetails, MonitorError>> {
        async move { self.admitted()?.run_details(run).await }.boxed()
    }

    /// Lists the stuck reminders, posts and flows of all entity types, like [`Entities::stuck`](crate::cluster::Entities::stuck).
    pub fn stuck(&self) -> BoxFuture<'_, Result<StuckList, MonitorError>> {
        async move {
            let (stuck, StuckCount { count, is_cut }, errors) = self.admitted()?.list_stuck().await;
            let stuck: Vec<_> = stuck.iter().map(StuckReport::of).collect();
            Ok(StuckList { causes: causes(&stuck), stuck, count, is_cut, errors })
        }
        .boxed()
    }

    /// Reads the message of listed stuck work. Returns `None` if the work is gone, has no message, or has one of more than 256 KiB, and
    /// before the cluster has the level of casty 0.1.2.
    pub fn message_of<'a>(
        &'a self,
        stuck: &'a StuckReport,
    ) -> BoxFuture<'a, Result<Option<StuckMessage>, MonitorError>> {
        async move {
            let monitoring = self.admitted()?;
            if monitoring.core.level() < Level::OPERATOR {
                return Ok(None);
            }
            let message = monitoring.handle_of(stuck)?.read_message().await.map_err(unread)?;
            Ok(message.map(|message| StuckMessage { message, env: monitoring.core.env().clone() }))
        }
        .boxed()
    }

    /// Names the busiest, the largest, the most overloaded and the panicking entities, and counts the entities of each type.
    pub fn top(&self) -> BoxFuture<'_, Result<TopReport, MonitorError>> {
        async move { Ok(self.admitted()?.top().await) }.boxed()
    }

    /// Lists the [changes](crate::monitor::AuditedChange) that operators have made within
    /// [`audit_keep`](crate::cluster::NodeConfig::audit_keep). It needs no majority, and the list says what it may lack.
    ///
    /// # Errors
    ///
    /// Fails with [`MonitorError::NotFound`] if the cluster does not have the entity type of the query.
    pub fn audit<'a>(&'a self, query: &'a AuditQuery) -> BoxFuture<'a, Result<AuditList, MonitorError>> {
        async move {
            let monitoring = self.admitted()?;
            let is_current = monitoring.catch_up_with_leader().await;
            if let Some(entity_type) = &query.entity_type {
                // A mistyped name must not look like a type that nobody has changed.
                monitoring.inspector(entity_type)?;
            }
            let record = monitoring.audit_record.borrow().clone();
            let mut selected = record.entries.iter().rev().filter_map(|entry| query.select(entry));
            let entries: Vec<_> = selected.by_ref().take(query.limit).collect();
            Ok(AuditList {
                next: selected.next().map(|entry| entry.number.saturating_add(1)),
                entries,
                keep_ms: (monitoring.core.level() >= Level::AUDIT).then(|| monitoring.audit_keep_ms()),
                dropped_until_ms: record.dropped_until_ms.filter(|until_ms| *until_ms >= query.since_ms),
                is_current,
            })
        }
        .boxed()
    }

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

    /// Returns whether the [canary](Self::start_canary) has done real work without failing. It cannot tell whether the results were right.
    ///
    /// # Errors
    ///
    /// Fails with [`MonitorError::Refused`] if no canary runs.
    pub fn check_canary<'a>(&'a self, goal: &'a CanaryGoal) -> BoxFuture<'a, Result<CanaryReport, MonitorError>> {
        async move {
            let monitoring = self.admitted()?;
            let topology = monitoring.core.topology().ok_or_else(|| self.stopped())?;
            let controls = monitoring.entity_types.steering().controls();
            let Some(trial) = controls.trial_at(Stage::Running) else {
                let cause = controls.trial.as_ref().map_or("there is none".to_owned(), |trial| {
                    format!("the trial of the build {} has ended", label(&trial.build))
                });
                return Err(MonitorError::Refused(format!(
                    "cannot check the canary: {cause}; run `casty canary start NODE`"
                )));
            };
            // The first period may have failures from before the trial.
            let chart = self.chart(None, trial.since_ms + PERIOD.as_millis() as u64).await?;
            let failed_calls = chart.samples.iter().map(|sample| sample.failed).sum();
            Ok(monitoring.report_canary(trial, &monitoring.ask_all(&topology).await, failed_calls, goal))
        }
        .boxed()
    }
}

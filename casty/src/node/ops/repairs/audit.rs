//! Writes the audit record, and removes its old entries.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use rand::RngExt;
use tokio::time::{Instant, sleep};

use super::Repairs;
use crate::base::{EntityId, Level, ThreadRng, label, line};
use crate::ledger::millis;
use crate::node::cluster::meta::audit::{Act, AuditOutcome, Change, Targets, hash_of};
use crate::node::cluster::meta::{Command, Verdict};
use crate::node::ops::monitor::Monitor;
use crate::node::ops::report::MonitorError;

/// How long the meta group may take to commit a change of the record.
const AUDIT_WRITE_MAX: Duration = Duration::from_secs(5);

/// How often a search asks the leader of the meta group to confirm the record.
const CONFIRM_PERIOD: Duration = Duration::from_millis(100);

/// How often the leader of the meta group looks for expired entries.
const EXPIRY_PERIOD: Duration = Duration::from_secs(60);

/// A change that is written to the [audit record](Monitor::audit). The admin service of casty-http does that for its requests. The other
/// methods of a [`Monitor`] know no author, and record nothing.
///
/// ```no_run
/// # async fn example(monitor: casty::monitor::Monitor) -> Result<(), casty::BoxError> {
/// use casty::monitor::{AuditOutcome, AuditedChange};
///
/// let mut change = AuditedChange::new(&monitor, "olga", "refund", "ticket=4711");
/// change.intend("account", Some("ann"));
/// change.begin().await?;
/// // Make the change here.
/// change.note("account", "ann", &["cents"]);
/// change.end(AuditOutcome::Done).await?;
/// # Ok(()) }
/// ```
#[derive(Debug)]
pub struct AuditedChange {
    monitor: Monitor,
    request: u64,
    act: Act,
    continues: bool,
    number: Option<u64>,
    intended: Targets,
    changed: Targets,
    in_doubt: Targets,
}

impl AuditedChange {
    /// Prepares an entry. The [events](crate::monitor::Event) show these three texts, so they must have no ids and no values.
    pub fn new(monitor: &Monitor, by: &str, action: &str, detail: &str) -> Self {
        Self {
            monitor: monitor.clone(),
            request: ThreadRng.random(),
            act: Act {
                by: Some(label(&by).to_string()),
                node: monitor.node_id().clone(),
                action: label(&action).to_string(),
                detail: line(&detail).to_string(),
            },
            continues: false,
            number: None,
            intended: Targets::default(),
            changed: Targets::default(),
            in_doubt: Targets::default(),
        }
    }

    /// Marks this as a further part of a large change. It joins the last entry with the same texts, if that was done within a minute.
    pub fn continue_last(&mut self) {
        self.continues = true;
    }

    /// Names an entity that the change may reach, or with `None` all of a type. They are in doubt from [`begin`](Self::begin) until
    /// [`end`](Self::end), and stay so if the change is dropped.
    pub fn intend(&mut self, entity_type: &str, id: Option<&str>) {
        self.intended.add(entity_type, id, BTreeSet::new());
    }

    /// Commits the entry, and returns its number. Returns `None` below [level](crate::cluster::Node::level) 3, which has no record.
    ///
    /// # Errors
    ///
    /// Fails with [`MonitorError::Unavailable`] if the meta group does not answer within five seconds. Do not make the change then.
    pub fn begin(&mut self) -> BoxFuture<'_, Result<Option<u64>, MonitorError>> {
        async move {
            let repairs = self.monitor.repairs()?;
            // They matter only after a crash, and would double the cost of a large change.
            self.intended.drop_hashes();
            let begin = Change::Begin {
                request: self.request,
                time_ms: millis(repairs.core.env().now()),
                act: self.act.clone().into(),
                continues: self.continues,
                intended: self.intended.clone(),
            };
            if let Some(Verdict::Recorded(number)) = repairs.write_audit(begin).await? {
                self.number = Some(number);
            }
            Ok(self.number)
        }
        .boxed()
    }

    /// Notes that an entity has changed, with the names of the changed fields.
    pub fn note(&mut self, entity_type: &str, id: &str, fields: &[&str]) {
        self.changed.add(entity_type, Some(id), fields.iter().map(|field| label(field).to_string()).collect());
    }

    /// Notes that the change of an entity has got no answer.
    pub fn note_in_doubt(&mut self, entity_type: &str, id: &str) {
        self.in_doubt.add(entity_type, Some(id), BTreeSet::new());
    }

    /// Commits the outcome and the noted entities.
    ///
    /// # Errors
    ///
    /// Fails like [`begin`](Self::begin). The outcome of the entry may then stay unknown.
    pub fn end(self, outcome: AuditOutcome) -> BoxFuture<'static, Result<(), MonitorError>> {
        async move {
            let Self { monitor, request, number: Some(number), mut changed, in_doubt, .. } = self else {
                return Ok(());
            };
            let repairs = monitor.repairs()?;
            let record = repairs.monitoring.audit_record().borrow().clone();
            if let Some(entry) = record.entries.iter().rfind(|entry| entry.number == number) {
                for (entity_type, of_type) in &mut changed.0 {
                    // The entry has outgrown its hashes, so further ones would only fill the log and the archive.
                    if entry.changed.0.get(entity_type).is_some_and(|earlier| earlier.has_others) {
                        of_type.blur();
                    }
                }
            }
            let time_ms = millis(repairs.core.env().now());
            repairs.write_audit(Change::End { request, time_ms, outcome, changed, in_doubt }).await?;
            repairs.monitoring.outdate_report();
            Ok(())
        }
        .boxed()
    }
}

impl Monitor {
    /// Removes the id of an entity from the [audit record](Self::audit). Its entries keep their author, time and action. The log of the
    /// meta group has the id until it is [compacted](crate::cluster::Node::compact_logs).
    ///
    /// # Errors
    ///
    /// Fails with [`MonitorError::Unavailable`] if the meta group does not answer. It is safe to repeat.
    pub fn forget_in_audit<'a>(&'a self, entity_type: &'a str, id: &'a str) -> BoxFuture<'a, Result<(), MonitorError>> {
        async move {
            let repairs = self.repairs()?;
            let hash = hash_of(entity_type, id);
            let is_current = repairs.monitoring.catch_up_with_leader().await;
            let is_known = repairs.monitoring.audit_record().borrow().entries.iter().any(|entry| entry.knows(hash));
            // A needless proposal would leave the hash in the log.
            if is_known || !is_current {
                repairs.write_audit(Change::Forget { hash }).await?;
            }
            Ok(())
        }
        .boxed()
    }
}

impl Repairs {
    /// Commits a change of the record. Returns `None` if the level of the cluster has no record.
    async fn write_audit(&self, change: Change) -> Result<Option<Verdict>, MonitorError> {
        let deadline = Instant::now() + AUDIT_WRITE_MAX;
        let has_level = || self.core.level() >= Level::AUDIT;
        // A node that starts, or lags behind a rise, may not have applied the level of its cluster yet.
        let is_prepared = self.core.stores().level().is_some_and(|(level, _)| level >= Level::AUDIT);
        if is_prepared || self.core.awaits_rise() {
            self.core.wait_until(Instant::now() + AUDIT_WRITE_MAX / 2, has_level).await;
        }
        if !has_level() {
            return Ok(None);
        }
        let why = "cannot write the audit record: the meta group has not decided in time; see `casty status`";
        let verdict = self.proposals.agree(&Command::Audit(change), deadline).await;
        verdict.map(Some).ok_or_else(|| MonitorError::Unavailable(why.to_owned()))
    }

    /// Returns the type and the id for each mention of an id that has one of the texts.
    #[cfg_attr(not(feature = "export"), allow(dead_code, reason = "only an erasure searches the record"))]
    pub(super) async fn search_audit(&self, texts: &[&str]) -> Result<Vec<(String, EntityId)>, MonitorError> {
        let mut found = Vec::new();
        if texts.is_empty() || self.core.level() < Level::AUDIT {
            return Ok(found);
        }
        let deadline = Instant::now() + AUDIT_WRITE_MAX;
        while !self.monitoring.catch_up_with_leader().await {
            if Instant::now() >= deadline {
                let why = "cannot search the audit record: the meta group does not answer; see `casty status`";
                return Err(MonitorError::Unavailable(why.to_owned()));
            }
            sleep(CONFIRM_PERIOD).await;
        }
        let record = self.monitoring.audit_record().borrow().clone();
        for targets in record.entries.iter().flat_map(|entry| [&entry.intended, &entry.changed, &entry.in_doubt]) {
            for (entity_type, of_type) in &targets.0 {
                let ids = of_type.named.keys().filter(|id| texts.iter().any(|text| id.contains(text)));
                found.extend(ids.map(|id| (entity_type.clone(), id.as_str().into())));
            }
        }
        Ok(found)
    }

    /// Removes the entries that are older than `audit_keep`, while this node leads the meta group.
    pub(crate) async fn expire_audit(self: Arc<Self>) {
        let mut record = self.monitoring.audit_record().subscribe();
        let keep_ms = self.monitoring.audit_keep_ms();
        let period = Duration::from_millis(keep_ms).min(EXPIRY_PERIOD);
        while record.wait_for(|record| !record.entries.is_empty()).await.is_ok() {
            sleep(self.core.env().idle_period(period)).await;
            let before_ms = millis(self.core.env().now()).saturating_sub(keep_ms);
            let is_due = record.borrow().entries.iter().any(|entry| entry.until_ms < before_ms);
            if is_due && self.core.leads_meta() {
                // The next period repeats a proposal that has failed.
                let _ = self.write_audit(Change::Expire { before_ms }).await;
            }
        }
    }
}

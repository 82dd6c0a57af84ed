//! Lists of runs: by their entities, or newest first.

use std::cmp::{Ordering, Reverse};

use futures_util::{StreamExt, TryStreamExt};
use serde::Serialize;

use super::Inspectors;
use super::runs::RunName;
use crate::base::{EntityId, Level, SharedSort};
use crate::entity::Inspector;
use crate::entity::table::{RunFilter, RunLine, RunSearch};
use crate::ledger::{RunState, StartedBy};
use crate::node::ops::report::MonitorError;

/// The most running, queued and finished runs, each, in the report of an entity.
const ENTITY_RUNS_MAX: usize = 10;

/// The runs that [`Monitor::runs`](crate::monitor::Monitor::runs) lists. The default has the first 50 of all.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RunQuery {
    /// The type of their entities.
    pub entity_type: Option<String>,
    /// The id of their entity.
    pub id: Option<EntityId>,
    /// The wire name of their flow, its last part, or the name of its method.
    pub flow: Option<String>,
    /// The name of their [step](RunSummary::step). That of a call may also be the last part of its wire name.
    pub step: Option<String>,
    /// Their states. Without any, all states match.
    pub states: Vec<RunState>,
    /// Whether the runs that began last come first. Each of the next four fields implies it.
    pub newest_first: bool,
    /// The earliest time at which they began.
    pub since_ms: Option<u64>,
    /// The time before which they began.
    pub until_ms: Option<u64>,
    /// The id of a run, as a log line has it.
    pub run: Option<String>,
    /// The run that started them: as its children, through a call, or with `begin`.
    pub parent: Option<RunName>,
    /// The last run of the previous page. If the newest come first, also set `until_ms` to its `began_ms`.
    pub after: Option<RunName>,
    /// The most runs in the page.
    pub limit: usize,
}

impl Default for RunQuery {
    fn default() -> Self {
        Self {
            entity_type: None,
            id: None,
            flow: None,
            step: None,
            states: Vec::new(),
            newest_first: false,
            since_ms: None,
            until_ms: None,
            run: None,
            parent: None,
            after: None,
            limit: 50,
        }
    }
}

impl RunQuery {
    fn is_by_time(&self) -> bool {
        let has_time = self.since_ms.is_some() || self.until_ms.is_some();
        self.newest_first || has_time || self.run.is_some() || self.parent.is_some()
    }

    fn filter(&self) -> RunFilter {
        RunFilter {
            entity: self.id.clone(),
            flow: self.flow.clone(),
            step: self.step.clone(),
            states: self.states.clone(),
            has_short_names: true,
        }
    }

    /// Returns the search among the runs of one type.
    fn search_in(&self, entity_type: &str) -> RunSearch {
        let mut search = RunSearch {
            filter: self.filter(),
            since: self.since_ms.unwrap_or(0),
            until: self.until_ms.unwrap_or(u64::MAX),
            after: None,
            run: self.run.clone(),
            started_by: self.parent.clone().map(|parent| StartedBy::Run(parent.entity_type, parent.id, parent.run)),
            // One more run shows whether another page follows.
            limit: self.limit.saturating_add(1),
        };

        // The previous page may have ended among the runs of one millisecond, which are ordered by their types first.
        if let Some(after) = &self.after {
            match entity_type.cmp(&after.entity_type) {
                Ordering::Less => {}
                Ordering::Equal => search.after = Some((after.id.clone(), after.run.clone())),
                Ordering::Greater => search.until = search.until.saturating_add(1),
            }
        }
        search
    }
}

/// A page of runs, in the order of their types, their entities and their ids, or [newest first](RunQuery::newest_first).
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct RunList {
    /// The runs.
    pub runs: Vec<RunSummary>,
    /// Whether more runs follow [after](RunQuery::after) the last one.
    pub has_more: bool,
}

/// A run in a list. That of a `#[message(flow)]` is listed only while it is open.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct RunSummary {
    /// Its name.
    #[serde(flatten)]
    pub name: RunName,
    /// The wire name of the flow's message.
    pub flow: String,
    /// The version of that message.
    pub version: u32,
    /// How far it has come.
    pub state: RunState,
    /// The name of its open step or undo. For an ended run, this is its last step.
    pub step: Option<String>,
    /// When it has begun.
    pub began_ms: u64,
    /// When it has ended.
    pub ended_ms: Option<u64>,
    /// Whether a cancel has reached it before its outcome was fixed.
    pub has_cancel: bool,
    /// Whether a step without an undo may have taken effect, so that only a forced cancel ends it.
    pub is_bound: bool,
    /// Whether [`Monitor::stuck`](crate::monitor::Monitor::stuck) lists it.
    pub is_stuck: bool,
    /// The number of steps that may have taken effect against the outcome of an ended run, and are not undone.
    pub left: u32,
}

impl RunSummary {
    fn of(entity_type: &str, line: RunLine) -> Self {
        let RunLine { entity, run, flow, version, state, step, began, ended, has_cancel, is_bound, is_stuck, left } =
            line;
        Self {
            name: RunName::new(entity_type, entity, run),
            flow,
            version,
            state,
            step,
            began_ms: began,
            ended_ms: ended,
            has_cancel,
            is_bound,
            is_stuck,
            left,
        }
    }
}

impl Inspectors {
    pub(crate) async fn list_runs(&self, query: &RunQuery) -> Result<RunList, MonitorError> {
        self.check_level_of_runs()?;
        let mut inspectors = match &query.entity_type {
            Some(entity_type) => vec![self.of(entity_type)?],
            None => self.in_groups(),
        };
        // Entities have no flows in a database.
        inspectors.retain(|inspector| inspector.declaration.store.is_none());

        if query.is_by_time() {
            return self.list_newest(&inspectors, query).await;
        }

        let mut runs = Vec::new();
        for inspector in inspectors {
            let entity_type = &inspector.declaration.name;
            let after = match &query.after {
                Some(after) if *entity_type < after.entity_type => continue,
                Some(after) if *entity_type == after.entity_type => Some((&after.id, &*after.run)),
                _ => None,
            };
            // One more run shows whether another page follows.
            let mut lines = inspector.list_runs(query.filter(), after).take(query.limit.saturating_add(1) - runs.len());
            while let Some(line) = lines.try_next().await? {
                runs.push(RunSummary::of(entity_type, line));
            }
            if runs.len() > query.limit {
                runs.truncate(query.limit);
                return Ok(RunList { runs, has_more: true });
            }
        }
        Ok(RunList { runs, has_more: false })
    }

    /// Lists the newest runs of these types, which are ordered by name.
    async fn list_newest(&self, inspectors: &[Inspector], query: &RunQuery) -> Result<RunList, MonitorError> {
        let level = self.core.level();
        let refused = |why: &str| Err(MonitorError::Refused(format!("cannot list the runs: {why}")));
        if query.parent.is_some() && level < Level::STORIES {
            return refused("runs are found by their parent from casty 0.1.4 on; finalize the upgrade");
        }
        if query.after.is_some() && query.until_ms.is_none() {
            return refused("the next page also needs a time; set `until_ms` to the `began_ms` of the last run");
        }

        let mut runs = Vec::new();
        for inspector in inspectors {
            let entity_type = &inspector.declaration.name;
            let lines = inspector.newest_runs(query.search_in(entity_type), level).await?;
            runs.extend(lines.into_iter().map(|line| RunSummary::of(entity_type, line)));
        }

        runs.shared_sort_by_key(|run| Reverse(run.began_ms));
        let has_more = runs.len() > query.limit;
        runs.truncate(query.limit);
        Ok(RunList { runs, has_more })
    }

    /// Lists the newest running, queued and finished runs of an entity, so that a long queue hides none of the others.
    pub(super) async fn runs_of_entity(&self, inspector: &Inspector, id: &EntityId) -> Result<RunList, MonitorError> {
        use RunState::*;

        let mut all = RunList { runs: Vec::new(), has_more: false };
        if inspector.declaration.store.is_some() || self.core.level() < Level::RUNS {
            return Ok(all);
        }

        // Runs pass the states in this order, so none is missed.
        for states in [vec![Queued], vec![Open, Undoing], vec![Succeeded, Failed, Cancelled]] {
            let query = RunQuery { id: Some(id.clone()), states, limit: ENTITY_RUNS_MAX, ..RunQuery::default() };
            let list = self.list_newest(std::slice::from_ref(inspector), &query).await?;
            all.runs.retain(|earlier| list.runs.iter().all(|later| later.name != earlier.name));
            all.runs.extend(list.runs);
            all.has_more |= list.has_more;
        }
        all.runs.shared_sort_by_key(|run| (run.state.has_ended(), run.state == Queued));
        Ok(all)
    }
}

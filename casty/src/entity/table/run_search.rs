//! Finds the newest runs in a table. These reads belong to level 4.
//!
//! No index orders runs by their time, because each run would pay for it. A search reads the rows, but returns only the
//! newest ones, and skips those whose key shows that they are too old.

use std::cmp::Reverse;
use std::io;

use serde::{Deserialize, Serialize};

use super::run_lists::{PAGE_READS, READ_ROWS};
use super::{RowName, RunFilter, RunLine, RunPage, SharedState, rows_prefix};
use crate::base::{Direction, EntityId, Span};
use crate::ledger::{History, RunKey, RunRow, Space, StartedBy, Story, unpack_with};

/// The runs that a search wants. It orders them newest first, and those of one millisecond by entity and id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RunSearch {
    pub(crate) filter: RunFilter,
    /// The first millisecond in which they may have begun, and the one after the last.
    pub(crate) since: u64,
    pub(crate) until: u64,
    /// The entity and the id of a run that has begun at `until`. The runs that follow it are wanted too.
    pub(crate) after: Option<(EntityId, String)>,
    pub(crate) run: Option<String>,
    pub(crate) started_by: Option<StartedBy>,
    pub(crate) limit: usize,
}

impl RunSearch {
    /// Inserts a run into the ordered result if it belongs there. A full result narrows the search to newer runs.
    pub(crate) fn offer(&mut self, newest: &mut Vec<RunLine>, line: RunLine) {
        fn rank(line: &RunLine) -> (Reverse<u64>, &EntityId, &str) {
            (Reverse(line.began), &line.entity, &line.run)
        }

        let is_early_enough = match &self.after {
            Some((entity, run)) => rank(&line) > (Reverse(self.until), entity, run.as_str()),
            None => line.began < self.until,
        };
        if !is_early_enough || line.began < self.since || self.run.as_ref().is_some_and(|run| *run != line.run) {
            return;
        }

        match newest.binary_search_by(|other| rank(other).cmp(&rank(&line))) {
            // The run has moved on to the next space since it was read.
            Ok(position) => newest[position] = line,
            Err(position) => newest.insert(position, line),
        }
        if newest.len() >= self.limit {
            newest.truncate(self.limit);
            self.since = newest.last().map_or(self.since, |oldest| oldest.began);
        }
    }

    /// Returns the key of a row's run, if that shows that the run is too old.
    fn outdated_key(&self, name: &RowName) -> Option<RunKey> {
        RunKey::of_name(&name.name).filter(|key| key.time() < self.since)
    }

    fn has_origin(&self, space: Space, content: &[u8]) -> io::Result<bool> {
        let Some(wanted) = &self.started_by else { return Ok(true) };
        let origin = if space == Space::Ended {
            let (_, story) = unpack_with::<History, Story>(content).map_err(io::Error::other)?;
            story.and_then(|story| story.origin)
        } else {
            RunRow::of(content).map_err(io::Error::other)?.and_then(|run| run.origin().cloned())
        };
        Ok(origin.is_some_and(|origin| origin.by == *wanted))
    }
}

impl SharedState {
    /// Returns the newest runs of a type among the last rows in a span of keys. This may read a disk.
    pub(crate) fn search_runs(
        &self,
        entity_type: u32,
        mut search: RunSearch,
        space: Space,
        span: Span,
        now: u64,
    ) -> io::Result<RunPage> {
        let prefix = rows_prefix(space, Some((entity_type, search.filter.entity.as_ref().map(EntityId::as_str))));
        let mut rest = Some(span.and(Span::prefixed(prefix)));
        let mut runs = Vec::new();
        // The last rows of one entity are usually enough.
        let mut rows_max = if search.filter.entity.is_some() { search.limit } else { READ_ROWS };

        for _ in 0..PAGE_READS {
            let Some(span) = rest else { break };
            rows_max = rows_max.saturating_mul(2).clamp(1, READ_ROWS);
            let rows;
            (rows, rest) = self.rows_towards(Direction::Down, space, span, rows_max)?;
            for (name, row) in &rows {
                if search.outdated_key(name).is_none()
                    && search.has_origin(space, &row.content)?
                    && let Some(line) = RunLine::of(name.clone(), row, now)?
                    && search.filter.has(&line)
                {
                    search.offer(&mut runs, line);
                }
            }

            // An entity can keep millions of runs, and the remaining ones of this flow are older still.
            if let Some((name, _)) = rows.last()
                && let Some(key) = search.outdated_key(name)
            {
                let first = RowName { name: RunKey::of_queue(key.flow()).name().into(), ..name.clone() };
                rest = rest.map(|rest| rest.and(Span { from: Vec::new(), until: Some(first.key()) }));
            }
        }
        Ok(RunPage { runs, rest })
    }
}

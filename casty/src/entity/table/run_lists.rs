//! Finds runs in a table, wherever they are: queued, open or ended. These reads belong to level 3.
//!
//! The table is not held meanwhile. So the spaces are read in the order in which a run passes them, and no run is missed.

use std::collections::BTreeMap;
use std::io;

use serde::{Deserialize, Serialize};

use super::{EntityRow, RowName, SharedState, rows_prefix};
use crate::base::{EntityId, Span};
use crate::ledger::{History, RunKey, RunRow, RunState, Space, Story, reminder_name, unpack, unpack_with};

pub(crate) const RUN_SPACES: [Space; 3] = [Space::Queued, Space::Reminders, Space::Ended];

/// How many rows of each space are read at a time.
pub(super) const READ_ROWS: usize = 1_024;

/// A page ends after this many reads, or when it has this many runs.
pub(super) const PAGE_READS: usize = 16;
const PAGE_RUNS: usize = 256;

/// The runs that a list has. The default has all.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RunFilter {
    pub(crate) entity: Option<EntityId>,
    pub(crate) flow: Option<String>,
    /// The open step, or else the last one of an ended run.
    pub(crate) step: Option<String>,
    /// Without any, it has all states.
    pub(crate) states: Vec<RunState>,
    /// Whether a wire name may also be given by its last part, or in the form of a method.
    pub(crate) has_short_names: bool,
}

/// A run in a list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RunLine {
    pub(crate) entity: EntityId,
    /// Its id, or the name of its reminder.
    pub(crate) run: String,
    pub(crate) flow: String,
    pub(crate) version: u32,
    pub(crate) state: RunState,
    pub(crate) step: Option<String>,
    pub(crate) began: u64,
    pub(crate) ended: Option<u64>,
    pub(crate) has_cancel: bool,
    pub(crate) is_bound: bool,
    pub(crate) is_stuck: bool,
    /// The number of effects that an ended run has [left](crate::ledger::StepRecord::left).
    pub(crate) left: u32,
}

/// Runs in the order of their entities and their names, and the span that they do not cover.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RunPage {
    pub(crate) runs: Vec<RunLine>,
    pub(crate) rest: Option<Span>,
}

/// One run with its steps.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RunView {
    pub(crate) history: History,
    /// Why it is stuck.
    pub(crate) stuck: Option<String>,
    /// Whether its last firing has failed, also if that does not count as stuck yet.
    pub(crate) has_failed: bool,
}

/// How far the run of a `#[flow]` has come.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum RunProgress {
    /// It has never begun, or has expired.
    Unknown,
    UnderWay,
    Ended(Box<History>),
}

impl RunFilter {
    pub(crate) fn reads(&self, space: Space) -> bool {
        let is_in_space = |state: &RunState| match space {
            Space::Queued => *state == RunState::Queued,
            // A run that waits for the rate of its flow stands there too.
            Space::Reminders => !state.has_ended(),
            _ => state.has_ended(),
        };
        self.states.is_empty() || self.states.iter().any(is_in_space)
    }

    pub(super) fn has(&self, run: &RunLine) -> bool {
        let is_named = |given: &str, name: &str| {
            given == name
                || self.has_short_names && reminder_name(name) == reminder_name(given) && !given.contains([':', '.'])
        };
        (self.states.is_empty() || self.states.contains(&run.state))
            && self.flow.as_ref().is_none_or(|flow| is_named(flow, &run.flow))
            && self.step.as_ref().is_none_or(|step| run.step.as_ref().is_some_and(|name| is_named(step, name)))
    }
}

impl RunLine {
    pub(super) fn of(name: RowName, row: &EntityRow, now: u64) -> io::Result<Option<Self>> {
        let run = RunKey::shown(&name.name);
        if name.space == Space::Ended {
            let History { ended, began, flow, version, state, cancel, bound_by, left, mut steps, .. } =
                unpack(&row.content).map_err(io::Error::other)?;
            return Ok(Some(Self {
                entity: name.entity,
                run,
                flow,
                version,
                state,
                step: steps.pop().map(|last| last.step.name),
                began,
                ended,
                has_cancel: cancel.is_some(),
                is_bound: bound_by.is_some(),
                is_stuck: false,
                left,
            }));
        }
        let Some(stored) = RunRow::of(&row.content).map_err(io::Error::other)? else { return Ok(None) };
        let (flow, version) = stored.flow();
        let is_queued = name.space == Space::Queued;
        Ok(Some(Self {
            entity: name.entity,
            run,
            flow: flow.to_owned(),
            version,
            state: if is_queued { RunState::Queued } else { stored.state() },
            step: stored.open.as_ref().map(|open| open.name.clone()),
            began: stored.began,
            ended: None,
            has_cancel: stored.cancel().is_some(),
            is_bound: stored.course().is_some_and(|course| course.bound_by.is_some()),
            is_stuck: !is_queued && row.is_stuck(now),
            left: 0,
        }))
    }
}

impl SharedState {
    /// Returns the first runs of a type in a span. Its keys are those of rows, without their space and their type. This may read a disk.
    pub(crate) fn list_runs(
        &self,
        entity_type: u32,
        filter: &RunFilter,
        mut span: Span,
        now: u64,
    ) -> io::Result<RunPage> {
        let prefix = |space| rows_prefix(space, Some((entity_type, None)));
        let start = prefix(Space::Reminders).len();
        if let Some(id) = &filter.entity {
            let of_entity = rows_prefix(Space::Reminders, Some((entity_type, Some(id.as_str()))));
            span = span.and(Span::prefixed(of_entity[start..].to_vec()));
        }
        let mut runs = Vec::new();
        for _ in 0..PAGE_READS {
            let mut found = BTreeMap::new();
            // All spaces are read up to this key.
            let mut end = None;
            for space in RUN_SPACES.into_iter().filter(|space| filter.reads(*space)) {
                let unread = span.clone().and(Span { from: Vec::new(), until: end.clone() });
                let (rows, rest) = self.rows_in(space, unread.within(&prefix(space)), READ_ROWS)?;
                end = rest.and_then(|rest| Some(rest.from.get(start..)?.to_vec())).or(end);
                found.extend(rows.into_iter().map(|(name, row)| (name.key().split_off(start), (name, row))));
            }
            for (_, (name, row)) in found.into_iter().take_while(|(key, _)| end.as_ref().is_none_or(|end| key < end)) {
                runs.extend(RunLine::of(name, &row, now)?.filter(|run| filter.has(run)));
            }
            let Some(end) = end else { return Ok(RunPage { runs, rest: None }) };
            span.from = end;
            if runs.len() >= PAGE_RUNS {
                break;
            }
        }
        Ok(RunPage { runs, rest: Some(span) })
    }

    /// Returns the run of either form whose row has this name. This may read a disk.
    pub(crate) fn run(
        &self,
        entity_type: u32,
        entity: EntityId,
        name: String,
        now: u64,
    ) -> io::Result<Option<(RunView, Story)>> {
        let mut name = RowName { space: Space::Queued, entity_type, entity, name: name.into() };
        for space in RUN_SPACES {
            name.space = space;
            let Some(row) = self.entity_row(&name)? else { continue };
            if space == Space::Ended {
                let (history, story) = unpack_with(&row.content).map_err(io::Error::other)?;
                return Ok(Some((RunView { history, stuck: None, has_failed: false }, story.unwrap_or_default())));
            }
            let Some(run) = RunRow::of(&row.content).map_err(io::Error::other)? else { continue };
            // Its pages are gone if it has just ended.
            let Some(transcript) = self.transcript(&name, &run)? else { continue };
            let state = if space == Space::Queued { RunState::Queued } else { run.state() };
            let stuck = (space == Space::Reminders && row.is_stuck(now)).then(|| row.why.clone());
            let has_failed = row.timing.failed > 0 || row.timing.lost > 1;
            let history = History { result: History::result_in(&transcript), ..History::of(&run, &transcript, state) };
            let story = Story::of(&run, &transcript, &history, true);
            return Ok(Some((RunView { history, stuck, has_failed }, story)));
        }
        Ok(None)
    }

    /// Returns how far the run of a `#[flow]` has come. This may read a disk.
    pub(crate) fn run_progress(&self, entity_type: u32, entity: EntityId, run: RunKey) -> io::Result<RunProgress> {
        let mut name = RowName { space: Space::Queued, entity_type, entity, name: run.name().into() };
        let mut progress = RunProgress::Unknown;
        for space in RUN_SPACES {
            name.space = space;
            match self.entity_row(&name)? {
                Some(row) if space == Space::Ended => {
                    progress = RunProgress::Ended(Box::new(unpack(&row.content).map_err(io::Error::other)?));
                }
                Some(row) if RunRow::is_in(&row.content) => progress = RunProgress::UnderWay,
                Some(_) | None => {}
            }
        }
        Ok(progress)
    }
}

//! Reads from a table what an operator sees of flows: the steps of an entity's runs, and the numbers of runs. Both have no values.

use std::collections::BTreeMap;
use std::io;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::entity_rows::malformed;
use super::{EntityRow, RowName, SharedState, rows_prefix};
use crate::base::{Direction, EntityId, RangeScan, Span};
use crate::ledger::{Action, Entry, Kind, OpenStep, RunKey, RunRow, RunState, Space, StoredReminder, unpack};
use crate::ledger::{FlowOf, History};
use crate::state::MAP_PAGE_BYTES_MAX;

/// How many rows a page of counts covers, at least and unless it is the last one.
const COUNT_PAGE_ROWS: usize = 16_384;

/// How many rows are read at a time.
const READ_ROWS: usize = 1_024;

/// The time for which an ended run counts as recent. Each flow keeps its runs that long.
const RECENT_MS: u64 = 60_000;

/// The most places that a count tells apart. Names of steps may come from data.
const PLACES_MAX: usize = 1_000;

/// The most steps that are listed of all runs of an entity. Further runs have only their open step.
const LISTED_STEPS_MAX: usize = 2_048;

/// The same for the bytes of their transcripts, which are read to list these steps.
const LISTED_TRANSCRIPT_BYTES_MAX: u64 = 8 << 20;

/// Rows in the order of their keys, and the span of the keys that follow.
type RowPage = (Vec<(RowName, EntityRow)>, Option<Span>);

/// A run of one entity.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SeenRun {
    /// Its id, or the name of its reminder.
    pub(crate) name: String,
    pub(crate) flow: String,
    pub(crate) version: u32,
    pub(crate) began: u64,
    pub(crate) is_stopped: bool,
    /// The number of steps that have ended.
    pub(crate) count: u16,
    /// These steps, each with whether it is a call that was refused. Their times are 0.
    pub(crate) ended: Vec<(OpenStep, bool)>,
    pub(crate) open: Option<OpenStep>,
}

/// Where runs of a flow are.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Place {
    /// Their reminders have not fired.
    Planned,
    /// Their last step has ended, and they are due.
    Due,
    At(Kind, String),
    /// At steps for which the count has no room.
    Elsewhere,
    /// They wait for their turn. This and the next place belong to level 3.
    Queued,
    Undoing,
    /// They have ended in this state, within the [last minute](RECENT_MS) or earlier.
    Ended {
        state: RunState,
        is_recent: bool,
    },
}

/// The runs at one place.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RunCount {
    pub(crate) runs: u64,
    /// How many of them have failed in their last attempt.
    pub(crate) stuck: u64,
    /// When the earliest one has begun or is planned, and its entity.
    pub(crate) earliest: (u64, EntityId),
}

/// The runs of an entity type, by the wire name and the version of their flow, and their place.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RunCounts(pub(crate) BTreeMap<(String, u32, Place), RunCount>);

impl RunCounts {
    pub(crate) fn add(&mut self, mut key: (String, u32, Place), count: RunCount) {
        if self.0.len() >= PLACES_MAX && !self.0.contains_key(&key) {
            key.2 = Place::Elsewhere;
        }
        let Some(sum) = self.0.get_mut(&key) else { return drop(self.0.insert(key, count)) };
        sum.runs = sum.runs.saturating_add(count.runs);
        sum.stuck = sum.stuck.saturating_add(count.stuck);
        if count.earliest < sum.earliest {
            sum.earliest = count.earliest;
        }
    }
}

impl SharedState {
    /// Counts the queued and open runs of a type in a span of keys. Also returns the rest of the span. The reminders of `flows` count too.
    pub(crate) fn count_runs(
        &self,
        entity_type: u32,
        flows: &[FlowOf],
        span: Span,
    ) -> io::Result<(RunCounts, Option<Span>)> {
        let mut counts = RunCounts::default();
        let mut rest = Some(span);
        let first_open = rows_prefix(Space::Reminders, None);
        for _ in 0..COUNT_PAGE_ROWS / READ_ROWS {
            let Some(span) = rest else { break };
            // The keys of queued runs precede those of reminders.
            let space = if span.from < first_open { Space::Queued } else { Space::Reminders };
            let rows;
            (rows, rest) = self.rows_of_type(space, entity_type, span, READ_ROWS)?;
            if space == Space::Queued && rest.is_none() {
                rest = Some(Span { from: first_open.clone(), until: None });
            }
            for (name, row) in rows {
                if let Some((key, began)) = place_of(space, &row.content, flows)? {
                    counts.add(
                        key,
                        RunCount { runs: 1, stuck: (row.timing.failed > 0).into(), earliest: (began, name.entity) },
                    );
                }
            }
        }
        Ok((counts, rest))
    }

    /// Works like [`count_runs`](Self::count_runs) for the ended runs. Those that have left effects count as stuck.
    pub(crate) fn count_outcomes(
        &self,
        entity_type: u32,
        span: Span,
        now: u64,
    ) -> io::Result<(RunCounts, Option<Span>)> {
        let mut counts = RunCounts::default();
        let mut rest = Some(span);
        for _ in 0..COUNT_PAGE_ROWS / READ_ROWS {
            let Some(span) = rest else { break };
            let rows;
            (rows, rest) = self.rows_of_type(Space::Ended, entity_type, span, READ_ROWS)?;
            for (name, row) in rows {
                let History { ended, flow, state, left, .. } = unpack(&row.content).map_err(io::Error::other)?;
                let ended = ended.unwrap_or(now);
                // The versions of a flow count together.
                let key = (flow, 0, Place::Ended { state, is_recent: ended + RECENT_MS > now });
                counts.add(key, RunCount { runs: 1, stuck: (left > 0).into(), earliest: (ended, name.entity) });
            }
        }
        Ok((counts, rest))
    }

    /// Returns the first rows that the entities of a type have in a space and in a span of keys. This may read a disk.
    pub(crate) fn rows_of_type(
        &self,
        space: Space,
        entity_type: u32,
        span: Span,
        rows_max: usize,
    ) -> io::Result<RowPage> {
        self.rows_in(space, span.and(Span::prefixed(rows_prefix(space, Some((entity_type, None))))), rows_max)
    }

    /// Returns the first rows of a space in a span of keys. This may read a disk.
    pub(crate) fn rows_in(&self, space: Space, span: Span, rows_max: usize) -> io::Result<RowPage> {
        self.rows_towards(Direction::Up, space, span, rows_max)
    }

    /// Works like [`rows_in`](Self::rows_in), from either end of the span.
    pub(super) fn rows_towards(
        &self,
        direction: Direction,
        space: Space,
        span: Span,
        rows_max: usize,
    ) -> io::Result<RowPage> {
        let span = span.and(Span::prefixed(rows_prefix(space, None)));
        let mut scan = RangeScan::new(span, direction, rows_max, MAP_PAGE_BYTES_MAX);
        self.read(|rows| rows.range(&mut scan))?;
        let page = scan.finish();
        let mut rows = Vec::with_capacity(page.rows.len());
        for (key, value) in &page.rows {
            let name = RowName::of_key(space, key).ok_or_else(malformed)?;
            rows.push((name, EntityRow::decode(value).ok_or_else(malformed)?));
        }
        Ok((rows, page.rest))
    }

    /// Returns the transcript of the run that has this row, unless the run has just ended.
    pub(crate) fn transcript(&self, name: &RowName, run: &RunRow) -> io::Result<Option<Bytes>> {
        run.transcript(&name.name, |page| Ok(self.entity_row(&name.page(page))?.map(|page| page.content)))
    }

    /// Returns the runs of an entity, by the names of their reminders. This may read a disk.
    pub(crate) fn runs(&self, entity_type: u32, id: &str) -> io::Result<Vec<SeenRun>> {
        let mut runs = Vec::new();
        let mut listed = 0;
        let mut read_bytes = 0;
        self.visit_keys(&rows_prefix(Space::Reminders, Some((entity_type, Some(id)))), &mut |key| {
            let name = RowName::of_key(Space::Reminders, key).ok_or_else(malformed)?;
            let Some(row) = self.entity_row(&name)? else { return Ok(true) };
            let Some(run) = RunRow::of(&row.content).map_err(io::Error::other)? else { return Ok(true) };
            listed += usize::from(run.steps);
            let mut ended = Vec::new();
            if run.steps > 0 && listed <= LISTED_STEPS_MAX && read_bytes < LISTED_TRANSCRIPT_BYTES_MAX {
                read_bytes += run.bytes;
                let Some(transcript) = self.transcript(&name, &run)? else { return Ok(true) };
                ended.extend(
                    Entry::all(&transcript)
                        .filter(|entry| entry.step.kind.is_step())
                        .map(|entry| (entry.step.opened(0, 0), entry.is_err)),
                );
            }
            let (flow, version) = run.flow();
            runs.push(SeenRun {
                name: RunKey::shown(&name.name),
                flow: flow.to_owned(),
                version,
                began: run.began,
                is_stopped: run.cancel().is_some(),
                count: run.steps,
                ended,
                open: run.open,
            });
            Ok(true)
        })?;
        Ok(runs)
    }
}

/// The flow and the place of a run, and its time.
type Placed = ((String, u32, Place), u64);

/// Returns the place of a row, if it belongs to a flow.
fn place_of(space: Space, content: &[u8], flows: &[FlowOf]) -> io::Result<Option<Placed>> {
    if let Some(mut run) = RunRow::of(content).map_err(io::Error::other)? {
        let place = match run.open.take() {
            _ if space == Space::Queued || run.state() == RunState::Queued => Place::Queued,
            _ if run.undoing().is_some() => Place::Undoing,
            Some(open) => Place::At(open.kind, open.name),
            None => Place::Due,
        };
        let (flow, version) = run.flow();
        return Ok(Some(((flow.to_owned(), version, place), run.began)));
    }
    if space == Space::Queued {
        // This row has the ends of a queue, or the key of a child.
        return Ok(None);
    }
    Ok(match unpack(content).map_err(io::Error::other)? {
        StoredReminder { action: Action::Handle(message), planned, .. }
            if FlowOf::find(flows, message.tag()).is_some() =>
        {
            Some(((message.name, message.version, Place::Planned), planned))
        }
        _ => None,
    })
}

#[cfg(feature = "sim-core")]
impl super::GroupState {
    /// Fails unless each page of a transcript belongs to a run.
    pub(crate) fn check_pages(&self, rows: &crate::storage::RowBatch) -> Result<(), String> {
        let prefix = rows_prefix(Space::Steps, None);
        let keys = rows.iter().filter(|(key, _)| key.starts_with(&prefix));
        for page in keys.filter_map(|(key, _)| RowName::of_key(Space::Steps, key)) {
            let name = page.name.slice(..page.name.len().saturating_sub(3));
            let read = |space| {
                let owner = RowName { space, name: name.clone(), ..page.clone() };
                EntityRow::read(&*self.rows, &owner.key()).map_err(|error| error.to_string())
            };
            let row = read(Space::Reminders)?.or(read(Space::Queued)?);
            let pages = row.and_then(|row| RunRow::of(&row.content).ok()?).map_or(0, |run| run.pages);
            if !(0..pages).any(|number| crate::ledger::page_name(&name, number) == page.name) {
                return Err(format!("a page of a flow of `{}` belongs to no run", page.entity));
            }
        }
        Ok(())
    }
}

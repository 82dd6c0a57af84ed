//! The parts of a run that only operators read: its origin, its input, and how its waits and items have ended.
//!
//! They belong to level 4. A finished run stores them behind its [`History`], which callers also get.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::past::past_steps;
use super::{History, Item, ItemEnd, RunKey};
use crate::base::{CallContext, EntityId, Level};
use crate::ledger::flows::{Caller, Kind, RunRow};
use crate::ledger::{Address, FlowOf, Ledger, SHOWN_MESSAGE_BYTES_MAX, StoredMessage, Trigger};

/// The most finished items that a story names for one fan-out.
const STEP_TARGETS_MAX: usize = 10;

/// The same for all fan-outs of a run. The last steps come first.
const RUN_TARGETS_MAX: usize = 40;

/// Why a run exists.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Origin {
    pub(crate) by: StartedBy,
    /// The message whose handler has called `begin`, unless it is that of the flow.
    pub(crate) handler: Option<String>,
    pub(crate) context: CallContext,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum StartedBy {
    Request,
    Post,
    Reminder(String),
    Timer,
    /// The entity type, the id, and the [shown](RunKey::shown) name of a run.
    Run(String, EntityId, String),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Story {
    /// A run from before level 4 has none, nor has that of a `#[message(flow)]`.
    pub(crate) origin: Option<Origin>,
    pub(crate) input: Input,
    /// The places of the `until` steps whose deadline has passed.
    pub(crate) timed_out: Vec<u16>,
    pub(crate) items: Vec<FinishedItem>,
}

/// The message of a run's current round.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Input {
    /// The run has finished, or was read, below level 4.
    #[default]
    Unknown,
    NotKept,
    TooLarge,
    Kept(StoredMessage),
}

/// An item of a fan-out that has its answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FinishedItem {
    /// The place of its step.
    pub(crate) place: u16,
    pub(crate) target: (String, EntityId),
    pub(crate) has_succeeded: bool,
}

impl Origin {
    /// Returns the origin of a run that the running handler begins, unless the cluster is below level 4.
    pub(super) fn of_next_run(ledger: &Ledger, flow: &FlowOf) -> Option<Self> {
        if ledger.group.level() < Level::STORIES {
            return None;
        }

        let of_caller = |Caller { entity_type, entity, step }: &Caller| {
            StartedBy::Run(entity_type.clone(), entity.clone(), RunKey::shown(step.row().as_bytes()))
        };
        let by = match ledger.trigger() {
            Some(Trigger::Child(_, parent)) => of_caller(parent),
            Some(Trigger::Post(_, Some(called))) => of_caller(&called.caller),
            Some(Trigger::Post(_, None)) => StartedBy::Post,
            Some(Trigger::Firing(firing)) => StartedBy::Reminder(firing.name.clone()),
            Some(Trigger::Flow(firing)) => {
                let entity_type = ledger.rows().ok().and_then(|rows| rows.name_of(ledger.group.entity_type()));
                let run = RunKey::shown(firing.name.as_bytes());
                StartedBy::Run(entity_type.unwrap_or_default(), ledger.id().clone(), run)
            }
            _ if ledger.owner.is_request() => StartedBy::Request,
            _ => StartedBy::Timer,
        };

        let handler = ledger.owner.handler();
        let is_plain_handler = ledger.flow_firing().is_none() && handler != ledger.handlers.name_in_logs(flow.tag);
        Some(Self { by, handler: is_plain_handler.then(|| handler.to_owned()), context: ledger.owner.context() })
    }
}

impl RunRow {
    pub(crate) fn origin(&self) -> Option<&Origin> {
        self.course()?.origin.as_ref()
    }

    pub(in crate::ledger) fn context(&self) -> CallContext {
        self.origin().map(|origin| origin.context.clone()).unwrap_or_default()
    }

    /// Takes the context of a firing. If that has started a new trace after a long wait, the later steps belong to it.
    pub(in crate::ledger) fn join_trace(&mut self, firing: CallContext) {
        if let Some(origin) = self.course_mut().and_then(|course| course.origin.as_mut())
            && firing.trace().is_some()
            && firing.since() != origin.context.since()
        {
            origin.context = firing;
        }
    }
}

impl Story {
    /// Returns the story of the steps that `history` has.
    pub(crate) fn of(run: &RunRow, transcript: &Bytes, history: &History, has_input: bool) -> Self {
        let message = if has_input { run.message(transcript) } else { None };
        let input = match message {
            Some(message) if message.body.len() > SHOWN_MESSAGE_BYTES_MAX => Input::TooLarge,
            Some(message) => Input::Kept(message),
            None => Input::NotKept,
        };
        let mut story = Self { origin: run.origin().cloned(), input, ..Self::default() };

        // Most runs have no such step, and need not read their transcript again.
        let mut read = None;
        for record in history.steps.iter().rev() {
            if !matches!(record.step.kind, Kind::Until | Kind::Calls | Kind::Children) {
                continue;
            }
            let (past, open_part) = read.get_or_insert_with(|| past_steps(transcript));
            let past = past.get(usize::from(record.place));
            if record.step.kind.has_items() {
                story.add_items(record.place, past.map_or(*open_part, |step| step.part));
            } else if past.is_some_and(|step| step.entry.value == [u8::from(false)]) {
                story.timed_out.push(record.place);
            }
        }
        story
    }

    /// Names the first finished items in a part of a transcript. The refused ones come first.
    fn add_items(&mut self, place: u16, part: &[u8]) {
        let all = Item::all(part);
        let refused = all.iter().filter(|item| matches!(item.end, Some(ItemEnd::Refused | ItemEnd::Cancelled)));
        let has_succeeded = |item: &Item<'_>| item.end.is_some_and(ItemEnd::is_success);
        let room = STEP_TARGETS_MAX.min(RUN_TARGETS_MAX - self.items.len());

        for item in refused.chain(all.iter().filter(|item| has_succeeded(item))).take(room) {
            let Address { entity_type, entity } = item.address();
            self.items.push(FinishedItem { place, target: (entity_type, entity), has_succeeded: has_succeeded(item) });
        }
    }
}

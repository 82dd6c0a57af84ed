//! The steps of a flow in a contract: their changes, and whether a run that waits in one of them can continue.

use super::added::names_of;
use super::{Contract, MessageContract};
use crate::base::line;
use crate::codec::{Fit, NewField};
use crate::ledger::{FlowOf, listed_step};

const NEW_VERSION: &str = "give the new function another version, and keep this one until it has no runs";

/// A step or an undo, as the source of its flow has it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct StepContract {
    /// For example `call Hold`, or `added "screen"` before a step that was added in place.
    pub(super) text: String,
    /// The schema of its value. Only a `#[flow]` has these.
    pub(super) value: Option<String>,
}

/// A difference between the steps of two flows.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum StepChange {
    /// Runs would get stuck.
    Breaks(String),
    /// This step is new, and follows an `added`.
    Added(String),
    /// Such a step is gone.
    Removed(String),
    /// Such a step no longer follows an `added`.
    Unguarded(String),
    /// The value of this step has gained fields that an earlier program must not drop.
    AddedFields {
        step: String,
        fields: String,
    },
    Harmless,
}

/// A step without its undo.
#[derive(Clone, Copy)]
struct Step<'a> {
    of: &'a StepContract,
    /// The argument of the `added` before it, as the source has it.
    guard: Option<&'a str>,
}

impl Step<'_> {
    fn is_added(&self) -> bool {
        self.guard.is_some()
    }
}

impl StepContract {
    pub(super) fn all_of(flow: &FlowOf) -> Vec<Self> {
        let mut steps: Vec<_> = flow.steps.iter().map(|text| Self { text: (*text).to_owned(), value: None }).collect();
        for (position, format) in flow.formats() {
            steps[position].value = Some(format.schema().to_owned());
        }
        steps
    }

    fn shows_name(&self) -> bool {
        match self.text.split_once(' ') {
            Some(("call" | "child", message)) => message.starts_with(char::is_uppercase),
            _ => self.text.ends_with('"'),
        }
    }
}

/// Returns the steps that a replay compares. It does not compare the undos.
fn compared(listed: &[StepContract]) -> Vec<Step<'_>> {
    let mut steps = Vec::new();
    let mut guard = None;
    for of in listed.iter().filter(|step| !step.text.starts_with("undo ")) {
        if let Some(name) = of.text.strip_prefix("added ") {
            guard = Some(name);
        } else {
            steps.push(Step { of, guard: guard.take() });
        }
    }
    steps
}

impl StepChange {
    /// Returns the change as the rest of a sentence about its flow, and whether it breaks.
    pub(super) fn describe(&self) -> (String, bool) {
        let text = match self {
            Self::Breaks(what) => return (what.clone(), true),
            Self::Added(step) => format!("has the added step {step}"),
            Self::Removed(step) => {
                format!("has lost the added step {step}; runs that wait in it or in its undo are stuck")
            }
            Self::Unguarded(step) => {
                format!("makes the step {step} without `added`; runs that have passed its place without it are stuck")
            }
            Self::AddedFields { step, fields } => format!("stores {fields} in the step {step}"),
            Self::Harmless => "has other undos, or other names or variants in the types of its steps".to_owned(),
        };
        (text, false)
    }
}

impl MessageContract {
    /// Returns how the flow of this message has changed in the `later` contract, where it has the steps `now`.
    pub(super) fn changes_of_flow(&self, now: &Self, later: &Contract) -> Vec<StepChange> {
        match (&self.steps, &now.steps) {
            (before, now) if before == now => Vec::new(),
            (Some(before), Some(now)) => {
                let changes = changes_of_steps(&compared(before), &compared(now), later);
                let has_other_types = before
                    .iter()
                    .zip(now)
                    .any(|(one, other)| one.value.is_some() && other.value.is_some() && one.value != other.value);
                let is_same = !has_other_types && before.iter().map(|it| &it.text).eq(now.iter().map(|it| &it.text));
                if changes.is_empty() && !is_same { vec![StepChange::Harmless] } else { changes }
            }
            (Some(_), None) => vec![StepChange::Breaks(format!("is no longer a flow: {NEW_VERSION}"))],
            (None, _) => {
                vec![StepChange::Breaks(
                    "is now a flow: give the flow another version, and keep this handler".to_owned(),
                )]
            }
        }
    }

    /// Returns the Rust name of the message, as far as its schema shows it.
    fn rust_name(&self) -> &str {
        let shape = self.message_shape.trim_start_matches("described<");
        shape.split(|letter: char| !letter.is_alphanumeric() && letter != '_').next().unwrap_or_default()
    }
}

fn changes_of_steps(before: &[Step<'_>], now: &[Step<'_>], later: &Contract) -> Vec<StepChange> {
    let named =
        |step: Option<&Step<'_>>| step.map_or("the end".to_owned(), |step| format!("`{}`", line(&step.of.text)));
    let is_in = |steps: &[Step<'_>], step: &Step<'_>| steps.iter().any(|other| other.of.text == step.of.text);
    let mut changes = Vec::new();
    let mut rest = [before, now];
    loop {
        let number = before.len() - rest[0].len() + 1;
        rest = match rest {
            [[], []] => return changes,
            [[was, earlier @ ..], [is, others @ ..]] if was.of.text == is.of.text => {
                if let (Some(stored), Some(read)) = (&was.of.value, &is.of.value)
                    && !Fit::holds_for_value(stored, read)
                    && !later.has_described_reply(&is.of.text)
                {
                    let step = named(Some(is));
                    let what = format!(
                        "has another type in step {number}, {step}: it was `{stored}` and is `{read}`: {NEW_VERSION}"
                    );
                    changes.push(StepChange::Breaks(what));
                }
                if let (Some(stored), Some(read)) = (&was.of.value, &is.of.value) {
                    let mut gained = NewField::between(stored, read);
                    gained.retain(|field| !field.may_drop);
                    changes.extend(
                        names_of(&gained).map(|fields| StepChange::AddedFields { step: named(Some(is)), fields }),
                    );
                }
                if was.is_added() && !is.is_added() {
                    changes.push(StepChange::Unguarded(named(Some(is))));
                }
                [earlier, others]
            }
            // A replay would take an earlier step with the same name for the added one.
            [earlier, [is, others @ ..]] if is.is_added() && !is_in(before, is) => {
                let step = named(Some(is));
                changes.push(match later.message_missed_by_guard(is) {
                    Some(wire_name) => StepChange::Breaks(format!(
                        "would be stuck at the added step {step}, because `added` must name its message: write `added({wire_name:?})`"
                    )),
                    None => StepChange::Added(step),
                });
                [earlier, others]
            }
            [[was, earlier @ ..], others] if was.is_added() && !is_in(now, was) => {
                changes.push(StepChange::Removed(named(Some(was))));
                [earlier, others]
            }
            [earlier, others] => {
                let [was, is] = [earlier, others].map(|steps| named(steps.first()));
                return vec![StepChange::Breaks(format!(
                    "has other steps: step {number} was {was} and is {is}: {NEW_VERSION}"
                ))];
            }
        };
    }
}

impl Contract {
    /// Returns whether the program has this version of the flow with this wire name.
    pub fn has_flow(&self, flow: &str, version: u32) -> bool {
        self.steps_of(flow, version).is_some()
    }

    /// Returns whether that flow may have a step of this kind and name, as a [report](crate::monitor::StepDetails) names them.
    ///
    /// The contract has only what the source of the function shows. So this is also `true` if a name of that kind is a variable or a
    /// constant, or if another function returns a step.
    pub fn may_have_step(&self, flow: &str, version: u32, kind: &str, name: &str) -> bool {
        let steps = self.steps_of(flow, version).unwrap_or_default();
        steps.iter().any(|step| self.may_be(step, kind, name))
    }

    /// Returns whether a flow has this listed step, such as `with "screen"`, without an `added` guard.
    #[doc(hidden)]
    pub fn has_unguarded_step(&self, flow: &str, version: u32, step: &str) -> bool {
        let steps = compared(self.steps_of(flow, version).unwrap_or_default());
        steps.iter().any(|it| it.of.text == step && !it.is_added())
    }

    /// Returns whether a run that has made these steps, each a kind and a name, may have skipped a listed step.
    ///
    /// A contract shows neither conditions nor loops, so the answer in a doubtful case is `true`.
    #[doc(hidden)]
    pub fn may_have_skipped(&self, flow: &str, version: u32, step: &str, made: &[(&str, &str)]) -> bool {
        let steps = compared(self.steps_of(flow, version).unwrap_or_default());
        let Some(wanted) = steps.iter().position(|it| it.of.text == step) else { return false };

        let mut next = 0;
        for (kind, name) in made {
            // The nearest step that fits is meant. One whose name the source hides fits anything, so it comes last.
            let fitting = (next..steps.len()).chain(0..next).filter(|at| self.may_be(steps[*at].of, kind, name));
            let Some(place) = fitting.min_by_key(|at| !steps[*at].of.shows_name()) else { continue };
            if place == wanted {
                // A call of a message that the contract lacks fits every call, so only its name can prove the step.
                let is_call = matches!(*kind, "call" | "child");
                let message = step.split_once(' ').map_or(step, |(_, message)| message);
                return is_call && self.messages_named(message).next().is_none() && !name.ends_with(message);
            }
            // A run that goes back is in a loop, which may end with the wanted step.
            let has_looped = place < next && steps[next..wanted].iter().all(|between| between.is_added());
            if place > wanted || has_looped {
                return true;
            }
            next = place + 1;
        }
        false
    }

    /// Returns whether a listed step may be the one that a run reports with this kind and name.
    fn may_be(&self, step: &StepContract, kind: &str, name: &str) -> bool {
        let Some(listed) = listed_step(&step.text, kind, name) else { return false };
        // The source has the Rust name of a message, and a run has its wire name.
        let mut messages = self.messages_named(listed).peekable();
        !matches!(kind, "call" | "child") || messages.peek().is_none() || messages.any(|(wire, _)| wire == name)
    }

    fn steps_of(&self, flow: &str, version: u32) -> Option<&[StepContract]> {
        let key = (flow.to_owned(), version);
        self.actors.values().find_map(|actor| actor.messages.get(&key)?.steps.as_deref())
    }

    /// Iterates over the messages with this Rust name, each with its wire name.
    fn messages_named<'a>(&'a self, rust_name: &'a str) -> impl Iterator<Item = (&'a str, &'a MessageContract)> {
        let all = self.actors.values().flat_map(|actor| &actor.messages);
        all.filter(move |(_, message)| message.rust_name() == rust_name).map(|((wire, _), message)| (&**wire, message))
    }

    /// Returns the wire name of the message that an added step sends, if its `added` has another name. The macro can't check that,
    /// because it sees only the Rust name.
    fn message_missed_by_guard<'a>(&'a self, step: &Step<'a>) -> Option<&'a str> {
        let guard = step.guard?.strip_prefix('"')?.strip_suffix('"')?;
        let ("call" | "child", message) = step.of.text.split_once(' ')? else { return None };

        let wire_names: Vec<_> = self.messages_named(message).map(|(wire_name, _)| wire_name).collect();
        let is_named = |wire_name: &&str| *wire_name == guard || wire_name.rsplit([':', '.']).next() == Some(guard);
        if wire_names.iter().any(is_named) { None } else { wire_names.first().copied() }
    }

    /// Returns whether a step calls a message whose reply is self-describing. The step has only the plain type of that reply, so the line
    /// of the message decides about its changes.
    fn has_described_reply(&self, step: &str) -> bool {
        let mut messages = step.strip_prefix("call ").into_iter().flat_map(|name| self.messages_named(name));
        messages.any(|(_, message)| message.reply_shape.starts_with("described<"))
    }
}

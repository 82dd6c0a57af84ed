//! The messages and the flows that a program has for an entity type.

use super::{Payload, Refusal, StoredMessage};
use crate::codec::{DecodeError, Format, Shape, tag};

/// The wire name and the tag of the message whose handler passes the outcome of a run to `then`. Only the ledger sends it.
pub(crate) const END_RUN_NAME: &str = "casty.end-run";
pub(crate) const END_RUN: u32 = tag(END_RUN_NAME);

/// A message that an actor handles.
#[derive(Clone, Copy, Debug)]
pub struct MessageOf {
    /// The wire tag.
    pub tag: u32,
    /// The wire name.
    pub name: &'static str,
    /// Returns the name in logs, and in the metrics of handlers.
    pub(crate) rust_name: fn() -> &'static str,
    /// The version.
    pub version: u32,
    /// Returns the shape of the encoded message.
    pub shape: fn() -> Shape,
    /// Returns the shape of the encoded reply.
    pub reply: fn() -> Shape,
}

/// A flow of an actor.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct FlowOf {
    pub(crate) tag: u32,
    /// The wire name of its message.
    pub(crate) name: &'static str,
    pub(crate) version: u32,
    /// The tag of that name without a version.
    pub(crate) family: u32,
    /// Only a `#[flow]` has these.
    pub(crate) rules: Option<RunRules>,
    /// The name of its method.
    pub(crate) method: &'static str,
    /// Its steps and undos in the order of its source, such as `call Hold`.
    pub(crate) steps: &'static [&'static str],
    /// Finds the types of their values. Only a `#[flow]` can.
    pub(crate) types: fn(&mut StepTypes),
    /// Returns the shape of its outcome. Only a `#[flow]` stores that.
    pub(crate) outcome: Option<fn() -> Shape>,
}

/// The types of the values of a flow's steps. Each has its position among the listed steps, unless it cannot be stored.
pub type StepTypes = Vec<(usize, Option<fn() -> Shape>)>;

/// The arguments of a `#[flow]`. Times are in milliseconds.
#[derive(Clone, Copy, Debug)]
pub struct RunRules {
    /// How many runs of one entity are open at a time.
    pub at_once: u16,
    /// How long after the beginning of a run the next one may begin.
    pub interval: Option<u64>,
    /// The same rate without rounding.
    pub runs_per_day: Option<u64>,
    /// How long after its turn a run is cancelled.
    pub deadline: Option<u64>,
    /// How long an ended run is kept.
    pub keep: u64,
    /// Whether an ended run keeps its message.
    pub keeps_input: bool,
    /// Whether a function gets the outcome.
    pub has_then: bool,
}

impl FlowOf {
    /// Returns whether one of these flows is a `#[message(flow)]` whose message has this tag.
    pub(crate) const fn has_released(flows: &[Self], tag: u32) -> bool {
        match flows {
            [first, others @ ..] => first.tag == tag && first.rules.is_none() || Self::has_released(others, tag),
            [] => false,
        }
    }

    /// Returns whether one of these flows is a `#[flow]` whose message has this tag.
    pub(crate) const fn has_run(flows: &[Self], tag: u32) -> bool {
        match flows {
            [first, others @ ..] => first.tag == tag && first.rules.is_some() || Self::has_run(others, tag),
            [] => false,
        }
    }

    /// Returns the position and the format of each step whose type is known.
    pub(crate) fn formats(&self) -> Vec<(usize, &'static Format)> {
        let mut types = StepTypes::new();
        (self.types)(&mut types);
        types.into_iter().filter_map(|(position, shape)| Some((position, Format::of(shape?)))).collect()
    }

    /// Returns whether the function may make a step of this kind and name. Its source does not show each name.
    pub(super) fn may_make(&self, kind: &str, name: &str) -> bool {
        self.steps.iter().any(|step| listed_step(step, kind, name).is_some())
    }

    /// Returns the steps that follow an `added`.
    pub(crate) fn added_steps(&self) -> Vec<&'static str> {
        self.steps.windows(2).filter(|pair| pair[0].starts_with("added ")).map(|pair| pair[1]).collect()
    }

    pub(crate) fn find(flows: &[Self], tag: u32) -> Option<&Self> {
        flows.iter().find(|flow| flow.tag == tag)
    }

    /// Returns the newest version of a `#[flow]`.
    pub(crate) fn newest(flows: &[Self], family: u32) -> Option<&Self> {
        flows.iter().filter(|flow| flow.family == family && flow.rules.is_some()).max_by_key(|flow| flow.version)
    }
}

/// Returns the name with which the source of a flow lists a step, if that may be the step of this kind and name.
///
/// Only a name in quotes is certain. Any other is that of a constant, a type or a function, and may stand for each step.
pub(crate) fn listed_step<'a>(listed: &'a str, kind: &str, name: &str) -> Option<&'a str> {
    match listed.split_once(' ')? {
        ("await", _) => Some("?"),
        (of, listed) if of == kind && (!listed.starts_with('"') || listed == format!("{name:?}")) => Some(listed),
        _ => None,
    }
}

/// The handlers of an actor.
#[derive(Debug)]
pub(crate) struct Handlers {
    /// The wire name of the actor.
    pub(crate) actor: &'static str,
    pub(crate) messages: &'static [MessageOf],
    /// The messages among them that are flows.
    pub(crate) flows: &'static [FlowOf],
}

impl Handlers {
    pub(super) fn with_tag(&self, tag: u32) -> Option<&'static MessageOf> {
        self.messages.iter().find(|message| message.tag == tag)
    }

    pub(super) fn name_in_logs(&self, tag: u32) -> &'static str {
        self.with_tag(tag).map_or("", |message| (message.rust_name)())
    }

    /// Returns the tag of a stored message, if the actor can read it.
    pub(super) fn tag_of(&self, message: &StoredMessage) -> Result<u32, Refusal> {
        message.tag_in(self.actor, self.messages)
    }

    /// Returns the schema of the reply to a message, unless these bytes would not read back.
    pub(super) fn schema_of_reply(&self, tag: u32, reply: &[u8]) -> Result<&'static str, Refusal> {
        let unknown = || Refusal::other(DecodeError::UnknownTag { actor: self.actor, tag });
        let message = self.with_tag(tag).ok_or_else(unknown)?;
        let format = Format::of(message.reply);
        format.verify_stored(message.name, reply).map_err(|error| Refusal::to_encode(Payload::Reply, &error))?;
        Ok(format.schema())
    }
}

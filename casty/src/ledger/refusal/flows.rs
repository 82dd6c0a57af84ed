//! Why a flow does not continue. Its run is then stuck with this cause, and is tried again.

use super::Refusal;
use crate::codec::DecodeError;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum FlowFault {
    #[error(
        "cannot begin a flow: the cluster has not risen to the level of casty 0.1.2; upgrade all nodes, and see \
         `NodeConfig::level_after` and `level_max`"
    )]
    BelowLevel,
    #[error(
        "it waits for the answer to its step {step}; look for a stuck post between the two entities; if that was discarded, discard this \
         run too"
    )]
    AwaitsAnswer { step: String },
    #[error(
        "cannot use a run of a `#[flow]`: the cluster has not risen to the level of casty 0.1.3; upgrade all nodes, and see \
         `NodeConfig::level_after` and `level_max`"
    )]
    RunsBelowLevel,
    #[error(
        "cannot interrupt a run until the cluster's upgrade to casty 0.1.4 is final; upgrade all nodes, and see \
         `NodeConfig::level_after` and `level_max`"
    )]
    InterruptionsBelowLevel,
    #[error(
        "cannot begin or cancel a run in `on_start`, which runs whenever the entity is loaded; do it in a handler, or set a reminder with \
         the message of the flow"
    )]
    InStart,
    #[error("cannot set a reminder: its name has the form of a run's id; choose a name without the character NUL")]
    NameOfRun,
    #[error(
        "it waits for the answer to {step}; a stuck post between the two entities holds back all later ones, also those of other runs; \
         if `casty stuck` lists none, cancel the run and skip that answer"
    )]
    AwaitsTarget { step: String },
    #[error(
        "it waits for the answer to its undo {step}; a stuck post between the two entities holds back all later ones, also those of \
         other runs; if `casty stuck` lists none, skip that undo"
    )]
    AwaitsUndo { step: String },
    #[error(
        "its entity was deleted after a step without an undo, and its next step needs that entity; look at its steps, and end it with \
         its undos by `casty runs cancel --force`, or without them by `casty runs skip`; to prevent this, check `ctx.has_runs()` \
         before a delete"
    )]
    NoEntity,
    #[error(
        "it waits for the outcomes of {step}, although its cancel is forced; force the cancel of these children too, or skip their answers"
    )]
    AwaitsChildren { step: String },
    #[error(
        "it waits for {step}, and so do all runs that have a turn of its flow, while children wait for these turns; if they wait for \
         each other, cancel one of the runs; otherwise raise `at_once`"
    )]
    ChildrenWait { step: String },
    #[error("the run has no room for the replies to {step}, so no further item begins; cancel it, if need be by force")]
    RepliesTooLarge { step: String },
    #[error(
        "the flow `{flow}` of version {version} no longer has the step {step}, in which the run waits; deploy a function that has it, or \
         cancel the run"
    )]
    NoOpenStep { flow: String, version: u32, step: String },
    #[error(
        "the flow `{flow}` makes the step {step} after `added(\"{name}\")`; give `added` the name of the step that follows it, which \
         for a call is the last part of its message's wire name, and put any other condition before `added`"
    )]
    NotAdded { flow: String, name: String, step: String },
    #[error(
        "the flow `{flow}` of version {version} has changed: step {number} has lost its `undo_with`; deploy the earlier function \
         again, or pass that undo with `casty runs skip`"
    )]
    NoUndo { flow: String, version: u32, number: u16 },
    #[error(
        "the run has made its undos, and this program lacks the flow `{flow}` with its `then`; deploy one that has it, or skip `then`"
    )]
    NoThen { flow: String },
    #[error("cannot store the value that the flow `{flow}` has returned: {cause}")]
    NoResult { flow: String, cause: StepFault },
    #[error("the stored steps of the flow are malformed")]
    MalformedTranscript,
    #[error("`{flow}` of version {version} is no flow in this program; deploy one that has the flow")]
    NoFlow { flow: String, version: u32 },
    #[error(
        "the flow `{flow}` of version {version} has changed: step {number} was {stored}, and is now {present}; deploy the earlier \
         function again, and give the changed one a new version; if the function is unchanged, its code between the steps depends on the \
         clock, on chance or on the order of a `HashMap`"
    )]
    StepDiffers { flow: String, version: u32, number: u16, stored: String, present: String },
    #[error(
        "the flow `{flow}` of version {version} has changed: step {number}, {step}, returns another type; restore that type, and give \
         the changed function a new version; the value was a `{stored}`, and is now a `{present}`"
    )]
    TypeDiffers { flow: String, version: u32, number: u16, step: String, stored: String, present: String },
    #[error("cannot make the step {step} of the flow `{flow}`: {cause}")]
    NoStep { step: String, flow: String, cause: StepFault },
    /// The future of a `run` has returned an `Err`.
    #[error("the step {step} has failed: {cause}")]
    StepFailed { step: String, cause: StepFault },
    #[error(
        "the step {step} has succeeded, but its value cannot be stored, so the run waits for an operator; deploy a \
         fix and repeat the step with `casty stuck retry`, or cancel the run: {cause}"
    )]
    Unstorable { step: String, cause: StepFault },
    #[error("the handler is rolled back until a deploy lets the calling flow store its reply: {0}")]
    UnstorableReply(Refusal),
    #[error("the flow `{flow}` awaits a future that is no step; put it into `flow.attempt` or `flow.run`")]
    AwaitsNoStep { flow: String },
    #[error("the flow `{flow}` has not awaited one of its steps; add `.await`")]
    StepNotAwaited { flow: String },
    #[error("cannot read an undo: {0}")]
    UnreadableUndo(DecodeError),
}

/// Why one step cannot be made.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum StepFault {
    #[error("the run has made {max} steps; {END_IT}")]
    TooManySteps { max: u16 },
    #[error("the values of the run have more than {max} bytes; {END_IT}")]
    RunTooLarge { max: u64 },
    #[error("its name has more than {max} bytes")]
    NameTooLong { max: usize },
    #[error("the value takes {bytes} bytes, and {max} are allowed")]
    ValueTooLarge { bytes: usize, max: usize },
    #[error("it has {items} items, and {max} are allowed; let each item be a child that has a part of them")]
    TooManyItems { items: usize, max: usize },
    #[error("its messages take {bytes} bytes, and {max} are allowed; divide it into several steps")]
    ItemsTooLarge { bytes: usize, max: usize },
    #[error("the messages take {bytes} bytes, and {max} are allowed; deploy an `undo_with` that makes smaller ones")]
    UndosTooLarge { bytes: usize, max: usize },
    #[error("an added step has the same name, so a replay could take one for the other; rename the added step")]
    NameOfAdded,
    #[error(
        "the run has made an added step with the same name, which may be another step; if it is the same one, write it out in the \
         function of the flow, and otherwise cancel the run"
    )]
    TwinOfAdded,
    #[error(
        "a child of the same flow in the same entity could wait for the turn of its parent; use a loop, or another flow"
    )]
    OwnChild,
    #[error("its message belongs to another flow; pass a message of this flow, or call the other one as a child")]
    OtherFlow,
    #[error("the run still has the undo of {step}, which `again` would drop; move the loop or that step into a child")]
    HoldsUndo { step: String },
    #[error(
        "its value has a hash table, whose order differs in each replay, in {place}; use a `BTreeMap` or a `BTreeSet`"
    )]
    HashTable { place: String },
    #[error("its undo is refused: {0}")]
    Undo(Box<Self>),
    #[error(transparent)]
    Refused(#[from] Refusal),
}

const END_IT: &str =
    "a cancel or `forget` ends it with its undos, if need be by force; let `again` or `then` continue such work";

impl StepFault {
    /// Returns whether the step would be refused in any state of its entity and its cluster.
    pub(crate) fn is_final(&self) -> bool {
        match self {
            Self::ValueTooLarge { .. } | Self::OwnChild => true,
            Self::TooManyItems { .. } | Self::ItemsTooLarge { .. } => true,
            Self::Undo(cause) => cause.is_final(),
            Self::Refused(why) => matches!(
                why,
                Refusal::TooLarge { .. } | Refusal::TooDeep { .. } | Refusal::Unsupported(_) | Refusal::Invalid(_)
            ),
            // These are limits of a run, and a deploy may raise them.
            Self::TooManySteps { .. } | Self::RunTooLarge { .. } | Self::NameTooLong { .. } => false,
            // These are mistakes of the function, and a deploy may mend them.
            Self::OtherFlow | Self::HoldsUndo { .. } | Self::HashTable { .. } => false,
            Self::UndosTooLarge { .. } | Self::NameOfAdded | Self::TwinOfAdded => false,
        }
    }
}

impl Refusal {
    /// Returns whether another system has answered a step, and would only give the same useless answer again.
    pub(crate) fn is_unstorable_value(&self) -> bool {
        matches!(self, Self::Flow(fault) if matches!(**fault, FlowFault::Unstorable { .. }))
    }
}

impl From<FlowFault> for Refusal {
    fn from(fault: FlowFault) -> Self {
        Self::Flow(Box::new(fault))
    }
}

//! The only surface that generated code may name. Not covered by semantic versioning.

pub use std::convert::Infallible;

pub use casty_macros::{actor, persistent};
pub use inventory;
pub use serde;

pub use crate::actor::generated::arguments::{Arguments, NotArguments};
pub use crate::actor::generated::checks::*;
pub use crate::actor::generated::probes::{NotResult, NotWire, UndoProbe, WireProbe};
pub use crate::actor::generated::{
    FieldType, NotSerde, ReadFuture, ReturnsResult, WireError, WireField, WireFieldWithMap, WireOutcome, WireValue,
    read_handler, write_handler,
};
pub use crate::actor::invocation::{
    DeferredErr, ErrByDebug, ErrByDisplay, ErrByName, ErrMasked, ErrText, ErrUnmasked, NoError, Replied, drop_err,
    is_awaited, note_err,
};
pub use crate::actor::registration::{
    MessageOf, NotAnEntity, Origin, Outbound, Probe, Registered, Registration, decode_message, encode_message,
    message_of,
};
pub use crate::actor::remote::format_check::FormatCheck;
pub use crate::actor::remote::{Addressed, MadeOf, NotSpawned, RemoteType, SpawnProbe};
pub use crate::actor::reply::{Deferred, DeferredProbe, IntoOutcome, NotDeferred, Port, Returned};
pub use crate::actor::show_message;
pub use crate::actor::{
    Access, Actor, Ctx, Directive, Failure, FromId, Handles, Message, Request, Target, Terminated, Undo, WatchesOthers,
    WireMessage, WireReply,
};
pub use crate::base::{BoxError, EntityId};
pub use crate::cell::{EndRun, HandlesFlow, Run, RunId, end_run, handle_run, show_result};
pub use crate::cell::{Flow, FlowOutput, IntoStep, Then, await_step, handle_flow, in_order, poll_flow};
pub use crate::cell::{FlowInput, OtherSlot, Slot, StoredSlot, describe_flow};
pub use crate::codec::added::AddedField;
pub use crate::codec::described::SelfDescribing;
pub use crate::codec::{DecodeError, EncodeError, Shape, decode, encode_into, tag_of_version};
pub use crate::ledger::{FlowOf, Outcome, RunRules, StepTypes};
pub use crate::self_describing;
pub use crate::state::declared::{Declared, MapOf};
pub use crate::state::index::{Index, IndexOf, IndexValues};
pub use crate::state::map::{MapField, RawMap, convert_entry};
pub use crate::state::sort_key::SortKey;
pub use crate::state::visit::VisitFields;
pub use crate::state::{
    Emits, EventSourced, EventsOf, FieldOf, Layout, OldState, Persistent, Saver, ShowFields, StateError,
};
pub use crate::state::{read_event, upcast_event};

/// The traits with which generated code looks at a reply. One import of all of them is cheaper to compile.
pub mod replies {
    pub use super::{
        ErrByDebug as _, ErrByDisplay as _, ErrByName as _, ErrMasked as _, ErrUnmasked as _, NoError as _,
        NotResult as _,
    };
}

/// Gives the name `serde` to the derives of a type with added fields, in a crate that does not depend on serde.
pub mod serde_name {
    pub use ::serde;
}

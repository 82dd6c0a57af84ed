//! The items that most programs need: `use casty::prelude::*;`.

pub use crate::actor::{
    Actor, ActorRef, ActorSystem, AskError, Ctx, Directive, Failure, Handles, Message, Recipient, Restarts, SendError,
    StopReason, Strategy, Target, Terminated,
};
pub use crate::base::{BoxError, EntityId};
#[cfg(feature = "cluster")]
pub use crate::cluster::{Durability, Entities, EntityRef, Node, NodeConfig, Tls};
pub use crate::state::EventSourced;
pub use crate::{actor, handler, message, persistent};

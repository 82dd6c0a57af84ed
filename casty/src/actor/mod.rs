//! Local actors: references, mailboxes, the loop that runs an actor, and the [`ActorSystem`] that owns the actors.
//!
//! The items that users need are the traits that the macros implement ([`Actor`], [`Handles`]), the context
//! of a handler ([`Ctx`]), and what a caller uses ([`ActorRef`], [`Recipient`], [`Request`]). Hidden items support
//! generated code and the layers above.

// Read the source in this order:
//
// 1. `actor.rs` and `message.rs`: the traits that the macros implement.
// 2. `reference/`: how a caller sends and asks. `mailbox/` queues the message, and `reply/` brings the reply back.
// 3. `life/`: the spawn, the loop that handles messages, and the table of phases in `phase.rs`.
// 4. `context/`: what a handler can do, such as timers, children and streams.
// 5. `system/`: names, dead letters and the shutdown. `waits/` detects deadlocks.
// 6. `pool/`, `topic/` and `remote/`: other targets for a reference.

#[expect(clippy::module_inception, reason = "the trait `Actor` is in a file with the same name")]
mod actor;
mod context;
pub(crate) mod error;
// Not hidden, because the compiler shows hidden items with their whole path, and errors name these traits.
pub mod generated;
pub(crate) mod life;
pub(crate) mod mailbox;
mod message;
mod pool;
mod reference;
#[doc(hidden)]
pub mod registration;
#[doc(hidden)]
pub mod remote;
#[doc(hidden)]
pub mod reply;
#[doc(hidden)]
pub mod scope;
pub(crate) mod system;
mod topic;
mod waits;

#[cfg(test)]
mod tests;

pub use actor::{Access, Actor, FromId, Handles};
#[doc(hidden)]
pub use context::Undo;
pub(crate) use context::invocation;
pub(crate) use context::reminders;
pub use context::timers::Timer;
pub use context::{Ctx, WatchError};
pub use error::{AskError, LookupError, SendError, SpawnError, TopicError};
pub use life::spawn::{Spawn, Spawning};
pub use life::supervision::{Directive, Failure, Restarts, Strategy};
pub use life::watch::{ActorId, StopReason, Terminated};
pub use mailbox::Overflow;
pub use message::{Message, WireMessage, WireReply};
pub use pool::{Pool, Routing, SpawnPool, SpawningPool};
pub use reference::ActorRef;
pub use reference::recipient::Recipient;
pub use reference::reply_recipient::ReplyRecipient;
pub use reference::request::Request;
pub use reference::send::SendRequest;
pub use reference::target::Target;
pub use reference::weak::WeakActorRef;
pub use registration::{Registered, RegistryError};
pub use reply::{Deferred, Replier, ReplyStream, StreamError, StreamSendError, StreamSender};
pub use system::ActorSystem;
pub use system::builder::SystemBuilder;
pub use system::dead_letters::{DeadLetter, DeadLetters, DeadReason};
pub use system::shutdown::{Shutdown, ShutdownReport};
pub use topic::Topic;
pub use topic::stream::TopicStream;

pub use crate::ledger::Payload;

pub(crate) use context::Existence;
pub(crate) use life::handle;
pub(crate) use message::{Decode, ReplyCodec, reply_decoder};
#[cfg(feature = "cluster")]
pub(crate) use system::cluster_time::{MedianBounds, STEADY_AFTER, TimeReading};
#[cfg(all(feature = "cluster", feature = "testkit"))]
pub(crate) use system::env::IDLE_PERIOD;
pub(crate) use system::measured::{HandlerTime, Measured};
pub(crate) use system::provided::Provided;
pub(crate) use system::shutdown::on_shutdown_signal;

// Generated code and the modules above use these. They are public for tests and benches.
#[doc(hidden)]
pub use self::{
    actor::{SentTo, WatchesOthers},
    error::AskFailure,
    life::cell::Local,
    mailbox::MAILBOX_CAPACITY,
    message::show_message,
    pool::PoolTarget,
    reference::route::{ByteTarget, Routed},
    reference::target::{ActorTarget, Ended, Rejected, RemoteTarget},
    reply::Port,
    system::env::{ASK_TIMEOUT, Env},
    system::shutdown::DRAIN_LIMIT,
};

//! Local actors: references, mailboxes, the loop that runs an actor, and the [`ActorSystem`] that owns the actors.
//!
//! The items that users need are the traits that the macros implement ([`Actor`], [`Handles`], [`Persistent`]), the context
//! of a handler ([`Ctx`]), and what a caller uses ([`ActorRef`], [`Recipient`], [`Request`]). Hidden items support
//! generated code and the layers above.

#[expect(clippy::module_inception, reason = "the trait `Actor` is in a file with the same name")]
mod actor;
mod actor_type;
pub(crate) mod blocking;
mod builder;
mod cell;
mod context;
mod cycles;
mod dead_letters;
mod directory;
mod end;
#[doc(hidden)]
pub mod entity;
mod env;
pub(crate) mod error;
mod firings;
pub(crate) mod format_check;
// Not hidden, because the compiler shows hidden items with their whole path, and errors name these traits.
pub mod generated;
#[cfg(feature = "testkit")]
pub(crate) mod inspect;
mod life;
pub(crate) mod mailbox;
mod measured;
mod message;
mod meters;
mod pool;
mod postponed;
mod provided;
mod recipient;
mod recycle;
mod reference;
#[doc(hidden)]
pub mod registration;
#[doc(hidden)]
pub mod remote;
#[doc(hidden)]
pub mod reply;
mod reply_recipient;
mod request;
mod route;
#[doc(hidden)]
pub mod scope;
mod send;
mod shutdown;
mod spawn;
mod stash;
pub(crate) mod stop_queue;
mod supervision;
mod system;
mod target;
mod timers;
mod topic;
mod topic_stream;
mod waiting;
mod watch;
mod weak;

#[cfg(test)]
mod tests;

pub use actor::{Access, Actor, FromId, Handles};
pub use builder::SystemBuilder;
#[doc(hidden)]
pub use context::Undo;
pub(crate) use context::invocation;
pub(crate) use context::reminders;
pub use context::{Ctx, WatchError};
pub use dead_letters::{DeadLetter, DeadLetters, DeadReason};
pub use error::{AskError, LookupError, SendError, SpawnError, TopicError};
pub use mailbox::Overflow;
pub use message::{Message, WireMessage, WireReply};
pub use pool::{Pool, Routing, SpawnPool, SpawningPool};
pub use recipient::Recipient;
pub use reference::ActorRef;
pub use registration::{Registered, RegistryError};
pub use reply::{Deferred, Replier, ReplyStream, StreamError, StreamSendError, StreamSender};
pub use reply_recipient::ReplyRecipient;
pub use request::Request;
pub use send::SendRequest;
pub use shutdown::{Shutdown, ShutdownReport};
pub use spawn::{Spawn, Spawning};
pub use supervision::{Directive, Failure, Restarts, Strategy};
pub use system::ActorSystem;
pub use target::Target;
pub use timers::Timer;
pub use topic::Topic;
pub use topic_stream::TopicStream;
pub use watch::{ActorId, StopReason, Terminated};
pub use weak::WeakActorRef;

pub use crate::ledger::Payload;

pub(crate) use context::Existence;
#[cfg(all(feature = "cluster", feature = "testkit"))]
pub(crate) use env::IDLE_PERIOD;
pub(crate) use life::handle;
pub(crate) use measured::{HandlerTime, Measured};
pub(crate) use message::{Decode, ReplyCodec, reply_decoder};
pub(crate) use provided::Provided;
pub(crate) use shutdown::on_shutdown_signal;

// Generated code and the modules above use these. They are public for tests and benches.
#[doc(hidden)]
pub use self::{
    actor::{SentTo, WatchesOthers},
    cell::Local,
    env::{ASK_TIMEOUT, Env},
    error::AskFailure,
    mailbox::MAILBOX_CAPACITY,
    pool::PoolTarget,
    reply::Port,
    route::{ByteTarget, Routed},
    shutdown::DRAIN_LIMIT,
    target::{ActorTarget, Ended, Rejected, RemoteTarget},
};

// Names and places of the first release.
#[doc(hidden)]
pub use self::route::ByteTarget as Route;
#[doc(hidden)]
pub use crate::state::{
    self, Emits, EventSourced, EventsOf, FieldOf, Layout, Migration, OldState, Persistent, Saver, State, StateError,
    StateMismatch,
};
#[doc(hidden)]
pub use message::show_message;

//! The traits of an actor. `#[actor]` and `#[persistent]` implement them, so users do not write them by hand.

use std::future::Future;

use super::{Ctx, Directive, Failure, Port, Target, Terminated};
use crate::ledger::FlowOf;

use crate::base::{BoxError, EntityId};

/// A value with private state that handles one message at a time and is reached only through references.
///
/// Put [`#[actor]`](macro@crate::actor) on an `impl` block to implement this trait.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not an actor",
    label = "this is not an actor",
    note = "put `#[actor]` on its `impl {Self}` block"
)]
pub trait Actor: Sized + Send + 'static {
    /// The type of the messages in the mailbox: an enum with one variant for each handler. A variant holds the message and
    /// the port for its reply.
    type Msg: Send + 'static;
    /// The typed methods that every reference to this actor has.
    type Handle<T: Target<Self>>: From<T> + AsRef<T> + Send + Sync + 'static;
    /// The wire name. It is the same on every node.
    const NAME: &'static str;
    /// Whether any handler is `async`.
    const HAS_ASYNC: bool = false;
    /// Whether [`started`](Self::started) does anything.
    const HAS_START: bool = false;
    /// Whether [`stopped`](Self::stopped) does anything.
    const HAS_STOP: bool = false;
    /// The handlers that are flows.
    #[doc(hidden)]
    const __FLOWS: &'static [FlowOf] = &[];
    /// Returns whether the handler of a message is transient. It is `None` if the actor has no such handler.
    #[doc(hidden)]
    const __IS_TRANSIENT: Option<fn(&Self::Msg) -> bool> = None;

    /// Runs the handler of `msg` if the handler is a plain `fn`, and sends the reply through the message's port. Returns the
    /// message if its handler is `async`.
    fn dispatch(&mut self, msg: Self::Msg, _ctx: &mut Ctx<Self>) -> Option<Self::Msg> {
        Some(msg)
    }

    /// Runs the `async` handler of `msg`, and sends the reply through the message's port.
    fn dispatch_async(&mut self, _msg: Self::Msg, _ctx: &mut Ctx<Self>) -> impl Future<Output = ()> + Send {
        async {}
    }

    /// Returns whether the handler of `msg` takes `&self` or `&mut self`.
    fn access(msg: &Self::Msg) -> Access;

    /// Returns the type name of the message in `msg`, for logs and dead letters.
    fn message_name(_msg: &Self::Msg) -> &'static str {
        std::any::type_name::<Self::Msg>()
    }

    /// Runs `on_start`.
    fn started(&mut self, _ctx: &mut Ctx<Self>) -> impl Future<Output = Result<(), BoxError>> + Send {
        async { Ok(()) }
    }

    /// Runs `on_stop`.
    fn stopped(&mut self, _ctx: &mut Ctx<Self>) -> impl Future<Output = ()> + Send {
        async {}
    }

    /// Runs `on_error`, which decides how the actor continues after a failure.
    fn failed(&mut self, _failure: &Failure) -> Directive {
        Directive::Restart
    }

    /// Runs `on_terminated`, because an actor that this one watches has stopped.
    fn terminated(&mut self, _terminated: Terminated, _ctx: &mut Ctx<Self>) -> impl Future<Output = ()> + Send {
        async {}
    }

    /// Calls `new(EntityId)`. Returns `None` if the actor has no such function.
    fn create(_id: &EntityId) -> Option<Self> {
        None
    }
}

/// An actor that handles messages of type `M`. Each `#[handler]` method implements this trait once.
#[diagnostic::on_unimplemented(
    message = "the actor `{Self}` has no handler for `{M}`",
    label = "`{Self}` does not handle this message",
    note = "send it to another actor, or add a `#[handler]` method that takes it to the `#[actor] impl {Self}` block"
)]
pub trait Handles<M>: Actor {
    /// Always `M`. [`SentTo`] explains why it is repeated.
    type Message: From<M>;
    /// The return type of the handler.
    type Reply: Send + 'static;
    /// The success type of an ask: `Reply`, or the `Ok` type if the handler returns a `Result`.
    type Ok;
    /// The `Err` type if the handler returns a `Result`, else [`Infallible`](std::convert::Infallible).
    type Error;
    /// Whether the handler takes `&self` or `&mut self`.
    const ACCESS: Access;

    /// Whether the reply is complete only after the handler has returned: a [`ReplyStream`](super::ReplyStream) or a
    /// [`Deferred`](super::Deferred).
    const REPLIES_LATER: bool = false;

    /// Whether the handler has `undo_on_err`, so that it changes nothing if it returns an `Err`.
    const UNDOES_ON_ERR: bool = false;

    /// Whether `#[actor]` has seen the handler read [`Ctx::caller`](crate::Ctx::caller), itself or through the methods of
    /// its `impl` block. It cannot look into other functions.
    const READS_CALLER: bool = false;

    /// Returns the name of the message in logs, metrics and dead letters. It is the name of the type, without the module that `#[actor]`
    /// generates.
    fn message_type() -> &'static str {
        std::any::type_name::<M>()
    }

    /// Wraps a message and the port for its reply in the message type of the mailbox.
    fn wrap(msg: M, port: Port<Self::Reply>) -> Self::Msg;

    /// Extracts the message and its port after a failed delivery. Returns `msg` as the error if it belongs to another
    /// handler.
    fn unwrap(msg: Self::Msg) -> Result<(M, Port<Self::Reply>), Self::Msg>;

    /// Converts the return value of the handler to a `Result`.
    fn outcome(reply: Self::Reply) -> Result<Self::Ok, Self::Error>;
}

/// [`Handles`] from the side of the message. It prevents the compiler from inferring `M` when an actor has only one handler.
///
/// Functions that return a [`Request`](super::Request) take an `impl SentTo<A, Message = M>`. If the actor has no handler
/// for the argument, `M` stays unknown. The compiler then reports only the argument, and not the request as well.
pub trait SentTo<A>: Into<Self::Message> {
    /// The message type itself, if the actor `A` has a handler for it.
    type Message;
}

impl<M, A: Handles<M>> SentTo<A> for M {
    type Message = <A::Message as OnceKnown<M>>::Type;
}

/// Names `M` as soon as the compiler knows `Self`. So the bound `A: Handles<M>` needs no `Message = M`.
pub trait OnceKnown<M> {
    /// Always `M`.
    type Type;
}

impl<T, M> OnceKnown<M> for T {
    type Type = M;
}

/// Whether a handler may change the state of the actor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// The handler takes `&self`. On an entity it writes nothing to the log.
    Read,
    /// The handler takes `&mut self`.
    Write,
}

/// An actor that can be created from its id alone.
#[diagnostic::on_unimplemented(
    message = "`{Self}` cannot be created from an id",
    label = "the first message to an entity creates it from its id",
    note = "add `fn new(id: EntityId) -> Self` to the `#[actor] impl {Self}` block"
)]
pub trait FromId: Actor {}

/// An actor that is notified when other actors stop.
#[diagnostic::on_unimplemented(
    message = "`{Self}` watches another actor and has no `on_terminated`",
    label = "`{Self}` cannot be notified",
    note = "add `fn on_terminated(&mut self, terminated: Terminated)` to the `#[actor] impl {Self}` block; `async` and `ctx` may be added"
)]
pub trait WatchesOthers: Actor {}

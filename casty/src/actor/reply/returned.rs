//! Tells casty's [`Deferred`] from a user's type with the same name, which is an ordinary reply. A macro sees only the name.

use std::convert::Infallible;
use std::marker::PhantomData;

use super::{Deferred, IntoOutcome, Port};

/// Checks at compile time whether `R` is casty's [`Deferred`]. If not, the compiler uses the constant of [`NotDeferred`].
#[derive(Debug)]
pub struct DeferredProbe<R>(PhantomData<R>);

impl<R: Send + 'static> DeferredProbe<Deferred<R>> {
    /// The type is casty's.
    pub const IS_DEFERRED: bool = true;
}

/// The fallback value for [`DeferredProbe`].
pub trait NotDeferred {
    /// The type is the user's.
    const IS_DEFERRED: bool = false;
}

impl<R> NotDeferred for DeferredProbe<R> {}

/// The return type of a handler, if its name is `Deferred`. `IS_RESULT` says whether its argument is written as a `Result`.
pub trait Returned<const IS_DEFERRED: bool, const IS_RESULT: bool> {
    /// [`Handles::Reply`](crate::actor::Handles::Reply).
    type Reply: Send + 'static;
    /// [`Handles::Ok`](crate::actor::Handles::Ok).
    type Ok;
    /// [`Handles::Error`](crate::actor::Handles::Error).
    type Error;

    /// Passes the reply to its caller, now or later.
    fn answer(self, port: Port<Self::Reply>);

    /// Passes a reply that has no caller to `inspect`, now or later.
    fn inspect(self, inspect: Box<dyn FnOnce(Self::Reply) + Send>);

    /// [`Handles::outcome`](crate::actor::Handles::outcome).
    fn outcome(reply: Self::Reply) -> Result<Self::Ok, Self::Error>;
}

impl<R: Send + 'static, const IS_RESULT: bool> Returned<false, IS_RESULT> for R {
    type Reply = R;
    type Ok = R;
    type Error = Infallible;

    fn answer(self, port: Port<R>) {
        port.reply(self);
    }

    fn inspect(self, inspect: Box<dyn FnOnce(R) + Send>) {
        inspect(self);
    }

    fn outcome(reply: R) -> Result<R, Infallible> {
        Ok(reply)
    }
}

impl<R: Send + 'static> Returned<true, false> for Deferred<R> {
    type Reply = R;
    type Ok = R;
    type Error = Infallible;

    fn answer(self, port: Port<R>) {
        Self::answer(self, port);
    }

    fn inspect(self, inspect: Box<dyn FnOnce(R) + Send>) {
        Self::inspect(self, inspect);
    }

    fn outcome(reply: R) -> Result<R, Infallible> {
        Ok(reply)
    }
}

impl<R: IntoOutcome + Send + 'static> Returned<true, true> for Deferred<R> {
    type Reply = R;
    type Ok = R::Ok;
    type Error = R::Error;

    fn answer(self, port: Port<R>) {
        Self::answer(self, port);
    }

    fn inspect(self, inspect: Box<dyn FnOnce(R) + Send>) {
        Self::inspect(self, inspect);
    }

    fn outcome(reply: R) -> Result<R::Ok, R::Error> {
        reply.into_outcome()
    }
}
